//! Makes a directory on another disk equal to the backup folder.
//!
//! Files are compared by content. Those that differ are first written to a staging directory and read back, so a full
//! or failing disk leaves the earlier copy as it was. They are then renamed in an order that can stop anywhere.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use audit::files::{CHECKPOINT, JOURNAL};
use audit::tile::TILES;
use base::error::{failed, refused};
use base::files::{self, low_level};
use base::{Error, Result};
use server_support::backup_stamps::BackupStampFile;

use super::increment::Increment;
use super::watchdog::Progress;
use super::{BackupSet, INSTANCE_ID_FILE, LOG_DIR, VKEY_FILE, file_name};

/// In the copy: the files that have arrived, but are not in their places yet.
const STAGING_DIR: &str = ".incoming";
/// How much is read, or written and synced, between two reports of progress.
const CHUNK_LEN: u64 = 4 << 20;

pub(super) struct Mirror<'a> {
    pub(super) folder: &'a Path,
    pub(super) copy: &'a Path,
    pub(super) progress: &'a Progress,
    /// `None` compares every file.
    pub(super) increment: Option<&'a Increment>,
}

/// The files and directories below a folder, by relative path.
#[derive(Default)]
pub(super) struct FolderListing {
    files: BTreeSet<PathBuf>,
    directories: BTreeSet<PathBuf>,
}

/// The files that the copy lacks, all in the staging directory and read back from there.
pub(super) struct StagedFiles {
    wanted: FolderListing,
    changed: Vec<PathBuf>,
}

impl Mirror<'_> {
    /// Writes each file that the copy lacks to the staging directory. What a killed run has left there is reused.
    pub(super) fn stage(&self) -> Result<StagedFiles> {
        let wanted = self.list(self.folder)?;

        let mut changed = Vec::new();
        for file in &wanted.files {
            let source = self.folder.join(file);
            if self.is_same(&source, &self.copy.join(file))? {
                continue;
            }

            let staged = self.copy.join(STAGING_DIR).join(file);
            if !self.is_same(&source, &staged)? {
                self.write(&source, &staged).map_err(write_error(&staged))?;
                self.ensure_same(&source, &staged)?;
            }
            changed.push(file.clone());
        }

        changed.sort_by_key(|file| arrival_rank(file));
        Ok(StagedFiles { wanted, changed })
    }

    /// Puts the staged files in their places, and removes all others. What the copy loses is kept below `replaced`.
    pub(super) fn commit(&self, staged: &StagedFiles, replaced: &Path) -> Result {
        let StagedFiles { wanted, changed } = staged;
        let found = self.list(self.copy)?;
        let surplus = Vec::from_iter(found.files.difference(&wanted.files));

        // All that needs room comes before the first change.
        let overwritten = changed.iter().filter(|file| found.files.contains(*file));
        for file in overwritten.chain(surplus.iter().copied()) {
            let kept = replaced.join(file);
            self.keep(&self.copy.join(file), &kept)
                .map_err(write_error(&kept))?;
        }
        for directory in wanted.directories.difference(&found.directories) {
            let directory = self.copy.join(directory);
            self.create_directory(&directory)
                .map_err(write_error(&directory))?;
        }

        if let Some(increment) = self.increment {
            let journal = self.copy.join(LOG_DIR).join(JOURNAL);
            let appended = increment.tail.append(&|| self.progress.report());
            appended.map_err(write_error(&journal))?;
        }
        for file in changed {
            let target = self.copy.join(file);
            fs::rename(self.copy.join(STAGING_DIR).join(file), &target)
                .and_then(|()| self.sync_name(&target))
                .map_err(write_error(&target))?;
        }

        // The earlier checkpoint needed its partial tiles until now.
        for file in surplus {
            let target = self.copy.join(file);
            fs::remove_file(&target)
                .and_then(|()| self.progress.report())
                .map_err(write_error(&target))?;
        }
        for directory in found.directories.iter().rev() {
            if !wanted.directories.contains(directory) {
                // A directory that stays has only hidden files, and does no harm.
                let _ = fs::remove_dir(self.copy.join(directory));
            }
        }
        Ok(())
    }

    /// Frees the room of the staging directory. The next copy tries again if that fails.
    pub(super) fn discard_staged(&self) {
        if self.progress.report().is_ok() {
            let _ = fs::remove_dir_all(self.copy.join(STAGING_DIR));
        }
    }

    /// Fails unless the copy has every file of the folder.
    pub(super) fn verify(&self) -> Result {
        for file in self.list(self.folder)?.files {
            self.ensure_same(&self.folder.join(&file), &self.copy.join(&file))?;
        }
        Ok(())
    }

    /// Lists all but the record of the copy itself, and hidden files, which are drafts or the file system's own.
    fn list(&self, top: &Path) -> Result<FolderListing> {
        let mut listing = FolderListing::default();
        let mut unread = vec![PathBuf::new()];

        while let Some(directory) = unread.pop() {
            let path = top.join(&directory);
            for entry in low_level::entries(&path).map_err(read_error(&path))? {
                if file_name(&entry).starts_with('.')
                    || entry == BackupStampFile::LastOffsiteCopy.path(top)
                {
                    continue;
                }

                let relative = directory.join(entry.file_name().unwrap_or_default());
                if self
                    .increment
                    .is_some_and(|it| it.copied.contains(&relative, self.folder, self.copy))
                {
                    continue;
                }

                // A part of the folder may be on another disk. A link in the copy could lead back to this machine.
                if top == self.copy && entry.is_symlink() {
                    return Err(refused(format!("{} is a link", entry.display()))
                        .remedy_is("remove it, and copy again"));
                }

                let found = self.progress.report().and_then(|()| entry.metadata());
                if found.map_err(read_error(&entry))?.is_dir() {
                    unread.push(relative.clone());
                    listing.directories.insert(relative);
                } else {
                    listing.files.insert(relative);
                }
            }
        }
        Ok(listing)
    }

    fn ensure_same(&self, source: &Path, copied: &Path) -> Result {
        match self.is_same(source, copied)? {
            true => Ok(()),
            false => Err(damaged_error(copied)),
        }
    }

    fn is_same(&self, source: &Path, copied: &Path) -> Result<bool> {
        if !copied.try_exists().map_err(read_error(copied))? {
            return Ok(false);
        }
        Ok(hash_from_disk(source, self.progress)? == hash_from_disk(copied, self.progress)?)
    }

    fn write(&self, source: &Path, target: &Path) -> io::Result<()> {
        let source = low_level::open_regular(source)?;
        self.create_directory(low_level::parent_directory(target))?;
        low_level::remove_if_exists(target)?;
        let mut file = low_level::create_private(target)?;

        let mut chunk = Vec::new();
        while (&source).take(CHUNK_LEN).read_to_end(&mut chunk)? > 0 {
            file.write_all(&chunk)?;
            file.sync_data()?;
            self.progress.report()?;
            chunk.clear();
        }

        // Retention counts from this time after a restore. Some shares let only their owner set it.
        let _ = file.set_modified(source.metadata()?.modified()?);
        Ok(())
    }

    /// Gives a file a second name, so that its first name is never missing. Some file systems have no links.
    fn keep(&self, file: &Path, kept: &Path) -> io::Result<()> {
        self.create_directory(low_level::parent_directory(kept))?;
        fs::hard_link(file, kept).or_else(|_| self.write(file, kept))?;
        self.sync_name(kept)
    }

    fn create_directory(&self, directory: &Path) -> io::Result<()> {
        if directory.is_dir() {
            return Ok(());
        }
        self.create_directory(low_level::parent_directory(directory))?;
        DirBuilder::new().mode(0o700).create(directory)?;
        self.sync_name(directory)
    }

    fn sync_name(&self, path: &Path) -> io::Result<()> {
        match low_level::sync_parent(path) {
            // Some network file systems cannot sync a directory, and leave that to their server.
            Err(error) if error.kind() == ErrorKind::InvalidInput => {}
            synced => synced?,
        }
        self.progress.report()
    }
}

