//! `dta unlock` and `dta session`: the holder's and the operator's side of a session. `operator_protocol::session` has the protocol.
//!
//! The crate `holder` has the holder's checks. This module adds the terminal and the files.

pub(crate) mod answering;
pub(crate) mod asking;
pub(crate) mod command;
pub(crate) mod dialogue;
pub mod history;
pub mod restored;
pub(crate) mod search;
mod seen;
mod session;
pub(crate) mod submitting;
#[cfg(test)]
mod testpage;
#[cfg(test)]
pub(crate) mod testroom;
#[cfg(test)]
mod tests;
pub(crate) mod vouching;
mod watch;

pub use command::{UnlockArgs, run_unlock};
pub use holder::session::*;
pub use seen::{SeenError, SeenFile};
pub use session::{SessionCommand, run_session};
