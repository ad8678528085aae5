//! Changes of the manifest of a running D-TA: new holders, or an HSM more or less.

mod board;
mod completion;
mod driver;
pub mod hsms;
pub(crate) mod outputs;
pub mod reshare;
