//! Copies a log that is not in use, to rebuild a state directory.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use base::files::low_level;

use audit::checkpoint::Checkpoint;
use audit::files::{self, CHECKPOINT, JOURNAL};
use audit::lock::lock_journal;
use audit::shards::{self, SHARDS, shard_directory};
use audit::tile::TILES;
use audit::{OpenLogError, VerifierKey};

/// Durably copies the journal, checkpoint, closed shards and tiles into the new directory `to`, without verifying them.
/// Locks the original during the copy and leaves it unchanged.
///
/// # Errors
/// When a process has the original open, `to` exists, or a file cannot be read or written.
pub fn copy_log(from: &Path, to: &Path) -> Result<(), OpenLogError> {
    let _lock = lock_journal(&from.join(JOURNAL))?;
    low_level::create_directory(to).map_err(|error| match error.kind() {
        io::ErrorKind::AlreadyExists => OpenLogError::Exists {
            path: to.to_owned(),
        },
        _ => OpenLogError::io(to)(error),
    })?;

    let shards = shards::find(from, &[]).map_err(OpenLogError::from_path_error)?;
    let mut to_sync = vec![to.to_owned(), to.parent().unwrap_or(to).to_owned()];
    for shard in &shards[..shards.len() - 1] {
        let copy = shard_directory(to, shard.first);
        low_level::create_directories(&copy, low_level::NewFileOwner::Writer)
            .map_err(OpenLogError::io(&copy))?;
        copy_shard(&shard.directory, &copy)?;
        to_sync.extend([copy, to.join(SHARDS)]);
    }
    copy_shard(from, to)?;

    // Only the tiles have the hashes of archived shards.
    let tiles = from.join(TILES);
    if tiles.is_dir() {
        copy_tiles(&tiles, &to.join(TILES))?;
        low_level::sync_tree(to).map_err(OpenLogError::io(to))?;
    }

    for directory in to_sync {
        File::open(&directory)
            .and_then(|opened| opened.sync_all())
            .map_err(OpenLogError::io(directory))?;
    }
    Ok(())
}

/// Copies a folder of tiles, skipping files left by a crash.
fn copy_tiles(from: &Path, to: &Path) -> Result<(), OpenLogError> {
    low_level::create_directory(to).map_err(OpenLogError::io(to))?;

    for item in fs::read_dir(from).map_err(OpenLogError::io(from))? {
        let item = item.map_err(OpenLogError::io(from))?;
        let path = item.path();
        let copy = to.join(item.file_name());
        match item.file_type().map_err(OpenLogError::io(&path))?.is_dir() {
            true => copy_tiles(&path, &copy)?,
            false if path.extension().is_some_and(|end| end == "new") => {}
            false => drop(copy_bytes(&path, &copy)?),
        }
    }
    Ok(())
}

/// Copies the files of a shard, durably.
pub(crate) fn copy_shard(from: &Path, to: &Path) -> Result<(), OpenLogError> {
    [JOURNAL, CHECKPOINT]
        .into_iter()
        .try_for_each(|name| copy_file(&from.join(name), &to.join(name)))
}

/// This log's checkpoint in an anchor directory, if there is one.
///
/// # Errors
/// When it cannot be read, or is not signed by this log's key.
pub fn anchored_checkpoint(
    directory: &Path,
    key: &VerifierKey,
) -> Result<Option<Checkpoint>, OpenLogError> {
    let path = files::anchor_path(directory, key.origin());
    fs::metadata(directory).map_err(OpenLogError::io(directory))?;
    let note = files::read_if_exists(&path).map_err(OpenLogError::io(&path))?;
    note.map(|note| Checkpoint::open(&note, key))
        .transpose()
        .map_err(|source| OpenLogError::Checkpoint { path, source })
}

fn copy_file(from: &Path, to: &Path) -> Result<(), OpenLogError> {
    let copy = copy_bytes(from, to)?;
    copy.sync_all().map_err(OpenLogError::io(to))
}

fn copy_bytes(from: &Path, to: &Path) -> Result<File, OpenLogError> {
    let mut source = low_level::open_regular(from).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => OpenLogError::Missing {
            path: from.to_owned(),
        },
        _ => OpenLogError::io(from)(error),
    })?;

    let mut target = low_level::create_private(to).map_err(OpenLogError::io(to))?;
    io::copy(&mut source, &mut target).map_err(OpenLogError::io(to))?;
    Ok(target)
}
