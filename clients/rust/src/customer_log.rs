//! A customer reads what a D-TA's log says about it, to compare that with its own [records](crate::RequestRecord).

use std::sync::Arc;

use audit::EventName;
use base::time::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use wire::api::{
    AuthorityIdHex, CLIENT_SHARES_PATH, DailyLogCounts, FieldError, LIFT_PATH, LogPageQuery,
    LoggedEntry, REVOCATIONS_PATH, SERVER_SHARES_PATH, SPLITS_PATH,
};
use wire::signature::WINDOW_SECONDS;
use wire::ticket::MAX_LIFETIME_SECONDS;

use crate::client::{CallTarget, dta_failure};
use crate::request_records::{RequestRecord, RequestRecordStore};
use crate::rollback_detection::{LogConsistencyError, MissingProof, UnsavedCallback};
use crate::{Client, ClientError, DtaError, DtaSelection, KeySelection};

/// The events of the requests that a customer records: each with its path, and a description for people.
const RECORDED_REQUESTS: [(EventName, &str, &str); 5] = [
    (EventName::ClientShare, CLIENT_SHARES_PATH, "a client share"),
    (
        EventName::ServerShare,
        SERVER_SHARES_PATH,
        "the server share",
    ),
    (EventName::IdentityRevoked, REVOCATIONS_PATH, "a revocation"),
    (
        EventName::RevocationLifted,
        LIFT_PATH,
        "the lifting of a revocation",
    ),
    (EventName::SplitDealt, SPLITS_PATH, "a split"),
];
/// The fields that tell what an operator has changed.
const NOTICE_FIELDS: [&str; 7] = [
    "keyid",
    "roles",
    "signed_by",
    "approved_by",
    "key",
    "reason",
    "members",
];
const MAX_NOTICE_LEN: usize = 300;

/// A range of a D-TA's log, as far as it concerns this customer.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct CustomerLogPage {
    /// Where the next page begins.
    pub next: u64,
    /// The size of the D-TA's latest checkpoint.
    pub size: u64,
    /// Whether the range has been archived, so that nothing is known of it.
    pub is_gap: bool,
    /// The requests of the kinds that a customer records.
    pub requests: Vec<LoggedRequest>,
    /// Everything else, such as a new signing key.
    pub news: Vec<CustomerChangeNotice>,
    /// Permits and refusals, which are only counted.
    pub days: Vec<DailyLogCounts>,
}

/// A request that a D-TA has served in this customer's name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LoggedRequest {
    /// The entry's position in the log.
    pub index: u64,
    /// When it was logged, by the D-TA's clock.
    pub time: Timestamp,
    /// The entry's kind, such as `server-share`.
    pub event: String,
    /// Whether a device made the request with a ticket.
    pub by_ticket: bool,
    /// The record that the request's sender would have written.
    #[serde(flatten)]
    pub note: RequestRecord,
}

impl LoggedRequest {
    /// What was asked for, such as "the server share".
    pub fn what(&self) -> &'static str {
        let name = EventName::parse(&self.event);
        let kind = RECORDED_REQUESTS
            .iter()
            .find(|(event, ..)| Some(*event) == name);
        kind.map_or("something", |(.., what)| what)
    }

    /// A time after which the request was certainly signed, in Unix seconds by its sender's clock.
    ///
    /// This is derived from `expires`, so a D-TA's clock that is ahead makes no earlier request of the customer look
    /// new. An attacker's request can look old only until such a request would have expired.
    pub fn signed_after(&self) -> u64 {
        let life = if self.by_ticket {
            MAX_LIFETIME_SECONDS
        } else {
            WINDOW_SECONDS
        };
        self.note.expires.saturating_sub(life + 1)
    }
}

/// A change to this customer that none of its requests has made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct CustomerChangeNotice {
    /// The entry's position in the log.
    pub index: u64,
    /// When it was logged, by the D-TA's clock.
    pub time: Timestamp,
    /// The entry's kind and what it changed, in printable ASCII.
    pub text: String,
    /// If one of the customer's keys has signed for a further key: the record that its owner would have written.
    #[serde(skip)]
    pub key_order: Option<RequestRecord>,
}

