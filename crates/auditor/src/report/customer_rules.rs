//! The rules for the single requests by which an attacker gains most: a server share, a lift and a further signing key.

use std::collections::BTreeMap;

use audit::{AuditEvent, IssuanceRequestFields, LogEntry, Timestamp};

use super::{AnomalyRule, format_time};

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
    newest: Option<(String, u64)>,
}

impl CustomerAnomalyDetector {
    /// Takes the next entry, even if it is outside the period. Returns the rule that it triggers, and what happened.
    pub(super) fn apply(
        &mut self,
        entry: &LogEntry<'_>,
        event: &AuditEvent,
    ) -> Option<(AnomalyRule, String)> {
        let (rule, customer, what) = match event {
            AuditEvent::CustomerAdded(change) => {
                self.newest = Some((change.customer.clone(), change.generation));
                return None;
            }
            AuditEvent::MasterKeyCreated {
                change, key, split, ..
            } => {
                let share = match split {
                    Some(_) => ServerShareStatus::FromSplit,
                    None => ServerShareStatus::Awaited,
                };
                self.server_shares
                    .insert((change.customer.clone(), key.clone()), share);
                return None;
            }
            AuditEvent::ServerShare { request } => {
                let what = self.record_fetch(entry, request)?;
                (AnomalyRule::ServerShare, &request.customer, what)
            }
            AuditEvent::RevocationLifted { request, .. } => {
                let what = format!("signing key {} lifted a revocation", request.keyid);
                (AnomalyRule::Lift, &request.customer, what)
            }
            AuditEvent::KeyAdded {
                change,
                keyid,
                roles,
                signed_by,
                approved_by,
                ..
            } if self.newest != Some((change.customer.clone(), change.generation)) => {
                let roles = roles.join(", ");
                let mut what = format!("new signing key {keyid} with the roles {roles}");
                if let Some(signer) = signed_by {
                    what += &format!("; requested by signing key {signer}");
                }
                if !approved_by.is_empty() {
                    what += &format!("; approved by {}", approved_by.join(", "));
                }
                (AnomalyRule::SigningKey, &change.customer, what)
            }
            _ => return None,
        };

        Some((rule, format!("{customer}: {what}")))
    }

    /// Describes a fetch of a server share, unless the log shows that it is the one that the customer needs.
    fn record_fetch(
        &mut self,
        entry: &LogEntry<'_>,
        request: &IssuanceRequestFields,
    ) -> Option<String> {
        let IssuanceRequestFields { key, keyid, .. } = request;
        let master_key = (request.customer.clone(), key.clone());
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

        Some(format!(
            "signing key {keyid} fetched the server share of {key}{why}"
        ))
    }
}
