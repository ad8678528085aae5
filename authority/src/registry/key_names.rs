//! The versions that master keys had before a restore. A version is used once in a log.
//!
//! A restored registry lacks the keys that are newer than its backup, but customers may still pin them. If a new key
//! got the version of a lost one, its honest shares would look forged to them. The log names every key, but its old
//! shards may be archived later, so the highest versions are also kept in a file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use audit::{Entry, EventName};
use base::files::{self, Privacy};
use base::json;
use state::{CustomerId, KeyVersion};

use crate::start::StartError;

const FILE: &str = "key-names.json";
/// Room for 200,000 customers with the longest names.
const LONGEST: u64 = 16 << 20;

type Highest = BTreeMap<CustomerId, KeyVersion>;

pub(crate) struct KeyNames {
    path: PathBuf,
    /// The highest versions in the file.
    kept: Highest,
    /// The highest versions in the file and in the log so far.
    named: Highest,
    /// The highest versions that had been named by the time of the last restore.
    lost: Highest,
}

impl KeyNames {
    /// A D-TA that was never restored has no file.
    pub(crate) fn load(state_dir: &Path) -> Result<Self, StartError> {
        let path = state_dir.join(FILE);
        let kept: Highest = match path.exists() {
            true => serde_json::from_slice(&files::read(&path, LONGEST).map_err(unusable)?)
                .map_err(unusable)?,
            false => Highest::new(),
        };

        Ok(Self {
            path,
            named: kept.clone(),
            lost: kept.clone(),
            kept,
        })
    }

    /// Processes the log's next entry. An unsigned one counts too, because its key may have been served.
    pub(crate) fn read(&mut self, entry: &Entry<'_>) {
        match entry.event {
            Some(EventName::Restored) => self.lost.clone_from(&self.named),
            Some(EventName::MasterKeyCreated | EventName::MasterKeyRetired) => {
                if let Some(Ok(customer)) = entry.customer().map(str::parse)
                    && let Some(Ok(version)) = entry.key().map(str::parse)
                {
                    let highest = self.named.entry(customer).or_insert(version);
                    *highest = version.max(*highest);
                }
            }
            _ => {}
        }
    }

    /// Saves each customer's highest version before the last restore, and returns them.
    pub(crate) fn keep(self) -> Result<Highest, StartError> {
        if self.lost != self.kept {
            files::replace(&self.path, &json::canonical(&self.lost), Privacy::Secret)
                .map_err(unusable)?;
        }
        Ok(self.lost)
    }
}

fn unusable(error: impl std::error::Error + Send + Sync + 'static) -> StartError {
    StartError::KeyNames(Box::new(error))
}
