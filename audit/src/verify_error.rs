//! Why a log does not verify, and what a person can do about it.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use crate::checkpoint::{CheckpointFault, ReadCheckpointError};
use crate::error::MISNAMED_REMEDY;
use crate::note::NoteError;
use crate::pipeline::Unreadable;
use crate::reader::ReadError;
use crate::shards::PathError;
use crate::{BadEntry, Hash, HeaderFault, ShardGap, TileError};

/// A log did not verify, or could not be read.
#[derive(Debug, thiserror::Error)]
pub enum VerifyError {
    #[error("{} is missing", path.display())]
    Missing { path: PathBuf },
    #[error("{} cannot be read", path.display())]
    Io {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("{} is not an audit journal", path.display())]
    Header {
        path: PathBuf,
        #[source]
        source: HeaderFault,
    },
    #[error("the journal is of the log {found:?}, expected {expected:?}")]
    OtherOrigin { found: String, expected: String },
    #[error("the checkpoint {} is refused", path.display())]
    Checkpoint {
        path: PathBuf,
        #[source]
        source: CheckpointFault,
    },
    #[error("{} is not a shard of this log: {} holds other entries", path.display(), than.display())]
    OtherShard { path: PathBuf, than: PathBuf },
    /// A folder in `shards` has another name than its journal's first index.
    #[error("{} does not belong there: it begins with entry {first}", path.display())]
    Misnamed {
        path: PathBuf,
        /// The index of its first entry.
        first: u64,
    },
    #[error("{} does not go on where the log was", path.display())]
    Gap {
        path: PathBuf,
        #[source]
        source: ShardGap,
    },
    /// A closed shard ends elsewhere than its checkpoint says, and the next one goes on where that does.
    #[error("{}", ends_elsewhere(path, *found, checkpoint, *signed))]
    CutShard {
        path: PathBuf,
        /// The index after its last entry, or after the first one that is too many.
        found: u64,
        checkpoint: PathBuf,
        signed: u64,
    },
    /// The first bad entry.
    #[error(transparent)]
    BadEntry(#[from] BadEntry),
    #[error(
        "the log ends after {found} entries, but {} was signed over {signed}: entry {found} is the \
         first one missing",
        path.display()
    )]
    Shorter {
        path: PathBuf,
        found: u64,
        signed: u64,
    },
    #[error(transparent)]
    Tile(#[from] TileError),
    /// The same in a log whose older shards were taken out: of their entries only the tiles know.
    #[error(transparent)]
    ArchivedTile(TileError),
    /// A shard begins with another tree than the one before it ended with.
    #[error("{} does not continue the entries before it", path.display())]
    NotContinued { path: PathBuf },
    #[error("{} is not the checkpoint that closed the shard", path.display())]
    Closing { path: PathBuf },
    #[error(
        "{} was signed over {size} entries; neither they nor their tiles are here, the log begins with entry {begin}",
        path.display()
    )]
    Unreachable {
        path: PathBuf,
        size: u64,
        /// The first entry that is here.
        begin: u64,
    },
    /// An entry is well formed, and yet not the one that was signed: the tiles, which lead to the signed root, show which.
    #[error(
        "entry {index} at byte {offset} of {} is not the one that {} was signed over: it has another hash than in {}",
        path.display(),
        checkpoint.display(),
        tile.display()
    )]
    Rewritten {
        index: u64,
        /// Where its record starts in the journal, in bytes.
        offset: u64,
        path: PathBuf,
        checkpoint: PathBuf,
        /// The tile that holds the hash of the entry that was signed.
        tile: PathBuf,
    },
    /// Entries and tiles do not agree, and nothing here tells which of the two was changed.
    #[error(
        "{} is not the one that {} has, and no checkpoint here covers it: the latest was signed over {covered} entries",
        named(entries, *offset, path),
        tile.display()
    )]
    Disputed {
        /// The entry, or those of which it is one.
        entries: Range<u64>,
        /// Where the record of the first starts in the journal, in bytes.
        offset: u64,
        path: PathBuf,
        tile: PathBuf,
        /// How many entries are signed.
        covered: u64,
    },
    /// Every entry is well formed, and yet they are not those that were signed.
    #[error(
        "entries 0 to {} are well formed but are not those that {} was signed over: root {found}, \
         signed {signed}",
        size.saturating_sub(1),
        path.display()
    )]
    Differs {
        path: PathBuf,
        size: u64,
        found: Hash,
        /// The signed root.
        signed: Hash,
    },
}

