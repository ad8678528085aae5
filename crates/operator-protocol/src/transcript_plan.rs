//! Which plan a transcript names, and whether the D-TA signed it.

use base::Hex;
use quorum::{ManifestChain, ManifestHash, NodeKey, SetId};

use crate::change::reshare::ReshareTranscript;
use crate::transcript::{
    CeremonyKind, NodeSignedTranscript, ParseTranscriptError, SignableTranscript, SignedTranscript,
};

/// The plan that a ceremony followed, and the hash that identifies its transcript in the audit log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TranscriptPlanRef {
    /// SHA-256 of the plan file.
    pub plan: Hex<32>,
    /// SHA-256 of what the node key signed.
    pub transcript: Hex<32>,
    /// The unlock set that the ceremony made.
    pub set_id: SetId,
    /// Whether a node of the ceremony's own manifest signed the transcript.
    pub is_signed: bool,
}

impl TranscriptPlanRef {
    /// Reads the transcript of an initial key ceremony, a recovery or a reshare. `chain` supplies the node keys.
    pub fn from_transcript(
        bytes: &[u8],
        chain: &ManifestChain,
    ) -> Result<Self, ParseTranscriptError> {
        let nodes = |hash: ManifestHash| {
            let manifests = chain.manifests().iter().map(|signed| &signed.manifest);
            manifests
                .filter(move |manifest| manifest.hash() == hash)
                .flat_map(|manifest| &manifest.node_keys)
        };

        if CeremonyKind::from_transcript(bytes)? == CeremonyKind::Reshare {
            let signed = NodeSignedTranscript::<ReshareTranscript>::parse(bytes)?;
            let transcript = &signed.transcript;
            Ok(Self::from_signed(
                &signed,
                transcript.plan,
                transcript.set_id,
                nodes(transcript.manifest_hash),
            ))
        } else {
            let signed = SignedTranscript::parse(bytes)?;
            let transcript = &signed.transcript;
            Ok(Self::from_signed(
                &signed,
                transcript.plan,
                transcript.set_id,
                nodes(transcript.manifest_hash),
            ))
        }
    }

    fn from_signed<'a>(
        signed: &NodeSignedTranscript<impl SignableTranscript>,
        plan: Hex<32>,
        set_id: SetId,
        mut nodes: impl Iterator<Item = &'a NodeKey>,
    ) -> Self {
        Self {
            plan,
            transcript: signed.hash(),
            set_id,
            is_signed: nodes.any(|node| signed.is_signed_by(node)),
        }
    }
}
