//! Changes to the manifest of a running D-TA: a reshare, or adding or removing an HSM.

mod completion;
pub(crate) mod driver;
pub mod hsms;
mod in_person;
pub(crate) mod outputs;
mod progress_display;
pub mod reshare;
