//! The files in `seen_dir` about one D-TA's current log: its newest checkpoint, and the directory `evidence/dta-ID`.
//!
//! The newest checkpoint alone is no evidence. If a log returns from 150 entries to 120 and grows to 200, the next reply
//! replaces the only checkpoint that would show it. `docs/specification/customers.md` lists the files, which the Python and
//! JavaScript packages write too.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use audit::{LogOrigin, TreeHead};
use base::files::{DraftFile, FileError, low_level};

use super::locked_file::SeenDirLock;
use super::log_cache::{PendingReason, SeenCheckpoint};

const EVIDENCE: &str = "evidence";
/// The newest checkpoint, in a file that earlier releases do not overwrite.
const LATEST: &str = "latest.checkpoint";
const FORK: &str = "fork";
/// An empty file, made when a proof was first missed.
const UNPROVED: &str = "unproved";

#[derive(Clone, Debug)]
pub(super) struct EvidenceFiles {
    /// The file of the newest checkpoint, which all releases and all three clients share.
    pub(super) newest: PathBuf,
    pub(super) directory: PathBuf,
}

impl EvidenceFiles {
    pub(super) fn new(seen_dir: &Path, origin: &LogOrigin) -> Self {
        let name = origin.as_str().replace('/', "-");
        Self {
            newest: seen_dir.join(format!("{name}.checkpoint")),
            directory: seen_dir.join(EVIDENCE).join(name),
        }
    }

    pub(super) fn latest_path(&self) -> PathBuf {
        self.directory.join(LATEST)
    }

    pub(super) fn refused_path(&self) -> PathBuf {
        self.newest.with_extension("refused-checkpoint")
    }

    pub(super) fn fork_path(&self) -> PathBuf {
        self.directory.join(FORK)
    }

    /// The file for a pending checkpoint. Its name identifies the checkpoint, so that listing the directory is enough
    /// to find all of them.
    pub(super) fn pending_path(&self, head: TreeHead) -> PathBuf {
        let TreeHead { size, root } = head;
        self.directory.join(format!("{size}-{root}.checkpoint"))
    }

    /// The pending checkpoints that have a file.
    pub(super) fn pending_heads(&self) -> io::Result<Vec<TreeHead>> {
        let head = |name: &str| {
            let (size, root) = name.strip_suffix(".checkpoint")?.split_once('-')?;
            let size = size.parse().ok()?;
            let root = root.parse().ok()?;
            Some(TreeHead { size, root })
        };

        let mut all = Vec::new();
        match fs::read_dir(&self.directory) {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            files => {
                for file in files? {
                    all.extend(file?.file_name().to_str().and_then(head));
                }
            }
        }
        Ok(all)
    }

    /// Gives each pending checkpoint a file, as far as the limit for its reason allows.
    pub(super) fn store_pending(
        &self,
        locked: &SeenDirLock,
        pending: &[(SeenCheckpoint, PendingReason)],
    ) -> io::Result<()> {
        if pending.is_empty() {
            return Ok(());
        }

        let mut files = self.pending_heads()?.len();
        for (checkpoint, reason) in pending {
            let file = self.pending_path(checkpoint.head);
            if !file.exists() && reason.has_room(files) {
                locked.replace(&file, &checkpoint.note)?;
                files += 1;
            }
        }
        Ok(())
    }

    /// Keeps the first checkpoint that contradicts the newest. The caller may hold the directory's lock.
    pub(super) fn store_refused(&self, note: &str) -> Result<(), FileError> {
        DraftFile::for_directory_owner(&self.refused_path(), note.as_bytes())?.create()
    }

    /// Records that a proof is missing. Returns since when, in seconds since 1970.
    pub(super) fn record_missing_proof(&self, locked: &SeenDirLock) -> io::Result<u64> {
        let file = self.directory.join(UNPROVED);
        if !file.exists() {
            locked.replace(&file, "")?;
        }
        let since = file.metadata()?.modified()?.duration_since(UNIX_EPOCH);
        Ok(since.unwrap_or_default().as_secs())
    }

    pub(super) fn clear_missing_proof(&self) -> io::Result<()> {
        low_level::remove_if_exists(&self.directory.join(UNPROVED))
    }

    /// Moves the evidence directory into the directory of a log that has ended.
    pub(super) fn retire(&self, old_log: &Path) -> io::Result<()> {
        if !self.directory.exists() {
            return Ok(());
        }

        // A run that was killed may have moved earlier evidence there.
        let mut places = (1..).map(|number| old_log.join(format!("{EVIDENCE}-{number}")));
        let place = places.find(|place| !place.exists()).unwrap_or_default();
        fs::rename(&self.directory, &place)?;
        low_level::sync_parent(&place)?;
        low_level::sync_parent(&self.directory)
    }
}

/// Every file in a `seen_dir` that holds a checkpoint of the log with this origin, for `dta audit verify --seen`.
///
/// # Errors
/// If a directory cannot be listed.
pub fn checkpoints_in(seen_dir: &Path, origin: &LogOrigin) -> io::Result<Vec<PathBuf>> {
    let evidence = EvidenceFiles::new(seen_dir, origin);
    let mut all = vec![evidence.refused_path(), evidence.newest];
    all.retain(|file| file.exists());

    match fs::read_dir(evidence.directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        files => {
            for file in files? {
                let file = file?.path();
                let is_one = |ending| ending == "checkpoint" || ending == "cosigned";
                all.extend(file.extension().is_some_and(is_one).then_some(file));
            }
        }
    }

    all.sort();
    Ok(all)
}
