//! What people do with an audit log outside its authority: verify it, read it, report on it, prove entries, copy and
//! archive it, and cosign it as a witness. The crate `audit` has the format and the writer.
#![forbid(unsafe_code)]

mod archive;
mod closing_checkpoints;
mod entry_readers;
mod filter;
mod locate_tampering;
mod log_copy;
mod log_key_file;
mod log_pieces;
mod pieces;
mod plausibility;
mod proof;
pub mod report;
mod restore_tiles;
mod verify;
mod verify_error;
mod verify_state;
mod witness;

pub use archive::{ArchiveError, ArchivedShard, archive, expand_archives};
pub use entry_readers::{SignedEntries, UnverifiedEntries, VerifiedEntries, read_origin, show};
pub use filter::{EntryFilter, EntryOutcome, UnknownOutcomeError, named_holders};
pub use log_copy::{anchored_checkpoint, copy_log};
pub use log_key_file::{LogKeyFile, LogKeyFileError, MAX_LOG_KEY_FILE_LEN};
pub use log_pieces::{LogPieces, continues};
pub use pieces::{Piece, PiecedFile};
pub use plausibility::ImpossibleEntry;
pub use proof::{
    BuildProofError, ConsistencyProof, InclusionProof, InvalidProofError, MAX_PROOF_BYTES,
};
pub use restore_tiles::{RestoreTilesError, restore_tiles};
pub use verify::{LogVerifyOptions, LogVerifyReport, OutdatedCheckpoint, verify};
pub use verify_error::LogVerifyError;
pub use witness::{CosignatureError, WitnessError, WitnessKey, WitnessKeyError, WitnessSecret};
