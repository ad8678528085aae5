//! A holder's secrets at a terminal. The crate `holder` has the key file and share files. This module adds shares on
//! paper, the hand-over of a new copy, and the test of a hardware key.

pub(crate) mod hand_over;
pub mod paper;
mod trial;

pub use holder::keys::*;
pub use trial::{UnusableKey, try_key, try_plugin, try_plugins, try_plugins_of_quorum};
