//! What every request has in common: a session, which a node of the D-TA has signed. `operator_protocol::session` has the protocol.
//!
//! With [`verify_with_share`], a holder's tool checks a session against the manifest chain, which must start at the genesis
//! that the share names. [`HolderCheckpointFile`] is the holder's record of earlier epochs and logs.

mod checkpoint_file;
mod describe;
mod log_rollback;
mod refusal;
mod verify;

pub use checkpoint_file::{HolderCheckpointFile, NodeSelfReport};
pub use log_rollback::LogRollbackError;
pub use refusal::SessionRefusal;
pub use verify::{
    AnswerableSession, CLOCK_TOLERANCE, IncomingSession, IncomingSessionWithShare, RosterChange,
    VerifiedSession, pins_a_manifest, verify_for_signer, verify_session, verify_with_share,
};
