//! The tamper-evident log as its authority needs it: open, append, checkpoint, and prove to customers.
//!
//! The source of truth is an append-only **journal** of canonical JSON **entries**. The entries are the leaves of an
//! RFC 6962 Merkle tree. A **checkpoint** is that tree's head in a note signed by the node key. It is kept beside the
//! journal and in an anchor directory on another disk. An entry is durable before [`Log::append`] resolves, and all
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

mod canonical;
mod carried;
pub mod checkpoint;
mod clock_watch;
mod earlier;
pub mod entry;
pub mod error;
mod event;
mod event_parts;
mod excerpt;
pub mod files;
mod frame;
mod generation;
mod issuance;
mod journal;
mod keepsake;
pub mod latch;
pub mod lock;
mod log;
pub mod merkle;
mod nonces;
pub mod note;
mod open;
mod origin;
pub mod pipeline;
pub mod reader;
mod restore;
mod shape;
pub mod shards;
pub mod story;
mod tag;
pub mod tile;
pub mod tile_check;
pub mod tile_reader;
pub mod tile_writer;
mod tiler;
pub mod tree;
mod vkey;
pub mod weight;
mod writer;

pub use base::clock::{Clock, Reading, SystemClock};
pub use base::time::{Timestamp, TimestampError};
pub use base::{Hash, Hex, HexError};
pub use canonical::NotCanonical;
pub use checkpoint::{Checkpoint, CheckpointFault, ReadCheckpointError};
pub use entry::{Entry, EntryFault, LoggedPermits, MAX_ENTRY_BYTES};
pub use error::{AppendError, CheckpointError, MOUNT_THE_ANCHOR, OpenError};
pub use event::{
    CustomerChange, DestroyedKey, Event, EventName, GoneKey, HsmEvent, Operator, Participant,
    RefusedRequest, Request, Roots, Set, SignedRequest,
};
pub use excerpt::{Excerpt, Read};
pub use frame::{FrameFault, HeaderFault};
pub use generation::LoggedRegistry;
pub use latch::Latch;
pub use log::{
    Handed, Log, LogState, Options, Period, Receipt, RotateError, ShardPolicy, Statistics,
};
pub use nonces::BurntNonce;
pub use note::NoteError;
pub use open::{Recovered, Repair};
pub use origin::Origin;
pub use pipeline::Progress;
pub use reader::{BadEntry, Fault, ShardGap};
pub use restore::PendingRestore;
pub use shards::{SHARD_STAYS_DAYS, first_entry};
pub use tag::{IdentityTag, LogKey};
pub use tile_reader::TileError;
pub use tree::TreeHead;
pub use vkey::{VerifierKey, VerifierKeyError};
pub use weight::Weight;
pub use writer::PATIENCE;