impl Client {
    /// Stores the records of later requests in `store`, and not in `seen_dir`.
    pub fn keep_notes_in(&self, store: Arc<dyn RequestRecordStore>) {
        self.recorder.set_store(store);
    }

    /// Calls `warn` at each reply whose checkpoint cannot be saved. The client keeps that checkpoint in memory and goes
    /// on, so a program that ends soon forgets it. `warn` must not call this client. Only the first `warn` counts.
    pub fn when_unsaved(&self, warn: impl Fn(&LogConsistencyError) + Send + Sync + 'static) {
        let warn: UnsavedCallback = Arc::new(warn);
        for dta in self.select(DtaSelection::All).into_iter().flatten() {
            dta.log().when_unsaved(Arc::clone(&warn));
        }
    }

    /// Writes the records that could not be written before their requests were sent. May block.
    ///
    /// # Errors
    /// Why the records still cannot be written. Until they are, their requests look like somebody else's.
    pub fn write_late_notes(&self) -> Result<(), String> {
        self.recorder.write(None)
    }

    /// The id of the signing key, if there is one.
    pub fn keyid(&self) -> Option<String> {
        Some(self.signer().ok()?.verifying_key().keyid())
    }

    /// A D-TA's pinned authority id.
    ///
    /// # Errors
    /// [`ClientError::UnknownDta`].
    pub fn authority_id(&self, name: &str) -> Result<AuthorityIdHex, ClientError> {
        Ok(self.select(DtaSelection::One(name))?[0].authority_id())
    }

    /// Has a D-TA prove that its log contains every checkpoint in `seen_dir`. Returns `None` if it has. The client also
    /// does this by itself, beside its requests.
    ///
    /// # Errors
    /// [`LogConsistencyError::Forked`] if the D-TA proves the opposite.
    pub async fn prove_log(&self, name: &str) -> Result<Option<MissingProof>, ClientError> {
        let dta = &self.select(DtaSelection::One(name))?[0];
        let proved = dta.prove(usize::MAX).await;
        proved.map_err(|error| dta_failure(dta, error.into()))
    }

    /// Adds the checkpoints in another machine's `seen_dir` to those that a D-TA must prove. Changes nothing there.
    /// Returns `false`, and adds none, if that directory has not yet accepted a new log that this client has.
    ///
    /// # Errors
    /// If they cannot be read or kept.
    pub fn adopt_checkpoints(
        &self,
        name: &str,
        seen_dir: &std::path::Path,
    ) -> Result<bool, ClientError> {
        let dta = &self.select(DtaSelection::One(name))?[0];
        dta.log()
            .adopt(seen_dir)
            .map_err(|error| dta_failure(dta, error.into()))
    }

    /// How many new logs of a D-TA were accepted in `seen_dir`. After each, the same index refers to a different entry.
    ///
    /// # Errors
    /// [`ClientError::UnknownDta`].
    pub fn logs_accepted(&self, name: &str) -> Result<usize, ClientError> {
        Ok(self.select(DtaSelection::One(name))?[0]
            .log()
            .old_log_count())
    }

    /// Reads a D-TA's log from the index `from`, until the page is full or reaches `to` or the latest checkpoint.
    ///
    /// # Errors
    /// [`ClientError`] says why the D-TA gave no verified page.
    pub async fn log_page(
        &self,
        name: &str,
        from: u64,
        to: Option<u64>,
    ) -> Result<CustomerLogPage, ClientError> {
        let CallTarget { dta, auth, .. } = &self
            .plan_signed(DtaSelection::One(name), KeySelection::Only)?
            .targets[0];
        let read = async {
            let page = dta.log_page(auth, LogPageQuery { from, to }).await?;

            let mut requests = Vec::new();
            let mut notices = Vec::new();
            for entry in page.entries {
                let name = EventName::parse(&entry.event);
                match RECORDED_REQUESTS
                    .iter()
                    .find(|(event, ..)| Some(*event) == name)
                {
                    Some((_, path, _)) => {
                        requests.push(parse_request(entry, dta.authority_id(), path)?)
                    }
                    None => notices.push(build_notice(&entry, dta.authority_id())),
                }
            }

            Ok::<_, DtaError>(CustomerLogPage {
                next: page.next,
                size: page.size,
                is_gap: page.gap,
                requests,
                news: notices,
                days: page.days,
            })
        };

        read.await.map_err(|error| dta_failure(dta, error))
    }

