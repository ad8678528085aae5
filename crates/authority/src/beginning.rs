//! Why this log began after another, which a customer wants to know before it accepts the new one.

use std::ops::ControlFlow;
use std::path::Path;

use audit::{Event, Filter};
use wire::api::{LogBeginning, LogCause};

/// What the first entry says. `None` for the log of the founding, and once the first shard has been archived.
pub(crate) fn of_log(directory: &Path) -> Option<LogBeginning> {
    let mut first = None;
    let read = audit::show(directory, &Filter::default(), |entry| {
        first = (entry.index == 0).then(|| (entry.time, entry.event()));
        ControlFlow::Break(())
    });
    let (time, event) = read.ok().and(first)?;
    let (cause, backup, backup_made) = match event.ok()? {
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
