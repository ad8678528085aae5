//! `k_hsm`, the HSM's half of the sealing key K, and its wraps.
//!
//! A wrap opens only **inside** the HSM: by AES-256-GCM or RSA-OAEP under the seal key of the epoch, with
//! AAD = `dta k_hsm v1\n || authority id (32) || set id (16) || be32(epoch) || be16(n) || serial of
//! the token (n) || be16(l) || label of the seal key (l)`. The manifest carries a check value:
//! HMAC-SHA256(k_hsm, `dta k_hsm check v1 || set id || be32(epoch)`).

use std::fmt;

use hmac::{Hmac, KeyInit, Mac};
use hsm_client::{HsmCiphertext, HsmClient, HsmError, SealKey};
use quorum::{CheckValue, Epoch, HsmKey, SetId};
use sha2::Sha256;
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

use crate::sealing_key::{SealContext, SealError};

/// `k_hsm`, 32 bytes. Wiped when dropped; neither cloned nor printed.
pub struct HsmSecret(Zeroizing<[u8; 32]>);

impl HsmSecret {
    /// Generates a fresh key from the operating system's generator.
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

    /// The check value in the manifest. It reveals nothing about `k_hsm`.
    pub fn check_value(&self, set_id: &SetId, epoch: Epoch) -> CheckValue {
        let mac = Hmac::<Sha256>::new_from_slice(&*self.0)
            .expect("HMAC takes a key of any length")
            .chain_update(b"dta k_hsm check v1")
            .chain_update(set_id.as_bytes())
            .chain_update(epoch.to_be_bytes());
        CheckValue::from_bytes(mac.finalize().into_bytes().into())
    }

    pub(crate) fn bytes(&self) -> &[u8; 32] {
        &self.0
    }
}

impl fmt::Debug for HsmSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("HsmSecret(..)")
    }
}

/// `k_hsm`, encrypted under a key that cannot leave one HSM.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WrappedHsmSecret {
    /// The key, by token and label, as in the manifest.
    pub key: HsmKey,
    pub sealed: HsmCiphertext,
}

/// The key that a manifest names, on the token behind `client`.
pub fn seal_key<'a>(client: &'a HsmClient, key: &'a HsmKey) -> SealKey<'a> {
    SealKey {
        client,
        label: key.key_label.as_str(),
        seal: &key.seal,
    }
}

/// Wraps `k_hsm` under the seal key `key`.
///
/// # Errors
/// Any error from the HSM.
pub fn wrap_k_hsm(
    client: &HsmClient,
    key: &HsmKey,
    context: &SealContext,
    k_hsm: &HsmSecret,
) -> Result<WrappedHsmSecret, HsmError> {
    let sealed = seal_key(client, key).seal(&wrap_aad(key, context), k_hsm.bytes())?;
    Ok(WrappedHsmSecret {
        key: key.clone(),
        sealed,
    })
}

/// Opens a wrap inside the HSM and compares the result with the manifest's check value.
///
/// # Errors
/// Any error from the HSM, or the result does not match the check value.
pub fn unwrap_k_hsm(
    client: &HsmClient,
    wrap: &WrappedHsmSecret,
    context: &SealContext,
    check_value: &CheckValue,
) -> Result<HsmSecret, HsmUnwrapError> {
    let opened = seal_key(client, &wrap.key).open(&wrap_aad(&wrap.key, context), &wrap.sealed)?;
    let bytes: &[u8; 32] = opened
        .as_slice()
        .try_into()
        .map_err(|_| HsmUnwrapError::WrongKey)?;
    let k_hsm = HsmSecret(Zeroizing::new(*bytes));

    // A successful decryption is not enough: anybody can encrypt a key of their own to an RSA seal key.
    let found = k_hsm.check_value(&context.set_id, context.epoch);
    if bool::from(found.as_bytes().ct_eq(check_value.as_bytes())) {
        Ok(k_hsm)
    } else {
        Err(HsmUnwrapError::WrongKey)
    }
}

/// Why `k_hsm` cannot be opened.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum HsmUnwrapError {
    #[error(transparent)]
    Hsm(#[from] HsmError),
    /// The unwrapped key does not match the manifest's check value.
    #[error("the unwrapped key does not match the manifest")]
    WrongKey,
}

base::into_error!(HsmUnwrapError => |_| base::ExitKind::Hsm);

impl HsmUnwrapError {
    pub fn remedy(&self) -> Option<&str> {
        match self {
            Self::Hsm(error) => error.remedy(),
            Self::WrongKey => Some(
                "restore state.db from the latest backup: this wrapped key does not belong to this epoch",
            ),
        }
    }
}

fn wrap_aad(key: &HsmKey, context: &SealContext) -> Vec<u8> {
    let mut aad = b"dta k_hsm v1\n".to_vec();
    aad.extend_from_slice(context.authority.as_bytes());
    aad.extend_from_slice(context.set_id.as_bytes());
    aad.extend_from_slice(&context.epoch.to_be_bytes());

    // The length prefixes keep two different pairs of serial number and label from giving the same AAD.
    for text in [key.hsm.as_str(), key.key_label.as_str()] {
        let length = u16::try_from(text.len()).expect("names have at most 64 bytes");
        aad.extend_from_slice(&length.to_be_bytes());
        aad.extend_from_slice(text.as_bytes());
    }
    aad
}

#[cfg(test)]
mod tests;
