//! The key history: what lets today's HSM and today's shares restore the backups of earlier epochs.
//!
//! Everything here is public. `state` encrypts and decrypts the members.

use base::Hex;
use mpin::{Commitment, KnowledgeProof, MasterSecret, ProofError};
use serde::{Deserialize, Serialize};

use crate::holder_set::HolderSet;
use crate::ids::Epoch;
use crate::manifest::Manifest;
use crate::signing::SignaturePurpose;

/// What a backup of an earlier epoch lacks to be unlocked under one manifest.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeyHistory {
    pub earlier_keys: EarlierKeys,
    /// Present if the history describes a proposed manifest, which has no signatures yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endorsement: Option<SealedEndorsement>,
    /// One for each of the manifest's `hsm_keys`, in order.
    pub wraps: Vec<HistoryWrap>,
}

/// The sealing keys of earlier epochs, encrypted under both locks of one epoch.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EarlierKeys {
    #[serde(with = "hex::serde")]
    pub sealed: Vec<u8>,
    /// The oldest epoch whose backups can be restored.
    pub since: Epoch,
}

/// `k_hsm`, encrypted by one seal key.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HistoryWrap {
    #[serde(with = "hex::serde")]
    pub ciphertext: Vec<u8>,
    #[serde(with = "hex::serde")]
    pub iv: Vec<u8>,
}

/// An [`Endorsement`], encrypted under the `k_hsm` of its manifest. An aborted reshare's is therefore useless.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SealedEndorsement(#[serde(with = "hex::serde")] pub Vec<u8>);

/// A proof, bound to a manifest, of knowledge of the previous manifest's unlock secret. After a restore it replaces the
/// holders' signatures, which were lost with the disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Endorsement(pub Hex<64>);

impl Endorsement {
    pub const PURPOSE: SignaturePurpose = SignaturePurpose::new("dta endorsement v1");

    /// Endorses `next` with the unlock secret of its predecessor.
    ///
    /// # Errors
    /// When the system provides no random bytes.
    pub fn sign(unlock_secret: &MasterSecret, next: &Manifest) -> Result<Self, ProofError> {
        let proof = unlock_secret.prove_knowledge(&Self::PURPOSE.frame(next.hash().as_bytes()))?;
        Ok(Self(Hex(proof.to_bytes())))
    }

    pub(crate) fn verifies(&self, previous: &HolderSet, next: &Manifest) -> bool {
        // The first Feldman commitment is the commitment to the secret itself.
        let commitment = <Commitment>::from_compressed(&previous.commitments().to_compressed()[0]);
        let (Ok(commitment), Ok(proof)) = (commitment, KnowledgeProof::from_bytes(&self.0.0))
        else {
            return false;
        };

        let context = Self::PURPOSE.frame(next.hash().as_bytes());
        proof.verify(&commitment, &context).is_ok()
    }
}
