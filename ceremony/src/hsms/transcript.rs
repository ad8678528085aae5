//! The transcript of a change of HSMs: what was done, when, with what and by whom, signed by the node key.
//!
//! Canonical JSON `{"signature":"128 hex digits","transcript":{...}}`; the signature is over the line
//! `dta hsm transcript v1\n` and the canonical JSON of `transcript`. It is closed before anything is committed, so that the
//! state directory and the log's entry `hsm-added` or `hsm-removed` can carry it. The keys of an HSM that goes are destroyed only
//! afterwards: the entry `seal-key-destroyed` says when.

use base::{Hex, json};
use quorum::{
    AuthorityId, Holder, HsmKey, ManifestChain, ManifestHash, Name, NodeKey, Purpose, Version1,
};
use serde::{Deserialize, Serialize};

use super::HsmChange;
use crate::approval::{Approved, SignedApproval};
use crate::plan::HsmPlan;
use crate::reshare::{Consenting, Minutes};
use crate::session::SessionId;
use crate::transcript::{Account, CeremonyKind, Signed, StepRecord, TranscriptToken};

/// What the node key's signature on such a transcript is for.
pub const HSM_TRANSCRIPT: Purpose = Purpose::new("dta hsm transcript v1");

/// What was done when an HSM came or went.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HsmTranscript {
    pub v: Version1,
    /// `hsm-add` or `hsm-remove`.
    pub ceremony: CeremonyKind,
    pub tool: String,
    pub authority: Name,
    /// The hash of its genesis manifest.
    pub authority_id: AuthorityId,
    /// The session that asked.
    pub session: SessionId,
    /// SHA-256 of the plan file.
    pub plan: Hex<32>,
    /// The approvals that counted, as they were given; empty when the plan names no approvers.
    pub approvals: Vec<SignedApproval>,
    /// The manifest that was in force.
    pub predecessor: ManifestHash,
    /// The manifest that came of it.
    pub manifest_hash: ManifestHash,
    /// The HSM that came or went, and its seal key.
    pub hsm: HsmKey,
    pub hsm_node: NodeKey,
    /// How its token described itself; absent when an HSM went that was not reached.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<TranscriptToken>,
    /// The holders who signed the manifest.
    pub signed: Vec<Consenting>,
    /// The numeric user id that asked for it.
    pub operator: u32,
    /// Every step, in order.
    pub steps: Vec<StepRecord>,
    /// The node whose key signs this.
    pub node: Name,
}

/// The transcript of a change of HSMs, signed.
pub type SignedHsmTranscript = Signed<HsmTranscript>;

/// What a transcript is written from.
#[derive(Clone, Copy, Debug)]
pub struct HsmRecord<'a> {
    pub plan: &'a HsmPlan,
    pub approved: &'a Approved,
    /// The manifests with the one that is about to be in force.
    pub chain: &'a ManifestChain,
    pub change: HsmChange<'a>,
    /// How the token described itself, if it was reached.
    pub token: Option<&'a TranscriptToken>,
    /// The session that asked.
    pub session: SessionId,
    /// Every step.
    pub minutes: &'a Minutes,
    /// Who asked for it.
    pub operator: u32,
    pub tool: &'a str,
    /// The node that signs.
    pub node: &'a Name,
}

impl HsmTranscript {
    /// Writes down what is about to be committed.
    #[must_use]
    pub fn write(record: HsmRecord<'_>) -> Self {
        let HsmRecord {
            plan,
            approved,
            chain,
            change,
            ..
        } = record;
        let manifest = chain.current();
        let signatures = chain.manifests().last().map(|last| &last.signatures);
        let holder = |signature: &quorum::ManifestSignature| -> Option<&Holder> {
            manifest.unlock.holder(signature.index)
        };
        let signers = signatures.into_iter().flatten().filter_map(holder);
        Self {
            v: Version1,
            ceremony: plan.change.into(),
            tool: record.tool.to_owned(),
            authority: manifest.authority.clone(),
            authority_id: chain.authority_id(),
            session: record.session,
            plan: Hex(*plan.hash.as_bytes()),
            approvals: approved.approvals().to_vec(),
            predecessor: plan.succeeds,
            manifest_hash: manifest.hash(),
            hsm: change.key().clone(),
            hsm_node: change.node().clone(),
            token: record.token.cloned(),
            signed: signers.map(Consenting::from).collect(),
            operator: record.operator,
            steps: record.minutes.steps().to_vec(),
            node: record.node.clone(),
        }
    }
}

impl Account for HsmTranscript {
    fn signed_bytes(&self) -> Vec<u8> {
        HSM_TRANSCRIPT.frame(&json::canonical(self))
    }

    fn node(&self) -> &Name {
        &self.node
    }
}
