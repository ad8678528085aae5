//! The MAC key for backups. An attacker who can only write files, or only sign with the HSM, cannot forge a backup.
//!
//! The key is HKDF-SHA256 (ikm = backup key || every master secret in service, 32 bytes each, in row order; info = `dta
//! backup mac v1`). The backup key alone is not enough, because anybody can escrow another one to the recovery quorum's
//! public key. A forger must therefore replace the master secrets too, and their commitments then differ from those
//! that customers pinned.

use std::fmt;

use hkdf::HkdfExtract;
use hmac::{Hmac, KeyInit, Mac};
use mpin::MasterSecret;
use sha2::Sha256;
use zeroize::Zeroizing;

use crate::sealing_key::SealError;

/// 32 random bytes, created with the D-TA. Stored sealed under K and escrowed to the recovery quorum. Wiped when dropped,
/// and never cloned or printed.
pub struct BackupKey(Zeroizing<[u8; 32]>);

impl BackupKey {
    /// Generates a fresh key.
    ///
    /// # Errors
    /// When the system provides no random bytes.
    pub fn random() -> Result<Self, SealError> {
        let mut bytes = Zeroizing::new([0; 32]);
        aws_lc_rs::rand::fill(&mut *bytes).map_err(|_| SealError::Random)?;
        Ok(Self(bytes))
    }

    pub fn from_bytes(bytes: Zeroizing<[u8; 32]>) -> Self {
        Self(bytes)
    }

    /// The 32 bytes, to be sealed.
    pub fn bytes(&self) -> &[u8; 32] {
        &self.0
    }

    /// Derives the MAC key for a backup with these master secrets, which must be in row order.
    pub(crate) fn derive_mac_key<'a>(
        &self,
        masters: impl IntoIterator<Item = &'a MasterSecret>,
    ) -> BackupMacKey {
        let mut extract = HkdfExtract::<Sha256>::new(None);
        extract.input_ikm(&*self.0);
        for secret in masters {
            extract.input_ikm(&*secret.to_be_bytes());
        }

        let (_, hkdf) = extract.finalize();
        let mut key = Zeroizing::new([0; 32]);
        hkdf.expand(b"dta backup mac v1", &mut *key)
            .expect("32 bytes are within what HKDF-SHA256 gives");
        BackupMacKey(key)
    }
}

/// The key of one backup's MAC. Wiped when dropped.
pub(crate) struct BackupMacKey(Zeroizing<[u8; 32]>);

impl BackupMacKey {
    /// HMAC-SHA256 over `dta backup mac v1`, a line feed and the hash.
    pub(super) fn mac(&self, hash: &[u8; 32]) -> [u8; 32] {
        self.hmac_over(hash).finalize().into_bytes().into()
    }

    /// Checks in constant time that `mac` is the MAC of `hash`.
    pub(super) fn verify(&self, hash: &[u8; 32], mac: &[u8; 32]) -> bool {
        self.hmac_over(hash).verify_slice(mac).is_ok()
    }

    fn hmac_over(&self, hash: &[u8; 32]) -> Hmac<Sha256> {
        Hmac::<Sha256>::new_from_slice(&*self.0)
            .expect("HMAC takes a key of any length")
            .chain_update(b"dta backup mac v1\n")
            .chain_update(hash)
    }
}

impl fmt::Debug for BackupKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("BackupKey(..)")
    }
}
