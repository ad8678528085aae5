//! The rule for a client share that is fetched again. Such a share lets an attacker with the signing key act as that
//! identity.
//!
//! The log does not say when an enrolment is over. A time permit for the identity shows it, and so does the passing of a
//! day. Until then, a further fetch is a retry.

use std::collections::{BTreeMap, HashMap};
use std::hash::{DefaultHasher, Hash, Hasher};

use audit::{AuditEvent, IdentityTag, IssuanceRequestFields, LogEntry};

const DAY_SECONDS: u64 = 86_400;
/// A table of so many identities takes about 70 MB, and half as much again while it grows.
const MAX_IDENTITIES: usize = 3_000_000;

/// The identities that have got a client share.
#[derive(Debug)]
pub(super) struct EnrolmentTracker {
    /// For each identity's hash, the Unix second from which a fetch no longer counts as a retry.
    retries_end: HashMap<u64, u64>,
    /// The latest of those times. Later permits change nothing, so their many tags are not read.
    all_retries_end: u64,
    /// For each split, the master key from which its secret first came.
    dealt: HashMap<audit::Hash, String>,
    /// That first master key for each threshold share, by customer and key version. Devices keep their shares in a
    /// split.
    origins: BTreeMap<(String, String), String>,
    capacity: usize,
    /// The last day on which an identity found no room.
    full_on: Option<u64>,
}

impl Default for EnrolmentTracker {
    fn default() -> Self {
        Self::with_capacity(MAX_IDENTITIES)
    }
}

impl EnrolmentTracker {
    /// Remembers the first `capacity` identities.
    fn with_capacity(capacity: usize) -> Self {
        Self {
            retries_end: HashMap::new(),
            all_retries_end: 0,
            dealt: HashMap::new(),
            origins: BTreeMap::new(),
            capacity,
            full_on: None,
        }
    }

    /// Ends the enrolments of the identities that get time permits in this entry, if there are any.
    pub(super) fn apply_permits(&mut self, entry: &LogEntry<'_>) {
        if entry.time.unix_seconds() >= self.all_retries_end {
            return;
        }
        let Some(permits) = entry.permits() else {
            return;
        };

        let secret = self.secret_of(entry);
        for tag in permits.tags() {
            if let Some(end) = self.retries_end.get_mut(&identity_hash(&secret, &tag)) {
                *end = 0;
            }
        }
    }

    /// Takes the next entry, even if it is outside the period. Returns what the rule has found.
    pub(super) fn apply(&mut self, entry: &LogEntry<'_>, event: &AuditEvent) -> Option<String> {
        match event {
            AuditEvent::ClientShare { request, identity } => {
                return self.record_fetch(entry, request, identity);
            }
            AuditEvent::SplitDealt { split, .. } => {
                let (_, origin) = self.secret_of(entry);
                self.dealt.insert(*split, origin);
            }
            AuditEvent::MasterKeyCreated {
                change, key, split, ..
            } => {
                let origin = self.dealt.remove(split.as_ref()?)?;
                self.origins
                    .insert((change.customer.clone(), key.clone()), origin);
            }
            _ => {}
        }
        None
    }

    fn record_fetch(
        &mut self,
        entry: &LogEntry<'_>,
        request: &IssuanceRequestFields,
        tag: &IdentityTag,
    ) -> Option<String> {
        let now = entry.time.unix_seconds();
        let identity = identity_hash(&self.secret_of(entry), tag);

        if let Some(end) = self.retries_end.get(&identity) {
            return (now >= *end).then(|| {
                format!(
                    "{}: signing key {} was used to fetch an enrolled identity's client share again, from master key {}",
                    request.customer, request.keyid, request.key
                )
            });
        }

        if self.retries_end.len() < self.capacity {
            self.all_retries_end = now + DAY_SECONDS;
            self.retries_end.insert(identity, now + DAY_SECONDS);
            return None;
        }

        let today = now / DAY_SECONDS;
        (self.full_on.replace(today) != Some(today)).then(|| {
            format!(
                "not all client shares of this day were checked: the report remembers only the first {} identities", self.capacity
            )
        })
    }

