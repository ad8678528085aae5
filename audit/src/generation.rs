//! The latest generation of the registry that a log records.

use crate::{Entry, Event, Hash, HsmEvent, Weight};

/// What a log says of the registry that belongs to it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LoggedRegistry {
    /// The generation after the last change that has all its entries, each of them signed.
    pub generation: Option<u64>,
    /// The registry's root then; none where only an earlier version wrote.
    pub root: Option<Hash>,
    /// The session of the last unlock.
    pub session: Option<String>,
    /// The manifest that the last reshare or change of HSMs put in force.
    pub manifest: Option<Hash>,
    /// The generation after the last change that has all its entries, signed or not: an older state directory lacks it.
    pub latest: Option<u64>,
}

/// Collects the generations of entries, in the order of the log.
#[derive(Clone, Debug, Default)]
pub(crate) struct LastChange {
    signed: Changes,
    any: Changes,
    root: Option<Hash>,
    session: Option<String>,
    manifest: Option<Hash>,
}

/// How far some of the entries know them.
#[derive(Clone, Copy, Debug, Default)]
struct Changes {
    /// The generation after the last change that has all its entries.
    whole: Option<u64>,
    /// A new customer whose further entries are still to come.
    begun: Option<u64>,
}

impl Changes {
    /// Takes note of an entry that names a generation. Says whether a change has all its entries now.
    fn note(&mut self, event: &str, generation: u64) -> bool {
        match event {
            // Three entries tell of a new customer, the one of its master key is the last.
            "customer-added" => self.begun = Some(generation),
            "key-added" if self.begun == Some(generation) => {}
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
    /// Takes note of an entry's generation, if it has one that was checked.
    pub(crate) fn note(&mut self, entry: &Entry<'_>, weight: Weight) {
        if entry.event == "shard-opened" {
            // What the shards before said.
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
        // A start says what it found on the disk: nobody had the key that its MACs are checked with.
        let Some(generation) = entry.generation().filter(|_| entry.event != "start") else {
            return;
        };
        self.any.note(entry.event, generation);
        if !weight.is_signed() {
            return;
        }
        // Even an earlier one: what came after it is lost. The log is refused unless a checkpoint covers this entry.
        if entry.event == "restored" {
            *self = Self {
                signed: Changes::at(generation),
                any: Changes::at(generation),
                root: entry.registry(),
                session: None,
                manifest: None,
            };
            return;
        }
        // Once the log names roots, only an entry that names one moves the registry on.
        let root = entry.registry();
        if (root.is_some() || self.root.is_none()) && self.signed.note(entry.event, generation) {
            self.root = root;
        }
        if self.root.is_none()
            || !["unlocked", "reshared", "hsm-added", "hsm-removed"].contains(&entry.event)
        {
            return;
        }
        match entry.event() {
            Ok(Event::Unlocked { session, .. }) => {
                // The unlock checked the registry, whatever unsigned entries said of it.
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

    /// What the entries so far say.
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
