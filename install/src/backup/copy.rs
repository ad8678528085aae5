//! Copies backups from one folder to another, by creating the files that the other one lacks.
//!
//! A file is written under its own name, because a share may forbid renames. So a copy that is cut short can leave a
//! part of one. No index names that file yet, and the next copy completes it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::{DirBuilder, File, TryLockError};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use auditor::Piece;
use base::error::{error_chain, failed, refused};
use base::files::{self, low_level};
use base::time::unix_seconds;
use base::{Error, Hash, Result, sha256};
use cli_support::instance_files::entries;
use cli_support::terminal_io::print_diagnostic;
use operator_protocol::log_names::AUDIT_DIR;
use rustix::fs::OFlags;
use sha2::{Digest, Sha256};

use super::restore_prerequisites::RECORD_FILE;
use super::{
    BackupSet, INSTANCE_ID_FILE, LOG_DIRS, OLD_LOGS_DIR, PIECES_DIR, VKEY_FILE, file_name,
    recovery_key,
};
use crate::facts;

/// Is called whenever a copy has advanced. An error ends the copy.
pub(super) type ReportProgress<'a> = &'a dyn Fn() -> io::Result<()>;

/// How much is read, or written and synced, between two reports of progress.
const CHUNK_LEN: u64 = 4 << 20;
/// Each file is in the sample once in so many days.
const SAMPLE_DAYS: u64 = 30;
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Copies what `copy` lacks of `folder`, reads that back, and then applies the retention there if it may.
pub(super) fn copy_folder(folder: &Path, copy: &Path, progress: ReportProgress<'_>) -> Result {
    transfer(folder, copy, Purpose::OffSite, progress)?;

    // Only a backup that this folder once had may go. Any other may be the last one with some key.
    let Some((_, index)) = BackupSet::newest_indexed(folder)? else {
        return Ok(());
    };
    for set in BackupSet::expired(copy)? {
        progress().map_err(read_error(copy))?;
        if !facts::exists(&set.in_folder(folder).state_file())?
            && (set.id()?).is_some_and(|id| index.earlier.get(set.dated()) == Some(&id))
            && set.remove().is_err()
        {
            // The destination allows no deletion.
            break;
        }
    }
    Ok(())
}

/// Fails unless `copy` has every file that [`copy_folder`] would write. It reads them all.
pub(super) fn verify_copy(folder: &Path, copy: &Path, progress: ReportProgress<'_>) -> Result {
    transfer(folder, copy, Purpose::Verify, progress)
}

/// Adds the backups in `copy` to a machine's own `folder`, for the restore of one of them.
pub(crate) fn import_folder(restored: &BackupSet, folder: &Path) -> Result {
    let copy = restored.folder();
    if super::real_path(copy) != folder {
        // After a rollback, this machine may have given other backups the same names.
        let theirs = BackupSet::list(copy)?;
        for set in &theirs {
            let own = set.in_folder(folder);
            if let (Some(own_id), Some(their_id)) = (own.id()?, set.id()?)
                && own_id != their_id
            {
                own.rename_past(theirs.last().unwrap_or(set))?;
            }
        }
        transfer(copy, folder, Purpose::Import, &|| Ok(()))?;
    }
    restored.in_folder(folder).keep_other_branches()
}

pub(super) fn is_sampled(name: &str, day: u64) -> bool {
    let [high, low, ..] = sha256(name.as_bytes()).0;
    u64::from(u16::from_be_bytes([high, low])) % SAMPLE_DAYS == day % SAMPLE_DAYS
}

