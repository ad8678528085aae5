use std::time::Instant;

use base::Hex;
use operator_protocol::approval::{SignedApproval, VerifiedApprovals};
use operator_protocol::armour::ArmourKind;
use operator_protocol::change::hsms::*;
use operator_protocol::change::{
    self, ChangePlan, ManifestChangeRequest, ManifestProposal, ProposalError, SignedProposal,
    UnverifiedProposal, verify_proposal,
};
use operator_protocol::holder::HolderPublicKeys;
use operator_protocol::log_names::verifier_key;
use operator_protocol::plan::{
    HsmChangeKind, HsmChangePlan, HsmTemplateInput, PlannedHsmToken, hsm_template, parse_hsm_plan,
};
use operator_protocol::session::SignedSession;
use operator_protocol::steps::CompletedSteps;
use operator_protocol::transcript::{SignableTranscript, TranscriptHsmToken};
use quorum::{
    CheckValue, FormatVersion1, HolderSignature, HsmKey, Manifest, ManifestChain, Name, NodeKey,
    NodeKeyAlgorithm, NodeSignature, SignedManifest,
};
use test_ceremony::refusal::{
    RefusalCase, approval_by, assert_each_refused, assert_refused, other_hash, other_name,
    unknown_holder,
};

use super::{HsmChangeDocuments, verify_hsm_change};
use crate::change::reshare::testing::{now, open_session_for};
use crate::keys::HolderSecrets;
use crate::testing::{DtaWithHolders, node_key, node_sign};

fn with_hsm(current: &Manifest) -> Manifest {
    let mut next = current.clone();
    next.predecessor = Some(current.hash());
    let serial: Name = "8a4b".parse().unwrap();
    // Older manifests use this form of name, which omits the D-TA.
    let node = "dta-node-8a4b".parse().unwrap();
    next.hsm_keys.push(HsmKey {
        hsm: serial,
        ..current.hsm_keys[0].clone()
    });
    let public = vec![9; 32];
    next.node_keys
        .push(NodeKey::new(node, NodeKeyAlgorithm::Ed25519, public).unwrap());
    next
}

fn plan_text(dealt: &DtaWithHolders, approvers: &[HolderPublicKeys]) -> String {
    let current = dealt.chain.current();
    let input = HsmTemplateInput {
        authority: &current.authority,
        succeeds: &current.hash(),
        change: HsmChangeKind::Add,
        token: &PlannedHsmToken {
            label: current.hsm_keys[0].token_label.to_string(),
            serial: "8a4b".to_owned(),
            seal: Default::default(),
        },
        approvers,
    };
    hsm_template(input).unwrap()
}

/// A D-TA that asks its holders to add an HSM.
struct HsmChangeFixture {
    dealt: DtaWithHolders,
    text: String,
    plan: HsmChangePlan,
    session: SignedSession,
    proposal: SignedProposal,
    approvals: Vec<SignedApproval>,
}

impl HsmChangeFixture {
    fn new(approvers: &[HolderPublicKeys]) -> Self {
        let dealt = DtaWithHolders::new(2, 3);
        let text = plan_text(&dealt, approvers);
        let plan = parse_hsm_plan(&text).unwrap();
        let session = open_session_for(&dealt, Instant::now(), plan.change.purpose());
        let session = session.document().clone();
        let next = with_hsm(dealt.chain.current());
        Self {
            proposal: propose(&session, &plan, next),
            dealt,
            text,
            plan,
            session,
            approvals: Vec::new(),
        }
    }

