//! The facts about the whole log that the authority needs at startup, collected entry by entry.
//!
//! The first entry of each shard carries them forward, so startup reads only one shard. If startup needs another fact
//! from old entries, add it here.

use std::collections::{BTreeMap, BTreeSet};

use crate::generation::{LastChange, LoggedRegistry};
use crate::{
    Checkpoint, DestroyedKey, Entry, Event, EventName, GoneKey, Hash, HsmEvent, Timestamp, Weight,
};

/// The outcome of a successful drill.
const GOOD: &str = "good";

/// The facts collected from the entries so far.
#[derive(Clone, Debug, Default)]
pub(crate) struct Carried {
    /// When this log replaced a lost one.
    pub(crate) begun_anew: Option<Timestamp>,
    pub(crate) changes: LastChange,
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
const NOTED: [EventName; 10] = [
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

impl Carried {
    /// Processes the next entry. An unsigned entry can only make checks stricter.
    pub(crate) fn note(&mut self, entry: &Entry<'_>, weight: Weight) {
        self.changes.note(entry, weight);
        if entry.index == 0
            && entry.event == Some(EventName::Restored)
            && entry.registry().is_some()
        {
            self.begun_anew = Some(entry.time);
        }

        let stricter = entry.event == Some(EventName::AnchorAdded);
        if !entry.is_one_of(&NOTED) || !(weight.is_signed() || stricter) {
            return;
        }

        match entry.event() {
            Ok(Event::AnchorAdded { directory }) => self.anchors.push(directory),
            Ok(Event::Drill {
                set, outcome, held, ..
            }) if outcome == GOOD => {
                let last = self.drills.entry(set.set.to_string()).or_default();
                *last = held.unwrap_or(entry.wall().unix_seconds()).max(*last);
            }
            Ok(Event::SealKeyDestroyed { hsm, key, reason }) => {
                self.destroyed.insert((hsm, key), reason);
            }
            // An HSM that is removed and added again within one epoch gets a key with the same label.
            Ok(Event::HsmAdded(HsmEvent { hsm, key, .. })) => {
                let on = (hsm, key);
                self.destroyed.remove(&on);
                self.gone.remove(&on);
            }
            Ok(Event::HsmDeclaredGone { hsm, keys, .. }) => {
                self.gone
                    .extend(keys.into_iter().map(|key| (hsm.clone(), key)));
            }
            Ok(Event::CeremonyInit { transcript, .. } | Event::Reshared { transcript, .. }) => {
                self.transcript = transcript;
            }
            Ok(Event::CeremonyRecover { transcript, .. }) => self.transcript = Some(transcript),
            // Older versions do not log the check value, but they unlock with the same key.
            Ok(Event::Unlocked { log_key_check, .. }) => {
                self.log_key_check = log_key_check.or(self.log_key_check);
            }
            Ok(Event::ShardOpened {
                anchors,
                drills,
                destroyed,
                gone,
                log_key_check,
                transcript,
                begun_anew,
                ..
            }) => {
                self.begun_anew = begun_anew;
                self.log_key_check = log_key_check;
                self.transcript = transcript;
                self.anchors = anchors;
                self.drills = drills;
                let reason = |on: DestroyedKey| ((on.hsm, on.key), on.reason);
                self.destroyed = destroyed.into_iter().map(reason).collect();
                self.gone = gone.into_iter().map(|on| (on.hsm, on.key)).collect();
            }
            _ => {}
        }
    }

    /// The first entry of the next shard.
    pub(crate) fn into_event(self, checkpoint: &Checkpoint) -> Event {
        let mut anchors = self.anchors;
        anchors.sort();
        anchors.dedup();

        let destroyed = self.destroyed.into_iter();
        let destroyed = destroyed.map(|((hsm, key), reason)| DestroyedKey { hsm, key, reason });
        let gone = self.gone.into_iter();
        let gone = gone.map(|(hsm, key)| GoneKey { hsm, key });

        let begun = self.changes.begun();
        let LoggedRegistry {
            generation,
            root: registry,
            session,
            manifest,
            ..
        } = self.changes.known();

        Event::ShardOpened {
            checkpoint: checkpoint.note().to_owned(),
            anchors,
            generation,
            begun,
            registry,
            session,
            manifest,
            begun_anew: self.begun_anew,
            drills: self.drills,
            destroyed: destroyed.collect(),
            gone: gone.collect(),
            log_key_check: self.log_key_check,
            transcript: self.transcript,
        }
    }
}
