//! `dta unlock` and `dta session`: the holder's and the operator's side of a session. `operator_protocol::session` has the protocol.
//!
//! The crate `holder` has the holder's checks. This module adds the terminal and the files.

pub mod by_email;
mod checkpoint_file;
pub mod checkpoint_history;
pub(crate) mod command;
pub(crate) mod fetch_request;
pub(crate) mod file_search;
pub(crate) mod holder_answer;
mod open_unlock;
pub mod restore_warning;
mod session;
pub(crate) mod share_lookup;
pub(crate) mod submit_answers;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod testpage;
#[cfg(test)]
mod tests;
mod watch;

pub use checkpoint_file::{HolderCheckpointFileError, HolderCheckpointStore};
pub use command::{UnlockArgs, run_unlock};
pub use holder::session::*;
pub use session::{SessionCommand, run_session};
