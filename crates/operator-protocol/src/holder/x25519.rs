//! The X25519 keys of age: those of holders, the one-time keys of a reshare, and a login service's recovery key.
//!
//! age deprecates them in favour of its post-quantum keys. Ours are in manifests and on paper, and the programs and
//! pages of earlier releases must still encrypt to them. Only this module names the deprecated items.
#![expect(deprecated)]

pub use age::x25519::Identity;

/// The public half of an [`Identity`].
pub type Recipient = age::x25519::Recipient;

/// Generates a key.
///
/// # Panics
/// If the system's random number generator fails.
#[must_use]
pub fn generate() -> Identity {
    Identity::generate()
}
