//! Who holds which power over a D-TA: the `powers` field of an entry, and the state that those fields add up to.

use serde::{Deserialize, Serialize};

use crate::{AuditEvent, EventName, Hash, Hex, LoggedHolder, ShareSetInfo};

/// The people who hold each power. An absent member means that the power is not recorded, not that nobody holds it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoggedPowers {
    /// The unlock set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub holders: Option<LoggedQuorum>,
    /// The recovery quorum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<LoggedQuorum>,
    /// The admin set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub admin: Option<LoggedQuorum>,
    /// The approvers in the plan of the latest initial ceremony, recovery or reshare.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub approvers: Option<LoggedQuorum>,
}

/// People of whom any `m` can act together. The default value means that nobody holds the power.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoggedQuorum {
    pub m: u8,
    pub people: Vec<LoggedPerson>,
    /// The id of their set of shares. Approvers have no shares.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub set: Option<Hex<16>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epoch: Option<u32>,
}

/// A member of a quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoggedPerson {
    /// Not called `holder`, because readers take every field of that name for somebody who took part in the event.
    pub name: String,
    /// SHA-256 of the person's public keys. Absent if the name comes from an entry of an older version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<Hash>,
}

/// Follows who holds which power, entry by entry. It forgets a power that may have changed without a record.
#[derive(Clone, Debug, Default)]
pub struct PowerTracker {
    current: LoggedPowers,
    /// The number of the newest admin set, even if its holders are not recorded.
    admin_epoch: u32,
    /// The manifest and the approvers of the open reshare.
    proposed: Option<(Hash, LoggedQuorum)>,
    /// The new holders who have confirmed their shares in the open reshare.
    confirmed: Vec<LoggedHolder>,
}

impl PowerTracker {
    /// The events that [`Self::record_event`] needs.
    pub const EVENTS: [EventName; 9] = [
        EventName::AdminRenewed,
        EventName::CeremonyInit,
        EventName::CeremonyRecover,
        EventName::ReshareConfirmed,
        EventName::ReshareOpened,
        EventName::Reshared,
        EventName::Restored,
        EventName::ShardOpened,
        EventName::Unlocked,
    ];

    /// What the entries so far record.
    pub fn current(&self) -> &LoggedPowers {
        &self.current
    }

    /// Processes the next signed entry.
    pub fn record_event(&mut self, event: &AuditEvent) {
        let recorded = match event {
            AuditEvent::CeremonyInit {
                set,
                holders,
                powers,
                ..
            }
            | AuditEvent::CeremonyRecover {
                set,
                holders,
                powers,
                ..
            } => {
                self.begin_epoch(quorum_from_names(set, holders.clone()));
                powers
            }
            AuditEvent::ReshareOpened {
                manifest, powers, ..
            } => {
                let approvers = powers.as_ref().and_then(|powers| powers.approvers.clone());
                self.proposed = approvers.map(|approvers| (*manifest, approvers));
                self.confirmed.clear();
                return;
            }
            AuditEvent::ReshareConfirmed {
                slot,
                holder,
                kind: None,
                ..
            } => {
                self.confirmed.retain(|other| other.index != *slot);
                self.confirmed.push(LoggedHolder {
                    index: *slot,
                    holder: holder.clone(),
                });
                return;
            }
            AuditEvent::Reshared {
                manifest,
                set,
                waived,
                powers,
                ..
            } => {
                if !self.is_unlock_set(set) {
                    let names = [self.confirmed.as_slice(), waived.as_slice()].concat();
                    self.begin_epoch(quorum_from_names(set, names));
                }

                // An entry that was rebuilt after a crash lacks the approvers, because the plan is not stored.
                if let Some((proposed, approvers)) = self.proposed.take()
                    && proposed == *manifest
                {
                    self.current.approvers = Some(approvers);
                }
                powers
            }
            AuditEvent::Restored { set, powers, .. } | AuditEvent::Unlocked { set, powers, .. } => {
                if !self.is_unlock_set(set) {
                    self.begin_epoch(None);
                }
                powers
            }
            AuditEvent::AdminRenewed { set, powers, .. } => {
                self.admin_epoch = set.epoch;
                self.current
                    .admin
                    .take_if(|admin| admin.set != Some(set.set));
                powers
            }
            AuditEvent::ShardOpened { powers, .. } => powers,
            _ => return,
        };

        if let Some(recorded) = recorded {
            self.merge(recorded);
        }
    }

    fn is_unlock_set(&self, set: &ShareSetInfo) -> bool {
        let holders = self.current.holders.as_ref();
        holders.is_some_and(|holders| holders.set == Some(set.set))
    }

    /// The plan that deals a new unlock set also names the approvers, and may replace the recovery quorum.
    fn begin_epoch(&mut self, holders: Option<LoggedQuorum>) {
        self.current.holders = holders;
        self.current.recovery = None;
        self.current.approvers = None;
    }

    fn merge(&mut self, recorded: &LoggedPowers) {
        let current = &mut self.current;
        current.holders = recorded.holders.clone().or(current.holders.take());
        current.recovery = recorded.recovery.clone().or(current.recovery.take());
        current.approvers = recorded.approvers.clone().or(current.approvers.take());

        // A restore can bring back the record of an earlier admin set, but the HSM keeps the later set's PIN.
        if let Some(admin) = &recorded.admin
            && admin.epoch.unwrap_or(0) >= self.admin_epoch
        {
            self.admin_epoch = admin.epoch.unwrap_or(0);
            current.admin = Some(admin.clone());
        }
    }
}

/// The unlock set as older versions log it, or `None` if some names are missing.
fn quorum_from_names(set: &ShareSetInfo, mut holders: Vec<LoggedHolder>) -> Option<LoggedQuorum> {
    if holders.len() != usize::from(set.n) {
        return None;
    }

    holders.sort_by_key(|holder| holder.index);
    let people = holders.into_iter().map(|holder| LoggedPerson {
        name: holder.holder,
        keys: None,
    });
    Some(LoggedQuorum {
        m: set.m,
        people: people.collect(),
        set: Some(set.set),
        epoch: Some(set.epoch),
    })
}