    /// The entry's customer, and the first master key that had the secret of the entry's master key.
    fn secret_of(&self, entry: &LogEntry<'_>) -> (String, String) {
        let customer = entry.customer().unwrap_or_default().to_owned();
        let named = (customer, entry.key().unwrap_or_default().to_owned());
        match self.origins.get(&named) {
            Some(origin) => (named.0, origin.clone()),
            None => named,
        }
    }
}

/// A short hash of an identity under one secret. A tag is a MAC, so no customer can choose identities whose hashes
/// collide.
fn identity_hash(secret: &(String, String), tag: &IdentityTag) -> u64 {
    let mut hasher = DefaultHasher::new();
    (secret, tag.0).hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::super::testing::{each_entry, event};
    use super::*;

    fn request(name: &str, key: &str, more: &str) -> String {
        format!(
            r#"{{"event":"{name}","customer":"acme","key":"{key}","keyid":"k","nonce":"n","expires":1,{more}}}"#
        )
    }

    fn share(key: &str, identity: u8) -> String {
        request(
            "client-share",
            key,
            &format!(r#""identity":"{identity:064}""#),
        )
    }

    fn permit(identity: u8) -> String {
        let more =
            format!(r#""identities":["{identity:064}"],"from":"2026-11-01","days":1,"chunk":0"#);
        request("time-permits", "k1", &more)
    }

    /// The findings in a log of these events, each with its hour, if there is room for two identities.
    fn found(events: &[(u64, &String)]) -> Vec<String> {
        let mut enrolments = EnrolmentTracker::with_capacity(2);
        let mut found = Vec::new();
        each_entry(
            events.iter().map(|(hour, text)| (*hour, event(text))),
            |entry| {
                enrolments.apply_permits(entry);
                found.extend(enrolments.apply(entry, &entry.event().unwrap()));
            },
        );
        found
    }

    #[test]
    fn a_second_share_is_a_retry_until_a_permit_or_a_day_ends_the_enrolment() {
        let again = [
            "acme: signing key k was used to fetch an enrolled identity's client share again, from master key k1",
        ];
        let kim = &share("k1", 1);

        assert!(found(&[(0, kim), (0, kim), (1, &permit(2)), (23, kim)]).is_empty());
        assert_eq!(found(&[(0, kim), (0, &permit(1)), (0, kim)]), again);
        assert_eq!(found(&[(0, kim), (23, kim), (25, kim)]), again);
    }

    #[test]
    fn a_new_master_key_needs_new_shares_unless_it_is_from_a_split() {
        let split = format!(r#""split":"{:064}""#, 5);
        let dealt = request(
            "split-dealt",
            "k1",
            &format!(r#"{split},"openings":"{:064}""#, 6),
        );
        let more = format!(
            r#"{split},"generation":1,"suite":"RO","commitment":"{:096}""#,
            7
        );
        let part = request("master-key-created", "k2", &more);
        let [old, new] = ["k1", "k2"].map(|key| share(key, 1));

        assert!(found(&[(0, &old), (48, &new)]).is_empty());
        assert_eq!(
            found(&[(0, &old), (1, &dealt), (1, &part), (48, &new)]).len(),
            1
        );
    }

    #[test]
    fn a_flood_of_identities_is_reported_and_pushes_none_out() {
        let [a, b, c, d] = [1, 2, 3, 4].map(|identity| share("k1", identity));
        let found = found(&[(0, &a), (0, &b), (0, &c), (0, &d), (48, &a)]);

        assert_eq!(found.len(), 2, "{found:?}");
        assert!(found[0].ends_with("only the first 2 identities"));
        assert!(found[1].contains("again"));
    }
}
