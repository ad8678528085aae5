//! What a D-TA's backup stores in pieces: the audit log, and the records of the ceremonies.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use audit::files::{CHECKPOINT, read_if_exists};
use audit::{SHARD_RETENTION_DAYS, Timestamp, VerifierKey};
use auditor::{ArchiveError, LogPieces, PiecedFile};
use base::error::{conflict, error_chain, failed, refused};
use base::files::{self, FileVisibility, low_level};
use base::time::unix_seconds;
use base::{Error, Result};
use cli_support::instance_files::{create_error, entries};
use cli_support::terminal_io::print_wrapped;
use operator_protocol::records::MAX_DOCUMENT_LEN;

use super::copy::{hash_in_name, is_sampled, read_error};
use super::{BackupIndex, BackupSet, OLD_LOGS_DIR, PIECES_DIR, VKEY_FILE, file_name, hash_file};
use crate::facts;

/// In a folder of release 0.10.0 or earlier: the copy of the log. A kill could leave it under the second name.
pub(crate) const LOG_DIRS: [&str; 2] = ["log", "log.old"];

impl BackupIndex {
    /// Adds the new entries of the log in `live`. A log that does not continue the last one never takes its place.
    pub(super) fn add_log(&mut self, set: &BackupSet, live: &Path, key: &VerifierKey) -> Result {
        let store = set.folder().join(PIECES_DIR);
        files::create_directories(&store)?;
        let log = LogPieces::capture(live, key, self.logs.last(), set.dated(), &store).map_err(
            log_error("the state is backed up, but the audit log is not"),
        )?;

        self.logs.pop_if(|last| last.name == log.name);
        if log.name == set.dated() && !self.logs.is_empty() {
            let note = "the audit log is not a continuation of the previously backed-up log. The folder keeps both.";
            print_wrapped("note: ", note);
        }
        self.logs.push(log);
        Ok(())
    }

    /// Adds the files below the directory `records`.
    pub(super) fn add_records(&mut self, folder: &Path, records: &Path) -> Result {
        let store = folder.join(PIECES_DIR);
        files::create_directories(&store)?;

        let mut unread = entries(records)?;
        while let Some(path) = unread.pop() {
            let found = path.symlink_metadata().map_err(read_error(&path))?;
            let name = path.strip_prefix(records).map_err(failed)?;
            if name.to_str().is_none() || file_name(name).starts_with('.') {
                continue;
            }

            if found.is_dir() {
                unread.extend(entries(&path)?);
            } else if found.is_file() {
                let bytes = files::read(&path, MAX_DOCUMENT_LEN)?;
                let file = PiecedFile::store("record".to_owned(), &bytes, &store);
                (self.records).insert(name.to_owned(), file.map_err(create_error(&store))?);
            }
        }
        Ok(())
    }

    /// Reads the records from `folder`. A damaged one must not hold up a restore, so it is only a warning.
    pub(crate) fn read_records(&self, folder: &Path) -> Vec<(&Path, Vec<u8>)> {
        let mut records = Vec::new();
        for (name, file) in &self.records {
            let mut bytes = Vec::new();
            match file.write_to(&folder.join(PIECES_DIR), &mut bytes) {
                Ok(()) => records.push((name.as_path(), bytes)),
                Err(error) => print_wrapped(
                    "warning: ",
                    &format!("the record {name:?} is not restored: {error}"),
                ),
            }
        }
        records
    }

    /// Fails if a piece in `folder` is damaged, or a needed one is missing.
    pub(crate) fn check_pieces(&self, folder: &Path) -> Result {
        let store = folder.join(PIECES_DIR);
        for piece in self.needed_pieces() {
            piece.read(&store).map_err(refused)?;
        }

        let mut deleted = 0;
        for piece in self.archived_pieces() {
            match piece.read(&store) {
                Err(error) if error.kind() == ErrorKind::NotFound => deleted += 1,
                outcome => drop(outcome.map_err(refused)?),
            }
        }
        if deleted > 0 {
            let note =
                format!("{deleted} of the pieces of archived log entries are not in this folder.");
            print_wrapped("note: ", &note);
        }
        Ok(())
    }
}

fn log_error(what: &'static str) -> impl FnOnce(ArchiveError) -> Error {
    move |error| {
        let remedy = match &error {
            ArchiveError::Io { .. } => Some("check that its disk has room, and run this as root"),
            other => other.remedy(),
        };
        conflict(what).because(error).with_remedy(remedy)
    }
}