/// Waits for a backup that is being written, and keeps the next one out while the returned file is open.
pub(super) fn lock_shared(folder: &Path, progress: ReportProgress<'_>) -> Result<File> {
    let lock = File::open(folder).map_err(read_error(folder))?;
    while let Err(error) = lock.try_lock_shared() {
        match error {
            TryLockError::WouldBlock => progress(),
            TryLockError::Error(error) => Err(error),
        }
        .map_err(read_error(folder))?;
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(lock)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    OffSite,
    /// Nothing is written.
    Verify,
    /// The source is not trusted, and may be on a mount that has no locks.
    Import,
}

fn transfer(from: &Path, to: &Path, purpose: Purpose, progress: ReportProgress<'_>) -> Result {
    let lock = (purpose != Purpose::Import).then(|| lock_shared(from, progress));
    let lock = lock.transpose()?;
    let newest = BackupSet::newest_indexed(from)?;
    let paths = list(from, newest.as_ref().map(|(set, _)| set), purpose)?;
    drop(lock);

    // The copy fails without these files. Damage to any other must not hold up a new backup, or a restore.
    let mut needed = BTreeMap::new();
    if let Some((set, index)) = newest.filter(|_| purpose != Purpose::Import) {
        let hash = hash_from_disk(&set.index_file(), progress)?;
        let set = set.in_folder(Path::new(""));
        needed.extend([(set.state_file(), index.state), (set.index_file(), hash)]);
        needed.extend(index.config.map(|hash| (set.config_file(), hash)));
        needed.extend(index.needed_pieces().map(|it| (piece_path(&it), it.sha256)));
    }
    let listed = BTreeSet::from_iter(&paths);
    if let Some(missing) = needed.keys().find(|path| !listed.contains(path)) {
        return Err(damaged_error(&from.join(missing)));
    }

    // An earlier copy has read back all that came before its last index. The first copy of a day reads a sample of that.
    let today = unix_seconds() / 86_400;
    let (last, index) = BackupSet::newest_indexed(to)?.unzip();
    let has_sample = last
        .as_ref()
        .is_some_and(|it| it.written_on() != Some(today));
    let pieces = index
        .iter()
        .flat_map(|it| it.needed_pieces().chain(it.archived_pieces()));
    let known = BTreeSet::from_iter(pieces.map(|piece| piece_path(&piece)));

    for path in &paths {
        let is_known = match BackupSet::from_file(path) {
            Some(set) => {
                last.as_ref().is_some_and(|it| set.dated() <= it.dated())
                    && !needed.contains_key(path)
            }
            None => last.is_some() && (known.contains(path) || !path.starts_with(PIECES_DIR)),
        };
        let is_due =
            purpose == Purpose::Verify || has_sample && is_sampled(&file_name(path), today);
        let file = FileCopy {
            source: from.join(path),
            target: to.join(path),
            sha256: needed.get(path).copied().or_else(|| hash_in_name(path)),
            progress,
        };

        // A link in the copy could lead back to this machine.
        for part in path.ancestors().filter(|it| *it != Path::new("")) {
            if facts::is_symlink(&to.join(part))? {
                let what = format!("{} is a link", to.join(part).display());
                return Err(refused(what).remedy_is("remove it, and run the same command again"));
            }
        }
        match file.compare(is_known && !is_due)? {
            Comparison::Same => {}
            Comparison::Writable(_) if purpose == Purpose::Verify => {
                return Err(damaged_error(&file.target));
            }
            Comparison::Writable(hash) => file.write_and_read_back(hash)?,
            Comparison::Unusable(error) if needed.contains_key(path) => return Err(error),
            Comparison::Unusable(error) => {
                let warning = format!("{}. It is not copied.", error_chain(&error));
                print_diagnostic("warning: ", &warning);
            }
        }
    }
    Ok(())
}

/// The files to copy, relative to `folder`. Each index comes after the files that it names.
fn list(folder: &Path, newest: Option<&BackupSet>, purpose: Purpose) -> Result<Vec<PathBuf>> {
    // Release 0.10.0 has left an archive and old logs. Its copy of the log is of use only until there is an index.
    let mut names = vec![INSTANCE_ID_FILE, PIECES_DIR, AUDIT_DIR, OLD_LOGS_DIR];
    if purpose == Purpose::Import {
        names.push(RECORD_FILE);
        if newest.is_none() {
            names.extend(LOG_DIRS);
            names.push(VKEY_FILE);
        }
    }
    let mut unread = VecDeque::from_iter(names.into_iter().map(|name| folder.join(name)));

    // Once a login service encrypts its database, the earlier ones stay on the machine.
    let is_encrypted = |set: &BackupSet| recovery_key::is_encrypted(&set.state_file());
    let must_be_encrypted = purpose != Purpose::Import && newest.map_or(Ok(false), is_encrypted)?;
    for set in BackupSet::list(folder)? {
        if !must_be_encrypted || is_encrypted(&set)? {
            // Without an index, a restore passes over a configuration that lacks its state, but not the reverse.
            unread.extend([
                set.keep_file(),
                set.config_file(),
                set.state_file(),
                set.index_file(),
            ]);
        }
    }

    let mut paths = Vec::new();
    while let Some(path) = unread.pop_front() {
        // A part of the machine's folder may be on another disk. But a link in a copy could lead root to any secret.
        let found = match purpose {
            Purpose::Import => path.symlink_metadata(),
            _ => path.metadata(),
        };
        let name = file_name(&path);
        let is_draft = name.starts_with('.') || name.ends_with(".new");
        match facts::if_present(&path, found)?.filter(|_| !is_draft) {
            Some(found) if found.is_dir() => entries(&path)?
                .into_iter()
                .for_each(|it| unread.push_front(it)),
            Some(found) if found.is_file() => {
                paths.push(path.strip_prefix(folder).map_err(failed)?.to_owned())
            }
            _ => {}
        }
    }
    Ok(paths)
}

fn piece_path(piece: &Piece) -> PathBuf {
    Path::new(PIECES_DIR).join(&piece.name)
}

pub(super) fn hash_in_name(piece: &Path) -> Option<Hash> {
    file_name(piece).rsplit_once('-')?.1.parse().ok()
}

struct FileCopy<'a> {
    source: PathBuf,
    target: PathBuf,
    /// The hash that the file must have, if that is known.
    sha256: Option<Hash>,
    progress: ReportProgress<'a>,
}

