//! Remembers across runs what each D-TA last showed, so that a customer can detect a rollback or an impostor.

mod file;
mod log;
mod response_key;

pub use log::LogError;
pub(crate) use log::{Before, SeenLog};
pub use response_key::ResponseKeyError;
pub(crate) use response_key::SeenResponseKey;
