//! An admin or recovery holder's signed confirmation that their share was read back and decrypted.
//!
//! Unlock holders sign the manifest itself. Admin and recovery holders sign the line `dta set confirmation v1\n` and the
//! canonical JSON of `index`, `manifest`, `set` and `v` = 1. Their confirmations go into the transcript.

use base::json;
use quorum::{
    FormatVersion1, HolderSet, HolderSignature, HolderSigningKey, ManifestHash, Name, SetKind,
    ShareIndex, SignatureInvalid, SignaturePurpose,
};
use serde::{Deserialize, Serialize};

/// The domain separator for a confirmation's signature.
pub const SET_CONFIRMATION_PURPOSE: SignaturePurpose =
    SignaturePurpose::new("dta set confirmation v1");

/// A holder's signed statement that their share of one set of a manifest opens.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SetConfirmation {
    /// The holder's index in the set.
    pub index: ShareIndex,
    pub name: Name,
    /// Ed25519, 64 bytes.
    pub signature: HolderSignature,
}

impl SetConfirmation {
    /// Signs a confirmation, if the holder of `key` belongs to `set`.
    #[must_use]
    pub fn sign(
        manifest: ManifestHash,
        (kind, set): (SetKind, &HolderSet),
        key: &HolderSigningKey,
    ) -> Option<Self> {
        let holder = set.holder_by_key(&key.public())?;
        Some(Self {
            index: holder.index,
            name: holder.name.clone(),
            signature: key.sign(
                SET_CONFIRMATION_PURPOSE,
                &signed_message(manifest, kind, holder.index),
            ),
        })
    }

    /// Checks that the holder with this index in `set` signed the confirmation.
    ///
    /// # Errors
    /// When that holder did not sign it.
    pub fn check(
        &self,
        manifest: ManifestHash,
        (kind, set): (SetKind, &HolderSet),
    ) -> Result<(), SignatureInvalid> {
        let holder = set.holder(self.index).ok_or(SignatureInvalid)?;
        if holder.name != self.name {
            return Err(SignatureInvalid);
        }

        let message = signed_message(manifest, kind, self.index);
        holder
            .sign_key
            .verify(SET_CONFIRMATION_PURPOSE, &message, &self.signature)
    }
}

fn signed_message(manifest: ManifestHash, set: SetKind, index: ShareIndex) -> Vec<u8> {
    #[derive(Serialize)]
    struct ConfirmationFields {
        index: ShareIndex,
        manifest: ManifestHash,
        set: SetKind,
        v: FormatVersion1,
    }

    json::canonical(&ConfirmationFields {
        index,
        manifest,
        set,
        v: FormatVersion1,
    })
}
