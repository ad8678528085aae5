//! Which generation of the registry the last usable backup has. A member keeps a threshold share only once a backup has
//! it.

use std::sync::Mutex;

use audit::{AuditEvent, EventName};
use base::sync::lock;

/// Tracks the generation of the last usable backup. The tracker is rebuilt from the log at startup.
#[derive(Debug, Default)]
pub(crate) struct BackupTracker(Mutex<Option<u64>>);

impl BackupTracker {
    /// The events that [`BackupTracker::record_event`] reads.
    pub(crate) const TRACKED_EVENTS: [EventName; 4] = [
        EventName::BackupMade,
        EventName::Restored,
        EventName::Reshared,
        EventName::HsmRemoved,
    ];

    /// Records a log entry.
    pub(crate) fn record_event(&self, event: &AuditEvent) {
        *lock(&self.0) = match event {
            AuditEvent::BackupMade { generation, .. } | AuditEvent::Restored { generation, .. } => {
                Some(*generation)
            }
            // These destroy a seal key that earlier backups need.
            AuditEvent::Reshared { .. } | AuditEvent::HsmRemoved(_) => None,
            _ => return,
        };
    }

    pub(super) fn generation(&self) -> Option<u64> {
        *lock(&self.0)
    }
}
