//! The documents signed in a reshare besides the manifest: confirmations and waivers. Both are canonical JSON.
//!
//! ```text
//! confirmation  {"holder":NAME,"index":1..16,"manifest":"64 hex","signature":"128 hex","v":1}
//!               signed by the new holder over "dta reshare confirmation v1\n" || manifest hash (32) || index (1)
//! waiver        {"holder":NAME,"index":1..16,"manifest":"64 hex","signature":"128 hex","signer":1..16,"v":1}
//!               signed by old holder `signer` over "dta reshare waiver v1\n" || manifest hash (32) || index (1)
//! ```

use quorum::{
    FormatVersion1, HolderKey, HolderSet, HolderSignature, Manifest, ManifestHash, Name, SetKind,
    ShareIndex, SignaturePurpose,
};
use serde::{Deserialize, Serialize};

/// The domain separator for a new holder's signature on a confirmation.
pub const CONFIRMATION_PURPOSE: SignaturePurpose =
    SignaturePurpose::new("dta reshare confirmation v1");
/// The domain separator for an old holder's signature on a waiver.
pub const WAIVER_PURPOSE: SignaturePurpose = SignaturePurpose::new("dta reshare waiver v1");

/// A new holder's statement that they decrypted and checked their new share.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NewShareConfirmation {
    pub v: FormatVersion1,
    /// The successor manifest.
    pub manifest: ManifestHash,
    /// The holder's slot in that manifest.
    pub index: ShareIndex,
    /// The name in that slot.
    pub holder: Name,
    pub signature: HolderSignature,
}

impl NewShareConfirmation {
    #[must_use]
    pub fn is_signed_by(&self, key: &HolderKey) -> bool {
        let message = slot_message(&self.manifest, self.index);
        key.verify(CONFIRMATION_PURPOSE, &message, &self.signature)
            .is_ok()
    }
}

/// An old holder's statement that one new holder need not confirm.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ConfirmationWaiver {
    pub v: FormatVersion1,
    /// The successor manifest.
    pub manifest: ManifestHash,
    /// The slot that need not confirm.
    pub index: ShareIndex,
    /// The name in that slot.
    pub holder: Name,
    /// The signer's slot in the old set.
    pub signer: ShareIndex,
    pub signature: HolderSignature,
}

impl ConfirmationWaiver {
    #[must_use]
    pub fn is_signed_by(&self, key: &HolderKey) -> bool {
        let message = slot_message(&self.manifest, self.index);
        key.verify(WAIVER_PURPOSE, &message, &self.signature)
            .is_ok()
    }
}

/// The bytes that confirmations and waivers sign: manifest hash and slot.
pub fn slot_message(manifest: &ManifestHash, index: ShareIndex) -> Vec<u8> {
    [manifest.as_bytes().as_slice(), &[index.get()]].concat()
}

/// The sets that are new in `next`: the unlock set after a reshare, and the recovery quorum if it differs from `before`. An
/// HSM change deals none.
pub fn newly_dealt_sets<'m>(
    next: &'m Manifest,
    before: &Manifest,
) -> Vec<(SetKind, &'m HolderSet)> {
    let is_unchanged = |kind: &SetKind| match kind {
        SetKind::Unlock => next.unlock == before.unlock,
        SetKind::Admin => true,
        SetKind::Domain => next.domain == before.domain,
    };
    next.sets()
        .filter(|(kind, _)| !is_unchanged(kind))
        .collect()
}
