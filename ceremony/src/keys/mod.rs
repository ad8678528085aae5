//! A holder's secrets: the key file, share files and pages, and the passphrases and PINs that protect them.
//!
//! The key file `NAME.holder` ([`HolderSecrets`]) has an age identity that opens shares and an Ed25519 key that signs for
//! the holder.

mod cheap;
pub(crate) mod hand_over;
mod identity;
mod key;
pub mod paper;
pub mod passphrase;
pub mod pin;
pub mod sharefile;
mod trial;

pub(crate) use identity::plugin_for;
pub use identity::{MissingPlugin, PluginDialogue, PluginIdentity};
pub use key::{HolderSecrets, HolderSecretsError, key_path, public_path};
pub use passphrase::{Passphrase, PassphraseError};
pub use trial::{UnusableKey, try_key, try_plugin, try_plugins, try_plugins_of_quorum};
