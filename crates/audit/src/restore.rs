//! Whether a log belongs to a restored machine that nobody has unlocked yet.

use crate::{Entry, Event, EventName, Log, OpenError, Recovered, Weight};

/// A restore that no unlock has followed. It may be only a rehearsal, so the restored machine must leave the HSM alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PendingRestore {
    /// When the backup was made, in Unix seconds.
    pub backup_made: u64,
}

impl PendingRestore {
    /// Updates `pending` with the log's next entry.
    pub fn follow(pending: &mut Option<Self>, entry: &Entry<'_>, weight: Weight) {
        if entry.event == Some(EventName::Unlocked) && weight.is_signed() {
            *pending = None;
        } else if entry.event == Some(EventName::Restored)
            && let Ok(Event::Restored { made, .. }) = entry.event()
        {
            *pending = Some(Self { backup_made: made });
        }
    }
}

impl Log {
    /// The restore that awaits its first unlock. `report` comes from opening this log.
    ///
    /// # Errors
    /// As [`Log::read_back`].
    pub fn pending_restore(
        &self,
        recovered: &Recovered,
    ) -> Result<Option<PendingRestore>, OpenError> {
        let mut pending = None;
        // A restore forgets the last unlock's session.
        if recovered.registry.session.is_none() {
            self.read_back(|entry, weight| PendingRestore::follow(&mut pending, entry, weight))?;
        }
        Ok(pending)
    }
}
