//! The HSM: everything this project does with a PKCS#11 token.
//!
//! Only one small process, `dta hsm` ([`server`]), loads the vendor's PKCS#11 library. The authority and the ceremonies
//! talk to it over a Unix socket ([`HsmClient`], [`protocol`]). So the authority stays running and unlocked if the
//! library crashes, and the process that holds the secrets has no token session.
//!
//! | who | uses |
//! |---|---|
//! | authority, ceremonies | [`HsmClient`], [`HsmError`], [`HsmCiphertext`], [`HsmNodeKey`], [`HsmTokenInfo`] |
//! | offline ceremonies | [`HsmChildProcess`]: a private `dta hsm` child on a socket of its own |
//! | ceremonies with the admin set | [`SecurityOfficer`]: a private process for the security officer |
//! | `dta hsm check`, and ceremonies before they begin | [`capability_check`] |
//! | the binary | [`run_process`] for `dta hsm --config FILE` |
//! | tests, the demo, rehearsals | [`harness`] (cargo feature `harness`): private SoftHSM2 tokens |
//!
//! The crate `hsm-client` has the client's side, which this crate exports again. Of this workspace, this crate may use
//! only that one and `base`.
//!
//! This crate never overwrites a key, uses a key that could leave the token, chooses between two objects with the same
//! label, or retries a refused PIN. It distinguishes a damaged ciphertext from an HSM failure.
#![deny(unsafe_code)]
// A failure that is ignored needs a reason.
#![cfg_attr(
    not(test),
    warn(
        clippy::let_underscore_must_use,
        clippy::unused_result_ok,
        clippy::allow_attributes_without_reason
    )
)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod child_process;
mod config;
mod environment;
#[cfg(feature = "harness")]
pub mod harness;
mod new_token;
mod pin;
mod security_officer;
pub mod server;
mod token;

pub use child_process::{HsmChildProcess, LIFETIME_VARIABLE, command_as_service};
pub use config::{Config, module_setting};
pub use environment::adopt_environment;
pub use hsm_client::{
    HsmCiphertext, HsmClient, HsmError, HsmNodeKey, HsmNodeKeyAlgorithm, HsmPinState, HsmTimeouts,
    HsmTokenId, HsmTokenInfo, KeyLabel, LastPinAttemptPolicy, SealKey, SecurityOfficerInfo,
    capability_check, normalise_token_name, protocol,
};
pub use new_token::create_software_token;
pub use pin::{HsmPin, HsmPinSource};
pub use security_officer::{SecurityOfficer, SecurityOfficerSession};
pub use server::run_process;
pub use token::open_token;

/// With exactly this prefix, [`HsmClient::list_keys`] lists the data objects in which D-TAs keep their checkpoints.
pub const CHECKPOINT_PREFIX: &str = "dta-log-";
/// With exactly this prefix, [`HsmClient::list_keys`] lists the notes of admin sets. Anybody can write such a note.
pub const ADMIN_NOTE_PREFIX: &str = "dta-admin-";
