//! The log key, and the tag under which an identity appears in the log.

use std::fmt;

use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use zeroize::{Zeroize, ZeroizeOnDrop, Zeroizing};

use crate::{Hash, Hex};

/// HMAC-SHA256(log key, A): how an identity appears in an entry. Without the log key, a tag reveals nothing about the
/// identity. With the key, an auditor can check whether an identity got a share.
pub type IdentityTag = Hex<32>;

/// The secret key of the identity tags: 32 random bytes, kept sealed like a customer's key.
#[derive(Zeroize, ZeroizeOnDrop)]
pub struct LogKey(Box<[u8; 32]>);

impl LogKey {
    /// A fresh random key.
    ///
    /// # Errors
    /// When the operating system's random number generator fails.
    pub fn random() -> Result<Self, getrandom::Error> {
        let mut bytes = Box::new([0; 32]);
        getrandom::fill(bytes.as_mut_slice())?;
        Ok(Self(bytes))
    }

    /// Rebuilds the key from its unsealed bytes.
    pub fn from_bytes(bytes: &[u8; 32]) -> Self {
        Self(Box::new(*bytes))
    }

    /// The key's bytes, for sealing it.
    pub fn to_bytes(&self) -> Zeroizing<[u8; 32]> {
        Zeroizing::new(*self.0)
    }

    /// The tag of an identity: HMAC-SHA256 over the point `A = H1(identity)`, 48 bytes compressed G1.
    pub fn tag(&self, point: &[u8; 48]) -> IdentityTag {
        let mut mac = Hmac::<Sha256>::new_from_slice(self.0.as_slice())
            .expect("HMAC takes a key of any length");
        mac.update(point);
        Hex(mac.finalize().into_bytes().into())
    }

    /// The value that identifies this key in the log: HMAC-SHA256 over `dta log key check v1`. The key is random, so
    /// the value does not help to guess it. It is never an identity's or a ticket's tag, because their inputs have
    /// other lengths.
    pub fn check_value(&self) -> Hash {
        let mut mac = Hmac::<Sha256>::new_from_slice(self.0.as_slice())
            .expect("HMAC takes a key of any length");
        mac.update(b"dta log key check v1");
        Hex(mac.finalize().into_bytes().into())
    }

    /// The tag of a request with a ticket: HMAC-SHA256 over `dta ticket v1` and the request's 32-byte digest. That
    /// input is shorter than a point, so the tag is never an identity's.
    pub fn ticket_tag(&self, digest: &[u8; 32]) -> Hash {
        let mut mac = Hmac::<Sha256>::new_from_slice(self.0.as_slice())
            .expect("HMAC takes a key of any length");
        mac.update(b"dta ticket v1");
        mac.update(digest);
        Hex(mac.finalize().into_bytes().into())
    }
}

impl fmt::Debug for LogKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("LogKey(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tag_is_the_plain_hmac_of_the_point() {
        // Computed with Python: hmac.new(bytes(range(32)), bytes(48), "sha256").hexdigest()
        let key = LogKey::from_bytes(&core::array::from_fn(|i| i as u8));
        assert_eq!(
            key.tag(&[0; 48]).to_string(),
            "f3558b8fd8276997b572958d7d6fe44eb5203cf9bd10fad28e190db12eaec699"
        );
    }

    #[test]
    fn the_check_value_is_the_plain_hmac_of_its_label() {
        // Computed with Python: hmac.new(bytes(range(32)), b"dta log key check v1", "sha256").hexdigest()
        let key = LogKey::from_bytes(&core::array::from_fn(|i| i as u8));
        assert_eq!(
            key.check_value().to_string(),
            "fa90135e38e27ca826b65df395ea75cf56f2d7d3975c2c13259b96d0138b4bd4"
        );
    }

    #[test]
    fn a_log_key_is_random_and_never_printed() {
        let one = LogKey::random().unwrap();
        let other = LogKey::random().unwrap();
        assert_ne!(*one.to_bytes(), *other.to_bytes());
        assert_eq!(format!("{one:?}"), "LogKey(..)");
    }
}
