//! The rules for the single requests by which an attacker gains most: a server share, a lift and a further signing key.

use std::collections::BTreeMap;

use audit::{EventName, LogEntry, Timestamp};
use serde_json::{Map, Value};

use super::facts::field_text;
use super::html::format_time;

/// What the log has shown of a master key's server share.
#[derive(Clone, Copy, Debug)]
enum ServerShareStatus {
    /// The master key is new, so its customer needs the share once.
    Awaited,
    /// The master key is a threshold share from a split, after which the customer keeps the server share that it has.
    FromSplit,
    /// The entry of the first fetch that was read.
    Fetched { index: u64, time: Timestamp },
}

/// The state that these rules keep from earlier entries.
#[derive(Debug, Default)]
pub(super) struct CustomerAnomalyDetector {
    /// By customer and master key.
    server_shares: BTreeMap<(String, String), ServerShareStatus>,
    /// The customer that was added last, and the generation that its first signing keys share with that entry.
    newest: Option<(String, Option<u64>)>,
}

impl CustomerAnomalyDetector {
    /// Takes the next entry, even if it is outside the period. Returns the rule that it triggers, and what happened.
    pub(super) fn apply(
        &mut self,
        entry: &LogEntry<'_>,
        fields: &Map<String, Value>,
    ) -> Option<(&'static str, String)> {
        let field = |name| field_text(fields, name);

        let (rule, what) = match entry.event {
            Some(EventName::CustomerAdded) => {
                self.newest = Some((field("customer"), entry.generation()));
                return None;
            }
            Some(EventName::MasterKeyCreated) => {
                let share = if fields.contains_key("split") {
                    ServerShareStatus::FromSplit
                } else {
                    ServerShareStatus::Awaited
                };
                let master_key = (field("customer"), field("key"));
                self.server_shares.insert(master_key, share);
                return None;
            }
            Some(EventName::ServerShare) => ("server-share", self.record_fetch(entry, fields)?),
            Some(EventName::RevocationLifted) => {
                let what = format!("signing key {} lifted a revocation", field("keyid"));
                ("lift", what)
            }
            Some(EventName::KeyAdded)
                if self.newest != Some((field("customer"), entry.generation())) =>
            {
                ("signing-key", new_signing_key(fields))
            }
            _ => return None,
        };

        Some((rule, format!("{}: {what}", field("customer"))))
    }

    /// Describes a fetch of a server share, unless the log shows that it is the one that the customer needs.
    fn record_fetch(
        &mut self,
        entry: &LogEntry<'_>,
        fields: &Map<String, Value>,
    ) -> Option<String> {
        let key = field_text(fields, "key");
        let master_key = (field_text(fields, "customer"), key.clone());
        let before = self.server_shares.get(&master_key).copied();

        if !matches!(before, Some(ServerShareStatus::Fetched { .. })) {
            let this = ServerShareStatus::Fetched {
                index: entry.index,
                time: entry.time,
            };
            self.server_shares.insert(master_key, this);
        }

        let why = match before {
            Some(ServerShareStatus::Awaited) => return None,
            Some(ServerShareStatus::FromSplit) => {
                ", which is a threshold share from a key split".to_owned()
            }
            Some(ServerShareStatus::Fetched { index, time }) => {
                format!(" again, after entry {index} of {}", format_time(time))
            }
            None => ", perhaps again: that master key is older than the entries that were read"
                .to_owned(),
        };

        let keyid = field_text(fields, "keyid");
        Some(format!(
            "signing key {keyid} fetched the server share of {key}{why}"
        ))
    }
}

fn new_signing_key(fields: &Map<String, Value>) -> String {
    let mut what = format!(
        "new signing key {} with the roles {}",
        field_text(fields, "keyid"),
        field_text(fields, "roles")
    );

    for (name, label) in [
        ("signed_by", "requested by signing key"),
        ("approved_by", "approved by"),
    ] {
        if fields.contains_key(name) {
            what += &format!("; {label} {}", field_text(fields, name));
        }
    }
    what
}