    fn candidate(&self) -> UnverifiedProposal<'_, HsmChangePlan> {
        UnverifiedProposal {
            proposal: &self.proposal,
            session: &self.session,
            chain: &self.dealt.chain,
            plan: &self.plan,
            approvals: &self.approvals,
        }
    }

    fn refusal(&self) -> ProposalError {
        let error = verify_proposal(self.candidate()).unwrap_err();
        assert!(error.remedy().is_some());
        error
    }

    /// The chain and the transcript after M holders have signed.
    fn papers(&self) -> (ManifestChain, SignedHsmTranscript) {
        let reviewed = verify_proposal(self.candidate()).unwrap();
        let signers = &self.dealt.holders[..2];
        let signatures = signers
            .iter()
            .map(|holder| reviewed.sign(holder.signing_key()).unwrap());
        let manifest = self.proposal.proposal.manifest.clone();
        let signature = node_sign(&node_key(), &manifest.signed_bytes());
        let mut chain = self.dealt.chain.clone();
        let signed = SignedManifest {
            signatures: signatures.collect(),
            node_signature: Some(NodeSignature {
                node: "node-1".parse().unwrap(),
                signature: HolderSignature::from_bytes(signature.try_into().unwrap()),
            }),
            manifest,
            endorsement: None,
        };
        chain.append(signed).unwrap();
        let token = TranscriptHsmToken {
            label: self.plan.token.label.clone(),
            serial: "8a4b".to_owned(),
            manufacturer: "m".to_owned(),
            model: "x".to_owned(),
            firmware: "1.0".to_owned(),
        };
        let word = &"...";
        let mut all = vec![
            self.plan.plan_checked_step(),
            change::steps::token(&token),
            steps::keys(&self.plan, word, word),
            change::steps::manifest(word, word),
        ];
        all.extend(signers.iter().map(|holder| steps::signature(holder.name())));
        all.extend([steps::proof(word), steps::k_hsm()]);
        let mut taken = CompletedSteps::default();
        for step in all {
            taken.record_step(step, now());
        }
        let transcript = HsmTranscript::new(HsmTranscriptInput {
            plan: &self.plan,
            approved: &VerifiedApprovals::none(),
            chain: &chain,
            change: reviewed.change(),
            token: Some(&token),
            session: self.session.session.session,
            steps: &taken,
            operator: 7,
            tool: "dta 0",
            node: &"node-1".parse().unwrap(),
        });
        (chain, account(transcript))
    }
}

fn propose(session: &SignedSession, plan: &HsmChangePlan, manifest: Manifest) -> SignedProposal {
    let proposal = ManifestProposal {
        v: FormatVersion1,
        session: Hex(*session.session.hash().as_bytes()),
        plan: plan.hash.0,
        manifest,
        history: None,
    };
    let signature = node_sign(&node_key(), &proposal.signed_bytes());
    SignedProposal {
        proposal,
        signature: Hex(signature.try_into().unwrap()),
    }
}

fn account(transcript: HsmTranscript) -> SignedHsmTranscript {
    let signature = node_sign(&node_key(), &transcript.signed_bytes());
    SignedHsmTranscript {
        transcript,
        signature: Hex(signature.try_into().unwrap()),
    }
}

#[test]
fn one_hsm_more_or_less_is_signed_and_named() {
    let fixture = HsmChangeFixture::new(&[]);
    let next = &fixture.proposal.proposal.manifest;
    let reviewed = verify_proposal(fixture.candidate()).unwrap();
    assert_eq!(
        reviewed.change(),
        HsmChange::Added(&next.hsm_keys[1], &next.node_keys[1])
    );
    let (chain, _) = fixture.papers();
    // Either HSM can be removed again, with its own node.
    for (at, node) in [(0, "node-1"), (1, "dta-node-8a4b")] {
        let current = chain.current();
        let mut less = current.clone();
        less.predecessor = Some(current.hash());
        let hsm = less.hsm_keys.remove(at);
        assert_eq!(node_on_hsm(current, &hsm.hsm).unwrap().node.as_str(), node);
        less.node_keys.retain(|key| key.node.as_str() != node);
        let change = change_between(&less, current).unwrap();
        assert!(matches!(change, HsmChange::Removed(key, _) if *key == hsm));
    }
    let stranger = HolderSecrets::generate(&"eve".parse().unwrap()).unwrap();
    assert!(matches!(
        reviewed.sign(stranger.signing_key()),
        Err(ProposalError::NotAHolder(_))
    ));
}

#[test]
fn a_manifest_that_changes_anything_else_is_not_signed() {
    let fixture = HsmChangeFixture::new(&[]);
    let refused = |change: fn(&mut Manifest)| {
        let mut next = with_hsm(fixture.dealt.chain.current());
        change(&mut next);
        let proposal = propose(&fixture.session, &fixture.plan, next);
        let candidate = UnverifiedProposal {
            proposal: &proposal,
            ..fixture.candidate()
        };
        let error = verify_proposal(candidate).unwrap_err();
        assert!(error.remedy().unwrap().contains("do not sign"));
        error.to_string()
    };
    assert!(
        refused(|next| next.check_value = CheckValue::from_bytes([1; 32]))
            .contains("check value differs")
    );
    assert!(
        refused(|next| next.unlock = DtaWithHolders::new(1, 2).chain.current().unlock.clone())
            .contains("unlock set differs")
    );
    assert!(refused(|next| next.node_keys.truncate(1)).contains("list of HSMs differs"));
    assert!(
        refused(|next| next.hsm_keys[0].key_label = "other".parse().unwrap())
            .contains("list of HSMs differs")
    );
    assert!(
        refused(|next| next.hsm_keys[1].hsm = next.hsm_keys[0].hsm.clone())
            .contains("list of HSMs differs")
    );
    assert!(refused(|next| next.predecessor = None).contains("follows nothing"));
    // Valid in itself, but different from the plan.
    assert!(
        refused(|next| next.hsm_keys[1].token_label = "other".parse().unwrap())
            .contains("does not match the plan: token label differs")
    );
    let other: fn(&mut Manifest) = |next| {
        next.hsm_keys[1].hsm = "9999".parse().unwrap();
        let node = "dta-node-9999".parse().unwrap();
        next.node_keys[1] = NodeKey::new(node, NodeKeyAlgorithm::Ed25519, vec![9; 32]).unwrap();
    };
    assert!(refused(other).contains("does not match the plan: token serial differs"));
}

