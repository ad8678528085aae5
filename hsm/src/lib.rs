//! The HSM: everything this project does with a PKCS#11 token.
//!
//! Only one small process, `dta hsm` ([`server`]), loads the vendor's PKCS#11 library. The authority and the ceremonies
//! talk to it over a Unix socket ([`HsmClient`], [`protocol`]). So the authority stays running and unlocked if the
//! library crashes, and the process that holds the secrets has no token session.
//!
//! | who | uses |
//! |---|---|
//! | authority, ceremonies | [`HsmClient`], [`HsmError`], [`Sealed`], [`NodeKey`], [`TokenInfo`] |
//! | offline ceremonies | [`HsmChild`]: a private `dta hsm` child on a socket of its own |
//! | ceremonies with the admin set | [`Officer`]: a private process for the security officer |
//! | `dta hsm check`, and ceremonies before they begin | [`fitness`] |
//! | the binary | [`run_process`] for `dta hsm --config FILE` |
//! | tests, the demo, rehearsals | [`harness`] (cargo feature `harness`): private SoftHSM2 tokens |
//!
//! This crate never overwrites a key, uses a key that could leave the token, chooses between two objects with the same
//! label, or retries a refused PIN. It distinguishes a damaged ciphertext from an HSM failure.
#![deny(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod child;
mod client;
mod config;
mod error;
pub mod fitness;
#[cfg(feature = "harness")]
pub mod harness;
mod new_token;
mod oaep;
mod officer;
mod pin;
pub mod protocol;
mod seal_key;
pub mod server;
mod token;
mod types;

pub use child::HsmChild;
pub use client::{HsmClient, Timeouts};
pub use config::Config;
pub use error::HsmError;
pub use new_token::make_software_token;
pub use officer::{Officer, OfficerSession};
pub use pin::{Pin, PinSource};
pub use seal_key::SealKey;
pub use server::run_process;
pub use types::{
    KeyLabel, LastTry, NodeKey, NodeKeyAlg, OfficerInfo, PinState, Sealed, TokenId, TokenInfo,
    plain_name,
};
