//! Which generation of the registry the last usable backup has. A member keeps a threshold share only once a backup has
//! it.

use std::sync::Mutex;

use audit::{Event, EventName};
use base::sync::lock;

/// Tracks the generation of the last usable backup. The tracker is rebuilt from the log at startup.
#[derive(Debug, Default)]
pub(crate) struct BackupBook(Mutex<Option<u64>>);

impl BackupBook {
    /// The events that [`BackupBook::note`] reads.
    pub(crate) const NOTED: [EventName; 4] = [
        EventName::BackupMade,
        EventName::Restored,
        EventName::Reshared,
        EventName::HsmRemoved,
    ];

    /// Records a log entry.
    pub(crate) fn note(&self, event: &Event) {
        *lock(&self.0) = match event {
            Event::BackupMade { generation, .. } | Event::Restored { generation, .. } => {
                Some(*generation)
            }
            // These destroy a seal key that earlier backups need.
            Event::Reshared { .. } | Event::HsmRemoved(_) => None,
            _ => return,
        };
    }

    pub(super) fn generation(&self) -> Option<u64> {
        *lock(&self.0)
    }
}
