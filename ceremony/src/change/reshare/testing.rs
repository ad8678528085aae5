//! A D-TA in the middle of a reshare, for tests.

use std::time::{Duration, Instant};

use getrandom::SysRng;
use getrandom::rand_core::UnwrapErr;
use operator_protocol::approval::VerifiedApprovals;
use operator_protocol::change::reshare::steps;
use operator_protocol::change::reshare::*;
use operator_protocol::change::{self, ChangePlan, ManifestChangeRequest, UnverifiedProposal};
use operator_protocol::plan::{self, CeremonyPlan, PlanTemplateInput, PlannedHsmToken};
use operator_protocol::session::{QuorumSession, SessionParams, SessionPurpose, ShareEnvelope};
use operator_protocol::steps::CompletedSteps;
use operator_protocol::transcript::{SignableTranscript, TranscriptHsmToken};
use quorum::{CheckValue, HsmKey, ManifestSignature, Timestamp};

use super::*;
use crate::keys::HolderSecrets;
use crate::keys::sharefile::{self, DecryptedShare};
use crate::terminal::HolderAgreement;
use crate::testing::{DtaWithHolders, node_key, node_sign};
use crate::unlock::{AnswerableSession, HolderCheckpointFile, IncomingSessionWithShare};

/// A D-TA with an open reshare to other holders.
pub(crate) struct ReshareFixture {
    pub(crate) old: DtaWithHolders,
    pub(crate) new: Vec<HolderSecrets>,
    pub(crate) plan: CeremonyPlan,
    pub(crate) text: String,
    pub(crate) reshare: ReshareStateMachine,
    pub(crate) directory: tempfile::TempDir,
    pub(crate) opened: Instant,
}

pub(crate) fn now() -> Timestamp {
    "2026-11-21T09:00:00Z".parse().unwrap()
}

pub(crate) fn open_share(path: &std::path::Path, holder: &HolderSecrets) -> DecryptedShare {
    sharefile::open(path, holder).unwrap()
}

pub(crate) fn plan_for(dealt: &DtaWithHolders, m: u8, holders: &[HolderSecrets]) -> CeremonyPlan {
    plan::parse_plan(&plan_text(dealt, m, holders)).unwrap()
}

/// The plan of a reshare to these holders.
pub(crate) fn plan_text(dealt: &DtaWithHolders, m: u8, holders: &[HolderSecrets]) -> String {
    plan_with_domain(dealt, (m, holders), None)
}

/// The plan of a reshare to these holders, with a new recovery quorum if one is given.
pub(crate) fn plan_with_domain(
    dealt: &DtaWithHolders,
    (m, holders): (u8, &[HolderSecrets]),
    domain: Option<(u8, &[operator_protocol::holder::HolderPublicKeys])>,
) -> String {
    let public: Vec<_> = holders
        .iter()
        .map(|holder| holder.public().clone())
        .collect();
    let token = PlannedHsmToken {
        label: "dta".to_owned(),
        serial: "7f3a".to_owned(),
        seal: Default::default(),
    };
    let text = plan::template(PlanTemplateInput {
        authority: &dealt.chain.current().authority,
        m,
        holders: &public,
        token: &token,
        admin: None,
        domain: domain.map(|(m, holders)| plan::TemplateHolderSet { m, holders }),
        approvers: &[],
    })
    .unwrap();
    let succeeds = format!(
        "plan = 1\nsucceeds = \"{}\"\n",
        dealt.chain.current().hash()
    );
    text.replacen("plan = 1\n", &succeeds, 1)
}

impl ReshareFixture {
    /// From `old` M of N to `new` M of N; the first new holder is the first old one.
    pub(crate) fn new(old: (u8, u8), new: (u8, u8)) -> Self {
        let dealt = DtaWithHolders::new(old.0, old.1);
        let name = |number: u8| format!("new-{number}").parse().unwrap();
        let new_holders: Vec<_> = (1..=new.1)
            .map(|number| HolderSecrets::generate(&name(number)).unwrap())
            .collect();
        let text = plan_text(&dealt, new.0, &new_holders);
        let plan = plan::parse_plan(&text).unwrap();
        let opened = Instant::now();
        let reshare = propose(&dealt, &plan, opened);
        Self {
            old: dealt,
            new: new_holders,
            plan,
            text,
            reshare,
            directory: tempfile::tempdir().unwrap(),
            opened,
        }
    }

