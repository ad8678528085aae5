//! Why a log does not verify, and what a person can do about it.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use base::ExitKind;
use base::plural::pluralise;

use audit::checkpoint::{InvalidCheckpointError, ReadCheckpointError};
use audit::error::MISNAMED_REMEDY;
use audit::journal_reader::JournalReadError;
use audit::note::SignedNoteError;
use audit::parallel_read::FromReadError;
use audit::shards::ShardReadError;
use audit::{BadEntryError, Hash, JournalHeaderError, ShardGap, TileError};

/// A log did not verify, or could not be read.
#[derive(Debug, thiserror::Error)]
pub enum LogVerifyError {
    #[error("{} is missing", path.display())]
    Missing { path: PathBuf },
    #[error("cannot read {}", path.display())]
    Io {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("{} is not an audit journal", path.display())]
    Header {
        path: PathBuf,
        #[source]
        source: JournalHeaderError,
    },
    #[error("the journal belongs to the log {found:?}, expected {expected:?}")]
    OtherOrigin { found: String, expected: String },
    #[error("the checkpoint {} was rejected", path.display())]
    Checkpoint {
        path: PathBuf,
        #[source]
        source: InvalidCheckpointError,
    },
    #[error("{} is not a shard of this log: {} holds different entries", path.display(), than.display())]
    OtherShard { path: PathBuf, than: PathBuf },
    /// The name of a folder in `shards` is not its journal's first index.
    #[error("{} is in the wrong folder: it begins with entry {first}", path.display())]
    Misnamed {
        path: PathBuf,
        /// The index of its first entry.
        first: u64,
    },
    #[error("{} does not start where the previous shard ends", path.display())]
    Gap {
        path: PathBuf,
        #[source]
        source: ShardGap,
    },
    /// A closed shard does not end at its checkpoint, but the next shard starts there.
    #[error("{}", describe_cut_shard(path, *found, checkpoint, *signed))]
    CutShard {
        path: PathBuf,
        /// The index after its last entry, or after its first surplus entry.
        found: u64,
        checkpoint: PathBuf,
        signed: u64,
    },
    /// The first bad entry.
    #[error(transparent)]
    BadEntry(#[from] BadEntryError),
    #[error(
        "the log ends after {}, but {} covers {signed}: entry {found} is the first one missing",
        pluralise(found, "entry"),
        path.display()
    )]
    Shorter {
        path: PathBuf,
        found: u64,
        signed: u64,
    },
    #[error(transparent)]
    Tile(#[from] TileError),
    /// A tile error in a log whose older shards were removed. The tiles are the log's only record of their entries.
    #[error(transparent)]
    ArchivedTile(TileError),
    /// A shard's starting tree differs from the previous shard's final tree.
    #[error("{} does not continue the entries before it", path.display())]
    NotContinued { path: PathBuf },
    #[error("{} is not the checkpoint that closed the shard", path.display())]
    Closing { path: PathBuf },
    #[error(
        "{} covers {}, but neither those entries nor their tiles are available: the log begins with entry {begin}",
        path.display(),
        pluralise(size, "entry")
    )]
    Unreachable {
        path: PathBuf,
        size: u64,
        /// The first available entry.
        begin: u64,
    },
    /// An entry is well formed, but is not the one that was signed. The tiles identify it, because they lead to the
    /// signed root.
    #[error(
        "entry {index} at byte {offset} of {} is not the entry signed in {}: its hash differs from the hash in {}",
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
    /// Entries and tiles disagree, and no available checkpoint shows which was changed.
    #[error(
        "{} does not match {}, and no available checkpoint covers it: the latest checkpoint covers {}",
        describe_entries(entries, *offset, path),
        tile.display(),
        pluralise(covered, "entry")
    )]
    Disputed {
        /// The entry, or a range that contains it.
        entries: Range<u64>,
        /// Where the first entry's record starts in the journal, in bytes.
        offset: u64,
        path: PathBuf,
        tile: PathBuf,
        /// How many entries are signed.
        covered: u64,
    },
    /// The entries are well formed, but are not the ones that were signed.
    #[error(
        "entries 0 to {} are well formed but do not match {}: their root is {found}, but the signed root is {signed}",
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

base::into_error!(LogVerifyError => LogVerifyError::exit);

