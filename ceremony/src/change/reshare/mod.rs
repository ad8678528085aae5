//! `dta ceremony reshare`: the holders' and the operator's side. `operator_protocol::change::reshare` has the protocol.

pub(crate) mod answer;
mod calling;
#[cfg(test)]
mod change_tests;
pub(crate) mod command;
mod ending;
mod hearing;
mod in_person;
#[cfg(test)]
mod model_tests;
mod new_share;
mod off_site;
#[cfg(test)]
mod one_time_key_tests;
mod people;
mod progress;
#[cfg(test)]
mod remote_tests;
mod script;
pub(crate) mod steps;
mod submit;
#[cfg(test)]
pub(crate) mod testroom;
#[cfg(test)]
mod tests;
mod verify;
#[cfg(test)]
mod walk_tests;

pub use holder::reshare::{NotMyShare, Reviewed, examine, open_new_share};
pub use verify::{ResharePapers, verify_reshare};