    pub(crate) fn reviewed(&self) -> ReviewedReshare<'_> {
        review_proposal(self.candidate()).unwrap()
    }

    pub(crate) fn candidate(&self) -> UnverifiedProposal<'_, CeremonyPlan> {
        UnverifiedProposal {
            proposal: self.reshare.proposal(),
            session: self.reshare.session().document(),
            chain: &self.old.chain,
            plan: &self.plan,
            approvals: &[],
        }
    }

    pub(crate) fn consent_of(&self, number: u8) -> (ShareEnvelope, ManifestSignature) {
        let at = usize::from(number) - 1;
        let path = self.old.write_share(self.directory.path(), number);
        let share = open_share(&path, &self.old.holders[at]);
        std::fs::remove_file(path).unwrap();
        let seen = HolderCheckpointFile::default();
        let answerable: AnswerableSession<'_> =
            crate::unlock::verify_with_share(IncomingSessionWithShare {
                session: self.reshare.session().document(),
                chain: &self.old.chain,
                purpose: SessionPurpose::Reshare,
                now: now(),
                checkpoint_file: &seen,
                holder: &self.old.holders[at],
                share: &share,
            })
            .unwrap();
        let envelope = answerable
            .build_envelope(self.old.holders[at].signing_key())
            .unwrap();
        (
            envelope,
            HolderAgreement::assumed(&self.old.holders[at], &self.reviewed())
                .sign_successor()
                .unwrap(),
        )
    }

    pub(crate) fn consent(&mut self, number: u8) {
        let (envelope, signature) = self.consent_of(number);
        self.reshare
            .consent(&envelope, &signature, self.opened)
            .unwrap();
    }

    /// The share that holder `number` of the new set gets by opening their sealed share.
    pub(crate) fn new_share(&self, number: u8) -> DecryptedShare {
        let at = usize::from(number) - 1;
        let path = self.directory.path().join(format!("{number}.share"));
        let sealed = &self.reshare.encrypted_shares().unwrap()[at];
        std::fs::write(&path, sealed).unwrap();
        open_share(&path, &self.new[at])
    }

    pub(crate) fn confirmation_of(&self, number: u8) -> NewShareConfirmation {
        let holder = &self.new[usize::from(number) - 1];
        HolderAgreement::assumed(holder, &self.reviewed())
            .confirm(&self.new_share(number))
            .unwrap()
    }

    pub(crate) fn waiver_of(&self, signer: u8, absent: u8) -> ConfirmationWaiver {
        let reviewed = self.reviewed();
        let absent = &reviewed.manifest().unlock.roster()[usize::from(absent) - 1];
        let signer = &self.old.holders[usize::from(signer) - 1];
        HolderAgreement::assumed(signer, &reviewed)
            .waive(absent)
            .unwrap()
    }
}

/// Opens a reshare session.
pub(crate) fn open_session(dealt: &DtaWithHolders, opened: Instant) -> QuorumSession {
    open_session_for(dealt, opened, SessionPurpose::Reshare)
}

/// Opens a session for any purpose.
pub(crate) fn open_session_for(
    dealt: &DtaWithHolders,
    opened: Instant,
    purpose: SessionPurpose,
) -> QuorumSession {
    open_session_at(dealt, opened, purpose, now())
}

pub(crate) fn open_session_at(
    dealt: &DtaWithHolders,
    opened: Instant,
    purpose: SessionPurpose,
    created: Timestamp,
) -> QuorumSession {
    let node = "node-1".parse().unwrap();
    let opening = SessionParams {
        chain: &dealt.chain,
        node: &node,
        purpose,
        checkpoint: None,
        note: None,
        restored_from: None,
        binary: [1; 32],
        config: [2; 32],
        created,
        now: opened,
        lifetime: Duration::from_secs(600),
    };
    let sign = |bytes: &[u8]| Ok::<_, std::convert::Infallible>(node_sign(&node_key(), bytes));
    QuorumSession::open(opening, sign).unwrap()
}

