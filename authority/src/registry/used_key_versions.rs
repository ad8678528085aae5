//! The versions that master keys had before a restore. A version is used once in a log.
//!
//! A restored registry lacks the keys that are newer than its backup, but customers may still pin them. If a new key
//! got the version of a lost one, its honest shares would look forged to them. The log names every key, but its old
//! shards may be archived later, so the highest versions are also kept in a file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use audit::{EventName, LogEntry};
use base::files::{self, FileVisibility};
use base::json;
use state::{CustomerId, MasterKeyVersion};

use crate::startup::AuthorityStartError;

/// The one file that the authority adds to those that a ceremony creates in the state directory.
const KEY_VERSIONS_FILE: &str = "key-names.json";
/// Room for 200,000 customers with the longest names.
const MAX_FILE_LEN: u64 = 16 << 20;

type HighestKeyVersions = BTreeMap<CustomerId, MasterKeyVersion>;

pub(crate) struct KeyVersionTracker {
    path: PathBuf,
    /// The highest versions in the file.
    stored: HighestKeyVersions,
    /// The highest versions in the file and in the log so far.
    seen: HighestKeyVersions,
    /// The highest versions that had been named by the time of the last restore.
    at_last_restore: HighestKeyVersions,
}

impl KeyVersionTracker {
    /// A D-TA that was never restored has no file.
    pub(crate) fn load(state_dir: &Path) -> Result<Self, AuthorityStartError> {
        let path = state_dir.join(KEY_VERSIONS_FILE);
        let stored: HighestKeyVersions = match path.exists() {
            true => serde_json::from_slice(&files::read(&path, MAX_FILE_LEN).map_err(unusable)?)
                .map_err(unusable)?,
            false => HighestKeyVersions::new(),
        };

        Ok(Self {
            path,
            seen: stored.clone(),
            at_last_restore: stored.clone(),
            stored,
        })
    }

    /// Processes the log's next entry. An unsigned one counts too, because its key may have been served.
    pub(crate) fn replay_entry(&mut self, entry: &LogEntry<'_>) {
        match entry.event {
            Some(EventName::Restored) => self.at_last_restore.clone_from(&self.seen),
            Some(EventName::MasterKeyCreated | EventName::MasterKeyRetired) => {
                if let Some(Ok(customer)) = entry.customer().map(str::parse)
                    && let Some(Ok(version)) = entry.key().map(str::parse)
                {
                    let highest = self.seen.entry(customer).or_insert(version);
                    *highest = version.max(*highest);
                }
            }
            _ => {}
        }
    }

    /// Saves each customer's highest version before the last restore, and returns them.
    pub(crate) fn save(self) -> Result<HighestKeyVersions, AuthorityStartError> {
        if self.at_last_restore != self.stored {
            files::replace(
                &self.path,
                &json::canonical(&self.at_last_restore),
                FileVisibility::Secret,
            )
            .map_err(unusable)?;
        }
        Ok(self.at_last_restore)
    }
}

fn unusable(error: impl std::error::Error + Send + Sync + 'static) -> AuthorityStartError {
    AuthorityStartError::KeyVersions(Box::new(error))
}
