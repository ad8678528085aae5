//! A holder's secrets at a terminal. The crate `holder` has the key file and share files. This module adds shares on
//! paper, the hand-over of a new copy, and the test of a hardware key.

mod key_check;
pub mod paper;
pub(crate) mod share_copy;

pub use holder::keys::*;
pub use key_check::{
    UnusableHolderKey, check_key, check_plugin, check_plugins, check_quorum_plugins,
};
