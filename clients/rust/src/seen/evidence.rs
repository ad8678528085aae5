//! The checkpoints of one D-TA that only a proof may remove: the directory `evidence/dta-ID` in `seen_dir`.
//!
//! The newest checkpoint alone is no evidence. If a log returns from 150 entries to 120 and grows to 200, the next reply
//! replaces the only checkpoint that would show it. `docs/formats/customers.md` lists the files, which the Python and
//! JavaScript packages write too.

use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use audit::{Checkpoint, TreeHead};
use base::files::raw;

use super::file::{self, Locked};

pub(crate) const EVIDENCE: &str = "evidence";
/// The newest checkpoint, in a file that earlier releases do not overwrite.
const LATEST: &str = "latest.checkpoint";
const FORK: &str = "fork";
/// An empty file, made when a proof was first missed.
const UNPROVED: &str = "unproved";

/// Why a checkpoint is set aside. The number is how many files the directory may have by then.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Occasion {
    /// A process has started, or a minute has passed.
    Routine = 1_000,
    /// The authority was unlocked again, which is when a log can have gone back.
    NewKey = 2_000,
}

#[derive(Clone, Debug)]
pub(super) struct Evidence {
    pub(super) directory: PathBuf,
}

impl Evidence {
    /// The evidence that belongs to the file of the newest checkpoint.
    pub(super) fn beside(newest: &Path) -> Self {
        let name = newest.file_stem().unwrap_or_default();
        Self {
            directory: newest.with_file_name(EVIDENCE).join(name),
        }
    }

    pub(super) fn fork(&self) -> PathBuf {
        self.directory.join(FORK)
    }

    /// A file's name says which checkpoint it holds, so that a long list is read at once.
    pub(super) fn file_of(&self, head: TreeHead) -> PathBuf {
        let TreeHead { size, root } = head;
        self.directory.join(format!("{size}-{root}.checkpoint"))
    }

    /// The checkpoints that are set aside, the largest first.
    pub(super) fn heads(&self) -> io::Result<Vec<TreeHead>> {
        let head = |name: &str| {
            let (size, root) = name.strip_suffix(".checkpoint")?.split_once('-')?;
            let (size, root) = (size.parse().ok()?, root.parse().ok()?);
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
        all.sort_by_key(|head| std::cmp::Reverse(head.size));
        Ok(all)
    }

    /// Keeps a note whose signature was checked when it arrived.
    pub(super) fn set_aside(
        &self,
        locked: &Locked,
        note: &str,
        occasion: Occasion,
    ) -> io::Result<()> {
        let Some(file) = Checkpoint::head_in(note).map(|head| self.file_of(head)) else {
            return Ok(());
        };
        match file.exists() || self.heads()?.len() >= occasion as usize {
            true => Ok(()),
            false => self.write(locked, &file, note),
        }
    }

    pub(super) fn latest(&self) -> io::Result<Option<String>> {
        file::read(&self.directory.join(LATEST))
    }

    pub(super) fn replace_latest(&self, locked: &Locked, note: &str) -> io::Result<()> {
        self.write(locked, &self.directory.join(LATEST), note)
    }

    /// Puts `proved` in the place of the checkpoints that it was shown to extend.
    pub(super) fn give_way(
        &self,
        locked: &Locked,
        earlier: &[TreeHead],
        proved: &Checkpoint,
    ) -> io::Result<()> {
        let own = self.file_of(proved.head());
        let files = Vec::from_iter(earlier.iter().map(|head| self.file_of(*head)));
        // Somebody may have accepted a new log meanwhile.
        if files.iter().any(|file| file.exists()) && !own.exists() {
            self.write(locked, &own, proved.note())?;
        }
        let mut others = files.iter().filter(|file| **file != own);
        others.try_for_each(|file| raw::remove_if_there(file))
    }

    /// Records that a proof is missing. Returns since when, in seconds since 1970.
    pub(super) fn miss_a_proof(&self, locked: &Locked) -> io::Result<u64> {
        let file = self.directory.join(UNPROVED);
        if !file.exists() {
            self.write(locked, &file, "")?;
        }
        let since = file.metadata()?.modified()?.duration_since(UNIX_EPOCH);
        Ok(since.unwrap_or_default().as_secs())
    }

    pub(super) fn miss_no_proof(&self) -> io::Result<()> {
        raw::remove_if_there(&self.directory.join(UNPROVED))
    }

    /// Moves all of it into the directory of a log that has ended.
    pub(super) fn retire(&self, old_log: &Path) -> io::Result<()> {
        if !self.directory.exists() {
            return Ok(());
        }
        // A run that was killed may have moved earlier evidence there.
        let mut places = (1..).map(|number| old_log.join(format!("{EVIDENCE}-{number}")));
        let place = places.find(|place| !place.exists()).unwrap_or_default();
        fs::rename(&self.directory, &place)?;
        raw::sync_parent(&place)?;
        raw::sync_parent(&self.directory)
    }

    pub(super) fn write(&self, locked: &Locked, file: &Path, text: &str) -> io::Result<()> {
        if !self.directory.exists() {
            let mut builder = DirBuilder::new();
            builder
                .recursive(true)
                .mode(0o700)
                .create(&self.directory)?;
            raw::sync_parent(&self.directory)?;
        }
        locked.replace(file, text)
    }
}

/// Every file in a `seen_dir` that holds a checkpoint of the log with this origin, for `dta audit verify --seen`.
///
/// # Errors
/// If a directory cannot be listed.
pub fn checkpoints_in(seen_dir: &Path, origin: &audit::Origin) -> io::Result<Vec<PathBuf>> {
    let newest = super::log::newest_in(seen_dir, origin);
    let mut all = vec![newest.with_extension("refused-checkpoint"), newest.clone()];
    all.retain(|file| file.exists());
    match fs::read_dir(Evidence::beside(&newest).directory) {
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
