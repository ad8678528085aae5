//! The latest generation of the registry that a log records.

use crate::{Entry, Event, EventName, Hash, HsmEvent, Weight};

/// The state of the registry according to the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LoggedRegistry {
    /// The generation after the last change whose entries are all present and signed.
    pub generation: Option<u64>,
    /// The registry's root at that generation. `None` if only older versions wrote the log.
    pub root: Option<Hash>,
    /// The session of the last unlock.
    pub session: Option<String>,
    /// The manifest from the last reshare or HSM change.
    pub manifest: Option<Hash>,
    /// The generation after the last fully logged change, signed or not. An outdated state directory lacks this change.
    pub latest: Option<u64>,
}

/// Tracks the registry's generation through the entries, in log order.
#[derive(Clone, Debug, Default)]
pub(crate) struct LastChange {
    signed: Changes,
    any: Changes,
    root: Option<Hash>,
    session: Option<String>,
    manifest: Option<Hash>,
}

/// The registry changes seen in a subset of the entries.
#[derive(Clone, Copy, Debug, Default)]
struct Changes {
    /// The generation after the last fully logged change.
    whole: Option<u64>,
    /// The generation of a new customer whose remaining entries are still to come.
    begun: Option<u64>,
}

impl Changes {
    /// Processes an entry that has a generation. Returns whether it completes a change.
    fn note(&mut self, event: Option<EventName>, generation: u64) -> bool {
        match event {
            // A new customer takes three entries. The one for its master key comes last.
            Some(EventName::CustomerAdded) => self.begun = Some(generation),
            Some(EventName::KeyAdded) if self.begun == Some(generation) => {}
            _ => {
                self.begun = None;
                self.whole = self.whole.max(Some(generation));
                return self.whole == Some(generation);
            }
        }
        false
    }

    fn at(generation: u64) -> Self {
        Self {
            whole: Some(generation),
            begun: None,
        }
    }
}

impl LastChange {
    /// Records an entry's generation, if it has a verified one.
    pub(crate) fn note(&mut self, entry: &Entry<'_>, weight: Weight) {
        if entry.event == Some(EventName::ShardOpened) {
            // Take over the state carried forward from earlier shards.
            if let Ok(Event::ShardOpened {
                generation: whole,
                begun,
                registry: root,
                session,
                manifest,
                ..
            }) = entry.event()
            {
                let changes = Changes { whole, begun };
                *self = Self {
                    signed: changes,
                    any: changes,
                    root,
                    session,
                    manifest,
                };
            }
            return;
        }

        // A `start` entry's generation is unverified: a sealed authority lacks the key to check the registry's MACs.
        let Some(generation) = entry
            .generation()
            .filter(|_| entry.event != Some(EventName::Start))
        else {
            return;
        };
        self.any.note(entry.event, generation);
        if !weight.is_signed() {
            return;
        }

        // A restore may go back to an earlier generation, losing later changes. Opening fails unless a checkpoint
        // covers this entry.
        if entry.event == Some(EventName::Restored) {
            *self = Self {
                signed: Changes::at(generation),
                any: Changes::at(generation),
                root: entry.registry(),
                session: None,
                manifest: None,
            };
            return;
        }

        // Once the log records roots, only an entry with a root advances the registry.
        let root = entry.registry();
        if (root.is_some() || self.root.is_none()) && self.signed.note(entry.event, generation) {
            self.root = root;
        }

        if self.root.is_none()
            || !entry.is_one_of(&[
                EventName::Unlocked,
                EventName::Reshared,
                EventName::HsmAdded,
                EventName::HsmRemoved,
            ])
        {
            return;
        }
        match entry.event() {
            Ok(Event::Unlocked { session, .. }) => {
                // The unlock verified the registry, which overrides any unsigned entries.
                self.session = Some(session);
                self.any = self.signed;
            }
            Ok(
                Event::Reshared { manifest, .. }
                | Event::HsmAdded(HsmEvent { manifest, .. })
                | Event::HsmRemoved(HsmEvent { manifest, .. }),
            ) => self.manifest = Some(manifest),
            _ => {}
        }
    }

    /// The generation of a new customer whose remaining entries are still to come.
    pub(crate) fn begun(&self) -> Option<u64> {
        self.signed.begun
    }

    /// The registry's state according to the entries so far.
    pub(crate) fn known(&self) -> LoggedRegistry {
        LoggedRegistry {
            generation: self.signed.whole,
            root: self.root,
            session: self.session.clone(),
            manifest: self.manifest,
            latest: self.any.whole,
        }
    }
}
