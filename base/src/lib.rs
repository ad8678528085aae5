//! The encodings that several rooms share. Each stands here once, so that signer and verifier cannot disagree.
#![forbid(unsafe_code)]

mod hex;
pub mod hpke;
pub mod json;
pub mod sync;
pub mod time;

pub use hex::{Hash, Hex, HexError, sha256};