pub(crate) fn propose(
    dealt: &DtaWithHolders,
    plan: &CeremonyPlan,
    opened: Instant,
) -> ReshareStateMachine {
    propose_in(
        open_session(dealt, opened),
        dealt,
        plan,
        &VerifiedApprovals::none(),
    )
}

pub(crate) fn propose_in(
    session: QuorumSession,
    dealt: &DtaWithHolders,
    plan: &CeremonyPlan,
    approved: &VerifiedApprovals,
) -> ReshareStateMachine {
    let sign = |bytes: &[u8]| node_sign(&node_key(), bytes);
    let dealing =
        ReshareDealing::deal(plan, approved, &dealt.chain, &mut UnwrapErr(SysRng)).unwrap();
    let facts = UnpinnedManifestFields {
        hsm_keys: vec![HsmKey {
            hsm: "7f3a".parse().unwrap(),
            token_label: "dta".parse().unwrap(),
            key_label: "seal-2".parse().unwrap(),
            seal: Default::default(),
        }],
        check_value: CheckValue::from_bytes([8; 32]),
        created: now(),
    };
    let signed = |bytes: &[u8]| Ok::<_, std::convert::Infallible>(sign(bytes).try_into().unwrap());
    let manifest = dealing.complete_manifest(facts);
    dealing.propose(manifest, None, session, signed).unwrap()
}

impl ReshareFixture {
    /// The request for remote holders.
    pub(crate) fn request(&self) -> ManifestChangeRequest {
        ManifestChangeRequest {
            session: self.reshare.session().document().clone(),
            proposal: self.reshare.proposal().clone(),
            chain: self.old.chain.clone(),
            plan: self.text.clone(),
            approvals: Vec::new(),
            shares: self.reshare.encrypted_shares().unwrap(),
        }
    }

    /// Finishes the reshare and returns its transcript, with every step that an authority records.
    pub(crate) fn transcript(&mut self) -> (SignedReshareTranscript, CompletedReshare) {
        let successor = self.reshare.finish(self.opened).unwrap();
        let token = TranscriptHsmToken {
            label: "dta".to_owned(),
            serial: "7f3a".to_owned(),
            manufacturer: "m".to_owned(),
            model: "x".to_owned(),
            firmware: "1.0".to_owned(),
        };
        let word = &"...";
        let manifest = self.reshare.manifest();
        let plan = &self.plan;
        let mut all = vec![
            plan.plan_checked_step(),
            change::steps::token(&token),
            steps::deal(plan, word, word),
            steps::seal_key(Default::default(), word, word),
            steps::k_hsm(),
            change::steps::manifest(word, word),
        ];
        let waivers = successor.waivers.iter();
        let consented = successor.consented.iter();
        all.extend(waivers.map(|waiver| steps::waiver(waiver.signer, &waiver.holder)));
        all.extend(consented.map(|holder| steps::consent(&holder.name)));
        let confirmations = successor.confirmations.iter();
        all.extend(confirmations.map(|word| steps::share(plan, word.index, &word.holder, None)));
        all.push(steps::open_set(plan));
        let mut taken = CompletedSteps::default();
        for step in all {
            taken.record_step(step, now());
        }
        let transcript = ReshareTranscript::new(ReshareTranscriptInput {
            plan: &self.plan,
            approved: &VerifiedApprovals::none(),
            successor: &successor,
            session: self.reshare.session().document().session.session,
            tokens: &[token],
            steps: &taken,
            tool: "dta 0",
            node: &manifest.node_keys[0].node,
        });
        (sign(transcript), successor)
    }
}

/// Signs a transcript with the node key.
pub(crate) fn sign(transcript: ReshareTranscript) -> SignedReshareTranscript {
    let signature = node_sign(&node_key(), &transcript.signed_bytes());
    SignedReshareTranscript {
        transcript,
        signature: base::Hex(signature.try_into().unwrap()),
    }
}
