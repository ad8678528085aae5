//! The tamper-evident log: append, checkpoint, verify.
//!
//! The source of truth is an append-only **journal** of canonical JSON **entries**. The entries are the leaves of an
//! RFC 6962 Merkle tree. A **checkpoint** is that tree's head in a note signed by the node key. It is kept beside the
//! journal and in an anchor directory on another disk. An entry is durable before [`Log::append`] resolves, and all
//! appends in flight share one `fdatasync`.
//!
//! This crate refuses to:
//!
//! - recreate a log that is missing, truncated or another authority's;
//! - carry on after a failed write;
//! - let entry times run backwards;
//! - store a share, a proof or a digest of an unsealed reply.
#![forbid(unsafe_code)]

mod archive;
mod blame;
mod canonical;
mod carried;
mod checkpoint;
mod clock_watch;
mod closing;
mod copy;
mod earlier;
mod entries;
mod entry;
mod error;
mod event;
mod event_parts;
mod excerpt;
mod files;
mod filter;
mod frame;
mod generation;
mod history;
mod issuance;
mod journal;
mod keepsake;
mod latch;
mod lock;
mod log;
mod log_key_file;
mod merkle;
mod mirror;
mod nonces;
mod note;
mod open;
mod origin;
mod pipeline;
mod proof;
mod reader;
mod restore_tiles;
mod shape;
mod shards;
mod show;
mod story;
mod tag;
mod tile;
mod tile_check;
mod tile_reader;
mod tile_writer;
mod tiler;
mod tree;
mod verified;
mod verify;
mod verify_error;
mod vkey;
mod weight;
mod witness;
mod writer;

pub use archive::{ArchiveError, Archived, archive};
pub use base::clock::{Clock, Reading, SystemClock};
pub use base::time::{Timestamp, TimestampError};
pub use base::{Hash, Hex, HexError};
pub use canonical::NotCanonical;
pub use checkpoint::{Checkpoint, CheckpointFault, ReadCheckpointError};
pub use copy::{anchored_checkpoint, copy_log};
pub use entries::{Entries, SignedEntries, VerifiedEntries};
pub use entry::{Entry, EntryFault, LoggedPermits, MAX_ENTRY_BYTES};
pub use error::{AppendError, CheckpointError, OpenError};
pub use event::{
    CustomerChange, DestroyedKey, Event, GoneKey, HsmEvent, Participant, RefusedRequest, Request,
    Roots, Set, SignedRequest,
};
pub use excerpt::{Excerpt, Read};
pub use filter::{Filter, Outcome, UnknownOutcome, holders};
pub use frame::{FrameFault, HeaderFault};
pub use generation::LoggedRegistry;
pub use history::Impossible;
pub use latch::Latch;
pub use log::{
    Handed, Log, LogState, Options, Period, Receipt, RotateError, ShardPolicy, Statistics,
};
pub use log_key_file::{LogKeyFile, LogKeyFileError, MAX_LOG_KEY_FILE};
pub use mirror::{Mirrored, mirror};
pub use nonces::BurntNonce;
pub use note::NoteError;
pub use open::{Recovered, Repair};
pub use origin::Origin;
pub use proof::{ConsistencyProof, InclusionProof, MAX_PROOF_BYTES, ProofError, ProveError};
pub use reader::{BadEntry, Fault, ShardGap};
pub use restore_tiles::{RestoreTilesError, restore_tiles};
pub use shards::{SHARD_STAYS_DAYS, origin_of};
pub use show::show;
pub use tag::{IdentityTag, LogKey};
pub use tile_reader::TileError;
pub use tree::TreeHead;
pub use verify::{Outdated, Progress, VerifyOptions, VerifyReport, verify};
pub use verify_error::VerifyError;
pub use vkey::{VerifierKey, VerifierKeyError};
pub use weight::Weight;
pub use witness::{CosignatureError, WitnessError, WitnessKey, WitnessSecret};
pub use writer::PATIENCE;
