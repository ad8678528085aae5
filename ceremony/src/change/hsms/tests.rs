#![allow(clippy::unwrap_used)]

use std::time::Instant;

use base::Hex;
use operator_protocol::approval::{Approved, SignedApproval};
use operator_protocol::armour::Armoured;
use operator_protocol::change::hsms::*;
use operator_protocol::change::{
    self, Candidate, ChangePlan, ChangeRequest, ExamineError, Proposal, SignedProposal, examine,
};
use operator_protocol::holder::HolderPublic;
use operator_protocol::logbook::verifier_key;
use operator_protocol::plan::{
    HsmPlan, HsmTemplate, PlannedChange, TokenChoice, check_hsm, hsm_template,
};
use operator_protocol::session::SignedSession;
use operator_protocol::steps::Steps;
use operator_protocol::transcript::{Account, TranscriptToken};
use quorum::{
    CheckValue, HolderSignature, HsmKey, Manifest, ManifestChain, Name, NodeAlgorithm, NodeKey,
    NodeSignature, SignedManifest, Version1,
};
use test_ceremony::refusal::{
    Row, approval_by, assert_each_refused, assert_refused, other, other_hash, stranger,
};

use super::{HsmPapers, verify_hsms};
use crate::change::reshare::testroom::{now, open_session_for};
use crate::keys::HolderSecrets;
use crate::testing::{Dealt, node_key, node_sign};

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
        .push(NodeKey::new(node, NodeAlgorithm::Ed25519, public).unwrap());
    next
}

fn plan_text(dealt: &Dealt, approvers: &[HolderPublic]) -> String {
    let current = dealt.chain.current();
    let input = HsmTemplate {
        authority: &current.authority,
        succeeds: &current.hash(),
        change: PlannedChange::Add,
        token: &TokenChoice {
            label: current.hsm_keys[0].token_label.to_string(),
            serial: "8a4b".to_owned(),
            seal: Default::default(),
        },
        approvers,
    };
    hsm_template(input).unwrap()
}

/// A D-TA that asks its holders to add an HSM.
struct Room {
    dealt: Dealt,
    text: String,
    plan: HsmPlan,
    session: SignedSession,
    proposal: SignedProposal,
    approvals: Vec<SignedApproval>,
}

impl Room {
    fn new(approvers: &[HolderPublic]) -> Self {
        let dealt = Dealt::new(2, 3);
        let text = plan_text(&dealt, approvers);
        let plan = check_hsm(&text).unwrap();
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

    fn candidate(&self) -> Candidate<'_, HsmPlan> {
        Candidate {
            proposal: &self.proposal,
            session: &self.session,
            chain: &self.dealt.chain,
            plan: &self.plan,
            approvals: &self.approvals,
        }
    }

    fn refusal(&self) -> ExamineError {
        let error = examine(self.candidate()).unwrap_err();
        assert!(error.remedy().is_some());
        error
    }

