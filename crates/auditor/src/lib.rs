//! What people do with an audit log outside its authority: verify it, read it, prove entries, copy and archive it, and
//! cosign it as a witness. The crate `audit` has the format and the writer.
#![forbid(unsafe_code)]

mod archive;
mod blame;
mod closing;
mod copy;
mod entries;
mod filter;
mod history;
mod log_key_file;
mod mirror;
mod proof;
mod restore_tiles;
mod verified;
mod verify;
mod verify_error;
mod witness;

pub use archive::{ArchiveError, Archived, archive, shards_in};
pub use copy::{anchored_checkpoint, copy_log};
pub use entries::{Entries, SignedEntries, VerifiedEntries, origin_of, show};
pub use filter::{Filter, Outcome, UnknownOutcome, holders};
pub use history::Impossible;
pub use log_key_file::{LogKeyFile, LogKeyFileError, MAX_LOG_KEY_FILE};
pub use mirror::{Mirrored, mirror};
pub use proof::{ConsistencyProof, InclusionProof, MAX_PROOF_BYTES, ProofError, ProveError};
pub use restore_tiles::{RestoreTilesError, restore_tiles};
pub use verify::{Outdated, VerifyOptions, VerifyReport, verify};
pub use verify_error::VerifyError;
pub use witness::{CosignatureError, WitnessError, WitnessKey, WitnessKeyError, WitnessSecret};
