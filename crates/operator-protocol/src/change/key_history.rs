//! The file in which a holder keeps the key history. It is public: canonical JSON in [armour](ArmourKind).
//!
//! ```text
//! {"chain":[SIGNED MANIFEST,...],"proposal":SIGNED PROPOSAL,"v":1}
//! ```

use base::json;
use quorum::{
    FormatVersion1, KeyHistory, Manifest, ManifestChain, ManifestChainError, SignedManifest,
};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::{ManifestChangeRequest, SignedProposal};
use crate::armour::{ArmourError, ArmourKind};
use crate::file_name::portable_file_name;

/// A proposal that has a key history, and the chain that was in effect when it was made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyHistoryFile {
    chain: ManifestChain,
    proposal: SignedProposal,
    history: KeyHistory,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct KeyHistoryFields {
    v: FormatVersion1,
    chain: Vec<SignedManifest>,
    proposal: SignedProposal,
}

impl KeyHistoryFile {
    /// `None` if the proposal has no history.
    #[must_use]
    pub fn from_request(request: &ManifestChangeRequest) -> Option<Self> {
        Self::new(request.chain.clone(), request.proposal.clone())
    }

    /// `None` if the proposal has no history.
    #[must_use]
    pub fn new(chain: ManifestChain, proposal: SignedProposal) -> Option<Self> {
        Some(Self {
            history: proposal.proposal.history.clone()?,
            chain,
            proposal,
        })
    }

    /// Extracts the file from a text, such as a saved email, and runs every check that needs no HSM.
    pub fn from_armour(text: &[u8]) -> Result<Self, KeyHistoryError> {
        let fields: KeyHistoryFields = serde_json::from_slice(&ArmourKind::KeyHistory.read(text)?)?;
        let chain = ManifestChain::verify(fields.chain)?;
        let file = Self::new(chain, fields.proposal).ok_or(KeyHistoryError::Incomplete)?;

        // Former holders could otherwise append a manifest with a node key of their own, and sign the proposal with it.
        let current = file.chain.current();
        let mut nodes = current.node_keys.iter();
        if file.chain.first_uncommitted().is_some()
            || file.proposal.proposal.manifest.predecessor != Some(current.hash())
            || !nodes.any(|node| file.proposal.is_signed_by(node))
        {
            return Err(KeyHistoryError::NotSigned);
        }
        if file.history.wraps.len() != file.manifest().hsm_keys.len() {
            return Err(KeyHistoryError::Incomplete);
        }
        Ok(file)
    }

    #[must_use]
    pub fn to_armour(&self) -> String {
        ArmourKind::KeyHistory.write(&self.to_json())
    }

    /// `AUTHORITY-EPOCH-HASH.history`. Two histories never share a name, so saving one never replaces another.
    #[must_use]
    pub fn file_name(&self) -> String {
        portable_file_name(&format!(
            "{}-{}-{}.history",
            self.chain.current().authority,
            self.manifest().unlock.epoch(),
            hex::encode(&Sha256::digest(self.to_json())[..8])
        ))
    }

    /// The chain that was in effect when the change was proposed.
    #[must_use]
    pub fn chain(&self) -> &ManifestChain {
        &self.chain
    }

    #[must_use]
    pub fn history(&self) -> &KeyHistory {
        &self.history
    }

    /// The manifest that the history describes: a reshare's proposed one, or else the last of the chain.
    #[must_use]
    pub fn manifest(&self) -> &Manifest {
        match self.history.endorsement {
            Some(_) => &self.proposal.proposal.manifest,
            None => self.chain.current(),
        }
    }

    /// All manifests from genesis to [`KeyHistoryFile::manifest`].
    pub fn manifests(&self) -> impl Iterator<Item = &Manifest> {
        let proposed = self.history.endorsement.as_ref().map(|_| self.manifest());
        let signed = self.chain.manifests().iter();
        signed.map(|signed| &signed.manifest).chain(proposed)
    }

    fn to_json(&self) -> Vec<u8> {
        json::canonical(&KeyHistoryFields {
            v: FormatVersion1,
            chain: self.chain.manifests().to_vec(),
            proposal: self.proposal.clone(),
        })
    }
}

/// Why a text is not a valid key history.
#[derive(Debug, thiserror::Error)]
pub enum KeyHistoryError {
    #[error(transparent)]
    Armour(#[from] ArmourError),
    #[error("not a key history that this version of dta can read")]
    NotJson(#[from] serde_json::Error),
    #[error("the key history's manifest chain does not verify")]
    Chain(#[from] ManifestChainError),
    #[error("the key history is not signed by the D-TA that it names")]
    NotSigned,
    #[error("the key history is incomplete")]
    Incomplete,
}
