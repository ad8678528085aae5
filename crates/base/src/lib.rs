//! What several crates share. Each encoding is defined once, so that signer and verifier cannot disagree.
//!
//! WebAssembly is built without the modules that need an operating system, or that only our programs use.
#![forbid(unsafe_code)]

#[cfg(unix)]
pub mod clock;
#[cfg(unix)]
pub mod config;
#[cfg(unix)]
pub mod env_file;
pub mod error;
#[cfg(unix)]
pub mod files;
mod hex;
pub mod hpke;
#[cfg(unix)]
pub mod html;
pub mod json;
pub mod paste;
pub mod paths;
pub mod seal;
#[cfg(feature = "signatures")]
pub mod signature;
#[cfg(unix)]
pub mod socket;
pub mod sync;
pub mod text;
pub mod time;
#[cfg(unix)]
mod user;
pub mod words;

pub use error::{Error, Exit, Result};
pub use hex::{Hash, Hex, HexError, sha256};

#[cfg(unix)]
pub use user::User;
