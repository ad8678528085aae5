//! `dta reshare` and `dta ceremony reshare`: the holders' and the operator's side. `operator_protocol::change::reshare` has the protocol.

pub(crate) mod answer;
mod attendance;
mod call_holders;
mod cleanup;
pub(crate) mod command;
mod fingerprint_check;
mod guided;
mod in_person;
mod new_share;
mod progress;
pub(crate) mod steps;
mod submit;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
mod verify;

pub use guided::{GuidedReshareArgs, Handover, run_guided};
pub(crate) use guided::{has_no_block, received_files, unreadable_answers};
pub use holder::reshare::{NewShareMismatch, ReviewedReshare, decrypt_new_share, review_proposal};
pub use verify::{ReshareDocuments, verify_reshare};
