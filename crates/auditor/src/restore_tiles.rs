//! Rebuilds the tiles from all shards, including archived ones, for a log that has lost `tile`. That directory has the
//! log's only hashes of the entries that archiving removed.

use std::io;
use std::path::{Path, PathBuf};

use crate::{LogVerifyError, LogVerifyOptions, SignedEntries, verify};
use audit::files::JOURNAL;
use audit::lock::lock_journal;
use audit::tile_writer::TileWriter;
use audit::{EventName, OpenLogError, ReadProgress, VerifierKey, shards};

/// Rewrites missing or wrong tiles up to the latest checkpoint, from the log's journals and the archived `shards`. It
/// does not restore the bundles of removed entries. Everything is verified first, and no authority may have the log
/// open. Returns how many entries the tiles cover.
///
/// # Errors
/// When the log is in use or does not verify, a shard is missing, or a tile cannot be written.
pub fn restore_tiles(
    directory: &Path,
    key: &VerifierKey,
    shards: &[PathBuf],
    progress: Option<&mut dyn FnMut(ReadProgress)>,
) -> Result<u64, RestoreTilesError> {
    let _lock = lock_journal(&directory.join(JOURNAL)).map_err(Box::new)?;

    let options = LogVerifyOptions {
        shards: shards.to_vec(),
        progress,
        ..LogVerifyOptions::default()
    };
    match verify(directory, key, options) {
        // Verification blames a tile only if the entries match the signed ones.
        Ok(_) | Err(LogVerifyError::Tile(_) | LogVerifyError::ArchivedTile(_)) => {}
        Err(error) => return Err(error.into()),
    }

    let own = shards::find(directory, &[]).map_err(LogVerifyError::from_path_error)?;
    let mut entries = SignedEntries::open(directory, key, shards)?;
    if entries.first_index() > 0 {
        return Err(RestoreTilesError::Incomplete {
            begin: entries.first_index(),
        });
    }

    let mut writer = TileWriter::new(directory).without_bundles_before(own[0].first);
    while let Some(entry) = entries.next_entry()? {
        let at_shard_end = entry.event == Some(EventName::ShardOpened);
        if at_shard_end {
            writer
                .write_partials(writer.size())
                .map_err(RestoreTilesError::Write)?;
        }
        writer.push(entry.bytes).map_err(RestoreTilesError::Write)?;
    }

    writer
        .finish(writer.size())
        .map_err(RestoreTilesError::Write)?;
    Ok(writer.size())
}

/// Why restoring the tiles failed.
#[derive(Debug, thiserror::Error)]
pub enum RestoreTilesError {
    #[error(transparent)]
    Open(#[from] Box<OpenLogError>),
    #[error(transparent)]
    Verify(#[from] LogVerifyError),
    #[error("the log begins with entry {begin}; the earlier shards are needed too")]
    Incomplete {
        /// The first available entry.
        begin: u64,
    },
    #[error("cannot write a tile")]
    Write(#[source] io::Error),
}

impl RestoreTilesError {
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Open(error) => error.remedy(),
            Self::Verify(error) => error.remedy(),
            Self::Incomplete { .. } => Some("pass each archived shard with --shard"),
            Self::Write(_) => {
                Some("check the owner, permissions and free space of the log's directory")
            }
        }
    }
}
