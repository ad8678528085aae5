//! Remembers across runs what each D-TA last showed, so that a customer can detect a rollback or an impostor.

mod evidence;
mod file;
mod log;
mod proving;
mod response_key;
mod unsaved;

pub use evidence::checkpoints_in;
pub use log::LogError;
pub(crate) use log::{Before, SeenLog};
pub use proving::Unproved;
pub(crate) use proving::{prove, valid_proof, why_missing};
pub use response_key::ResponseKeyError;
pub(crate) use response_key::SeenResponseKey;