impl LogVerifyError {
    fn exit(&self) -> ExitKind {
        match self {
            Self::Io { .. } => ExitKind::Failed,
            _ => ExitKind::Refused,
        }
    }

    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Io { .. }
            | Self::Tile(TileError::Io { .. })
            | Self::ArchivedTile(TileError::Io { .. }) => {
                Some("check the path and the permissions")
            }
            Self::Missing { .. } | Self::Header { .. } => {
                Some("pass the directory that holds `journal` and `checkpoint`")
            }
            Self::Misnamed { .. } => Some(MISNAMED_REMEDY),
            Self::Gap { .. } | Self::Unreachable { .. } => {
                Some("pass the directories of the missing shards with --shard")
            }
            Self::Disputed { .. } => Some(
                "keep both files as they are: one of them was changed. To find out which, get a later checkpoint \
                 from the operator, a customer, a holder or a witness, and pass it with --seen",
            ),
            Self::Tile(TileError::Stray { .. }) | Self::ArchivedTile(TileError::Stray { .. }) => {
                Some(
                    "keep the file: it may be left over because the end of the log was cut off. To find out, get a \
                     later checkpoint from the operator, a customer, a holder or a witness, and pass it with --seen",
                )
            }
            Self::Tile(_) => Some(
                "the entries themselves are intact: move that file away and restart the authority, which rebuilds it",
            ),
            Self::ArchivedTile(_) => Some(
                "keep the `tile` folder, because it is the log's only record of the archived entries. Restore the \
                 reported file from a copy of the log, or pass all archived shards to `dta audit restore-tiles`",
            ),
            Self::Shorter { .. } => Some(
                "if you got that checkpoint after you copied the log, check a newer copy. Otherwise keep the files as \
                 they are and compare them with another copy of the log: either the last entries are missing, or \
                 earlier ones were removed and the rest renumbered",
            ),
            Self::Rewritten { .. } => Some(
                "keep all files as they are, including `tile`: the bundles in `tile/entries` may hold the original \
                 entry; compare the files with another copy of the log",
            ),
            Self::Checkpoint {
                source: InvalidCheckpointError::Empty,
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
                Some("check that the log and the verifier key belong to the same authority")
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

    /// Whether the error is a checkpoint that no known key signed.
    pub(crate) fn is_unsigned(&self) -> bool {
        matches!(
            self,
            Self::Checkpoint {
                source: InvalidCheckpointError::Note(SignedNoteError::Unsigned { .. }),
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

    pub(crate) fn read(path: impl Into<PathBuf>) -> impl FnOnce(JournalReadError) -> Self {
        move |error| match error {
            JournalReadError::Io(source) => Self::io(path)(source),
            JournalReadError::Header(source) => Self::Header {
                path: path.into(),
                source,
            },
            JournalReadError::BadEntry(bad) => Self::BadEntry(bad),
            JournalReadError::Gap(source) => Self::Gap {
                path: path.into(),
                source,
            },
            JournalReadError::OtherOrigin { found, expected } => {
                Self::OtherOrigin { found, expected }
            }
            JournalReadError::Misnamed { first } => Self::Misnamed {
                path: path.into(),
                first,
            },
            JournalReadError::OtherShard { than } => Self::OtherShard {
                path: path.into(),
                than,
            },
        }
    }
}

fn describe_cut_shard(journal: &Path, found: u64, checkpoint: &Path, signed: u64) -> String {
    let journal = journal.display();
    let checkpoint = checkpoint.display();
    match found < signed {
        true => {
            format!(
                "{journal} ends before entry {found}, but {checkpoint} covers {}",
                pluralise(signed, "entry")
            )
        }
        false => format!(
            "{journal} has an extra entry {signed}: its closing checkpoint {checkpoint} covers only {}",
            pluralise(signed, "entry")
        ),
    }
}

/// Describes one entry, or an unknown one within a range.
fn describe_entries(entries: &Range<u64>, offset: u64, journal: &Path) -> String {
    let first = entries.start;
    let last = entries.end - 1;
    let journal = journal.display();
    match first == last {
        true => format!("entry {first} at byte {offset} of {journal}"),
        false => format!(
            "one of the entries {first} to {last}, which begin at byte {offset} of {journal},"
        ),
    }
}

impl LogVerifyError {
    pub(crate) fn from_path_error((path, error): ShardReadError) -> Self {
        Self::read(path)(error)
    }
}

impl FromReadError for LogVerifyError {
    fn from_read_error(error: ShardReadError) -> Self {
        Self::from_path_error(error)
    }
}