    /// The chain and the transcript after M holders have signed.
    fn papers(&self) -> (ManifestChain, SignedHsmTranscript) {
        let reviewed = examine(self.candidate()).unwrap();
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
        };
        chain.append(signed).unwrap();
        let token = TranscriptToken {
            label: self.plan.token.label.clone(),
            serial: "8a4b".to_owned(),
            manufacturer: "m".to_owned(),
            model: "x".to_owned(),
            firmware: "1.0".to_owned(),
        };
        let word = &"...";
        let mut all = vec![
            self.plan.checked(),
            change::steps::token(&token),
            steps::keys(&self.plan, word, word),
            change::steps::manifest(word, word),
        ];
        all.extend(signers.iter().map(|holder| steps::signature(holder.name())));
        all.extend([steps::proof(word), steps::k_hsm()]);
        let mut taken = Steps::default();
        for step in all {
            taken.note(step, now());
        }
        let transcript = HsmTranscript::write(HsmRecord {
            plan: &self.plan,
            approved: &Approved::by_nobody(),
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

fn propose(session: &SignedSession, plan: &HsmPlan, manifest: Manifest) -> SignedProposal {
    let proposal = Proposal {
        v: Version1,
        session: Hex(*session.session.hash().as_bytes()),
        plan: plan.hash.0,
        manifest,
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
    let room = Room::new(&[]);
    let next = &room.proposal.proposal.manifest;
    let reviewed = examine(room.candidate()).unwrap();
    assert_eq!(
        reviewed.change(),
        HsmChange::Added(&next.hsm_keys[1], &next.node_keys[1])
    );
    let (chain, _) = room.papers();
    // Either HSM can be removed again, with its own node.
    for (at, node) in [(0, "node-1"), (1, "dta-node-8a4b")] {
        let current = chain.current();
        let mut less = current.clone();
        less.predecessor = Some(current.hash());
        let hsm = less.hsm_keys.remove(at);
        assert_eq!(node_on(current, &hsm.hsm).unwrap().node.as_str(), node);
        less.node_keys.retain(|key| key.node.as_str() != node);
        let change = change_between(&less, current).unwrap();
        assert!(matches!(change, HsmChange::Removed(key, _) if *key == hsm));
    }
    let stranger = HolderSecrets::generate(&"eve".parse().unwrap()).unwrap();
    assert!(matches!(
        reviewed.sign(stranger.signing_key()),
        Err(ExamineError::NotAHolder(_))
    ));
}

#[test]
fn a_manifest_that_changes_anything_else_is_not_signed() {
    let room = Room::new(&[]);
    let refused = |change: fn(&mut Manifest)| {
        let mut next = with_hsm(room.dealt.chain.current());
        change(&mut next);
        let proposal = propose(&room.session, &room.plan, next);
        let candidate = Candidate {
            proposal: &proposal,
            ..room.candidate()
        };
        let error = examine(candidate).unwrap_err();
        assert!(error.remedy().unwrap().contains("do not sign"));
        error.to_string()
    };
    assert!(
        refused(|next| next.check_value = CheckValue::from_bytes([1; 32]))
            .contains("check value differs")
    );
    assert!(
        refused(|next| next.unlock = Dealt::new(1, 2).chain.current().unlock.clone())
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
        next.node_keys[1] = NodeKey::new(node, NodeAlgorithm::Ed25519, vec![9; 32]).unwrap();
    };
    assert!(refused(other).contains("does not match the plan: token serial differs"));
}

#[test]
fn a_proposal_of_somebody_else_or_for_something_else_is_not_signed() {
    let mut room = Room::new(&[]);
    room.proposal.signature = Hex([1; 64]);
    assert_eq!(room.refusal(), ExamineError::NotSigned);

    let mut room = Room::new(&[]);
    let again = open_session_for(&room.dealt, Instant::now(), room.plan.change.purpose());
    room.session = again.document().clone();
    assert_eq!(room.refusal(), ExamineError::OtherSession);

    let mut room = Room::new(&[]);
    let removal = room.text.replace("\"add\"", "\"remove\"");
    let reviewed = std::mem::replace(&mut room.plan, check_hsm(&removal).unwrap());
    assert_eq!(room.refusal(), ExamineError::NotThePlan("purpose"));
    room.plan = check_hsm(&format!("{}\n", room.text)).unwrap();
    assert_eq!(room.refusal(), ExamineError::NotThePlan("plan"));
    room.plan = reviewed;
    examine(room.candidate()).unwrap();

    let current = room.dealt.chain.current().hash();
    let (chain, _) = room.papers();
    let error = room.plan.check_against(chain.current()).unwrap_err();
    assert_eq!(
        error,
        ExamineError::OtherPredecessor(chain.current().hash())
    );
    assert_ne!(current, chain.current().hash());
}

#[test]
fn without_the_approvals_that_the_plan_asks_for_nobody_signs() {
    let person = |name: &str| HolderSecrets::generate(&name.parse().unwrap()).unwrap();
    let approvers = [person("xena"), person("yara")];
    let mut room = Room::new(&[approvers[0].public().clone(), approvers[1].public().clone()]);
    assert!(room.refusal().to_string().contains("needs 2 approvals"));
    let approve = |key: &HolderSecrets| {
        SignedApproval::sign(&room.plan, key.name(), key.signing_key(), now()).unwrap()
    };
    let approvals: Vec<_> = approvers.iter().map(approve).collect();
    room.approvals = vec![approvals[0].clone(), approvals[0].clone()];
    assert!(room.refusal().to_string().contains("has already approved"));
    room.approvals = approvals;
    examine(room.candidate()).unwrap();
    // A holder may approve only if the plan says so.
    let dealt = &room.dealt;
    let people = [&dealt.holders[0], &approvers[0]].map(|key| key.public().clone());
    let text = plan_text(dealt, &people);
    let error = check_hsm(&text)
        .unwrap()
        .check_against(dealt.chain.current())
        .unwrap_err();
    assert!(
        error
            .to_string()
            .contains("is both an approver of this plan and a current holder"),
        "{error}"
    );
    let said = format!(
        "[approval]\nholders_approve = {:?}",
        operator_protocol::plan::HOLDERS_APPROVE
    );
    let text = text.replace("[approval]", &said);
    check_hsm(&text)
        .unwrap()
        .check_against(dealt.chain.current())
        .unwrap();
}

#[test]
fn a_request_and_an_answer_survive_the_mail_and_nothing_else_is_taken_for_them() {
    let room = Room::new(&[]);
    let request = ChangeRequest {
        session: room.session.clone(),
        proposal: room.proposal.clone(),
        chain: room.dealt.chain.clone(),
        plan: room.text.clone(),
        approvals: Vec::new(),
        shares: Vec::new(),
    };
    let text = request.write(Armoured::HsmRequest);
    let read = ChangeRequest::read(Armoured::HsmRequest, text.as_bytes()).unwrap();
    assert_eq!(read.proposal, room.proposal);
    read.compare_plan(&room.text).unwrap();
    let error = ChangeRequest::read(Armoured::ChangeRequest, text.as_bytes()).unwrap_err();
    assert!(error.remedy().is_some());
    let mut greedy = request.clone();
    greedy.shares.push("a share".to_owned());
    let error = ChangeRequest::read(
        Armoured::HsmRequest,
        greedy.write(Armoured::HsmRequest).as_bytes(),
    )
    .unwrap_err();
    assert_eq!(
        error.to_string(),
        "the request has 1 share for 0 new holders"
    );

    let reviewed = examine(room.candidate()).unwrap();
    let answer = HsmAnswer {
        v: Version1,
        session: room.session.session.session,
        signature: reviewed.sign(room.dealt.holders[0].signing_key()).unwrap(),
    };
    let text = answer.to_armour();
    assert_eq!(HsmAnswer::from_armour(text.as_bytes()).unwrap(), answer);
    let error = HsmAnswer::from_armour(text.replacen('A', "B", 1).as_bytes()).unwrap_err();
    assert!(error.remedy().is_some());
    let other = operator_protocol::armour::Armoured::HsmAnswer.write(b"{}");
    let error = HsmAnswer::from_armour(other.as_bytes()).unwrap_err();
    assert_eq!(error.to_string(), "not an answer to an HSM change");
}

#[test]
fn the_papers_of_a_change_are_verified_and_whatever_was_changed_in_them_is_named() {
    let room = Room::new(&[]);
    let (chain, transcript) = room.papers();
    let verify = |transcript: &SignedHsmTranscript, plan: &HsmPlan| {
        verify_hsms(HsmPapers {
            transcript,
            chain: &chain,
            plan,
            verifier: None,
        })
    };
    let read = SignedHsmTranscript::parse(&transcript.to_bytes()).unwrap();
    assert_eq!(read, transcript);
    let proven = verify(&transcript, &room.plan).unwrap().0.join("\n");
    for expected in [
        "2 manifests of",
        "HSM 8a4b, token",
        "was added with seal key",
        "node dta-node-8a4b",
        "the plan names no approvers",
        "every step of such a change, 8 in all, run by dta 0",
    ] {
        assert!(proven.contains(expected), "{expected}: {proven}");
    }
    let mut unsigned = transcript.clone();
    unsigned.transcript.operator = 8;
    let error = verify(&unsigned, &room.plan).unwrap_err().to_string();
    assert!(
        error.contains("the transcript was changed after signing"),
        "{error}"
    );
    let changed = |change: fn(&mut HsmTranscript)| {
        let mut told = transcript.transcript.clone();
        change(&mut told);
        verify(&account(told), &room.plan).unwrap_err().to_string()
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
    assert!(kind.contains("a ceremony after the founding"), "{kind}");
    let other = check_hsm(&format!("{}# another\n", room.text)).unwrap();
    let error = verify(&transcript, &other).unwrap_err().to_string();
    assert!(error.starts_with("plan: the transcript says"), "{error}");
}

#[test]
fn the_node_of_an_added_hsm_is_named_for_its_d_ta_too_and_found_by_either_name() {
    let dealt = Dealt::new(2, 3);
    let serial: Name = "8a4b".parse().unwrap();
    let name = node_name(&dealt.chain.authority_id(), &serial).unwrap();
    let digits = dealt.chain.authority_id().to_string()[..16].to_owned();
    assert_eq!(name.as_str(), format!("dta-node-{digits}-8a4b"));
    let mut next = with_hsm(dealt.chain.current());
    let found = |next: &Manifest, serial: &str| {
        let node = node_on(next, &serial.parse().unwrap()).unwrap();
        node.node.to_string()
    };
    assert_eq!(found(&next, "8a4b"), "dta-node-8a4b");
    next.node_keys[1] = NodeKey::new(name.clone(), NodeAlgorithm::Ed25519, vec![9; 32]).unwrap();
    assert_eq!(found(&next, "8a4b"), name.as_str());
    // The first HSM gets the node that no other HSM claims. A suffix of a serial number does not match.
    let first = next.hsm_keys[0].hsm.to_string();
    for serial in [first.as_str(), "4b", "b"] {
        assert_eq!(found(&next, serial), "node-1");
    }
}

#[derive(Clone)]
struct Papers {
    told: HsmTranscript,
    manifest: Manifest,
    plan: HsmPlan,
    verifier: Option<audit::VerifierKey>,
}

const FALSE_STATEMENTS: &[Row<Papers>] = &[
    ("*suites differs", |it| {
        it.manifest.suites = None;
        it.told.manifest_hash = it.manifest.hash();
    }),
    ("*not listed in the manifest", |it| {
        it.told.node = it.told.hsm_node.node.clone()
    }),
    ("authority_id:", |it| it.told.authority_id = other_hash()),
    ("authority: * manifest", |it| {
        it.told.authority = other();
        it.plan.authority = other();
    }),
    ("predecessor: * manifest", |it| {
        it.told.predecessor = other_hash();
        it.plan.succeeds = other_hash();
    }),
    ("hsm:", |it| it.told.hsm.key_label = other()),
    ("hsm_node:", |it| it.told.hsm_node.node = other()),
    ("token:", |it| {
        it.told.token.as_mut().unwrap().label = other()
    }),
    ("authority: * plan", |it| it.plan.authority = other()),
    ("predecessor: * plan", |it| it.plan.succeeds = other_hash()),
    ("token serial:", |it| it.plan.token.serial = other()),
    ("*too few valid approvals", |it| {
        it.plan.approval = approval_by(&stranger())
    }),
    ("signed:", |it| {
        it.told.signed[0].sign_key = stranger().public().sign_key
    }),
    ("authority.vkey does not match", |it| {
        it.verifier = Some(verifier_key(it.told.authority_id, &it.told.hsm_node))
    }),
];

#[test]
fn each_false_statement_about_a_change_of_hsms_is_named() {
    let room = Room::new(&[]);
    let (chain, signed) = room.papers();
    let valid = Papers {
        told: signed.transcript,
        manifest: chain.current().clone(),
        plan: room.plan.clone(),
        verifier: None,
    };

    let verify = |it: &Papers| {
        verify_hsms(HsmPapers {
            transcript: &account(it.told.clone()),
            chain: &room.dealt.followed_by(&it.manifest, &[1, 2]),
            plan: &it.plan,
            verifier: it.verifier.as_ref(),
        })
    };
    assert_each_refused(&valid, verify, FALSE_STATEMENTS);
}

#[test]
fn the_operators_tool_verifies_the_papers_of_a_change_of_hsms() {
    use crate::change::driver::Change;

    let room = Room::new(&[]);
    let (chain, mut signed) = room.papers();
    super::command::HsmChange::verify(&signed, &chain, &room.plan).unwrap();

    signed.transcript.operator = 8;
    let verified = super::command::HsmChange::verify(&signed, &chain, &room.plan);
    assert_refused(verified, "*changed after signing");
}
