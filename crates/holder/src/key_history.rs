//! The key history that a holder saves. The commit destroys the seal key of every earlier backup, and the D-TA's disk may
//! be lost before its next backup is off-site. So a holder's answer must not exist before their own medium has that file.

use base::Result;
use base::error::failed;
use operator_protocol::change::KeyHistoryFile;

use crate::ReviewLine;

/// Not only the newest: that may be from a reshare which was never committed.
pub const KEEP_HISTORY: &str =
    "Keep every .history file with your share. It is not secret, and a restore may need it.";

pub(crate) fn action_line() -> ReviewLine {
    ReviewLine::text("You save the key history, which a restore of an earlier backup needs.")
}

/// Refuses to go on unless `read_back` is the history that the holder has to save, if there is one.
pub(crate) fn ensure_saved(history: Option<KeyHistoryFile>, read_back: Option<&[u8]>) -> Result {
    match history {
        Some(history) if read_back != Some(history.to_armour().as_bytes()) => Err(failed(
            "the saved key history does not read back as it was written",
        )),
        _ => Ok(()),
    }
}
