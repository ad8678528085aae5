//! Verifying and rehearsing ceremonies on SoftHSM2: documents that match, and the first mismatch in those that do not.

use std::fs;

use base::Hex;
use ceremony::init::{self, InitDocuments, InitReport, verify};
use ceremony::keys::HolderSecrets;
use ceremony::rehearse::{self, RehearsalDisplay, RehearsalInputs};
use ceremony::terminal::ShareCopyId;
use ceremony::terminal::interrupt::InterruptFlag;
use ceremony::terminal::screens::wall_clock;
use ceremony::terminal::{EchoTarget, HolderTurn, Signable};
use ceremony::verify::{ProvenFacts, TranscriptMismatch};
use operator_protocol::plan::{self, CeremonyPlan};
use operator_protocol::transcript::{
    CeremonyKind, SignableTranscript, SignedTranscript, Transcript,
};
use quorum::{HolderSignature, SetKind, SignedManifest};

use crate::machine::{CeremonyMachine, plan_text, token_of};

struct CompletedCeremony {
    machine: CeremonyMachine,
    transcript: SignedTranscript,
    manifest: SignedManifest,
    verifier: audit::VerifierKey,
    report: InitReport,
}

fn held() -> CompletedCeremony {
    let machine = CeremonyMachine::new(2, 3);
    let report = machine.initialise("a").unwrap();
    CompletedCeremony {
        transcript: SignedTranscript::parse(&fs::read(&report.transcript).unwrap()).unwrap(),
        manifest: SignedManifest::from_json(&fs::read(&report.manifest).unwrap()).unwrap(),
        verifier: audit::VerifierKey::from_file(&fs::read_to_string(&report.verifier_key).unwrap())
            .unwrap(),
        machine,
        report,
    }
}

impl CompletedCeremony {
    fn verify(
        &self,
        transcript: &SignedTranscript,
        plan: &CeremonyPlan,
    ) -> Result<ProvenFacts, TranscriptMismatch> {
        verify(InitDocuments {
            transcript,
            manifest: &self.manifest,
            plan,
            verifier: Some(&self.verifier),
        })
    }

    /// The error for a transcript that was changed and then re-signed with the right node key.
    fn misfit(&self, change: impl FnOnce(&mut Transcript)) -> String {
        let mut changed = self.transcript.clone();
        change(&mut changed.transcript);
        let bytes = changed.transcript.signed_bytes();
        let client = self.machine.hsm.client();
        let signature = client.sign(self.report.node.as_str(), &bytes).unwrap();
        changed.signature = Hex(signature.try_into().unwrap());
        let mismatch = self.verify(&changed, &self.machine.plan).unwrap_err();
        assert!(mismatch.remedy().is_some());
        mismatch.to_string()
    }
}

#[test]
fn the_papers_of_a_ceremony_fit_and_the_first_thing_that_does_not_is_named() {
    let held = held();
    let proven = held.verify(&held.transcript, &held.machine.plan).unwrap().0;
    assert_eq!(
        proven[0],
        "the manifest is the genesis of Test D-TA and is signed by holder-1, holder-2, holder-3"
    );
    assert!(
        proven[4].starts_with(
            "the transcript records every step of a ceremony for this plan, 15 in all"
        )
    );

    let mut unsigned = held.transcript.clone();
    unsigned.transcript.steps[0].detail.push('x');
    let mismatch = held.verify(&unsigned, &held.machine.plan).unwrap_err();
    assert!(
        matches!(mismatch, TranscriptMismatch::Signature),
        "{mismatch}"
    );

    assert!(
        held.misfit(|t| t.n = 4)
            .starts_with("n: the transcript says 4, but the manifest says 3")
    );
    assert!(
        held.misfit(|t| t.token.serial = "00".into())
            .starts_with("token.serial: the transcript says 00")
    );
    assert!(
        held.misfit(|t| t.plan = Hex([0; 32]))
            .starts_with("plan: the transcript says 0000")
    );
    assert_eq!(
        held.misfit(|t| drop(t.steps.remove(4))),
        "step 5: the transcript has 6 dry-open, but a ceremony for this plan has 5 dry-shares"
    );
    assert!(
        held.misfit(|t| t.present.truncate(2))
            .starts_with("present: the transcript says 1 holder-1")
    );
    assert_eq!(
        held.misfit(|t| t.ceremony = CeremonyKind::Rehearsal),
        "the transcript records a rehearsal, which created no D-TA"
    );
    assert!(
        held.misfit(|t| t.node = "other".parse().unwrap())
            .contains("node other, which is not listed in the manifest")
    );
}