impl VerifyError {
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Io { .. }
            | Self::Tile(TileError::Io { .. })
            | Self::ArchivedTile(TileError::Io { .. }) => {
                Some("check the path and the permissions")
            }
            Self::Missing { .. } | Self::Header { .. } => {
                Some("give the directory that holds `journal` and `checkpoint`")
            }
            Self::Misnamed { .. } => Some(MISNAMED_REMEDY),
            Self::Gap { .. } | Self::Unreachable { .. } => {
                Some("give the directories of the missing shards with --shard")
            }
            Self::Disputed { .. } => Some(
                "keep both files as they are: one of them was changed. A later checkpoint tells which (--seen): ask the operator, a customer, a holder or a witness for theirs",
            ),
            Self::Tile(TileError::Stray { .. }) | Self::ArchivedTile(TileError::Stray { .. }) => {
                Some(
                    "keep it: where the end of a log was cut off, tiles of it are left. A later checkpoint tells (--seen): ask the operator, a customer, a holder or a witness for theirs",
                )
            }
            Self::Tile(_) => Some(
                "the entries are the signed ones: move that file away and restart the authority, which derives it anew",
            ),
            Self::ArchivedTile(_) => Some(
                "keep `tile`: it alone knows of the entries that were archived; restore that file from a copy of the log, or give all archived shards to `dta audit restore-tiles`",
            ),
            Self::Shorter { .. } => Some(
                "keep the files as they are and compare them with another copy of the log: the last entries are missing, or earlier ones, and those after them were numbered anew",
            ),
            Self::Rewritten { .. } => Some(
                "keep all files as they are, `tile` too: its bundles in `tile/entries` may hold the entry that was signed; compare them with another copy of the log",
            ),
            Self::Checkpoint {
                source: CheckpointFault::Empty,
                ..
            }
            | Self::BadEntry(_)
            | Self::CutShard { .. }
            | Self::Differs { .. }
            | Self::Closing { .. }
            | Self::OtherShard { .. }
            | Self::NotContinued { .. } => {
                Some("keep the files as they are and compare them with another copy of the log")
            }
            Self::OtherOrigin { .. } | Self::Checkpoint { .. } => {
                Some("check that log and verifier key belong to the same authority")
            }
        }
    }

    /// Whether the log was read and found wrong, rather than being unreadable. Anything but a regular file at a file's
    /// path counts as wrong: somebody put it there.
    pub fn is_verdict(&self) -> bool {
        match self {
            Self::Io { source, .. }
            | Self::Tile(TileError::Io { source, .. })
            | Self::ArchivedTile(TileError::Io { source, .. }) => matches!(
                source.kind(),
                io::ErrorKind::InvalidInput | io::ErrorKind::FileTooLarge
            ),
            _ => true,
        }
    }

    /// Whether a checkpoint is signed by none of the keys that are known.
    pub(crate) fn is_unsigned(&self) -> bool {
        matches!(
            self,
            Self::Checkpoint {
                source: CheckpointFault::Note(NoteError::Unsigned { .. }),
                ..
            }
        )
    }

    pub(crate) fn io(path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| match source.kind() {
            io::ErrorKind::NotFound => Self::Missing { path },
            _ => Self::Io { path, source },
        }
    }

    pub(crate) fn checkpoint(path: impl Into<PathBuf>) -> impl FnOnce(ReadCheckpointError) -> Self {
        move |error| match error {
            ReadCheckpointError::Io(source) => Self::io(path)(source),
            ReadCheckpointError::Fault(source) => Self::Checkpoint {
                path: path.into(),
                source,
            },
        }
    }

    pub(crate) fn read(path: impl Into<PathBuf>) -> impl FnOnce(ReadError) -> Self {
        move |error| match error {
            ReadError::Io(source) => Self::io(path)(source),
            ReadError::Header(source) => Self::Header {
                path: path.into(),
                source,
            },
            ReadError::BadEntry(bad) => Self::BadEntry(bad),
            ReadError::Gap(source) => Self::Gap {
                path: path.into(),
                source,
            },
            ReadError::OtherOrigin { found, expected } => Self::OtherOrigin { found, expected },
            ReadError::Misnamed { first } => Self::Misnamed {
                path: path.into(),
                first,
            },
            ReadError::OtherShard { than } => Self::OtherShard {
                path: path.into(),
                than,
            },
        }
    }
}

fn ends_elsewhere(journal: &Path, found: u64, checkpoint: &Path, signed: u64) -> String {
    let (journal, checkpoint) = (journal.display(), checkpoint.display());
    match found < signed {
        true => format!(
            "{journal} ends before entry {found}, but {checkpoint} was signed over {signed} entries"
        ),
        false => format!(
            "{journal} has an entry {signed}, but {checkpoint}, which closed it, was signed over {signed} entries: it is one too many"
        ),
    }
}

/// One entry, or one of several.
fn named(entries: &Range<u64>, offset: u64, journal: &Path) -> String {
    let (first, last, journal) = (entries.start, entries.end - 1, journal.display());
    match first == last {
        true => format!("entry {first} at byte {offset} of {journal}"),
        false => format!(
            "one of the entries {first} to {last}, which begin at byte {offset} of {journal},"
        ),
    }
}

impl VerifyError {
    pub(crate) fn at((path, error): PathError) -> Self {
        Self::read(path)(error)
    }
}

impl Unreadable for VerifyError {
    fn unreadable(error: PathError) -> Self {
        Self::at(error)
    }
}
