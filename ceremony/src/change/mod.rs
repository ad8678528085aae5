//! Changes of the manifest of a running D-TA: new holders, or an HSM more or less.

pub mod hsms;
mod modes;
pub(crate) mod outputs;
pub mod reshare;
