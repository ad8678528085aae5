//! Whether a log belongs to a restored machine that nobody has unlocked yet.

use crate::{
    AuditEvent, AuditLog, EntryTrust, EventName, LogEntry, OpenLogError, OpenLogReport, Timestamp,
};

/// A restore that no unlock has followed. It may be only a rehearsal, so the restored machine must leave the HSM alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PendingRestore {
    /// When the backup was made, in Unix seconds.
    pub backup_made: u64,
    /// SHA-256 of the backup.
    pub backup: base::Hash,
    /// The backup's epoch and registry root, if a key history has restored it under a later epoch.
    pub earlier: Option<(u32, base::Hash)>,
    /// Whether this log began with a restore, and has seen no unlock.
    pub is_new_log: bool,
}

impl PendingRestore {
    /// The session that the resealing of an earlier backup is attributed to. The log has it before that change is made,
    /// so the change is recognised after a crash.
    #[must_use]
    pub fn resealing_session(&self) -> [u8; 16] {
        std::array::from_fn(|at| self.backup.0[at])
    }

    /// Updates `pending` with the log's next entry.
    pub fn update(pending: &mut Option<Self>, entry: &LogEntry<'_>, trust: EntryTrust) {
        if entry.event == Some(EventName::Unlocked) && trust.is_signed() {
            *pending = None;
        } else if entry.event == Some(EventName::Restored)
            && let Ok(AuditEvent::Restored {
                backup,
                made,
                backup_epoch,
                registry,
                ..
            }) = entry.event()
        {
            *pending = Some(Self {
                backup_made: made,
                backup,
                earlier: backup_epoch.zip(registry),
                is_new_log: entry.index == 0 || pending.is_some_and(|earlier| earlier.is_new_log),
            });
        }
    }
}

impl AuditLog {
    /// When a restore began this log, in place of a lost one.
    pub fn replaced_lost_log_at(&self) -> Option<Timestamp> {
        self.replaced_lost_log_at
    }

    /// The restore that awaits its first unlock. `report` comes from opening this log.
    ///
    /// # Errors
    /// As [`AuditLog::replay`].
    pub fn pending_restore(
        &self,
        report: &OpenLogReport,
    ) -> Result<Option<PendingRestore>, OpenLogError> {
        let mut pending = None;
        // A restore forgets the last unlock's session.
        if report.registry.session.is_none() {
            self.replay(|entry, trust| PendingRestore::update(&mut pending, entry, trust))?;
        }
        Ok(pending)
    }
}
