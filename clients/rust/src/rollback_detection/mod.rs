//! Remembers across runs what each D-TA last showed, so that a customer can detect a rollback or an impostor.
//!
//! A write that fails must stop no request, least of all a revocation. A file that cannot be read does stop it.

mod checkpoint_tracker;
mod error;
mod evidence;
mod locked_file;
mod log_cache;
mod old_logs;
mod proof_round;
mod response_key;
#[cfg(test)]
mod tests;

pub(crate) use checkpoint_tracker::{CheckpointTracker, UnsavedCallback};
pub use error::LogConsistencyError;
pub use evidence::checkpoints_in;
pub(crate) use log_cache::LogBaseline;
pub use proof_round::MissingProof;
pub(crate) use proof_round::{describe_log_failure, prove, valid_proof};
pub use response_key::ResponseKeyError;
pub(crate) use response_key::ResponseKeyTracker;
