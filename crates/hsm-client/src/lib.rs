//! The client of `dta hsm`, and the protocol between the two. It loads no vendor's code, so the authority may use it. The
//! crate `hsm` has the PKCS#11 side.
#![forbid(unsafe_code)]
// A failure that is ignored needs a reason.
#![cfg_attr(
    not(test),
    warn(
        clippy::let_underscore_must_use,
        clippy::unused_result_ok,
        clippy::allow_attributes_without_reason
    )
)]

pub mod capability_check;
mod client;
mod error;
pub mod oaep;
pub mod protocol;
mod seal_key;
pub mod types;

pub use client::{HsmClient, HsmTimeouts, PinnedHsmConnection};
pub use error::HsmError;
pub use seal_key::SealKey;
pub use types::{
    HsmCiphertext, HsmNodeKey, HsmNodeKeyAlgorithm, HsmPinState, HsmTokenId, HsmTokenInfo,
    KeyLabel, LastPinAttemptPolicy, SecurityOfficerInfo, normalise_token_name,
};