/// The order in which files take their places. Each comes after the files that it needs.
fn arrival_rank(file: &Path) -> u8 {
    // The log grows in the order in which its authority writes it, so it verifies after each step.
    if let Ok(in_log) = file.strip_prefix(LOG_DIR) {
        return match in_log.to_str() {
            Some(JOURNAL) => 4,
            _ if in_log.starts_with(TILES) => 5,
            Some(CHECKPOINT) => 6,
            _ => 3,
        };
    }

    match (BackupSet::from_file(file), &*file_name(file)) {
        // The next run must recognise even a first copy that was cut short.
        (_, VKEY_FILE | INSTANCE_ID_FILE) => 0,
        // A restore passes over a configuration without its state, but not over a state without its configuration.
        (Some(set), _) if set.config_file() == file => 1,
        // A restore takes the newest state, and learns its approvers only from a log that reaches up to it.
        (Some(_), _) => 7,
        _ if file == BackupStampFile::LastBackup.path(Path::new("")) => 8,
        _ => 2,
    }
}

/// The SHA-256 of a file as its disk returns it, and not as this machine remembers it.
pub(super) fn hash_from_disk(file: &Path, progress: &Progress) -> Result<base::Hash> {
    use sha2::{Digest, Sha256};

    let hash = |opened: File| {
        files::drop_page_cache(file);
        let mut hasher = Sha256::new();
        let mut chunk = Vec::new();
        while (&opened).take(CHUNK_LEN).read_to_end(&mut chunk)? > 0 {
            hasher.update(&chunk);
            progress.report()?;
            chunk.clear();
        }
        Ok(base::Hex(hasher.finalize().into()))
    };
    low_level::open_regular(file)
        .and_then(hash)
        .map_err(read_error(file))
}

pub(super) fn damaged_error(copied: &Path) -> Error {
    refused(format!(
        "{} is missing, or differs from the original",
        copied.display()
    ))
}

pub(super) fn read_error(path: &Path) -> impl Fn(io::Error) -> Error {
    move |error| failed(format!("cannot read {}: {error}", path.display()))
}

fn write_error(path: &Path) -> impl Fn(io::Error) -> Error {
    move |error| failed(format!("cannot write {}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_arrives_after_the_files_that_it_needs() {
        let order = [
            "authority.vkey",
            "nightly-2027-03-02T091407.config",
            "old-logs/until-2027-03-02T091407/log/checkpoint",
            "log/shards/0/checkpoint",
            "log/journal",
            "log/tile/0/000",
            "log/checkpoint",
            "nightly-2027-03-02T091407.backup",
            "last-backup",
        ];
        let ranks = order.map(|file| arrival_rank(Path::new(file)));
        assert!(ranks.is_sorted_by(|earlier, later| earlier < later));
    }
}
