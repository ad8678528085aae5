//! Why this log replaced an earlier one. A customer wants to know that before it accepts the new log.

use std::path::Path;

use audit::Event;
use wire::api::{LogBeginning, LogCause};

/// Reads the cause from the log's first entry. `None` for the log of the initial ceremony, and once the first shard has
/// been archived.
pub(crate) fn of_log(directory: &Path) -> Option<LogBeginning> {
    let (time, event) = audit::first_entry(directory)?;
    let (cause, backup, backup_made) = match event {
        Event::Restored { backup, made, .. } => (LogCause::Restore, backup, Some(made)),
        Event::CeremonyRecover { backup, .. } => (LogCause::Recovery, backup, None),
        _ => return None,
    };

    Some(LogBeginning {
        time: time.unix_seconds(),
        cause,
        backup,
        backup_made,
    })
}
