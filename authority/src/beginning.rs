//! Why this log began after another, which a customer wants to know before it accepts the new one.

use std::path::Path;

use audit::Event;
use wire::api::{LogBeginning, LogCause};

/// What the first entry says. `None` for the log of the founding, and once the first shard has been archived.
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
