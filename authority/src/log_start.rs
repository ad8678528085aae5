//! Why this log replaced an earlier one. A customer wants to know that before it accepts the new log.

use std::path::Path;

use audit::AuditEvent;
use wire::api::{NewLogCause, NewLogInfo};

/// Reads the cause from the log's first entry. `None` for the log of the initial ceremony, and once the first shard has
/// been archived.
pub(crate) fn read_beginning(directory: &Path) -> Option<NewLogInfo> {
    let (time, event) = audit::first_entry(directory)?;
    let (cause, backup, backup_made) = match event {
        AuditEvent::Restored { backup, made, .. } => (NewLogCause::Restore, backup, Some(made)),
        AuditEvent::CeremonyRecover { backup, .. } => (NewLogCause::Recovery, backup, None),
        _ => return None,
    };

    Some(NewLogInfo {
        time: time.unix_seconds(),
        cause,
        backup,
        backup_made,
    })
}
