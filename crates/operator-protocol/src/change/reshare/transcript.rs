//! The transcript of a reshare: what was done, when, with what and by whom. The node key signs it.
//!
//! The format is canonical JSON: `{"signature":"128 hex digits","transcript":{...}}`. The signature covers the line
//! `dta reshare transcript v1\n` and the canonical JSON of `transcript`.
//!
//! The transcript is closed before anything is committed, so that the state directory and the log entry `reshared` can
//! include it. The old keys that it lists are destroyed only afterwards. The audit log records each with a
//! `seal-key-destroyed` entry.

use base::{Hex, json};
use quorum::{
    AuthorityId, Epoch, FormatVersion1, Holder, HolderKey, HsmKey, ManifestHash, Name, SetId,
    ShareIndex, SignaturePurpose,
};
use serde::{Deserialize, Serialize};

use super::confirmations::{ConfirmationWaiver, NewShareConfirmation};
use super::set_change::HolderSetChange;
use super::state_machine::CompletedReshare;
use crate::approval::{SignedApproval, VerifiedApprovals};
use crate::plan::CeremonyPlan;
use crate::session::SessionId;
use crate::share_confirmation::SetConfirmation;
use crate::steps::CompletedSteps;
use crate::transcript::{
    CeremonyKind, NodeSignedTranscript, SignableTranscript, StepRecord, TranscriptHsmToken,
};

/// The domain separator for the node key's signature on a reshare transcript.
pub const RESHARE_TRANSCRIPT_PURPOSE: SignaturePurpose =
    SignaturePurpose::new("dta reshare transcript v1");

/// An old holder who took part; the signature itself is in the manifest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ConsentingHolder {
    /// The holder's index in the old roster.
    pub index: ShareIndex,
    pub name: Name,
    /// The key with which the holder signed the successor.
    pub sign_key: HolderKey,
}

impl From<&Holder> for ConsentingHolder {
    fn from(holder: &Holder) -> Self {
        Self {
            index: holder.index,
            name: holder.name.clone(),
            sign_key: holder.sign_key,
        }
    }
}

#[cfg(unix)]
impl From<&ConsentingHolder> for audit::LoggedHolder {
    fn from(holder: &ConsentingHolder) -> Self {
        Self {
            index: holder.index.get(),
            holder: holder.name.to_string(),
        }
    }
}

/// The record of a reshare.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReshareTranscript {
    pub v: FormatVersion1,
    pub ceremony: CeremonyKind,
    pub tool: String,
    pub authority: Name,
    /// The hash of the D-TA's genesis manifest.
    pub authority_id: AuthorityId,
    /// The reshare's session.
    pub session: SessionId,
    /// SHA-256 of the plan file.
    pub plan: Hex<32>,
    /// The valid approvals, as received. Empty when the plan names no approvers.
    pub approvals: Vec<SignedApproval>,
    /// The previous manifest.
    pub predecessor: ManifestHash,
    /// The resulting manifest.
    pub manifest_hash: ManifestHash,
    /// The set that was dealt.
    pub set_id: SetId,
    pub epoch: Epoch,
    /// How many shares open the set.
    pub m: u8,
    pub n: u8,
    /// How each dealt set changed: M of N, who joined and who left.
    pub changes: Vec<HolderSetChange>,
    /// The tokens, in the order of the manifest.
    pub tokens: Vec<TranscriptHsmToken>,
    /// The old holders who presented their shares and signed.
    pub consented: Vec<ConsentingHolder>,
    /// The new holders' signed confirmations.
    pub confirmations: Vec<NewShareConfirmation>,
    /// The confirmations of all new recovery holders. Empty when the recovery quorum stays.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub domain_confirmations: Vec<SetConfirmation>,
    /// The old holders' waivers for new holders who did not confirm.
    pub waivers: Vec<ConfirmationWaiver>,
    /// The old seal keys, which are destroyed after the commit.
    pub left_behind: Vec<HsmKey>,
    /// Every step, in order.
    pub steps: Vec<StepRecord>,
    /// The node whose key signs this.
    pub node: Name,
}

/// The inputs for a transcript.
#[derive(Clone, Copy, Debug)]
pub struct ReshareTranscriptInput<'a> {
    pub plan: &'a CeremonyPlan,
    pub approved: &'a VerifiedApprovals,
    /// What is about to be committed.
    pub successor: &'a CompletedReshare,
    /// The reshare's session.
    pub session: SessionId,
    /// The tokens, in the order of the manifest.
    pub tokens: &'a [TranscriptHsmToken],
    /// Every step.
    pub steps: &'a CompletedSteps,
    pub tool: &'a str,
    /// The node that signs.
    pub node: &'a Name,
}

/// The signed transcript of a reshare.
pub type SignedReshareTranscript = NodeSignedTranscript<ReshareTranscript>;

impl ReshareTranscript {
    /// Records the reshare that is about to be committed.
    #[must_use]
    pub fn new(input: ReshareTranscriptInput<'_>) -> Self {
        let ReshareTranscriptInput {
            plan,
            approved,
            successor,
            ..
        } = input;

        let manifests = successor.chain.manifests();
        let manifest = successor.chain.current();
        let (left_behind, changes) = match manifests {
            [.., before, _] => (
                before.manifest.hsm_keys.clone(),
                HolderSetChange::between(&before.manifest, manifest),
            ),
            _ => (Vec::new(), Vec::new()),
        };

        let set = &manifest.unlock;
        Self {
            v: FormatVersion1,
            ceremony: CeremonyKind::Reshare,
            tool: input.tool.to_owned(),
            authority: manifest.authority.clone(),
            authority_id: successor.chain.authority_id(),
            session: input.session,
            plan: Hex(*plan.hash.as_bytes()),
            approvals: approved.approvals().to_vec(),
            predecessor: manifest
                .predecessor
                .expect("a successor names its predecessor"),
            manifest_hash: manifest.hash(),
            set_id: set.set_id(),
            epoch: set.epoch(),
            m: set.threshold().m(),
            n: set.threshold().n(),
            changes,
            tokens: input.tokens.to_vec(),
            consented: successor
                .consented
                .iter()
                .map(ConsentingHolder::from)
                .collect(),
            confirmations: successor.confirmations.clone(),
            domain_confirmations: successor.domain_confirmations.clone(),
            waivers: successor.waivers.clone(),
            left_behind,
            steps: input.steps.records().to_vec(),
            node: input.node.clone(),
        }
    }
}

impl SignableTranscript for ReshareTranscript {
    fn signed_bytes(&self) -> Vec<u8> {
        RESHARE_TRANSCRIPT_PURPOSE.frame(&json::canonical(self))
    }

    fn manifest_hash(&self) -> ManifestHash {
        self.manifest_hash
    }

    fn node(&self) -> &Name {
        &self.node
    }
}
