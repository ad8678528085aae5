//! A holder's secrets: the key file, share files, and the passphrases and PINs that protect them.
//!
//! The key file `NAME.holder` ([`HolderSecrets`]) has an age identity that decrypts shares and an Ed25519 key that
//! signs for the holder.

pub(crate) mod cheap;
#[cfg(unix)]
mod disk;
mod guarded_seed;
mod identity;
mod key;
pub mod passphrase;
pub mod pin;
#[cfg_attr(not(unix), path = "no_plugin.rs")]
mod plugin;
pub mod sharefile;
mod stack;
#[cfg(unix)]
pub mod throwaway;

#[cfg(unix)]
pub use disk::{key_path, public_path};
pub use identity::{MissingPlugin, PluginDialogue, PluginIdentity};
pub use key::{HolderSecrets, HolderSecretsError};
pub use passphrase::{Passphrase, PassphraseError};
pub use stack::leaving_no_trace;
