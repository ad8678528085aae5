//! Encrypts a share to a session's key with [`base::hpke`].
//!
//! `info` is `dta unlock share v1`, without a line ending, followed by the 32 bytes of the session hash. `aad` is the
//! share index as one byte. So a share decrypts only in its own session and slot.

use base::Hex;
use base::hpke::{self, HpkePrivateKey};
use quorum::ShareIndex;
use zeroize::Zeroizing;

use super::document::SessionHash;

const INFO_PREFIX: &[u8] = b"dta unlock share v1";

/// The authority's key for one session. It is zeroised on drop, and never printed or stored.
pub(super) struct SessionKey(HpkePrivateKey);

/// A share encrypted with HPKE: the encapsulated key, and the ciphertext with its 16-byte tag.
pub struct SessionEncryptedShare {
    pub enc: Hex<32>,
    pub ciphertext: Vec<u8>,
}

/// The random number generator failed, or the session's key is a point that X25519 rejects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionEncryptionError;

impl SessionKey {
    /// A fresh key pair.
    pub(super) fn generate() -> Result<(Self, Hex<32>), SessionEncryptionError> {
        let mut ikm = Zeroizing::new([0; 32]);
        getrandom::fill(ikm.as_mut()).map_err(|_| SessionEncryptionError)?;
        let private = HpkePrivateKey::derive(&ikm);
        let public = Hex(private.public());
        Ok((Self(private), public))
    }

    /// Decrypts the output of [`encrypt`] for this session and slot; `None` when anything differs.
    pub(super) fn decrypt(
        &self,
        session: &SessionHash,
        index: ShareIndex,
        enc: &Hex<32>,
        ciphertext: &[u8],
    ) -> Option<Zeroizing<Vec<u8>>> {
        self.0
            .open(enc.as_bytes(), &info(session), ciphertext, &[index.get()])
    }
}

/// Encrypts an encoded share to the session's key.
pub fn encrypt(
    key: &Hex<32>,
    session: &SessionHash,
    index: ShareIndex,
    share: &[u8],
) -> Result<SessionEncryptedShare, SessionEncryptionError> {
    let hpke::HpkeCiphertext { enc, ciphertext } =
        hpke::seal(key.as_bytes(), &info(session), share, &[index.get()])
            .ok_or(SessionEncryptionError)?;
    Ok(SessionEncryptedShare {
        enc: Hex(enc),
        ciphertext,
    })
}

fn info(session: &SessionHash) -> Vec<u8> {
    [INFO_PREFIX, session.as_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_opens_in_its_own_session_and_slot_only() {
        let (key, public) = SessionKey::generate().unwrap();
        let here = SessionHash::from_signed_bytes(b"here");
        let elsewhere = SessionHash::from_signed_bytes(b"elsewhere");
        let first = ShareIndex::new(1).unwrap();
        let second = ShareIndex::new(2).unwrap();
        let sealed = encrypt(&public, &here, first, b"share").unwrap();
        let open = |session, index| key.decrypt(session, index, &sealed.enc, &sealed.ciphertext);
        assert_eq!(open(&here, first).unwrap().as_slice(), b"share");
        assert!(open(&elsewhere, first).is_none());
        assert!(open(&here, second).is_none());
        let (other, _) = SessionKey::generate().unwrap();
        assert!(
            other
                .decrypt(&here, first, &sealed.enc, &sealed.ciphertext)
                .is_none()
        );
    }

    #[test]
    fn a_session_key_of_small_order_is_not_encrypted_to() {
        let session = SessionHash::from_signed_bytes(b"here");
        assert!(
            encrypt(
                &Hex([0; 32]),
                &session,
                ShareIndex::new(1).unwrap(),
                b"share"
            )
            .is_err()
        );
    }
}