enum Comparison {
    /// The target is right, or retention has deleted the source meanwhile.
    Same,
    /// The target is missing, incomplete or damaged. The source has this hash.
    Writable(Hash),
    Unusable(Error),
}

impl FileCopy<'_> {
    fn compare(&self, trusts_length: bool) -> Result<Comparison> {
        let Self {
            source,
            target,
            progress,
            ..
        } = self;
        progress().map_err(read_error(target))?;
        let length = |path: &Path| facts::if_present(path, path.metadata().map(|it| it.len()));
        let (original, found) = (length(source)?, length(target)?);
        if original.is_none() || original == found && trusts_length {
            return Ok(Comparison::Same);
        }

        let copied = (original == found)
            .then(|| hash_from_disk(target, *progress))
            .transpose()?;
        if copied.is_some() && copied == self.sha256 {
            return Ok(Comparison::Same);
        }

        // A destination may never give a file up again, so a damaged one is not written there.
        let hash = match hash_from_disk(source, *progress) {
            Ok(hash) if copied == Some(hash) => return Ok(Comparison::Same),
            Ok(hash) if self.sha256.is_none_or(|named| named == hash) => hash,
            Ok(_) => return Ok(Comparison::Unusable(damaged_error(source))),
            Err(error) => return Ok(Comparison::Unusable(error)),
        };

        // Without a hash, nothing shows which of two files is the right one. So only a part of this one is completed.
        if found.is_some() && self.sha256.is_none() {
            let part = low_level::open_regular(target).map_err(read_error(target))?;
            if !audit::files::is_prefix_of(part, source).map_err(read_error(source))? {
                let what = format!("{} differs from {}", source.display(), target.display());
                return Ok(Comparison::Unusable(refused(what)));
            }
        }
        Ok(Comparison::Writable(hash))
    }

    fn write_and_read_back(&self, hash: Hash) -> Result {
        let target = &self.target;
        (self.write())
            .map_err(|error| failed(format!("cannot write {}: {error}", target.display())))?;
        match hash_from_disk(target, self.progress)? == hash {
            true => Ok(()),
            false => Err(damaged_error(target)),
        }
    }

    fn write(&self) -> io::Result<()> {
        let source = low_level::open_regular(&self.source)?;
        let original = source.metadata()?;
        create_directory(low_level::parent_directory(&self.target))?;
        let mut file = (File::options().write(true).create(true).truncate(false))
            .mode(0o600)
            .custom_flags((OFlags::NOFOLLOW | OFlags::NONBLOCK).bits().cast_signed())
            .open(&self.target)?;

        let mut chunk = Vec::new();
        while (&source).take(CHUNK_LEN).read_to_end(&mut chunk)? > 0 {
            file.write_all(&chunk)?;
            file.sync_data()?;
            (self.progress)()?;
            chunk.clear();
        }
        if file.metadata()?.len() > original.len() {
            file.set_len(original.len())?;
        }

        // Retention counts from this time. Some shares let only their owner set it.
        let _ = file.set_modified(original.modified()?);
        sync_name(&self.target)
    }
}

fn create_directory(directory: &Path) -> io::Result<()> {
    if directory.try_exists()? {
        return Ok(());
    }
    create_directory(low_level::parent_directory(directory))?;
    DirBuilder::new().mode(0o700).create(directory)?;
    sync_name(directory)
}

fn sync_name(path: &Path) -> io::Result<()> {
    match low_level::sync_parent(path) {
        // Some network file systems cannot sync a directory, and leave that to their server.
        Err(error) if error.kind() == ErrorKind::InvalidInput => Ok(()),
        synced => synced,
    }
}

/// The SHA-256 of a file as its disk returns it, and not as this machine remembers it.
pub(super) fn hash_from_disk(file: &Path, progress: ReportProgress<'_>) -> Result<Hash> {
    let hash = |opened: File| {
        files::drop_page_cache(file);
        let mut hasher = Sha256::new();
        let mut chunk = Vec::new();
        while (&opened).take(CHUNK_LEN).read_to_end(&mut chunk)? > 0 {
            hasher.update(&chunk);
            progress()?;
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

pub(crate) fn read_error(path: &Path) -> impl Fn(io::Error) -> Error {
    move |error| failed(format!("cannot read {}: {error}", path.display()))
}

#[cfg(test)]
mod tests;
