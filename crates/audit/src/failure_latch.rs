//! The latch: after a failed write or sync, the log stays blocked until a person clears it.
//!
//! A restart by a supervisor must not clear it. So the log records the failure in the file `blocked` beside the
//! journal. It also records it in the anchor directory, because the journal's disk may be the failing one. A write to a
//! full disk sets no latch: that failure stays visible for as long as it lasts.

use std::fmt;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base::files::low_level;
use serde::{Deserialize, Serialize};

use crate::files;
use crate::{
    AuditEvent, AuditLog, LogOptions, OpenLogError, OperatorIdentity, Timestamp, VerifierKey,
};

/// The latch's name in the log's directory.
pub const BLOCKED: &str = "blocked";

/// How long unblocking waits for the log's tiles. The next start derives any that are still missing.
const TILES_TIMEOUT: Duration = Duration::from_secs(60);

/// The longest error text, in characters. No operating system's message is longer.
const MAX_ERROR_LEN: usize = 1_000;

/// The failure that blocked the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FailureLatch {
    /// `writing`, `syncing` or `rotating`.
    pub operation: String,
    /// The first entry that could not be made durable.
    pub entry: u64,
    /// The operating system's error message.
    pub error: String,
    pub failed: Timestamp,
}

impl fmt::Display for FailureLatch {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            operation,
            entry,
            error,
            failed,
        } = self;
        write!(
            formatter,
            "{operation} entry {entry} failed at {failed}: {error}"
        )
    }
}

impl FailureLatch {
    /// The paths of a log's latch files.
    pub(crate) fn paths(directory: &Path, key: &VerifierKey, options: &LogOptions) -> Vec<PathBuf> {
        let beside = options
            .anchor_dir
            .as_ref()
            .map(|anchor| files::anchor_path(anchor, key.origin()).with_extension(BLOCKED));
        std::iter::once(directory.join(BLOCKED))
            .chain(beside)
            .collect()
    }

    /// Writes the latch to every path that works. Returns whether any does.
    pub fn set(&self, paths: &[PathBuf]) -> bool {
        let json = serde_json::to_string(self).expect("strings and numbers");
        let text = format!("{json}\n");
        let mut is_set = false;
        for path in paths {
            // On a disk that cannot sync, the file lasts until the power fails. That is long enough for most restarts.
            match files::write_atomically(path, text.as_bytes())
                .or_else(|_| files::replace(path, text.as_bytes()))
            {
                Ok(_) => is_set = true,
                Err(error) => {
                    tracing::error!(%error, path = %path.display(), "cannot write the audit log's failure marker");
                }
            }
        }
        is_set
    }

    /// The first latch found, and its path.
    fn read(paths: &[PathBuf]) -> Result<Option<(PathBuf, Self)>, OpenLogError> {
        for path in paths {
            let Some(text) = files::read_if_exists(path).map_err(OpenLogError::io(path))? else {
                continue;
            };

            // The file's existence sets the latch, whatever it contains.
            let latch = serde_json::from_str(&text).unwrap_or_else(|_| Self {
                operation: "writing".to_owned(),
                entry: 0,
                error: "unknown".to_owned(),
                failed: Timestamp::from_unix_millis(0),
            });

            // This text is shown on a terminal, and logged when the latch is cleared.
            let plain = |text: &str| {
                let text = text.chars().take(MAX_ERROR_LEN);
                text.map(|c| if c.is_control() { ' ' } else { c }).collect()
            };
            let latch = Self {
                operation: plain(&latch.operation),
                error: plain(&latch.error),
                ..latch
            };
            return Ok(Some((path.clone(), latch)));
        }
        Ok(None)
    }

    /// Refuses a log whose latch is set.
    pub(crate) fn ensure_clear(paths: &[PathBuf]) -> Result<(), OpenLogError> {
        match Self::read(paths)? {
            Some((path, latch)) => Err(OpenLogError::Latched { path, latch }),
            None => Ok(()),
        }
    }
}

impl AuditLog {
    /// Unblocks a log after a person has dealt with the disk: opens it, logs who cleared which failure, and removes the
    /// latch. Returns `None` if the log was not blocked. Safe to run again after an interruption.
    pub fn unblock(
        directory: &Path,
        key: &VerifierKey,
        options: LogOptions,
        operator: OperatorIdentity,
    ) -> Result<Option<FailureLatch>, OpenLogError> {
        let paths = FailureLatch::paths(directory, key, &options);
        let Some((_, latch)) = FailureLatch::read(&paths)? else {
            return Ok(None);
        };

        let (log, _) = Self::open_latched(directory, key, options)?;
        let FailureLatch {
            operation,
            entry,
            error,
            failed,
        } = latch.clone();
        log.append_blocking(AuditEvent::LogUnblocked {
            operation,
            entry,
            error,
            failed,
            operator,
        })
        .map_err(OpenLogError::Append)?;

        // The disk may have damaged tiles too. Wait until they are repaired from the journal.
        log.wait_for_tiles(TILES_TIMEOUT);
        drop(log);

        for path in &paths {
            match fs::remove_file(path).and_then(|()| low_level::sync_parent(path)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(OpenLogError::io(path)(error));
                }
                _ => {}
            }
        }

        Ok(Some(latch))
    }
}