#[test]
fn another_plan_manifest_or_verifier_key_does_not_fit() {
    let one = held();
    let other = held();
    let mismatch = one
        .verify(&one.transcript, &other.machine.plan)
        .unwrap_err();
    assert!(
        mismatch
            .to_string()
            .starts_with("plan: the transcript says"),
        "{mismatch}"
    );
    let documents = InitDocuments {
        transcript: &one.transcript,
        manifest: &other.manifest,
        plan: &one.machine.plan,
        verifier: None,
    };
    let mismatch = verify(documents).unwrap_err();
    assert!(
        matches!(mismatch, TranscriptMismatch::Node(_)),
        "{mismatch}"
    );
    let documents = InitDocuments {
        manifest: &one.manifest,
        verifier: Some(&other.verifier),
        ..documents
    };
    assert!(matches!(
        verify(documents).unwrap_err(),
        TranscriptMismatch::Verifier
    ));
}

#[test]
fn a_clock_that_was_set_back_is_said_and_the_transcript_still_makes_sense() {
    let held = held();
    let mut changed = held.transcript.clone();
    changed.transcript.steps[5].time = "2020-01-01T00:00:00Z".parse().unwrap();
    let bytes = changed.transcript.signed_bytes();
    let client = held.machine.hsm.client();
    let signature = client.sign(held.report.node.as_str(), &bytes).unwrap();
    changed.signature = Hex(signature.try_into().unwrap());
    let proven = held.verify(&changed, &held.machine.plan).unwrap().0;
    assert!(
        proven
            .last()
            .unwrap()
            .starts_with("note: the machine's clock was set back")
    );
}

#[test]
fn a_rehearsal_needs_neither_the_plans_token_nor_its_holders() {
    let machine = CeremonyMachine::new(2, 3);
    let client = machine.hsm.client();
    let mut token = token_of(&client);
    token.serial = "of the real token".into();
    let plan = plan::parse_plan(&plan_text(2, &machine.holders, &token)).unwrap();
    let directory = tempfile::tempdir().unwrap();
    rehearse::rehearse(RehearsalInputs {
        plan: &plan,
        hsm: &client,
        directory: directory.path(),
        keys: machine.keys().into_iter().take(1).collect(),
        // The drill uses the last holders, and one of their copies is on paper.
        practice: None,
        papers: vec![ShareCopyId {
            holder: "holder-3".parse().unwrap(),
            set: SetKind::Unlock,
            number: 1,
        }],
        tool: "dta test",
        officer: None,
        interrupt: &InterruptFlag::default(),
        screen: RehearsalDisplay {
            now: wall_clock,
            report: |_, _| {},
            turn: |_| {},
            page: |_| {},
        },
    })
    .unwrap();
    let written = fs::read(
        directory
            .path()
            .join("ceremony")
            .join(init::TRANSCRIPT_FILE),
    )
    .unwrap();
    let transcript = SignedTranscript::parse(&written).unwrap().transcript;
    assert_eq!(transcript.ceremony, CeremonyKind::Rehearsal);
    assert_eq!(transcript.plan.to_string(), plan.hash.to_string());
    assert_eq!(
        transcript.present[0].sign_key,
        machine.holders[0].public().sign_key
    );
    assert_ne!(
        transcript.present[1].sign_key,
        machine.holders[1].public().sign_key
    );
}

/// What holders agree to when they sign a manifest that no ceremony has produced.
struct Forgery;

impl Signable for Forgery {
    fn lines(&self, _: &operator_protocol::holder::HolderPublicKeys) -> Vec<holder::ReviewLine> {
        Vec::new()
    }
}

#[test]
fn a_genesis_with_one_token_more_than_the_ceremony_had_does_not_fit() {
    let mut held = held();
    let client = held.machine.hsm.client();
    let node = held.report.node.as_str();
    let manifest = &mut held.manifest.manifest;
    let mut another = manifest.hsm_keys[0].clone();
    another.hsm = "ffff".parse().unwrap();
    manifest.hsm_keys.push(another);
    let holders = held.machine.holders.iter();
    let sign = |holder: &HolderSecrets| {
        let agreed = HolderTurn::Scripted(EchoTarget::Nowhere)
            .take(holder, &Forgery)
            .unwrap();
        manifest.sign(&manifest.unlock, agreed.signing_key())
    };
    held.manifest.signatures = holders.map(|holder| sign(holder).unwrap()).collect();
    let signed = client.sign(node, &manifest.signed_bytes()).unwrap();
    let signature = HolderSignature::from_bytes(signed.try_into().unwrap());
    held.manifest.node_signature.as_mut().unwrap().signature = signature;
    let hash = held.manifest.manifest.hash();
    let mismatch = held.misfit(|transcript| {
        transcript.manifest_hash = hash;
        transcript.authority_id = hash.into();
    });
    assert_eq!(
        mismatch,
        "number of tokens: the transcript says 1, but the manifest says 2"
    );
}