#[test]
fn a_proposal_of_somebody_else_or_for_something_else_is_not_signed() {
    let mut fixture = HsmChangeFixture::new(&[]);
    fixture.proposal.signature = Hex([1; 64]);
    assert_eq!(fixture.refusal(), ProposalError::NotSigned);

    let mut fixture = HsmChangeFixture::new(&[]);
    let again = open_session_for(
        &fixture.dealt,
        Instant::now(),
        fixture.plan.change.purpose(),
    );
    fixture.session = again.document().clone();
    assert_eq!(fixture.refusal(), ProposalError::OtherSession);

    let mut fixture = HsmChangeFixture::new(&[]);
    let removal = fixture.text.replace("\"add\"", "\"remove\"");
    let reviewed = std::mem::replace(&mut fixture.plan, parse_hsm_plan(&removal).unwrap());
    assert_eq!(fixture.refusal(), ProposalError::PlanMismatch("purpose"));
    fixture.plan = parse_hsm_plan(&format!("{}\n", fixture.text)).unwrap();
    assert_eq!(fixture.refusal(), ProposalError::PlanMismatch("plan"));
    fixture.plan = reviewed;
    verify_proposal(fixture.candidate()).unwrap();

    let current = fixture.dealt.chain.current().hash();
    let (chain, _) = fixture.papers();
    let error = fixture.plan.check_against(chain.current()).unwrap_err();
    assert_eq!(
        error,
        ProposalError::OtherPredecessor(chain.current().hash())
    );
    assert_ne!(current, chain.current().hash());
}

#[test]
fn without_the_approvals_that_the_plan_asks_for_nobody_signs() {
    let person = |name: &str| HolderSecrets::generate(&name.parse().unwrap()).unwrap();
    let approvers = [person("xena"), person("yara")];
    let mut fixture =
        HsmChangeFixture::new(&[approvers[0].public().clone(), approvers[1].public().clone()]);
    assert!(fixture.refusal().to_string().contains("needs 2 approvals"));
    let approve = |key: &HolderSecrets| {
        SignedApproval::sign(&fixture.plan, key.name(), key.signing_key(), now()).unwrap()
    };
    let approvals: Vec<_> = approvers.iter().map(approve).collect();
    fixture.approvals = vec![approvals[0].clone(), approvals[0].clone()];
    assert!(
        fixture
            .refusal()
            .to_string()
            .contains("has already approved")
    );
    fixture.approvals = approvals;
    verify_proposal(fixture.candidate()).unwrap();
    // A holder may approve only if the plan says so.
    let dealt = &fixture.dealt;
    let people = [&dealt.holders[0], &approvers[0]].map(|key| key.public().clone());
    let text = plan_text(dealt, &people);
    let error = parse_hsm_plan(&text)
        .unwrap()
        .check_against(dealt.chain.current())
        .unwrap_err();
    assert!(
        error
            .to_string()
            .contains("is both an approver of this plan and a current holder"),
        "{error}"
    );
    let message = format!(
        "[approval]\nholders_approve = {:?}",
        operator_protocol::plan::HOLDERS_APPROVE_PHRASE
    );
    let text = text.replace("[approval]", &message);
    parse_hsm_plan(&text)
        .unwrap()
        .check_against(dealt.chain.current())
        .unwrap();
}

