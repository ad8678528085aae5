//! The tamper-evident log as its authority needs it: open, append, checkpoint, and prove to customers.
//!
//! The source of truth is an append-only **journal** of canonical JSON **entries**. The entries are the leaves of an
//! RFC 6962 Merkle tree. A **checkpoint** is that tree's head in a note signed by the node key. It is kept beside the
//! journal and in an anchor directory on another disk. An entry is durable before [`AuditLog::append`] resolves, and all
//! appends in flight share one `fdatasync`.
//!
//! The crate `auditor` verifies, copies and archives a log. The public modules here are the readers that both share.
//!
//! This crate refuses to:
//!
//! - recreate a log that is missing, truncated or another authority's;
//! - carry on after a failed write;
//! - let entry times run backwards;
//! - store a share, a proof or a digest of an unsealed reply.
#![forbid(unsafe_code)]
// A failure that is ignored needs a reason.
#![cfg_attr(
    not(test),
    warn(
        clippy::let_underscore_must_use,
        clippy::unused_result_ok,
        clippy::allow_attributes_without_reason
    )
)]

mod canonical_json;
pub mod checkpoint;
mod clock_monitor;
mod earlier_shards;
pub mod entry;
pub mod entry_order;
mod entry_shape_cache;
pub mod entry_trust;
pub mod error;
mod event;
mod event_fields;
pub mod failure_latch;
pub mod files;
mod hsm_checkpoint;
mod identity_tag;
mod issuance_entry;
mod journal;
mod journal_format;
pub mod journal_reader;
mod live_reader;
pub mod lock;
mod log;
pub mod merkle;
mod nonces;
pub mod note;
mod open;
mod origin;
pub mod parallel_read;
mod pending_restore;
mod powers;
mod read_back;
mod registry_generation;
pub mod shards;
mod summary;
pub mod tile;
pub mod tile_check;
pub mod tile_reader;
mod tile_thread;
pub mod tile_writer;
pub mod tree;
mod verifier_key;
mod writer;

pub use base::clock::{Clock, ClockReading, SystemClock};
pub use base::time::{Timestamp, TimestampError};
pub use base::{Hash, Hex, HexError};
pub use canonical_json::CanonicalJsonError;
pub use checkpoint::{Checkpoint, InvalidCheckpointError, ReadCheckpointError};
pub use entry::{EntryFormatError, LogEntry, LoggedPermits, MAX_ENTRY_BYTES};
pub use entry_trust::EntryTrust;
pub use error::{AppendError, CheckpointError, MISSING_ANCHOR_REMEDY, OpenLogError};
pub use event::{
    AuditEvent, CustomerChange, DestroyedSealKey, EventName, HsmEvent, IssuanceRequestFields,
    LoggedHolder, LoggedToken, LostSealKey, OperatorIdentity, RefusedRequestFields, RegistryRoots,
    ShareSetInfo, SignedRequestFields,
};
pub use failure_latch::FailureLatch;
pub use identity_tag::{IdentityTag, LogKey};
pub use journal_format::{JournalHeaderError, RecordFramingError};
pub use journal_reader::{BadEntryError, JournalRecordError, ShardGap};
pub use live_reader::{LogSnapshot, SnapshotReadOutcome};
pub use log::{
    AppendReceipt, AuditLog, LogOptions, LogState, LogStatistics, PendingAppend, RotationPeriod,
    ShardPolicy, ShardRotationError,
};
pub use nonces::BurntNonce;
pub use note::SignedNoteError;
pub use open::{OpenLogReport, TornTailRepair};
pub use origin::LogOrigin;
pub use parallel_read::ReadProgress;
pub use pending_restore::PendingRestore;
pub use powers::{LoggedPerson, LoggedPowers, LoggedQuorum, PowerTracker};
pub use registry_generation::LoggedRegistry;
pub use shards::{SHARD_RETENTION_DAYS, first_entry};
pub use summary::RetiredSealKeys;
pub use tile_reader::TileError;
pub use tree::TreeHead;
pub use verifier_key::{VerifierKey, VerifierKeyError};
pub use writer::BATCH_TIMEOUT;