/// Hashes today's sample of the pieces, and hides each damaged one from every copier. The next backup writes it again
/// if the live log still has its bytes.
pub(super) fn check_sample(folder: &Path, day: u64) -> Result {
    for piece in entries(&folder.join(PIECES_DIR))? {
        let name = file_name(&piece);
        if !is_sampled(&name, day)
            || hash_in_name(&piece).is_none_or(|hash| hash_file(&piece).ok() == Some(hash))
        {
            continue;
        }

        let aside = piece.with_file_name(format!(".{name}.damaged"));
        low_level::rename(&piece, &aside).map_err(create_error(&aside))?;
        let warning = format!(
            "{} was damaged. If this backup does not write it again, copy it from an off-site backup.",
            piece.display()
        );
        print_wrapped("warning: ", &warning);
    }
    Ok(())
}

/// Removes the shards from the live log that the authority no longer needs, and that `log` has.
pub(super) fn remove_old_shards(folder: &Path, log: &LogPieces, live: &Path) {
    let before = unix_seconds().saturating_sub(SHARD_RETENTION_DAYS * 86_400);
    let before = Timestamp::from_unix_millis(before * 1_000);
    let removed = VerifierKey::from_file(&log.key).map_err(failed);
    let removed = removed.and_then(|key| {
        (log.remove_stored_shards(live, &key, &folder.join(PIECES_DIR), before))
            .map_err(log_error("the audit log keeps its old shards"))
    });

    // The backup is complete, and its copy must follow.
    if let Err(error) = removed {
        print_wrapped("warning: ", &error_chain(&error));
    }
}

/// Removes the copy of the log that release 0.10.0 has kept, once the pieces have all its entries. Otherwise it may be
/// the only evidence of a log that was lost or rewritten, and moves to `old-logs`.
pub(super) fn retire_log_dir(set: &BackupSet, live: &Path, key: &VerifierKey) -> Result {
    let folder = set.folder();
    let rename = |from: &Path, to: &Path| -> Result {
        if facts::exists(from)? {
            files::create_directories(low_level::parent_directory(to))?;
            low_level::rename(from, to).map_err(create_error(to))?;
        }
        Ok(())
    };

    for name in LOG_DIRS {
        // No reader looks here, so a kill never leaves half a log.
        let discarded = folder.join("log.new");
        if facts::exists(&discarded)? {
            low_level::remove_tree(&discarded).map_err(create_error(&discarded))?;
        }

        let copy = folder.join(name);
        if !facts::exists(&copy)? {
            continue;
        }
        let note = read_if_exists(&copy.join(CHECKPOINT)).unwrap_or_default();
        if auditor::continues(live, key, &note.unwrap_or_default())? {
            rename(&folder.join(VKEY_FILE), &copy.join(VKEY_FILE))?;
            rename(&copy, &discarded)?;
            low_level::remove_tree(&discarded).map_err(create_error(&discarded))?;
        } else {
            let old = (folder.join(OLD_LOGS_DIR)).join(format!("until-{}", set.dated()));
            rename(&folder.join(VKEY_FILE), &old.join(VKEY_FILE))?;
            rename(&copy, &old.join(name))?;
        }
    }
    Ok(())
}

/// The directory of pieces and the logs, oldest first, if `path` is a D-TA's backup folder or one of its backups.
pub fn logs_at(path: &Path) -> Result<Option<(PathBuf, Vec<LogPieces>)>> {
    let found = index_at(path)?.filter(|(_, index)| !index.logs.is_empty());
    Ok(found.map(|(set, index)| (set.folder().join(PIECES_DIR), index.logs)))
}

/// Writes the ceremonies' records below `to`, if `path` is a D-TA's backup folder or one of its backups.
pub fn unpack_records(path: &Path, to: &Path) -> Result {
    let Some((set, index)) = index_at(path)? else {
        return Ok(());
    };

    for (name, bytes) in index.read_records(set.folder()) {
        let file = to.join(name);
        files::create_directories(low_level::parent_directory(&file))?;
        files::create(&file, &bytes, FileVisibility::Public)?;
    }
    Ok(())
}

fn index_at(path: &Path) -> Result<Option<(BackupSet, BackupIndex)>> {
    match BackupSet::from_file(path) {
        Some(set) => Ok(set.read_index()?.map(|signed| (set, signed.index))),
        None => BackupSet::newest_indexed(path),
    }
}
