//! The facts about the whole log that the authority needs at startup, collected entry by entry.
//!
//! The first entry of each shard carries them forward, so startup reads only one shard. If startup needs another fact
//! from old entries, add it here.

use std::collections::{BTreeMap, BTreeSet};

use crate::registry_generation::{LoggedRegistry, RegistryTracker};
use crate::{
    AuditEvent, Checkpoint, DestroyedSealKey, EntryTrust, EventName, Hash, HsmEvent, LogEntry,
    LostSealKey, Timestamp,
};

/// The outcome of a successful drill.
const DRILL_PASSED: &str = "good";

/// The facts collected from the entries so far.
#[derive(Clone, Debug, Default)]
pub(crate) struct LogSummary {
    /// When this log replaced a lost one.
    pub(crate) replaced_lost_log_at: Option<Timestamp>,
    pub(crate) changes: RegistryTracker,
    /// The directories where checkpoints were kept.
    pub(crate) anchors: Vec<String>,
    drills: BTreeMap<String, u64>,
    /// Why each seal key was destroyed, by HSM and label.
    destroyed: BTreeMap<(String, String), String>,
    /// The seal keys on HSMs that were declared gone.
    gone: BTreeSet<(String, String)>,
    log_key_check: Option<Hash>,
    transcript: Option<Hash>,
}

/// The events that affect these facts.
const SUMMARISED_EVENTS: [EventName; 10] = [
    EventName::AnchorAdded,
    EventName::CeremonyInit,
    EventName::CeremonyRecover,
    EventName::Drill,
    EventName::HsmAdded,
    EventName::HsmDeclaredGone,
    EventName::Reshared,
    EventName::SealKeyDestroyed,
    EventName::ShardOpened,
    EventName::Unlocked,
];

impl LogSummary {
    /// Processes the next entry. An unsigned entry can only make checks stricter.
    pub(crate) fn apply(&mut self, entry: &LogEntry<'_>, trust: EntryTrust) {
        self.changes.apply(entry, trust);
        if entry.index == 0
            && entry.event == Some(EventName::Restored)
            && entry.registry().is_some()
        {
            self.replaced_lost_log_at = Some(entry.time);
        }

        let stricter = entry.event == Some(EventName::AnchorAdded);
        if !entry.is_one_of(&SUMMARISED_EVENTS) || !(trust.is_signed() || stricter) {
            return;
        }

        match entry.event() {
            Ok(AuditEvent::AnchorAdded { directory }) => self.anchors.push(directory),
            Ok(AuditEvent::Drill {
                set, outcome, held, ..
            }) if outcome == DRILL_PASSED => {
                let last = self.drills.entry(set.set.to_string()).or_default();
                *last = held.unwrap_or(entry.wall_time().unix_seconds()).max(*last);
            }
            Ok(AuditEvent::SealKeyDestroyed { hsm, key, reason }) => {
                self.destroyed.insert((hsm, key), reason);
            }
            // An HSM that is removed and added again within one epoch gets a key with the same label.
            Ok(AuditEvent::HsmAdded(HsmEvent { hsm, key, .. })) => {
                let on = (hsm, key);
                self.destroyed.remove(&on);
                self.gone.remove(&on);
            }
            Ok(AuditEvent::HsmDeclaredGone { hsm, keys, .. }) => {
                self.gone
                    .extend(keys.into_iter().map(|key| (hsm.clone(), key)));
            }
            Ok(
                AuditEvent::CeremonyInit { transcript, .. }
                | AuditEvent::Reshared { transcript, .. },
            ) => {
                self.transcript = transcript;
            }
            Ok(AuditEvent::CeremonyRecover { transcript, .. }) => {
                self.transcript = Some(transcript)
            }
            // Older versions do not log the check value, but they unlock with the same key.
            Ok(AuditEvent::Unlocked { log_key_check, .. }) => {
                self.log_key_check = log_key_check.or(self.log_key_check);
            }
            Ok(AuditEvent::ShardOpened {
                anchors,
                drills,
                destroyed,
                gone,
                log_key_check,
                transcript,
                begun_anew,
                ..
            }) => {
                self.replaced_lost_log_at = begun_anew;
                self.log_key_check = log_key_check;
                self.transcript = transcript;
                self.anchors = anchors;
                self.drills = drills;
                let reason = |on: DestroyedSealKey| ((on.hsm, on.key), on.reason);
                self.destroyed = destroyed.into_iter().map(reason).collect();
                self.gone = gone.into_iter().map(|on| (on.hsm, on.key)).collect();
            }
            _ => {}
        }
    }

    /// The first entry of the next shard.
    pub(crate) fn into_event(self, checkpoint: &Checkpoint) -> AuditEvent {
        let mut anchors = self.anchors;
        anchors.sort();
        anchors.dedup();

        let destroyed = self.destroyed.into_iter();
        let destroyed = destroyed.map(|((hsm, key), reason)| DestroyedSealKey { hsm, key, reason });
        let gone = self.gone.into_iter();
        let gone = gone.map(|(hsm, key)| LostSealKey { hsm, key });

        let begun = self.changes.begun();
        let LoggedRegistry {
            generation,
            root: registry,
            session,
            manifest,
            ..
        } = self.changes.logged_registry();

        AuditEvent::ShardOpened {
            checkpoint: checkpoint.note().to_owned(),
            anchors,
            generation,
            begun,
            registry,
            session,
            manifest,
            begun_anew: self.replaced_lost_log_at,
            drills: self.drills,
            destroyed: destroyed.collect(),
            gone: gone.collect(),
            log_key_check: self.log_key_check,
            transcript: self.transcript,
        }
    }
}
