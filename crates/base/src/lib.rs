//! What several crates share. Each encoding is defined once, so that signer and verifier cannot disagree.
//!
//! WebAssembly is built without the modules that need an operating system, or that only our programs use.
#![forbid(unsafe_code)]

pub mod bracketed_paste;
#[cfg(unix)]
pub mod clock;
#[cfg(unix)]
pub mod config;
#[cfg(unix)]
pub mod degraded;
#[cfg(unix)]
pub mod env_file;
pub mod error;
#[cfg(unix)]
pub mod files;
mod hex;
pub mod hpke;
pub mod hsm_seal;
#[cfg(unix)]
pub mod html;
pub mod json;
pub mod paths;
pub mod plural;
pub mod release;
#[cfg(target_os = "linux")]
pub mod service_manager;
#[cfg(feature = "signatures")]
pub mod signature;
pub mod sync;
pub mod text;
pub mod time;
#[cfg(unix)]
pub mod unix_listener;
#[cfg(unix)]
mod unix_user;

pub use error::{Error, ExitKind, Result};
pub use hex::{Hash, Hex, HexError, sha256};

#[cfg(unix)]
pub use unix_user::{UnixAccount, UnixGroup, UnixUser};
