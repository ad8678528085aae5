//! The HSM: everything this project does with a PKCS#11 token.
//!
//! The vendor's PKCS#11 library is loaded by one small process and by nothing else: `dta hsm`
//! ([`server`]). The authority and the ceremonies talk to that process over a Unix socket
//! ([`HsmClient`], [`protocol`]). A crash in the vendor's library therefore takes down neither the
//! authority nor the secrets it has unlocked, and the process that holds those secrets holds no
//! token session.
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
//! This room refuses: to overwrite a key, to use a key whose attributes would let it leave the
//! token, to pick one of two objects with the same label, to offer a PIN that the token has
//! already refused, and to call a damaged ciphertext an HSM failure or the other way round.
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
pub use config::{Config, User};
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
