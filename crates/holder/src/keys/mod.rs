//! A holder's secrets: the key file, share files, and the passphrases and PINs that protect them.
//!
//! The key file `NAME.holder` ([`HolderSecrets`]) has an age identity that decrypts shares and an Ed25519 key that
//! signs for the holder.

mod age_identity;
pub(crate) mod cheap_test_kdf;
#[cfg(unix)]
pub mod dev_key;
#[cfg(unix)]
mod disk;
mod hardware_bound_seed;
mod key_file;
pub mod passphrase;
#[cfg_attr(not(unix), path = "no_plugin.rs")]
mod plugin;
pub mod share_pin;
pub mod sharefile;
mod stack_wipe;

pub use age_identity::{AgePluginIdentity, AgePluginPrompts, MissingAgePlugin};
#[cfg(unix)]
pub use disk::{key_path, public_path};
pub use key_file::{HolderSecrets, HolderSecretsError};
pub use passphrase::{Passphrase, PassphraseError};
pub use stack_wipe::with_stack_wipe;
