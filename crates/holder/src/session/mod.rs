//! What every request has in common: a session, which a node of the D-TA has signed. `operator_protocol::session` has the protocol.
//!
//! With [`examine()`], a holder's tool checks a session against the manifest chain, which must start at the genesis
//! that the share names. [`Seen`] is the holder's record of earlier epochs and logs.

mod describe;
mod examine;
mod refusal;
mod seen;
mod shown_log;

pub use examine::{
    Answerable, Asked, CLOCK_TOLERANCE, Question, Recognised, RosterChange, examine, recognise,
    recognise_signer,
};
pub use refusal::AnswerError;
pub use seen::{Seen, SelfReport};
pub use shown_log::LogCut;
