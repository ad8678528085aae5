//! `dta ceremony reshare`: the holders' and the operator's side. `operator_protocol::change::reshare` has the protocol.

pub(crate) mod answer;
mod calling;
pub(crate) mod command;
mod ending;
mod hearing;
mod in_person;
mod new_share;
mod off_site;
mod people;
mod progress;
mod script;
pub(crate) mod steps;
mod submit;
#[cfg(test)]
pub(crate) mod testroom;
#[cfg(test)]
mod tests;
mod verify;

pub use holder::reshare::{NotMyShare, Reviewed, examine, open_new_share};
pub use verify::{ResharePapers, verify_reshare};