#[test]
fn a_request_and_an_answer_survive_email_and_nothing_else_is_taken_for_them() {
    let fixture = HsmChangeFixture::new(&[]);
    let request = ManifestChangeRequest {
        session: fixture.session.clone(),
        proposal: fixture.proposal.clone(),
        chain: fixture.dealt.chain.clone(),
        plan: fixture.text.clone(),
        approvals: Vec::new(),
        shares: Vec::new(),
    };
    let text = request.to_armour(ArmourKind::HsmRequest);
    let read = ManifestChangeRequest::from_armour(ArmourKind::HsmRequest, text.as_bytes()).unwrap();
    assert_eq!(read.proposal, fixture.proposal);
    read.compare_plan(&fixture.text).unwrap();
    let error = ManifestChangeRequest::from_armour(ArmourKind::ReshareRequest, text.as_bytes())
        .unwrap_err();
    assert!(error.remedy().is_some());
    let mut greedy = request.clone();
    greedy.shares.push("a share".to_owned());
    let error = ManifestChangeRequest::from_armour(
        ArmourKind::HsmRequest,
        greedy.to_armour(ArmourKind::HsmRequest).as_bytes(),
    )
    .unwrap_err();
    assert_eq!(
        error.to_string(),
        "the request has 1 share for 0 new holders"
    );

    let reviewed = verify_proposal(fixture.candidate()).unwrap();
    let answer = HsmChangeAnswer {
        v: FormatVersion1,
        session: fixture.session.session.session,
        signature: reviewed
            .sign(fixture.dealt.holders[0].signing_key())
            .unwrap(),
    };
    let text = answer.to_armour();
    assert_eq!(
        HsmChangeAnswer::from_armour(text.as_bytes()).unwrap(),
        answer
    );
    let error = HsmChangeAnswer::from_armour(text.replacen('A', "B", 1).as_bytes()).unwrap_err();
    assert!(error.remedy().is_some());
    let other = operator_protocol::armour::ArmourKind::HsmAnswer.write(b"{}");
    let error = HsmChangeAnswer::from_armour(other.as_bytes()).unwrap_err();
    assert_eq!(
        error.to_string(),
        "the file is not a holder's answer to an HSM change request"
    );
}

#[test]
fn the_papers_of_a_change_are_verified_and_whatever_was_changed_in_them_is_named() {
    let fixture = HsmChangeFixture::new(&[]);
    let (chain, transcript) = fixture.papers();
    let verify = |transcript: &SignedHsmTranscript, plan: &HsmChangePlan| {
        verify_hsm_change(HsmChangeDocuments {
            transcript,
            chain: &chain,
            plan,
            verifier: None,
        })
    };
    let read = SignedHsmTranscript::parse(&transcript.to_bytes()).unwrap();
    assert_eq!(read, transcript);
    let proven = verify(&transcript, &fixture.plan).unwrap().0.join("\n");
    for expected in [
        "2 manifests of",
        "HSM 8a4b, token",
        "was added with seal key",
        "node dta-node-8a4b",
        "the plan names no approvers",
        "every step of an HSM change, 8 in all, run by dta 0",
    ] {
        assert!(proven.contains(expected), "{expected}: {proven}");
    }
    let mut unsigned = transcript.clone();
    unsigned.transcript.operator = 8;
    let error = verify(&unsigned, &fixture.plan).unwrap_err().to_string();
    assert!(
        error.contains("the transcript was changed after signing"),
        "{error}"
    );
    let changed = |change: fn(&mut HsmTranscript)| {
        let mut told = transcript.transcript.clone();
        change(&mut told);
        verify(&account(told), &fixture.plan)
            .unwrap_err()
            .to_string()
    };
    let serial = changed(|told| told.hsm.hsm = "9999".parse().unwrap());
    assert!(
        serial.starts_with("hsm: the transcript says 9999"),
        "{serial}"
    );
    let token = changed(|told| told.token.as_mut().unwrap().serial = "9999".to_owned());
    assert!(
        token.starts_with("token: the transcript says 9999"),
        "{token}"
    );
    let signed = changed(|told| told.signed.truncate(1));
    assert!(
        signed.starts_with("signed: the transcript says"),
        "{signed}"
    );
    let steps = changed(|told| {
        told.steps.pop();
    });
    assert!(
        steps.contains("has nothing") && steps.contains("8 k-hsm"),
        "{steps}"
    );
    let kind =
        changed(|told| told.ceremony = operator_protocol::transcript::CeremonyKind::HsmRemove);
    assert!(
        kind.contains("a later ceremony than the initial key ceremony"),
        "{kind}"
    );
    let other = parse_hsm_plan(&format!("{}# another\n", fixture.text)).unwrap();
    let error = verify(&transcript, &other).unwrap_err().to_string();
    assert!(error.starts_with("plan: the transcript says"), "{error}");
}

