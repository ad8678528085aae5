//! What several crates share. Each encoding is defined once, so that signer and verifier cannot disagree.
//!
//! The feature `unix` adds what needs an operating system, and what only our programs use. WebAssembly is built without it.
#![forbid(unsafe_code)]

#[cfg(feature = "unix")]
pub mod clock;
#[cfg(feature = "unix")]
pub mod config;
pub mod error;
#[cfg(feature = "unix")]
pub mod files;
mod hex;
pub mod hpke;
#[cfg(feature = "unix")]
pub mod html;
pub mod json;
pub mod paths;
pub mod seal;
#[cfg(feature = "unix")]
pub mod socket;
pub mod sync;
pub mod text;
pub mod time;
#[cfg(feature = "unix")]
mod user;

pub use error::{Error, Exit, Result};
pub use hex::{Hash, Hex, HexError, sha256};

#[cfg(feature = "unix")]
pub use user::User;
