//! The errors of the log's operations, each with what a person can do about it.

use std::error::Error;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crate::checkpoint::CheckpointFault;
use crate::note::NoteError;
use crate::pipeline::Unreadable;
use crate::reader::ReadError;
use crate::shards::PathError;
use crate::{BadEntry, Hash, HeaderFault, Latch, ShardGap, TileError, Timestamp};

/// An event was not logged, so the caller must not do what it records.
///
/// After [`AppendError::TimedOut`] the entry may still reach the log. An entry without a reply is harmless, but a reply
/// is never sent without its entry.
#[derive(Debug, Clone, thiserror::Error)]
pub enum AppendError {
    /// Writing or syncing failed, now or earlier; unless the disk was only full, the log stays blocked until it is opened anew.
    #[error("the audit log is blocked: {operation} entry {index} failed")]
    Blocked {
        /// `writing`, `syncing` or `rotating`.
        operation: &'static str,
        /// The first entry that could not be made durable.
        index: u64,
        #[source]
        source: Arc<io::Error>,
    },
    #[error("the audit log is blocked: its journal was removed, moved or cut")]
    Displaced,
    #[error("the audit log did not become durable within {} ms", after.as_millis())]
    TimedOut { after: Duration },
    #[error("{waiting} events are waiting for the audit log already")]
    QueueFull { waiting: usize },
    /// The wall clock is before the last entry; nothing is issued.
    #[error("the clock says {wall}, which is before the last audit entry, {last}")]
    ClockBehind {
        wall: Timestamp,
        /// The time of the last entry.
        last: Timestamp,
    },
    /// The wall clock left the monotonic clock by more than is taken over; nothing is issued.
    #[error("the clock jumped to {wall}, expected about {expected}")]
    ClockJumped {
        wall: Timestamp,
        /// What the monotonic clock says it should be.
        expected: Timestamp,
    },
    #[error("the entry has {length} bytes, at most 65535 are allowed")]
    TooLong { length: usize },
    /// A number in the event is 2^53 or more.
    #[error("the event holds a number that canonical JSON cannot carry")]
    NotRepresentable,
    #[error("the audit log is closed")]
    Closed,
}

impl AppendError {
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Blocked {
                operation, source, ..
            } if shows_itself(operation, source) => {
                Some("free space on the disk of the audit log: it goes on by itself")
            }
            Self::Blocked { .. } => Some(
                "see to the disk of the audit log, run `dta audit verify`, then `dta audit unblock`, and restart the authority",
            ),
            Self::TimedOut { .. } | Self::QueueFull { .. } => {
                Some("look at the load and the health of the disk of the audit log")
            }
            Self::Displaced => Some("put `audit/journal` back; `dta status` says how"),
            Self::ClockBehind { .. } | Self::ClockJumped { .. } => {
                Some("set the machine's clock; if it is right, say so with `dta clock confirm`")
            }
            Self::TooLong { .. } | Self::NotRepresentable | Self::Closed => None,
        }
    }
}

