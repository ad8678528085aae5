//! The errors of the log's operations, and their remedies.

use std::error::Error;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use base::ExitKind;
use base::plural::{pluralise, pluralise_with};

use crate::checkpoint::InvalidCheckpointError;
use crate::journal_reader::JournalReadError;
use crate::note::SignedNoteError;
use crate::parallel_read::FromReadError;
use crate::shards::ShardReadError;
use crate::{
    BadEntryError, FailureLatch, Hash, JournalHeaderError, ShardGap, TileError, Timestamp,
};

/// The remedy for an `anchor_dir` that has lost its checkpoint.
pub const MISSING_ANCHOR_REMEDY: &str = "mount the disk that holds `anchor_dir`. If you have replaced that disk, see docs/reference/operations/troubleshooting.md";

/// An event was not logged, so the caller must not do what it records.
///
/// After [`AppendError::TimedOut`] the entry may still reach the log. An entry without a reply is harmless, but a reply
/// is never sent without its entry.
#[derive(Debug, Clone, thiserror::Error)]
pub enum AppendError {
    /// A write or sync failed, now or earlier. Unless the disk was merely full, the log stays blocked until it is
    /// reopened.
    #[error("the audit log is blocked: {operation} entry {index} failed")]
    Blocked {
        /// `writing`, `syncing` or `rotating`.
        operation: &'static str,
        /// The first entry that could not be made durable.
        index: u64,
        #[source]
        source: Arc<io::Error>,
    },
    #[error("the audit log is blocked: its journal was removed, moved or truncated")]
    Displaced,
    #[error("the audit entry did not reach the disk within {} ms", after.as_millis())]
    TimedOut { after: Duration },
    #[error("{waiting} events are already waiting for the audit log")]
    QueueFull { waiting: usize },
    /// The wall clock is behind the last entry, so nothing is issued.
    #[error("the clock reads {wall}, which is before the last audit entry at {last}")]
    ClockBehind {
        wall: Timestamp,
        /// The time of the last entry.
        last: Timestamp,
    },
    /// The wall clock diverged too far from the monotonic clock, so nothing is issued.
    #[error("the clock jumped to {wall}, expected about {expected}")]
    ClockJumped {
        wall: Timestamp,
        /// The time expected from the monotonic clock.
        expected: Timestamp,
    },
    #[error("the entry is {length} bytes long; the limit is 65535")]
    TooLong { length: usize },
    /// A number in the event is 2^53 or more.
    #[error("the event contains a number that canonical JSON cannot represent")]
    NotRepresentable,
    #[error("the audit log is closed")]
    Closed,
}

base::into_error!(AppendError => |_| ExitKind::AuditBlocked);

impl AppendError {
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Blocked {
                operation, source, ..
            } if stays_observable(operation, source) => {
                Some("free up space on the audit log's disk; the log then resumes automatically")
            }
            Self::Blocked { .. } => Some(
                "fix the audit log's disk, run `dta audit verify`, then `dta audit unblock`, and restart the authority",
            ),
            Self::TimedOut { .. } | Self::QueueFull { .. } => {
                Some("check the load and health of the audit log's disk")
            }
            Self::Displaced => Some("restore `audit/journal`; `dta status` explains how"),
            Self::ClockBehind { .. } | Self::ClockJumped { .. } => {
                Some("correct the machine's clock; if it is already right, run `dta clock confirm`")
            }
            Self::TooLong { .. } | Self::NotRepresentable | Self::Closed => None,
        }
    }
}

