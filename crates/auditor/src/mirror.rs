//! Copies a log while its authority writes it, for a backup.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::Path;

use base::files::low_level;

use crate::{ArchiveError, LogVerifyError, LogVerifyOptions, verify};
use audit::files::{CHECKPOINT, JOURNAL};
use audit::shards::{self, LogShard, SHARDS, shard_directory};
use audit::tile::TILES;
use audit::{Checkpoint, VerifierKey};

/// How a log relates to its earlier copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MirrorOutcome {
    /// The log has all that the copy had, or there was no copy.
    Continued,
    /// The copy is of another log, or is damaged. It may be the only record of its entries.
    Diverged,
}

/// Makes a verified, durable copy of the log `from` in the new directory `to`. It shares the files that never change
/// with the `earlier` copy, and does not read their entries again. It reads every entry of a journal that it copies.
/// `earlier_key` verifies the earlier copy's checkpoint, whose signer may have been removed since.
///
/// # Errors
/// When a file cannot be copied, or the copy does not verify. The caller removes `to`.
pub fn mirror(
    from: &Path,
    key: &VerifierKey,
    earlier: &Path,
    earlier_key: &VerifierKey,
    to: &Path,
) -> Result<MirrorOutcome, ArchiveError> {
    let file = earlier.join(CHECKPOINT);
    let mut copied = Checkpoint::read(&file, earlier_key).ok();
    if let Some(checkpoint) = &copied {
        let options = LogVerifyOptions {
            from: Some((file, checkpoint.clone())),
            ..LogVerifyOptions::default()
        };
        match verify(from, key, options) {
            Err(error) if error.is_verdict() => copied = None,
            outcome => drop(outcome?),
        }
    }

    let io = |source| ArchiveError::Io {
        path: to.to_owned(),
        source,
    };
    snapshot(from, copied.as_ref().map(|_| earlier), to).map_err(io)?;
    if let Err(error) = verify_copy(to, key, earlier, copied.as_ref()) {
        // A damaged file of the earlier copy must not fail every later one.
        copied.take().ok_or(error)?;
        fs::remove_dir_all(to).map_err(io)?;
        snapshot(from, None, to).map_err(io)?;
        verify(to, key, LogVerifyOptions::default())?;
    }

    low_level::sync_tree(to).map_err(io)?;
    Ok(match copied.is_none() && earlier.exists() {
        true => MirrorOutcome::Diverged,
        false => MirrorOutcome::Continued,
    })
}

/// Verifies `copy`, but skips the leading shards that it shares with `earlier`, whose checkpoint is `copied`.
///
/// Every other journal came from the live log just now, where its old entries may have changed since the earlier copy.
fn verify_copy(
    copy: &Path,
    key: &VerifierKey,
    earlier: &Path,
    copied: Option<&Checkpoint>,
) -> Result<(), LogVerifyError> {
    let inode = |folder: &Path| {
        let found = folder.join(JOURNAL).metadata().ok()?;
        Some((found.dev(), found.ino()))
    };
    let is_fresh =
        |shard: &LogShard| inode(&shard.directory) != inode(&shard_directory(earlier, shard.first));

    let mut options = LogVerifyOptions::default();
    if let Some(copied) = copied {
        let shards = shards::find(copy, &[]).map_err(LogVerifyError::from_path_error)?;
        // A header is not signed, so it serves as the start only where `copied` covers it.
        options.from = shards
            .into_iter()
            .find(is_fresh)
            .filter(|shard| shard.first <= copied.head().size)
            .map(|shard| {
                (
                    shard.path(),
                    Checkpoint::remembered(shard.tree_before.head()),
                )
            });
        options.known = vec![(earlier.join(CHECKPOINT), copied.clone())];
    }

    verify(copy, key, options).map(drop)
}

/// Copies the files of a live log. The order ensures that the journal has all that the checkpoint and the tiles cover,
/// and that the shards reach up to the journal.
fn snapshot(from: &Path, earlier: Option<&Path>, to: &Path) -> io::Result<()> {
    DirBuilder::new().mode(0o700).create(to)?;
    let fixed = |name: &str| {
        let earlier = earlier.map(|earlier| earlier.join(name));
        copy_immutable(&from.join(name), earlier.as_deref(), &to.join(name))
    };

    copy(&from.join(CHECKPOINT), &to.join(CHECKPOINT))?;
    fixed(TILES)?;
    copy(&from.join(JOURNAL), &to.join(JOURNAL))?;
    fixed(SHARDS)
}

/// Copies a tree of files that never change. One that vanishes meanwhile was a tile that a wider one has replaced.
fn copy_immutable(from: &Path, earlier: Option<&Path>, to: &Path) -> io::Result<()> {
    let copy_it = || {
        let found = from.symlink_metadata()?;
        if !found.is_dir() {
            let same = earlier.filter(|it| it.metadata().is_ok_and(|it| it.len() == found.len()));
            // Some file systems have no links.
            return match same.is_some_and(|same| fs::hard_link(same, to).is_ok()) {
                true => Ok(()),
                false => copy(from, to),
            };
        }

        DirBuilder::new().mode(0o700).create(to)?;
        for entry in fs::read_dir(from)? {
            let name = entry?.file_name();
            if Path::new(&name).extension().is_none_or(|end| end != "new") {
                let earlier = earlier.map(|earlier| earlier.join(&name));
                copy_immutable(&from.join(&name), earlier.as_deref(), &to.join(&name))?;
            }
        }
        Ok(())
    };

    match copy_it() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        outcome => outcome,
    }
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    io::copy(
        &mut low_level::open_regular(from)?,
        &mut low_level::create_private(to)?,
    )
    .map(drop)
}
