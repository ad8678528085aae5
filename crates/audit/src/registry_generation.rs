//! The latest generation of the registry that a log records.

use crate::{AuditEvent, EntryTrust, EventName, Hash, HsmEvent, LogEntry};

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
pub(crate) struct RegistryTracker {
    signed: GenerationProgress,
    any: GenerationProgress,
    root: Option<Hash>,
    session: Option<String>,
    manifest: Option<Hash>,
}

/// The registry changes seen in a subset of the entries.
#[derive(Clone, Copy, Debug, Default)]
struct GenerationProgress {
    /// The generation after the last fully logged change.
    completed: Option<u64>,
    /// The generation of a new customer whose remaining entries are still to come.
    begun: Option<u64>,
}

impl GenerationProgress {
    /// Processes an entry that has a generation. Returns whether it completes a change.
    fn apply(&mut self, event: Option<EventName>, generation: u64) -> bool {
        match event {
            // A new customer takes three entries. The one for its master key comes last.
            Some(EventName::CustomerAdded) => self.begun = Some(generation),
            Some(EventName::KeyAdded) if self.begun == Some(generation) => {}
            _ => {
                self.begun = None;
                self.completed = self.completed.max(Some(generation));
                return self.completed == Some(generation);
            }
        }
        false
    }

    fn at(generation: u64) -> Self {
        Self {
            completed: Some(generation),
            begun: None,
        }
    }
}

impl RegistryTracker {
    /// Records an entry's generation, if it has a verified one.
    pub(crate) fn apply(&mut self, entry: &LogEntry<'_>, trust: EntryTrust) {
        if entry.event == Some(EventName::ShardOpened) {
            // Take over the state carried forward from earlier shards.
            if let Ok(AuditEvent::ShardOpened {
                generation: whole,
                begun,
                registry: root,
                session,
                manifest,
                ..
            }) = entry.event()
            {
                let changes = GenerationProgress {
                    completed: whole,
                    begun,
                };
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
        self.any.apply(entry.event, generation);
        if !trust.is_signed() {
            return;
        }

        // A restore may go back to an earlier generation, losing later changes. Opening fails unless a checkpoint
        // covers this entry.
        if entry.event == Some(EventName::Restored) {
            *self = Self {
                signed: GenerationProgress::at(generation),
                any: GenerationProgress::at(generation),
                root: entry.registry(),
                session: None,
                manifest: None,
            };
            return;
        }

        // Once the log records roots, only an entry with a root advances the registry.
        let root = entry.registry();
        if (root.is_some() || self.root.is_none()) && self.signed.apply(entry.event, generation) {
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
            Ok(AuditEvent::Unlocked { session, .. }) => {
                // The unlock verified the registry, which overrides any unsigned entries.
                self.session = Some(session);
                self.any = self.signed;
            }
            Ok(
                AuditEvent::Reshared { manifest, .. }
                | AuditEvent::HsmAdded(HsmEvent { manifest, .. })
                | AuditEvent::HsmRemoved(HsmEvent { manifest, .. }),
            ) => self.manifest = Some(manifest),
            _ => {}
        }
    }

    /// The generation of a new customer whose remaining entries are still to come.
    pub(crate) fn begun(&self) -> Option<u64> {
        self.signed.begun
    }

    /// The registry's state according to the entries so far.
    pub(crate) fn logged_registry(&self) -> LoggedRegistry {
        LoggedRegistry {
            generation: self.signed.completed,
            root: self.root,
            session: self.session.clone(),
            manifest: self.manifest,
            latest: self.any.completed,
        }
    }
}
