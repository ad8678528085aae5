//! Encodings that several crates share. Each is defined once, so that signer and verifier cannot disagree.
#![forbid(unsafe_code)]

pub mod error;
mod hex;
pub mod hpke;
pub mod json;
pub mod paths;
pub mod seal;
pub mod sync;
pub mod text;
pub mod time;

pub use hex::{Hash, Hex, HexError, sha256};
