//! One interface to a seal key, whether the token uses AES-GCM or RSA-OAEP.

use base::hsm_seal::{SealKeyParams, SealMechanism};
use zeroize::Zeroizing;

use crate::client::HsmClient;
use crate::error::HsmError;
use crate::oaep::{self, OaepHash};
use crate::types::{HsmCiphertext, PROBE_AAD, random};

/// The key `label` on the token behind `client`.
#[derive(Debug, Clone, Copy)]
pub struct SealKey<'a> {
    pub client: &'a HsmClient,
    pub label: &'a str,
    pub seal: &'a SealKeyParams,
}

impl SealKey<'_> {
    /// Creates a key and tests it once. Returns its description for the manifest. The key may exist even after an
    /// error.
    pub fn generate(
        client: &HsmClient,
        label: &str,
        mechanism: SealMechanism,
    ) -> Result<SealKeyParams, HsmError> {
        let seal = match mechanism {
            SealMechanism::AesGcm => client
                .create_seal_key(label)
                .map(|()| SealKeyParams::AesGcm)?,
            SealMechanism::RsaOaepSha256 => SealKeyParams::RsaOaepSha256 {
                public_key: client.create_rsa_seal_key(label)?,
            },
            SealMechanism::RsaOaepSha1 => SealKeyParams::RsaOaepSha1 {
                public_key: client.create_rsa_seal_key(label)?,
            },
        };

        // A token may create a key that it then refuses to use. Find that out before a manifest lists the key.
        SealKey {
            client,
            label,
            seal: &seal,
        }
        .check()?;
        Ok(seal)
    }

    /// Seals and opens a random value.
    pub fn check(&self) -> Result<(), HsmError> {
        if self.seal.is_aes_gcm() {
            return self.client.check_seal_key(self.label);
        }

        let value = random::<32>()?;
        if *self.open(PROBE_AAD, &self.seal(PROBE_AAD, &value)?)? == value {
            return Ok(());
        }
        Err(HsmError::DoesNotOpen {
            label: self.label.to_owned(),
        })
    }

    /// AES-GCM seals inside the token. RSA-OAEP seals here, to the public key that the holders signed.
    pub fn seal(&self, aad: &[u8], secret: &[u8]) -> Result<HsmCiphertext, HsmError> {
        let Some((public_key, hash)) = self.rsa() else {
            return self.client.seal(self.label, aad, secret);
        };

        let ciphertext = oaep::encrypt(public_key, hash, aad, secret)
            .ok_or_else(|| HsmError::unsafe_key(self.label, "cannot encrypt to its public key"))?;
        Ok(HsmCiphertext {
            iv: Vec::new(),
            ciphertext,
        })
    }

    /// # Errors
    /// [`HsmError::DoesNotOpen`] if the HSM works but the ciphertext, AAD or key is wrong.
    pub fn open(&self, aad: &[u8], sealed: &HsmCiphertext) -> Result<Zeroizing<Vec<u8>>, HsmError> {
        match self.rsa() {
            None => self.client.open(self.label, aad, sealed),
            Some((_, hash)) => self
                .client
                .open_oaep(self.label, hash, aad, &sealed.ciphertext),
        }
    }

    fn rsa(&self) -> Option<(&[u8], OaepHash)> {
        match self.seal {
            SealKeyParams::AesGcm => None,
            SealKeyParams::RsaOaepSha256 { public_key } => Some((public_key, OaepHash::Sha256)),
            SealKeyParams::RsaOaepSha1 { public_key } => Some((public_key, OaepHash::Sha1)),
        }
    }
}
