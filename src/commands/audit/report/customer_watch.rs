//! The rules for the single requests by which an attacker gains most: a server share, a lift and a further signing key.

use std::collections::BTreeMap;

use audit::{Entry, EventName, Timestamp};
use serde_json::{Map, Value};

use super::facts::text;
use super::html::moment;

/// What the log has shown of a master key's server share.
#[derive(Clone, Copy, Debug)]
enum ServerShare {
    /// The master key is new, so its customer needs the share once.
    Awaited,
    /// The master key is a threshold share from a split, after which the customer keeps the server share that it has.
    OfSplit,
    /// The entry of the first fetch that was read.
    Fetched { index: u64, time: Timestamp },
}

/// The state that these rules keep from earlier entries.
#[derive(Debug, Default)]
pub(super) struct CustomerWatch {
    /// By customer and master key.
    server_shares: BTreeMap<(String, String), ServerShare>,
    /// The customer that was added last, and the generation that its first signing keys share with that entry.
    newest: Option<(String, Option<u64>)>,
}

impl CustomerWatch {
    /// Takes the next entry, even if it is outside the period. Returns the rule that it triggers, and what happened.
    pub(super) fn look_at(
        &mut self,
        entry: &Entry<'_>,
        fields: &Map<String, Value>,
    ) -> Option<(&'static str, String)> {
        let said = |name| text(fields, name);

        let (rule, what) = match entry.event {
            Some(EventName::CustomerAdded) => {
                self.newest = Some((said("customer"), entry.generation()));
                return None;
            }
            Some(EventName::MasterKeyCreated) => {
                let share = if fields.contains_key("split") {
                    ServerShare::OfSplit
                } else {
                    ServerShare::Awaited
                };
                let master_key = (said("customer"), said("key"));
                self.server_shares.insert(master_key, share);
                return None;
            }
            Some(EventName::ServerShare) => ("server-share", self.fetched(entry, fields)?),
            Some(EventName::RevocationLifted) => {
                let what = format!("signing key {} lifted a revocation", said("keyid"));
                ("lift", what)
            }
            Some(EventName::KeyAdded)
                if self.newest != Some((said("customer"), entry.generation())) =>
            {
                ("signing-key", new_signing_key(fields))
            }
            _ => return None,
        };

        Some((rule, format!("{}: {what}", said("customer"))))
    }

    /// Describes a fetch of a server share, unless the log shows that it is the one that the customer needs.
    fn fetched(&mut self, entry: &Entry<'_>, fields: &Map<String, Value>) -> Option<String> {
        let key = text(fields, "key");
        let master_key = (text(fields, "customer"), key.clone());
        let before = self.server_shares.get(&master_key).copied();

        if !matches!(before, Some(ServerShare::Fetched { .. })) {
            let this = ServerShare::Fetched {
                index: entry.index,
                time: entry.time,
            };
            self.server_shares.insert(master_key, this);
        }

        let why = match before {
            Some(ServerShare::Awaited) => return None,
            Some(ServerShare::OfSplit) => ", which is a part from a split".to_owned(),
            Some(ServerShare::Fetched { index, time }) => {
                format!(" again, after entry {index} of {}", moment(time))
            }
            None => ", perhaps again: that master key is older than the entries that were read"
                .to_owned(),
        };

        let keyid = text(fields, "keyid");
        Some(format!(
            "signing key {keyid} fetched the server share of {key}{why}"
        ))
    }
}

fn new_signing_key(fields: &Map<String, Value>) -> String {
    let mut what = format!(
        "new signing key {} with the roles {}",
        text(fields, "keyid"),
        text(fields, "roles")
    );

    for (name, words) in [
        ("signed_by", "ordered by signing key"),
        ("approved_by", "approved by"),
    ] {
        if fields.contains_key(name) {
            what += &format!("; {words} {}", text(fields, name));
        }
    }
    what
}
