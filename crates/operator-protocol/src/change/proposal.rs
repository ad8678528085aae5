//! The next manifest, as the authority proposes it to the holders. It is canonical JSON.
//!
//! ```text
//! proposal      {"proposal":{"history":{...},"manifest":{...},"plan":"64 hex","session":"64 hex","v":1},"signature":"128 hex"}
//!               signed by the node key over "dta reshare proposal v1\n" || canonical JSON of `proposal`; `session` is the
//!               session hash, `plan` SHA-256 of the plan file, `manifest` the successor without signatures
//! ```

use base::{Hex, json};
use quorum::{
    FormatVersion1, HolderSignature, KeyHistory, Manifest, NodeKey, NodeSignature, SignaturePurpose,
};
use serde::{Deserialize, Serialize};

use crate::plan::PlanHash;
use crate::session::QuorumSession;

/// The domain separator for the node key's signature on a proposal.
pub const PROPOSAL_PURPOSE: SignaturePurpose = SignaturePurpose::new("dta reshare proposal v1");

/// What an authority proposes to its holders.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ManifestProposal {
    pub v: FormatVersion1,
    /// The hash of the proposal's session.
    pub session: Hex<32>,
    /// SHA-256 of the plan file.
    pub plan: Hex<32>,
    /// The proposed manifest.
    pub manifest: Manifest,
    /// What the holders save, so that earlier backups can be restored after the change has destroyed a seal key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<KeyHistory>,
}

impl ManifestProposal {
    /// What the node key signs: the [`PROPOSAL_PURPOSE`] line and the canonical JSON.
    #[must_use]
    pub fn signed_bytes(&self) -> Vec<u8> {
        PROPOSAL_PURPOSE.frame(&json::canonical(self))
    }
}

/// A proposal signed by the node key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SignedProposal {
    pub proposal: ManifestProposal,
    /// Ed25519, or ECDSA P-256 as `r || s`: 64 bytes.
    pub signature: Hex<64>,
}

impl SignedProposal {
    /// Proposes `manifest` in `session`. `sign` returns the node key's signature over its input. Also returns that key's
    /// signature on the manifest itself.
    pub fn sign<E>(
        manifest: Manifest,
        history: Option<KeyHistory>,
        plan: PlanHash,
        session: &QuorumSession,
        mut sign: impl FnMut(&[u8]) -> Result<[u8; 64], E>,
    ) -> Result<(Self, NodeSignature), E> {
        let on_manifest = NodeSignature {
            node: session.document().session.node.clone(),
            signature: HolderSignature::from_bytes(sign(&manifest.signed_bytes())?),
        };

        let proposal = ManifestProposal {
            v: FormatVersion1,
            session: Hex(*session.hash().as_bytes()),
            plan: plan.0,
            manifest,
            history,
        };
        let signature = Hex(sign(&proposal.signed_bytes())?);

        Ok((
            Self {
                proposal,
                signature,
            },
            on_manifest,
        ))
    }

    #[must_use]
    pub fn is_signed_by(&self, node: &NodeKey) -> bool {
        node.verify(&self.proposal.signed_bytes(), self.signature.as_bytes())
            .is_ok()
    }
}
