//! `dta reshare` and `dta ceremony reshare`: the holders' and the operator's side. `operator_protocol::change::reshare` has the protocol.

pub(crate) mod answer;
mod attendance;
pub(crate) mod command;
mod fingerprint_check;
mod guided;
mod new_share;
mod progress;
mod submit;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
mod verify;

pub use guided::{GuidedReshareArgs, Handover, run_guided};
pub use holder::reshare::{NewShareMismatch, ReviewedReshare, decrypt_new_share, review_proposal};
pub use verify::{ReshareDocuments, verify_reshare};
