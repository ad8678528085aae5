//! The facts about the whole log that the authority needs at startup, collected entry by entry.
//!
//! The first entry of each shard carries them forward, so startup reads only one shard. If startup needs another fact
//! from old entries, add it here.

use std::collections::{BTreeMap, BTreeSet};

use crate::registry_generation::{LoggedRegistry, RegistryTracker};
use crate::{
    AuditEvent, Checkpoint, DestroyedSealKey, EntryTrust, EventName, Hash, HsmEvent, LogEntry,
    LoggedPowers, LostSealKey, PowerTracker, Timestamp,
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
    seal_keys: RetiredSealKeys,
    log_key_check: Option<Hash>,
    transcript: Option<Hash>,
    powers: PowerTracker,
}

/// The events that affect these facts.
const SUMMARISED_EVENTS: [EventName; 11] = [
    EventName::AnchorAdded,
    EventName::CeremonyInit,
    EventName::CeremonyRecover,
    EventName::Drill,
    EventName::HsmAdded,
    EventName::HsmDeclaredGone,
    EventName::Reshared,
    EventName::Restored,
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
        let is_needed =
            entry.is_one_of(&SUMMARISED_EVENTS) || entry.is_one_of(&PowerTracker::EVENTS);
        if !is_needed || !(trust.is_signed() || stricter) {
            return;
        }

        let event = entry.event();
        if let Ok(event) = &event {
            self.seal_keys.record_event(event);
            self.powers.record_event(event);
        }

        match event {
            Ok(AuditEvent::AnchorAdded { directory }) => self.anchors.push(directory),
            Ok(AuditEvent::Drill {
                set, outcome, held, ..
            }) if outcome == DRILL_PASSED => {
                let last = self.drills.entry(set.set.to_string()).or_default();
                *last = held.unwrap_or(entry.wall_time().unix_seconds()).max(*last);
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
            }
            _ => {}
        }
    }

    /// The first entry of the next shard.
    pub(crate) fn into_event(self, checkpoint: &Checkpoint) -> AuditEvent {
        let mut anchors = self.anchors;
        anchors.sort();
        anchors.dedup();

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
            destroyed: self.seal_keys.destroyed(),
            gone: self.seal_keys.gone(),
            log_key_check: self.log_key_check,
            transcript: self.transcript,
            powers: Some(Box::new(self.powers.current().clone()))
                .filter(|powers| **powers != LoggedPowers::default()),
        }
    }
}

/// The seal keys that a log records as destroyed, or as left on an HSM that was declared gone.
#[derive(Clone, Debug, Default)]
pub struct RetiredSealKeys {
    /// Why each seal key was destroyed, by HSM and label.
    destroyed: BTreeMap<(String, String), String>,
    gone: BTreeSet<(String, String)>,
}

impl RetiredSealKeys {
    /// The events that [`Self::record_event`] needs.
    pub const EVENTS: [EventName; 5] = [
        EventName::HsmAdded,
        EventName::HsmDeclaredGone,
        EventName::Restored,
        EventName::SealKeyDestroyed,
        EventName::ShardOpened,
    ];

    /// Processes the next signed entry.
    pub fn record_event(&mut self, event: &AuditEvent) {
        match event {
            AuditEvent::SealKeyDestroyed { hsm, key, reason } => {
                self.destroyed
                    .insert((hsm.clone(), key.clone()), reason.clone());
            }
            // An HSM that is removed and added again within one epoch gets a key with the same label.
            AuditEvent::HsmAdded(HsmEvent { hsm, key, .. }) => self.forget(hsm, key),
            AuditEvent::HsmDeclaredGone { hsm, keys, .. } => {
                self.gone
                    .extend(keys.iter().map(|key| (hsm.clone(), key.clone())));
            }
            AuditEvent::ShardOpened {
                destroyed, gone, ..
            } => {
                *self = Self::default();
                self.carry_over(destroyed, gone);
            }
            AuditEvent::Restored { destroyed, .. } => self.carry_over(destroyed, &[]),
            _ => {}
        }
    }

    fn carry_over(&mut self, destroyed: &[DestroyedSealKey], gone: &[LostSealKey]) {
        for DestroyedSealKey { hsm, key, reason } in destroyed.iter().cloned() {
            self.destroyed.insert((hsm, key), reason);
        }
        for LostSealKey { hsm, key } in gone.iter().cloned() {
            self.gone.insert((hsm, key));
        }
    }

    /// Drops the record of a seal key that is in force again.
    pub fn forget(&mut self, hsm: &str, key: &str) {
        let location = (hsm.to_owned(), key.to_owned());
        self.destroyed.remove(&location);
        self.gone.remove(&location);
    }

    /// The destroyed keys, as an entry lists them.
    pub fn destroyed(&self) -> Vec<DestroyedSealKey> {
        self.destroyed
            .clone()
            .into_iter()
            .map(|((hsm, key), reason)| DestroyedSealKey { hsm, key, reason })
            .collect()
    }

    /// The keys on HSMs that were declared gone, as an entry lists them.
    pub fn gone(&self) -> Vec<LostSealKey> {
        self.gone
            .iter()
            .cloned()
            .map(|(hsm, key)| LostSealKey { hsm, key })
            .collect()
    }
}
