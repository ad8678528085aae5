//! Copies a log that is not in use, to rebuild a state directory.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use base::files::raw;

use audit::checkpoint::Checkpoint;
use audit::files::{self, CHECKPOINT, JOURNAL};
use audit::lock::lock_journal;
use audit::shards::{self, SHARDS, shard_directory};
use audit::tile::TILES;
use audit::{OpenError, VerifierKey};

/// Durably copies the journal, checkpoint, closed shards and tiles into the new directory `to`, without verifying them.
/// Locks the original during the copy and leaves it unchanged.
///
/// # Errors
/// When a process has the original open, `to` exists, or a file cannot be read or written.
pub fn copy_log(from: &Path, to: &Path) -> Result<(), OpenError> {
    let _lock = lock_journal(&from.join(JOURNAL))?;
    DirBuilder::new()
        .mode(0o700)
        .create(to)
        .map_err(|error| match error.kind() {
            io::ErrorKind::AlreadyExists => OpenError::Exists {
                path: to.to_owned(),
            },
            _ => OpenError::io(to)(error),
        })?;

    let shards = shards::find(from, &[]).map_err(OpenError::at)?;
    let mut made = vec![to.to_owned(), to.parent().unwrap_or(to).to_owned()];
    for shard in &shards[..shards.len() - 1] {
        let copy = shard_directory(to, shard.first);
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&copy)
            .map_err(OpenError::io(&copy))?;
        copy_shard(&shard.directory, &copy)?;
        made.extend([copy, to.join(SHARDS)]);
    }
    copy_shard(from, to)?;

    // Only the tiles have the hashes of archived shards.
    let tiles = from.join(TILES);
    if tiles.is_dir() {
        copy_tiles(&tiles, &to.join(TILES))?;
        raw::sync_tree(to).map_err(OpenError::io(to))?;
    }

    for directory in made {
        File::open(&directory)
            .and_then(|opened| opened.sync_all())
            .map_err(OpenError::io(directory))?;
    }
    Ok(())
}

/// Copies a folder of tiles, skipping files left by a crash.
fn copy_tiles(from: &Path, to: &Path) -> Result<(), OpenError> {
    DirBuilder::new()
        .mode(0o700)
        .create(to)
        .map_err(OpenError::io(to))?;

    for item in fs::read_dir(from).map_err(OpenError::io(from))? {
        let item = item.map_err(OpenError::io(from))?;
        let path = item.path();
        let copy = to.join(item.file_name());
        match item.file_type().map_err(OpenError::io(&path))?.is_dir() {
            true => copy_tiles(&path, &copy)?,
            false if path.extension().is_some_and(|end| end == "new") => {}
            false => drop(copy_bytes(&path, &copy)?),
        }
    }
    Ok(())
}

/// Copies the files of a shard, durably.
pub(crate) fn copy_shard(from: &Path, to: &Path) -> Result<(), OpenError> {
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
) -> Result<Option<Checkpoint>, OpenError> {
    let path = files::anchor_path(directory, key.origin());
    fs::metadata(directory).map_err(OpenError::io(directory))?;
    let note = files::read_if_there(&path).map_err(OpenError::io(&path))?;
    note.map(|note| Checkpoint::open(&note, key))
        .transpose()
        .map_err(|source| OpenError::Checkpoint { path, source })
}

fn copy_file(from: &Path, to: &Path) -> Result<(), OpenError> {
    let copy = copy_bytes(from, to)?;
    copy.sync_all().map_err(OpenError::io(to))
}

fn copy_bytes(from: &Path, to: &Path) -> Result<File, OpenError> {
    let mut source = raw::open_regular(from).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => OpenError::Missing {
            path: from.to_owned(),
        },
        _ => OpenError::io(from)(error),
    })?;

    let mut target = raw::create_private(to).map_err(OpenError::io(to))?;
    io::copy(&mut source, &mut target).map_err(OpenError::io(to))?;
    Ok(target)
}
