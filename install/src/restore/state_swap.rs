//! Puts a D-TA's new state in the place of its old one, so that neither a refusal nor a kill loses either.
//!
//! The ceremony writes into `incoming`, and the old state stays untouched until that has succeeded. The old files then
//! move to `replaced-TIME`, `incoming` becomes `arrived`, and its files move up. All three lie in the state directory,
//! because that may be a disk of its own.

use std::fs;
use std::path::{Path, PathBuf};

use base::Result;
use base::files::{self, low_level};
use cli_support::instance_files::{create_error, entries};
use operator_protocol::log_names::AUDIT_DIR;

use crate::{facts, steps};

pub(super) const STATE_FILE: &str = "state.db";
const REPLACED_PREFIX: &str = "replaced-";
const INCOMING_DIR: &str = "incoming";
const ARRIVED_DIR: &str = "arrived";

pub(super) struct StagingDirs {
    pub(super) state_dir: PathBuf,
    /// This directory exists before the intent is recorded. So without it, `state.db` is the new one.
    pub(super) incoming: PathBuf,
    pub(super) arrived: PathBuf,
}

impl StagingDirs {
    pub(super) fn new(state_dir: PathBuf) -> Self {
        Self {
            incoming: state_dir.join(INCOMING_DIR),
            arrived: state_dir.join(ARRIVED_DIR),
            state_dir,
        }
    }

    /// What the state directory held before this restore, without what earlier restores have replaced.
    pub(super) fn old_files(&self) -> Result<Vec<PathBuf>> {
        let mut old = entries(&self.state_dir)?;
        old.retain(|path| {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            *path != self.incoming && !name.starts_with(REPLACED_PREFIX)
        });
        Ok(old)
    }

    /// The log of the new state, wherever that is by now.
    pub(super) fn new_log(&self) -> Result<PathBuf> {
        for log in [&self.incoming, &self.arrived].map(|it| it.join(AUDIT_DIR)) {
            if facts::exists(&log)? {
                return Ok(log);
            }
        }
        Ok(self.state_dir.join(AUDIT_DIR))
    }

    /// Moves the old files out of the way. Returns where they are now, if there were any.
    pub(super) fn retire_old_files(&self) -> Result<Option<PathBuf>> {
        let old = self.old_files()?;
        let aside = steps::unused_path(&self.state_dir, REPLACED_PREFIX)?;
        if !old.is_empty() {
            move_into(&aside, &old)?;
        }

        // This rename records that the old files are gone. Otherwise a run after a kill would take new files for old ones.
        rename(&self.incoming, &self.arrived)?;
        Ok((!old.is_empty()).then_some(aside))
    }

    pub(super) fn move_new_files_up(&self) -> Result {
        // No authority starts without `state.db`, so that comes last.
        let mut new = entries(&self.arrived)?;
        new.sort_by_key(|path| path.ends_with(STATE_FILE));
        move_into(&self.state_dir, &new)?;
        fs::remove_dir(&self.arrived).map_err(create_error(&self.arrived))
    }
}

fn move_into(directory: &Path, paths: &[PathBuf]) -> Result {
    files::create_directories(directory)?;
    paths
        .iter()
        .try_for_each(|path| rename(path, &directory.join(path.file_name().unwrap_or_default())))
}

pub(super) fn rename(from: &Path, to: &Path) -> Result {
    fs::rename(from, to)
        .and_then(|()| low_level::sync_parent(to))
        .map_err(create_error(to))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::restore::progress::RestoreStage;

    #[test]
    fn an_exchange_that_is_killed_after_any_rename_ends_with_the_new_state_and_keeps_the_old() {
        // Where the old log and database are, and where the new ones are.
        for places in [
            ["", "", "incoming", "incoming"],
            ["replaced-1", "", "incoming", "incoming"],
            ["replaced-1", "replaced-1", "incoming", "incoming"],
            ["replaced-1", "replaced-1", "arrived", "arrived"],
            ["replaced-1", "replaced-1", "", "arrived"],
            ["replaced-1", "replaced-1", "", ""],
        ] {
            let directory = tempfile::tempdir().unwrap();
            let root = directory.path();
            let files = [
                ("log", "old"),
                (STATE_FILE, "old"),
                ("log", "new"),
                (STATE_FILE, "new"),
            ];
            for (place, (name, text)) in places.into_iter().zip(files) {
                fs::create_dir_all(root.join(place)).unwrap();
                fs::write(root.join(place).join(name), text).unwrap();
            }

            let staging = StagingDirs::new(root.to_owned());
            let stage = || RestoreStage::observe(&staging, None, |_| Ok(true)).unwrap();
            if stage() == RestoreStage::Written {
                staging.retire_old_files().unwrap();
            }
            if stage() == RestoreStage::Arrived {
                staging.move_new_files_up().unwrap();
            }

            let read = |path: PathBuf| fs::read_to_string(path).unwrap();
            let kept = entries(root)
                .unwrap()
                .into_iter()
                .flat_map(|it| entries(&it).unwrap());
            assert_eq!(Vec::from_iter(kept.map(read)), ["old"; 2], "{places:?}");
            assert_eq!(
                ["log", STATE_FILE].map(|name| read(root.join(name))),
                ["new"; 2]
            );
        }
    }
}
