//! `dta unlock` and `dta session`: the holder's and the operator's side of a session. `control::session` has the protocol.
//!
//! A holder's tool [`examine`]s a session against the manifest chain, which must start at the genesis that the share names.
//! [`Seen`] is the holder's record of earlier epochs and logs.

mod answer;
#[cfg(test)]
mod answer_tests;
pub(crate) mod answering;
pub(crate) mod asking;
pub(crate) mod command;
mod dialogue;
pub mod history;
#[cfg(test)]
mod model_tests;
#[cfg(test)]
mod order_tests;
mod refusal;
mod search;
mod seen;
mod session;
mod shown_log;
#[cfg(test)]
pub(crate) mod testroom;
#[cfg(test)]
mod tests;
mod watch;

pub use answer::{
    Answerable, Asked, CLOCK_TOLERANCE, Question, Recognised, RosterChange, examine, recognise,
};
pub use command::{UnlockArgs, run_unlock};
pub use refusal::AnswerError;
pub use seen::{Seen, SeenError, SeenFile, SelfReport};
pub use session::{SessionCommand, run_session};
pub use shown_log::LogCut;
