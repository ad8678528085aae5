//! The transcript of a reshare: what was done, when, with what and by whom, signed by the node key.
//!
//! Canonical JSON `{"signature":"128 hex digits","transcript":{...}}`; the signature is over the line
//! `dta reshare transcript v1\n` and the canonical JSON of `transcript`. It is closed before anything is committed, so that the
//! state directory and the log's entry `reshared` can carry it. The keys that it says are left behind are destroyed only
//! afterwards; each such entry `seal-key-destroyed` is in the audit log.

use base::{Hex, json};
use quorum::{
    AuthorityId, Epoch, Holder, HolderKey, HsmKey, ManifestHash, Name, Purpose, SetId, ShareIndex,
    Version1,
};
use serde::{Deserialize, Serialize};

use super::change::SetChange;
use super::machine::Successor;
use super::papers::{Confirmation, Waiver};
use super::steps::Minutes;
use crate::approval::{Approved, SignedApproval};
use crate::confirmation::SetConfirmation;
use crate::plan::Plan;
use crate::session::SessionId;
use crate::transcript::{Account, CeremonyKind, Signed, StepRecord, TranscriptToken};

/// What the node key's signature on the transcript of a reshare is for.
pub const RESHARE_TRANSCRIPT: Purpose = Purpose::new("dta reshare transcript v1");

/// An old holder who took part; the signature itself is in the manifest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Consenting {
    /// The holder's place in the old roster.
    pub index: ShareIndex,
    /// The holder's name.
    pub name: Name,
    /// The key with which the holder signed the successor.
    pub sign_key: HolderKey,
}

impl From<&Holder> for Consenting {
    fn from(holder: &Holder) -> Self {
        Self {
            index: holder.index,
            name: holder.name.clone(),
            sign_key: holder.sign_key,
        }
    }
}

/// What was done in a reshare.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReshareTranscript {
    pub v: Version1,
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
    /// The set that was dealt.
    pub set_id: SetId,
    pub epoch: Epoch,
    /// How many shares open.
    pub m: u8,
    pub n: u8,
    /// What changed of each set that was dealt: M of N, who came and who went.
    pub changes: Vec<SetChange>,
    /// The tokens, in the order of the manifest.
    pub tokens: Vec<TranscriptToken>,
    /// The old holders who showed their shares and signed.
    pub consented: Vec<Consenting>,
    /// The new holders who confirmed, as they signed.
    pub confirmations: Vec<Confirmation>,
    /// The holders of a new domain set who confirmed: all of them; empty when the domain set stays.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub domain_confirmations: Vec<SetConfirmation>,
    /// What old holders signed so that somebody need not confirm.
    pub waivers: Vec<Waiver>,
    /// The seal keys that are left behind and destroyed once this is committed.
    pub left_behind: Vec<HsmKey>,
    /// Every step, in order.
    pub steps: Vec<StepRecord>,
    /// The node whose key signs this.
    pub node: Name,
}

/// What a transcript is written from.
#[derive(Clone, Copy, Debug)]
pub struct ReshareRecord<'a> {
    pub plan: &'a Plan,
    pub approved: &'a Approved,
    /// What is about to be committed.
    pub successor: &'a Successor,
    /// The session that asked.
    pub session: SessionId,
    /// The tokens, in the order of the manifest.
    pub tokens: &'a [TranscriptToken],
    /// Every step.
    pub minutes: &'a Minutes,
    pub tool: &'a str,
    /// The node that signs.
    pub node: &'a Name,
}

/// The transcript of a reshare, signed.
pub type SignedReshareTranscript = Signed<ReshareTranscript>;

impl ReshareTranscript {
    /// Writes down what is about to be committed.
    #[must_use]
    pub fn write(record: ReshareRecord<'_>) -> Self {
        let ReshareRecord {
            plan,
            approved,
            successor,
            ..
        } = record;
        let manifests = successor.chain.manifests();
        let manifest = successor.chain.current();
        let (left_behind, changes) = match manifests {
            [.., before, _] => (
                before.manifest.hsm_keys.clone(),
                SetChange::between(&before.manifest, manifest),
            ),
            _ => (Vec::new(), Vec::new()),
        };
        let set = &manifest.unlock;
        Self {
            v: Version1,
            ceremony: CeremonyKind::Reshare,
            tool: record.tool.to_owned(),
            authority: manifest.authority.clone(),
            authority_id: successor.chain.authority_id(),
            session: record.session,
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
            tokens: record.tokens.to_vec(),
            consented: successor.consented.iter().map(Consenting::from).collect(),
            confirmations: successor.confirmations.clone(),
            domain_confirmations: successor.domain_confirmations.clone(),
            waivers: successor.waivers.clone(),
            left_behind,
            steps: record.minutes.steps().to_vec(),
            node: record.node.clone(),
        }
    }
}

impl Account for ReshareTranscript {
    fn signed_bytes(&self) -> Vec<u8> {
        RESHARE_TRANSCRIPT.frame(&json::canonical(self))
    }

    fn node(&self) -> &Name {
        &self.node
    }
}
