//! `dta hsm add` and `remove`: the holders' and the operator's side. `operator_protocol::change::hsms` has the protocol.

pub(crate) mod answer;
pub(crate) mod command;
mod declare_gone;
mod outputs;
mod plan;
#[cfg(test)]
mod tests;
mod verify;

pub use command::{HsmCommand, run_hsm};
pub use verify::{HsmChangeDocuments, verify_hsm_change};
