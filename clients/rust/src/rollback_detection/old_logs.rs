//! Once a person has accepted a new log, all that was saved of the old one is in `old-logs/dta-ID.TIME`.

use std::fs;
use std::io;
use std::path::PathBuf;

use audit::{Checkpoint, VerifierKey};
use base::files::low_level::{self, NewFileOwner};

use super::evidence::EvidenceFiles;
use super::locked_file::{self, SeenDirLock};

const OLD_LOGS: &str = "old-logs";

/// The logs of one D-TA that have ended, beside the evidence of its current one.
pub(super) struct OldLogArchive<'a>(pub(super) &'a EvidenceFiles);

impl OldLogArchive<'_> {
    /// The directory of the log that has ended at this time.
    pub(super) fn path(&self, dated: &str) -> PathBuf {
        let name = self.0.newest.with_extension(dated);
        self.directory().join(name.file_name().unwrap_or_default())
    }

    pub(super) fn count(&self) -> usize {
        let all = fs::read_dir(self.directory())
            .into_iter()
            .flatten()
            .flatten();
        all.filter(|one| one.path().file_stem() == self.0.newest.file_stem())
            .count()
    }

    /// Keeps the saved files under this date, and puts `first` in their place.
    ///
    /// The dated directory gets its name last, so a run that was killed is finished by the next.
    pub(super) fn accept_new_log(&self, dated: &str, first: &Checkpoint) -> io::Result<()> {
        let evidence = self.0;
        let locked = SeenDirLock::acquire(&evidence.newest)?;
        let archive_dir = self.path(dated);
        if archive_dir.exists() {
            return Ok(());
        }

        let name = archive_dir.file_name().unwrap_or_default();
        let draft = archive_dir.with_file_name(format!(".{}", name.display()));
        low_level::create_directories(&draft, NewFileOwner::DirectoryOwner)?;
        for file in [&evidence.newest, &evidence.refused_path()] {
            let copy = draft.join(file.file_name().unwrap_or_default());

            // After a killed run, the file may already have the new log's checkpoint, which must
            // not replace the old one's copy.
            if let Some(text) = locked_file::read(file)?.filter(|_| !copy.exists()) {
                locked.replace(&copy, &text)?;
            }
        }
        evidence.retire(&draft)?;

        low_level::remove_if_exists(&evidence.refused_path())?;
        locked.replace(&evidence.newest, first.note())?;
        fs::rename(&draft, &archive_dir)?;
        low_level::sync_parent(&archive_dir)
    }

    /// Puts the newest checkpoint back, so that losing one file hides nothing. Under earlier releases, a person accepted
    /// a refused or recovered log by moving that file away. That still works, but not after a proof of a fork.
    pub(super) fn replace_missing(&self, key: &VerifierKey) -> io::Result<()> {
        let evidence = self.0;
        if evidence.newest.exists() || !evidence.directory.exists() {
            return Ok(());
        }

        let locked = SeenDirLock::acquire(&evidence.newest)?;
        let latest = locked_file::read(&evidence.latest_path())?;
        let Some(latest) = latest.filter(|note| Checkpoint::head_in(note).is_some()) else {
            return Ok(());
        };

        // Check again under the lock, because another process may have put the file back.
        if evidence.newest.exists() || evidence.fork_path().exists() {
            return Ok(());
        }

        let refused = evidence.refused_path();
        if Checkpoint::open(&latest, key).is_ok() && !refused.exists() {
            return locked.replace(&evidence.newest, &latest);
        }

        let archive_dir = self.path(&crate::log_acceptance::dated_name(
            base::time::unix_seconds(),
        ));
        low_level::create_directories(&archive_dir, NewFileOwner::DirectoryOwner)?;
        evidence.retire(&archive_dir)?;
        match refused.file_name().filter(|_| refused.exists()) {
            Some(name) => fs::rename(&refused, archive_dir.join(name)),
            None => Ok(()),
        }
    }

    fn directory(&self) -> PathBuf {
        self.0.newest.with_file_name(OLD_LOGS)
    }
}
