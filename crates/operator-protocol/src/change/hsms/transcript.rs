//! The transcript of an HSM change: what was done, when, with what and by whom. The node key signs it.
//!
//! The format is canonical JSON: `{"signature":"128 hex digits","transcript":{...}}`. The signature covers the line
//! `dta hsm transcript v1\n` and the canonical JSON of `transcript`.
//!
//! The transcript is closed before anything is committed, so that the state directory and the log entry `hsm-added` or
//! `hsm-removed` can include it. A removed HSM's keys are destroyed only afterwards. The entry `seal-key-destroyed`
//! records when.

use base::{Hex, json};
use quorum::{
    AuthorityId, FormatVersion1, Holder, HsmKey, ManifestChain, ManifestHash, Name, NodeKey,
    SignaturePurpose,
};
use serde::{Deserialize, Serialize};

use super::HsmChange;
use crate::approval::{SignedApproval, VerifiedApprovals};
use crate::change::reshare::ConsentingHolder;
use crate::plan::HsmChangePlan;
use crate::session::SessionId;
use crate::steps::CompletedSteps;
use crate::transcript::{
    CeremonyKind, NodeSignedTranscript, SignableTranscript, StepRecord, TranscriptHsmToken,
};

/// The domain separator for the node key's signature on this transcript.
pub const HSM_TRANSCRIPT_PURPOSE: SignaturePurpose = SignaturePurpose::new("dta hsm transcript v1");

/// The record of adding or removing an HSM.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HsmTranscript {
    pub v: FormatVersion1,
    /// `hsm-add` or `hsm-remove`.
    pub ceremony: CeremonyKind,
    pub tool: String,
    pub authority: Name,
    /// The hash of the D-TA's genesis manifest.
    pub authority_id: AuthorityId,
    /// The session for this change.
    pub session: SessionId,
    /// SHA-256 of the plan file.
    pub plan: Hex<32>,
    /// The valid approvals, as received. Empty when the plan names no approvers.
    pub approvals: Vec<SignedApproval>,
    /// The previous manifest.
    pub predecessor: ManifestHash,
    /// The resulting manifest.
    pub manifest_hash: ManifestHash,
    /// The HSM that was added or removed, and its seal key.
    pub hsm: HsmKey,
    pub hsm_node: NodeKey,
    /// The token's description of itself. Absent when an unreachable HSM was removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<TranscriptHsmToken>,
    /// The holders who signed the manifest.
    pub signed: Vec<ConsentingHolder>,
    /// The numeric user id of the operator who requested the change.
    pub operator: u32,
    /// Every step, in order.
    pub steps: Vec<StepRecord>,
    /// The node whose key signs this.
    pub node: Name,
}

/// The signed transcript of an HSM change.
pub type SignedHsmTranscript = NodeSignedTranscript<HsmTranscript>;

/// The inputs for a transcript.
#[derive(Clone, Copy, Debug)]
pub struct HsmTranscriptInput<'a> {
    pub plan: &'a HsmChangePlan,
    pub approved: &'a VerifiedApprovals,
    /// The manifest chain, including the manifest about to take effect.
    pub chain: &'a ManifestChain,
    pub change: HsmChange<'a>,
    /// The token's description of itself, if it was reachable.
    pub token: Option<&'a TranscriptHsmToken>,
    /// The session for this change.
    pub session: SessionId,
    /// Every step.
    pub steps: &'a CompletedSteps,
    /// The operator who requested the change.
    pub operator: u32,
    pub tool: &'a str,
    /// The node that signs.
    pub node: &'a Name,
}

impl HsmTranscript {
    /// Records the change that is about to be committed.
    #[must_use]
    pub fn new(input: HsmTranscriptInput<'_>) -> Self {
        let HsmTranscriptInput {
            plan,
            approved,
            chain,
            change,
            ..
        } = input;

        let manifest = chain.current();
        let signatures = chain.manifests().last().map(|last| &last.signatures);
        let holder = |signature: &quorum::ManifestSignature| -> Option<&Holder> {
            manifest.unlock.holder(signature.index)
        };
        let signers = signatures.into_iter().flatten().filter_map(holder);

        Self {
            v: FormatVersion1,
            ceremony: plan.change.into(),
            tool: input.tool.to_owned(),
            authority: manifest.authority.clone(),
            authority_id: chain.authority_id(),
            session: input.session,
            plan: Hex(*plan.hash.as_bytes()),
            approvals: approved.approvals().to_vec(),
            predecessor: plan.succeeds,
            manifest_hash: manifest.hash(),
            hsm: change.key().clone(),
            hsm_node: change.node().clone(),
            token: input.token.cloned(),
            signed: signers.map(ConsentingHolder::from).collect(),
            operator: input.operator,
            steps: input.steps.records().to_vec(),
            node: input.node.clone(),
        }
    }
}

impl SignableTranscript for HsmTranscript {
    fn signed_bytes(&self) -> Vec<u8> {
        HSM_TRANSCRIPT_PURPOSE.frame(&json::canonical(self))
    }

    fn manifest_hash(&self) -> ManifestHash {
        self.manifest_hash
    }

    fn node(&self) -> &Name {
        &self.node
    }
}