/// A checkpoint was not made or not kept.
#[derive(Debug, thiserror::Error)]
pub enum CheckpointError {
    #[error("the audit checkpoint could not be signed")]
    Signer(#[source] Box<dyn Error + Send + Sync>),
    /// The signature does not belong to the node key of this log.
    #[error("the audit checkpoint's signature is not that of this log's node key")]
    Signature(#[source] NoteError),
    #[error("the audit checkpoint cannot be written to {}", path.display())]
    Write {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("the checkpoint {} is missing, though it was kept there", path.display())]
    AnchorMissing { path: PathBuf },
    /// The log was opened with entries that no checkpoint covered, and does not take the entry that names them.
    #[error("the audit log's unsigned entries cannot be marked")]
    Unnamed(#[source] AppendError),
    #[error("the HSM has not signed the audit checkpoint in time")]
    Busy,
    /// The copy in the anchor directory is not the one that was put there last.
    #[error("the checkpoint {} was changed by somebody else", path.display())]
    AnchorChanged { path: PathBuf },
}

impl CheckpointError {
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Signer(_) => Some("look at the HSM with `dta status`"),
            Self::Signature(_) => Some("check that the token is this authority's own"),
            Self::Unnamed(error) => error.remedy(),
            Self::Busy => Some("look at the HSM with `dta status`"),
            Self::Write { .. } => Some("check that the directory exists, is mounted and has space"),
            Self::AnchorMissing { .. } => Some("mount the disk of `anchor_dir`"),
            Self::AnchorChanged { .. } => {
                Some("find out whether a second copy of this authority is running")
            }
        }
    }
}

/// A log was not created or not opened. Nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("there is an audit log in {} already", path.display())]
    Exists { path: PathBuf },
    #[error("the audit log {} is missing", path.display())]
    Missing { path: PathBuf },
    #[error("the audit log is blocked, {} says: {latch}", path.display())]
    Latched { path: PathBuf, latch: Latch },
    #[error("the audit log {} is in use by another process", path.display())]
    InUse { path: PathBuf },
    #[error("{} cannot be used", path.display())]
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
    #[error("{} does not go on where the log was", path.display())]
    Gap {
        path: PathBuf,
        #[source]
        source: ShardGap,
    },
    #[error("the audit log was changed or damaged: {0}")]
    BadEntry(#[source] BadEntry),
    /// An entry after the last checkpoint is in a position where no authority writes it.
    #[error("somebody wrote into the audit log after its last checkpoint")]
    OutOfPlace(#[source] BadEntry),
    #[error("the checkpoint {} is refused", path.display())]
    Checkpoint {
        path: PathBuf,
        #[source]
        source: CheckpointFault,
    },
    /// The journal has fewer entries than were signed.
    #[error(
        "the audit log has {found} entries, but {} was signed over {signed}: it was cut, or an older \
         copy was put back",
        path.display()
    )]
    Shorter {
        path: PathBuf,
        found: u64,
        signed: u64,
    },
    /// The journal's entries are not those that were signed.
    #[error(
        "the first {size} entries of the audit log are not those that {} was signed over: root \
         {found}, signed {signed}",
        path.display()
    )]
    Differs {
        path: PathBuf,
        size: u64,
        found: Hash,
        /// The signed root.
        signed: Hash,
    },
    /// What was used lately is in a shard that is not there.
    #[error("the shard before {}, which begins with entry {first}, is missing", path.display())]
    ShardMissing {
        /// The journal after it.
        path: PathBuf,
        /// The first entry of that journal.
        first: u64,
    },
    #[error("the closed shards hold other entries than those that {} continues", path.display())]
    NotContinued {
        /// The journal after them.
        path: PathBuf,
    },
    #[error("{} begins with entry {first}, so its folder should be called {first:012}", path.display())]
    Misnamed {
        path: PathBuf,
        /// The shard's first entry.
        first: u64,
    },
    /// A checkpoint is older than the shard, and the tiles with which it would be compared are of no use.
    #[error(
        "a checkpoint is older than the shard that is being written, and cannot be compared with it"
    )]
    Tiles(#[source] TileError),
    #[error(
        "entry {index} of the audit log says that the state directory was restored, and no checkpoint covers it"
    )]
    UnsignedRestore { index: u64 },
    /// The first entry of the journal is not what the shard before it leads to.
    #[error(
        "entry {index}, with which the shard that is being written begins, does not carry on what the shard before it says, and no checkpoint covers it"
    )]
    UnsignedShard { index: u64 },
    #[error("the log's checkpoint {} is missing, though it was kept there", path.display())]
    AnchorMissing { path: PathBuf },
    /// The first checkpoint of a new log.
    #[error("the audit log's first checkpoint could not be made")]
    FirstCheckpoint(#[source] CheckpointError),
    #[error("the audit log cannot be written")]
    Append(#[source] AppendError),
}

/// What to do about a folder in `shards` that does not hold the shard it is named after.
pub(crate) const MISNAMED_REMEDY: &str = "a shard's folder is called by the index of its first entry, in 12 digits: move any other copy out of `shards`, and compare it with the one there";

impl OpenError {
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Exists { .. } => Some("choose another directory; a log is never overwritten"),
            Self::Missing { .. } => Some(
                "mount or restore the directory that holds the log, or rename a `journal.rescued` there to `journal`; it is never recreated",
            ),
            Self::Latched { .. } => Some(
                "see to the disk of the audit log, run `dta audit verify`, then `dta audit unblock`",
            ),
            Self::InUse { .. } => Some("stop the other authority that uses this directory"),
            Self::Io { source, .. } if is_disk_full(source) => Some("free space on that disk"),
            Self::Io { .. } => Some("check owner, permissions and the disk"),
            Self::Header { .. } | Self::OtherOrigin { .. } => {
                Some("check that the directory is this authority's own")
            }
            Self::Gap { .. } | Self::ShardMissing { .. } => Some(
                "put the missing shards back into `shards`; a start reads those of the last 33 days",
            ),
            Self::Misnamed { .. } => Some(MISNAMED_REMEDY),
            Self::Tiles(_) => {
                Some("put the newest checkpoint back, or the folder `tile` of a copy of the log")
            }
            Self::BadEntry(_)
            | Self::Shorter { .. }
            | Self::Differs { .. }
            | Self::NotContinued { .. } => Some(
                "keep the files as they are, run `dta audit verify`, and restore the newest copy of \
                 the log",
            ),
            Self::Checkpoint { .. } => Some("check that directory and node key belong together"),
            Self::OutOfPlace(_) => Some(
                "keep a copy of the journal and find out who could write it; then cut it at that byte (`truncate -s BYTE FILE`), which loses nothing that was signed",
            ),
            Self::UnsignedRestore { .. } | Self::UnsignedShard { .. } => Some(
                "somebody wrote into the log: find out who, and run `dta ceremony restore` with the newest copy of the log",
            ),
            Self::AnchorMissing { .. } => Some("mount the disk of `anchor_dir`"),
            Self::FirstCheckpoint(error) => error.remedy(),
            Self::Append(error) => error.remedy(),
        }
    }

    pub(crate) fn io(path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io {
            path: path.into(),
            source,
        }
    }

    pub(crate) fn read(path: impl Into<PathBuf>) -> impl FnOnce(ReadError) -> Self {
        move |error| match error {
            ReadError::Io(source) => Self::Io {
                path: path.into(),
                source,
            },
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
            // An opening is given no shards from elsewhere.
            ReadError::OtherShard { .. } => Self::Io {
                path: path.into(),
                source: io::Error::other(error),
            },
        }
    }
}

impl OpenError {
    pub(crate) fn at((path, error): PathError) -> Self {
        Self::read(path)(error)
    }
}

impl Unreadable for OpenError {
    fn unreadable(error: PathError) -> Self {
        Self::at(error)
    }
}

/// Whether the failure stays visible for as long as it lasts, as when a write finds the disk full. A failed sync never
/// does: the kernel reports it only once.
pub(crate) fn shows_itself(operation: &str, source: &io::Error) -> bool {
    operation == "writing" && is_disk_full(source)
}

/// Whether an error means that there is no space left.
pub(crate) fn is_disk_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}
