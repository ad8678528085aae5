//! Which plan a transcript names, and whether the D-TA signed it.

use base::Hex;
use quorum::ManifestChain;

use crate::approval::SignedApproval;
use crate::change::hsms::SignedHsmTranscript;
use crate::change::reshare::SignedReshareTranscript;
use crate::transcript::{
    CeremonyKind, NodeSignedTranscript, ParseTranscriptError, SignableTranscript, SignedTranscript,
};

/// The plan that a ceremony followed, and the hash that identifies its transcript in the audit log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TranscriptPlanRef {
    /// SHA-256 of the plan file.
    pub plan: Hex<32>,
    pub has_approvers: bool,
    /// SHA-256 of what the node key signed.
    pub transcript: Hex<32>,
    /// The position in the chain of the manifest that the ceremony made. `None` unless a node of that time signed the
    /// transcript.
    pub signed_position: Option<usize>,
}

impl TranscriptPlanRef {
    /// Reads a transcript of any kind. `chain` supplies the node keys.
    pub fn from_transcript(
        bytes: &[u8],
        chain: &ManifestChain,
    ) -> Result<Self, ParseTranscriptError> {
        Ok(match CeremonyKind::from_transcript(bytes)? {
            CeremonyKind::Init | CeremonyKind::Rehearsal | CeremonyKind::Recovery => {
                let signed = SignedTranscript::parse(bytes)?;
                let body = &signed.transcript;
                Self::new(&signed, body.plan, &body.approvals, chain, 0)
            }
            CeremonyKind::Reshare => {
                let signed = SignedReshareTranscript::parse(bytes)?;
                let body = &signed.transcript;
                Self::new(&signed, body.plan, &body.approvals, chain, 0)
            }
            // An HSM that is being added must not vouch for itself, so a node of the manifest before signs.
            CeremonyKind::HsmAdd | CeremonyKind::HsmRemove => {
                let signed = SignedHsmTranscript::parse(bytes)?;
                let body = &signed.transcript;
                Self::new(&signed, body.plan, &body.approvals, chain, 1)
            }
        })
    }

    /// The signer must be a node of the manifest that comes `steps_back` before the ceremony's own.
    fn new(
        signed: &NodeSignedTranscript<impl SignableTranscript>,
        plan: Hex<32>,
        approvals: &[SignedApproval],
        chain: &ManifestChain,
        steps_back: usize,
    ) -> Self {
        let manifests = chain.manifests();
        let made = signed.transcript.manifest_hash();
        let position = manifests.iter().position(|it| it.manifest.hash() == made);
        let is_signed = position
            .and_then(|at| at.checked_sub(steps_back))
            .is_some_and(|at| {
                let mut nodes = manifests[at].manifest.node_keys.iter();
                nodes.any(|node| signed.is_signed_by(node))
            });

        Self {
            plan,
            has_approvers: !approvals.is_empty(),
            transcript: signed.hash(),
            signed_position: position.filter(|_| is_signed),
        }
    }
}