#[test]
fn the_node_of_an_added_hsm_is_named_for_its_d_ta_too_and_found_by_either_name() {
    let dealt = DtaWithHolders::new(2, 3);
    let serial: Name = "8a4b".parse().unwrap();
    let name = node_name(&dealt.chain.authority_id(), &serial).unwrap();
    let digits = dealt.chain.authority_id().to_string()[..16].to_owned();
    assert_eq!(name.as_str(), format!("dta-node-{digits}-8a4b"));
    let mut next = with_hsm(dealt.chain.current());
    let found = |next: &Manifest, serial: &str| {
        let node = node_on_hsm(next, &serial.parse().unwrap()).unwrap();
        node.node.to_string()
    };
    assert_eq!(found(&next, "8a4b"), "dta-node-8a4b");
    next.node_keys[1] = NodeKey::new(name.clone(), NodeKeyAlgorithm::Ed25519, vec![9; 32]).unwrap();
    assert_eq!(found(&next, "8a4b"), name.as_str());
    // The first HSM gets the node that no other HSM claims. A suffix of a serial number does not match.
    let first = next.hsm_keys[0].hsm.to_string();
    for serial in [first.as_str(), "4b", "b"] {
        assert_eq!(found(&next, serial), "node-1");
    }
}

#[derive(Clone)]
struct HsmChangeEvidence {
    transcript: HsmTranscript,
    manifest: Manifest,
    plan: HsmChangePlan,
    verifier: Option<audit::VerifierKey>,
}

const FALSE_STATEMENTS: &[RefusalCase<HsmChangeEvidence>] = &[
    ("*suites differs", |it| {
        it.manifest.suites = None;
        it.transcript.manifest_hash = it.manifest.hash();
    }),
    ("*not listed in the manifest", |it| {
        it.transcript.node = it.transcript.hsm_node.node.clone()
    }),
    ("authority_id:", |it| {
        it.transcript.authority_id = other_hash()
    }),
    ("authority: * manifest", |it| {
        it.transcript.authority = other_name();
        it.plan.authority = other_name();
    }),
    ("predecessor: * manifest", |it| {
        it.transcript.predecessor = other_hash();
        it.plan.succeeds = other_hash();
    }),
    ("hsm:", |it| it.transcript.hsm.key_label = other_name()),
    ("hsm_node:", |it| it.transcript.hsm_node.node = other_name()),
    ("token:", |it| {
        it.transcript.token.as_mut().unwrap().label = other_name()
    }),
    ("authority: * plan", |it| it.plan.authority = other_name()),
    ("predecessor: * plan", |it| it.plan.succeeds = other_hash()),
    ("token serial:", |it| it.plan.token.serial = other_name()),
    ("*too few valid approvals", |it| {
        it.plan.approval = approval_by(&unknown_holder())
    }),
    ("signed:", |it| {
        it.transcript.signed[0].sign_key = unknown_holder().public().sign_key
    }),
    ("authority.vkey does not match", |it| {
        it.verifier = Some(verifier_key(
            it.transcript.authority_id,
            &it.transcript.hsm_node,
        ))
    }),
];

#[test]
fn each_false_statement_about_a_change_of_hsms_is_named() {
    let fixture = HsmChangeFixture::new(&[]);
    let (chain, signed) = fixture.papers();
    let valid = HsmChangeEvidence {
        transcript: signed.transcript,
        manifest: chain.current().clone(),
        plan: fixture.plan.clone(),
        verifier: None,
    };

    let verify = |it: &HsmChangeEvidence| {
        verify_hsm_change(HsmChangeDocuments {
            transcript: &account(it.transcript.clone()),
            chain: &fixture.dealt.followed_by(&it.manifest, &[1, 2]),
            plan: &it.plan,
            verifier: it.verifier.as_ref(),
        })
    };
    assert_each_refused(&valid, verify, FALSE_STATEMENTS);
}

#[test]
fn the_operators_tool_verifies_the_papers_of_a_change_of_hsms() {
    use crate::change::driver::ChangeCeremony;

    let fixture = HsmChangeFixture::new(&[]);
    let (chain, mut signed) = fixture.papers();
    super::command::HsmChangeCeremony::verify(&signed, &chain, &fixture.plan).unwrap();

    signed.transcript.operator = 8;
    let verified = super::command::HsmChangeCeremony::verify(&signed, &chain, &fixture.plan);
    assert_refused(verified, "*changed after signing");
}
