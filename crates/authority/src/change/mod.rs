//! Changes of the manifest, and the seal keys that they leave to be destroyed.

pub(crate) mod hsms;
pub(crate) mod owed;
pub(crate) mod plan_book;
pub(crate) mod reshare;
mod retire;