/// Why signing or storing a checkpoint failed.
#[derive(Debug, thiserror::Error)]
pub enum CheckpointError {
    #[error("the audit checkpoint could not be signed")]
    Signer(#[source] Box<dyn Error + Send + Sync>),
    /// The signature does not belong to the node key of this log.
    #[error("the audit checkpoint was not signed by this log's node key")]
    Signature(#[source] SignedNoteError),
    #[error("cannot write the audit checkpoint to {}", path.display())]
    Write {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("the checkpoint {} is missing, although it was stored there earlier", path.display())]
    AnchorMissing { path: PathBuf },
    /// The log was opened with unsigned entries, and appending the entry that reports them failed.
    #[error("cannot mark the audit log's unsigned entries")]
    MarkUnsigned(#[source] AppendError),
    #[error("the HSM did not sign the audit checkpoint in time")]
    SignerTimedOut,
    #[error("the disk that holds {} did not store the audit checkpoint in time", path.display())]
    Stalled { path: PathBuf },
    /// The copy in the anchor directory differs from the one that this log last wrote.
    #[error("the checkpoint {} was changed by somebody else", path.display())]
    AnchorChanged { path: PathBuf },
}

base::into_error!(CheckpointError => CheckpointError::exit);

impl CheckpointError {
    fn exit(&self) -> ExitKind {
        match self {
            Self::Signer(_) => ExitKind::Hsm,
            _ => ExitKind::Failed,
        }
    }

    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Signer(_) => Some("check the HSM with `dta status`"),
            Self::Signature(_) => Some("check that the token belongs to this authority"),
            Self::MarkUnsigned(error) => error.remedy(),
            Self::SignerTimedOut => Some("check the HSM with `dta status`"),
            Self::Stalled { .. } => {
                Some("check that disk; checkpoints resume automatically once it responds")
            }
            Self::Write { .. } => {
                Some("check that the directory exists, is mounted and has free space")
            }
            Self::AnchorMissing { .. } => Some(MISSING_ANCHOR_REMEDY),
            Self::AnchorChanged { .. } => {
                Some("find out whether a second copy of this authority is running")
            }
        }
    }
}

/// Why creating or opening a log failed. Nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum OpenLogError {
    #[error("there is already an audit log in {}", path.display())]
    Exists { path: PathBuf },
    #[error("the audit log {} is missing", path.display())]
    Missing { path: PathBuf },
    #[error("the audit log is blocked; {} reports: {latch}", path.display())]
    Latched { path: PathBuf, latch: FailureLatch },
    #[error("the audit log {} is in use by another process", path.display())]
    InUse { path: PathBuf },
    #[error("cannot access {}", path.display())]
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
    #[error("{} does not start where the previous shard ends", path.display())]
    Gap {
        path: PathBuf,
        #[source]
        source: ShardGap,
    },
    #[error("the audit log was changed or damaged: {0}")]
    BadEntry(#[source] BadEntryError),
    /// An entry after the last checkpoint is in a position where no authority writes it.
    #[error("somebody wrote to the audit log after its last checkpoint")]
    OutOfPlace(#[source] BadEntryError),
    #[error("the checkpoint {} was rejected", path.display())]
    Checkpoint {
        path: PathBuf,
        #[source]
        source: InvalidCheckpointError,
    },
    /// The journal has fewer entries than were signed.
    #[error(
        "the audit log has {}, but {} covers {signed}: the log was truncated, or replaced with an older \
         copy",
        pluralise(found, "entry"),
        path.display()
    )]
    Shorter {
        path: PathBuf,
        found: u64,
        signed: u64,
    },
    /// The journal's entries are not those that were signed.
    #[error(
        "the first {} not match {}: their root is {found}, but the signed root is \
         {signed}",
        pluralise_with(size, "entry of the audit log does", "entries of the audit log do"),
        path.display()
    )]
    Differs {
        path: PathBuf,
        size: u64,
        found: Hash,
        /// The signed root.
        signed: Hash,
    },
    /// A journal no longer holds the entries that this process has checked or written.
    #[error("{} was rewritten while the authority was running", path.display())]
    Rewritten { path: PathBuf },
    /// A shard with recently used values is missing.
    #[error("the shard before {}, which begins with entry {first}, is missing", path.display())]
    ShardMissing {
        /// The journal after it.
        path: PathBuf,
        /// The first entry of that journal.
        first: u64,
    },
    #[error("the entries in the closed shards do not match the header of {}", path.display())]
    NotContinued {
        /// The journal after them.
        path: PathBuf,
    },
    #[error("{} begins with entry {first}, so its folder should be named {first:012}", path.display())]
    Misnamed {
        path: PathBuf,
        /// The shard's first entry.
        first: u64,
    },
    /// A checkpoint ends in a shard that has left the log, and the tiles needed to check it are unusable.
    #[error("a checkpoint predates the current shard and cannot be checked against that shard")]
    Tiles(#[source] TileError),
    #[error(
        "entry {index} of the audit log records a restore of the state directory, but no checkpoint covers it"
    )]
    UnsignedRestore { index: u64 },
    /// The journal's first entry does not match the previous shard.
    #[error(
        "entry {index} begins the current shard, but does not match the previous shard and is not covered by a checkpoint"
    )]
    UnsignedShard { index: u64 },
    #[error("the log's checkpoint {} is missing, although it was stored there earlier", path.display())]
    AnchorMissing { path: PathBuf },
    /// Creating the first checkpoint of a new log failed.
    #[error("cannot create the audit log's first checkpoint")]
    FirstCheckpoint(#[source] CheckpointError),
    #[error("cannot write to the audit log")]
    Append(#[source] AppendError),
}

/// What to do about a folder in `shards` that does not hold the shard it is named after.
pub const MISNAMED_REMEDY: &str = "a shard's folder must be named after the index of its first entry, in 12 digits. Move any duplicate out of \
    `shards`, and compare it with the remaining copy";

base::into_error!(OpenLogError => OpenLogError::exit);

impl OpenLogError {
    fn exit(&self) -> ExitKind {
        match self {
            Self::InUse { .. } => ExitKind::Conflict,
            Self::FirstCheckpoint(error) => error.exit(),
            Self::Io { .. } | Self::Append(_) => ExitKind::Failed,
            _ => ExitKind::Refused,
        }
    }

    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Exists { .. } => Some("choose another directory; a log is never overwritten"),
            Self::Missing { .. } => Some(
                "mount or restore the log's directory, or rename `journal.rescued` to `journal` if it exists; a \
                 missing log is never recreated",
            ),
            Self::Latched { .. } => {
                Some("fix the audit log's disk, run `dta audit verify`, then `dta audit unblock`")
            }
            Self::InUse { .. } => Some("stop the other authority that uses this directory"),
            Self::Io { source, .. } if is_disk_full(source) => Some("free up space on that disk"),
            Self::Io { .. } => Some("check the owner, the permissions and the disk"),
            Self::Header { .. } | Self::OtherOrigin { .. } => {
                Some("check that the directory belongs to this authority")
            }
            Self::Gap { .. } | Self::ShardMissing { .. } => Some(
                "put the missing shards back into `shards`; the authority reads the last 33 days at startup",
            ),
            Self::Misnamed { .. } => Some(MISNAMED_REMEDY),
            Self::Tiles(_) => Some(
                "stop the authority, and restore the `tile` folder from a copy of the log. Alternatively, rebuild \
                 the folder by running `dta audit restore-tiles` with every archived shard",
            ),
            Self::BadEntry(_)
            | Self::Shorter { .. }
            | Self::Differs { .. }
            | Self::Rewritten { .. }
            | Self::NotContinued { .. } => Some(
                "keep the files as they are, run `dta audit verify`, and restore the newest copy of \
                 the log",
            ),
            Self::Checkpoint { .. } => {
                Some("check that the directory and the node key belong to the same authority")
            }
            Self::OutOfPlace(_) => Some(
                "keep a copy of the journal and find out who had write access. Then truncate the journal at the \
                 reported byte (`truncate -s BYTE FILE`), which loses no signed entry",
            ),
            Self::UnsignedRestore { .. } | Self::UnsignedShard { .. } => Some(
                "somebody wrote to the log: find out who, and run `dta restore` with the newest copy of the log",
            ),
            Self::AnchorMissing { .. } => Some(MISSING_ANCHOR_REMEDY),
            Self::FirstCheckpoint(error) => error.remedy(),
            Self::Append(error) => error.remedy(),
        }
    }

    /// Whether the log was compared with a checkpoint, and lacks what that covers. False if it could not be compared.
    pub fn contradicts_checkpoint(&self) -> bool {
        matches!(self, Self::Shorter { .. } | Self::Differs { .. })
    }

    pub fn io(path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io {
            path: path.into(),
            source,
        }
    }

    pub fn read(path: impl Into<PathBuf>) -> impl FnOnce(JournalReadError) -> Self {
        move |error| match error {
            JournalReadError::Io(source) => Self::Io {
                path: path.into(),
                source,
            },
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
            // Opening a log never involves shards from elsewhere.
            JournalReadError::OtherShard { .. } => Self::Io {
                path: path.into(),
                source: io::Error::other(error),
            },
        }
    }
}

impl OpenLogError {
    pub fn from_path_error((path, error): ShardReadError) -> Self {
        Self::read(path)(error)
    }
}

impl FromReadError for OpenLogError {
    fn from_read_error(error: ShardReadError) -> Self {
        Self::from_path_error(error)
    }
}

/// Whether the failure stays visible for as long as it lasts, as when a write finds the disk full. A failed sync never
/// does: the kernel reports it only once.
pub(crate) fn stays_observable(operation: &str, source: &io::Error) -> bool {
    operation == "writing" && is_disk_full(source)
}

/// Whether an error means that there is no space left.
pub(crate) fn is_disk_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}
