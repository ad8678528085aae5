//! Changes to the manifest of a running D-TA: a reshare, or adding or removing an HSM.

mod board;
mod completion;
mod driver;
pub mod hsms;
pub(crate) mod outputs;
pub mod reshare;