    /// The index of a D-TA's first entry at or after `time`. Archived entries count as earlier.
    ///
    /// # Errors
    /// As [`Self::log_page`].
    pub async fn log_index_at(&self, name: &str, time: Timestamp) -> Result<u64, ClientError> {
        let CallTarget { dta, auth, .. } = &self
            .plan_signed(DtaSelection::One(name), KeySelection::Only)?
            .targets[0];
        let look_at = |from: u64| {
            dta.log_page(
                auth,
                LogPageQuery {
                    from,
                    to: Some(from + 1),
                },
            )
        };

        let search = async {
            let first = look_at(0).await?;
            let is_late = |found: Option<Timestamp>| found.is_some_and(|found| found >= time);
            let mut low = 0;
            let mut high = if is_late(first.time) { 0 } else { first.size };
            while low < high {
                let middle = low + (high - low) / 2;
                match is_late(look_at(middle).await?.time) {
                    true => high = middle,
                    false => low = middle + 1,
                }
            }
            Ok(low)
        };

        search.await.map_err(|error| dta_failure(dta, error))
    }
}

fn parse_request(
    entry: LoggedEntry,
    authority: AuthorityIdHex,
    path: &str,
) -> Result<LoggedRequest, FieldError> {
    let field = |name| entry.fields.get(name).unwrap_or(&Value::Null);
    let lacks = |name| FieldError::new(name, "is missing in an entry of the log, or malformed");
    let word = |name| {
        printable_field(&entry, name)
            .map(str::to_owned)
            .ok_or_else(|| lacks(name))
    };

    Ok(LoggedRequest {
        note: RequestRecord {
            authority,
            keyid: word("keyid")?,
            nonce: word("nonce")?,
            expires: field("expires").as_u64().ok_or_else(|| lacks("expires"))?,
            path: path.to_owned(),
        },
        by_ticket: !field("ticket").is_null(),
        index: entry.index,
        time: entry.time,
        event: entry.event,
    })
}

fn key_request_record(entry: &LoggedEntry, authority: AuthorityIdHex) -> Option<RequestRecord> {
    let signer = printable_field(entry, "signed_by")?;
    let request_hash = base::Hash::deserialize(entry.fields.get("order")?).ok()?;
    let is_new_key = EventName::parse(&entry.event) == Some(EventName::KeyAdded);
    is_new_key.then(|| RequestRecord::of_key_order(authority, signer, request_hash))
}

/// A field that is safe to show in terminals and events.
fn printable_field<'e>(entry: &'e LoggedEntry, name: &str) -> Option<&'e str> {
    let text = entry.fields.get(name)?.as_str()?;
    (text.len() <= 128 && text.bytes().all(|byte| byte.is_ascii_graphic())).then_some(text)
}

fn build_notice(entry: &LoggedEntry, authority: AuthorityIdHex) -> CustomerChangeNotice {
    let shown = |value: &Value| value.to_string().replace('"', "");
    let named = NOTICE_FIELDS
        .iter()
        .filter_map(|name| Some(format!("{name} {}", shown(entry.fields.get(*name)?))));

    let policy = |name| entry.fields.get(name).and_then(Value::as_object);
    let changed = policy("after")
        .into_iter()
        .flatten()
        .filter_map(|(key, new)| {
            let old = policy("before").and_then(|before| before.get(key));
            (old != Some(new)).then(|| format!("{key} is now {}", shown(new)))
        });

    let details = Vec::from_iter(named.chain(changed)).join(", ");
    let text = format!("{}: {details}", entry.event);
    let printable = |letter: char| {
        if letter.is_ascii_graphic() {
            letter
        } else {
            ' '
        }
    };

    CustomerChangeNotice {
        index: entry.index,
        time: entry.time,
        text: text
            .trim_end_matches(": ")
            .chars()
            .map(printable)
            .take(MAX_NOTICE_LEN)
            .collect(),
        key_order: key_request_record(entry, authority),
    }
}
