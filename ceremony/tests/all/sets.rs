//! Initialising a D-TA with all three sets on SoftHSM2.

use std::fs;
use std::path::PathBuf;

use base::Hex;
use ceremony::init::{InitDocuments, InitReport, verify};
use ceremony::keys::sharefile;
use operator_protocol::transcript::{SignableTranscript, SignedTranscript, Transcript};
use quorum::{ManifestChain, SetKind, ShareCollector, SignedManifest, Threshold};

use crate::machine::CeremonyMachine;

/// Anna is in both the unlock set and the recovery quorum.
fn machine() -> CeremonyMachine {
    CeremonyMachine::with_sets(
        (2, &["anna", "bert", "cleo"]),
        (2, &["dora", "emil"]),
        (2, &["fred", "anna", "gina"]),
    )
}

fn chain_of(report: &InitReport) -> ManifestChain {
    let signed = SignedManifest::from_json(&fs::read(&report.manifest).unwrap()).unwrap();
    ManifestChain::verify(vec![signed]).unwrap()
}

/// The share files of a set.
fn shares_of(report: &InitReport, kind: SetKind) -> Vec<&PathBuf> {
    let (_, set_id) = report.sets.iter().find(|(set, _)| *set == kind).unwrap();
    let of_set = format!("{set_id}-");
    let name = |path: &&PathBuf| {
        path.file_name()
            .unwrap()
            .to_str()
            .unwrap()
            .contains(&of_set)
    };
    report.shares.iter().filter(name).collect()
}

#[test]
fn every_set_is_dealt_handed_out_and_opens_and_no_share_counts_in_another_set() {
    let machine = machine();
    let report = machine.initialise("a").unwrap();
    let chain = chain_of(&report);
    assert_eq!(report.shares.len(), 8);
    let domain = chain.current().domain.clone().unwrap();
    assert_eq!(
        chain
            .current()
            .admin
            .as_ref()
            .unwrap()
            .threshold()
            .to_string(),
        "2 of 2"
    );

    let mut collector = ShareCollector::for_kind(&chain, SetKind::Domain).unwrap();
    let files = shares_of(&report, SetKind::Domain);
    for (at, name) in [(1, "anna"), (2, "gina")] {
        let share = sharefile::open(files[at], machine.key(name)).unwrap();
        let verdict = collector.offer(share.share().index(), share.encoded());
        assert!(verdict.is_accepted(), "{verdict}");
    }
    let secret = collector.combine().unwrap();
    assert_eq!(
        secret.domain_key(&domain.set.set_id()).public(),
        domain.public_key
    );

    let mut unlock = ShareCollector::new(&chain);
    let share = sharefile::open(files[1], machine.key("anna")).unwrap();
    let verdict = unlock.offer(share.share().index(), share.encoded());
    assert_eq!(verdict.as_str(), "other-set");
    assert!(
        verdict.to_string().contains(&format!(
            "this authority's recovery quorum {}",
            domain.set.set_id()
        )),
        "{verdict}"
    );
    assert!(
        sharefile::open(shares_of(&report, SetKind::Admin)[0], machine.key("anna")).is_err(),
        "a share is sealed to its holder"
    );
}

#[test]
fn the_papers_of_a_ceremony_with_three_sets_fit_and_what_does_not_is_named() {
    let machine = machine();
    let report = machine.initialise("a").unwrap();
    let manifest = SignedManifest::from_json(&fs::read(&report.manifest).unwrap()).unwrap();
    let good = SignedTranscript::parse(&fs::read(&report.transcript).unwrap()).unwrap();
    let check = |transcript: &SignedTranscript| {
        verify(InitDocuments {
            transcript,
            manifest: &manifest,
            plan: &machine.plan,
            verifier: None,
        })
    };
    let proven = check(&good).unwrap().0;
    assert_eq!(
        proven[2],
        "the recovery quorum is 2 of 3, and each of its holders has confirmed that they can decrypt their share: fred, anna, gina"
    );

    let mismatch = |change: fn(&mut Transcript)| {
        let mut changed = good.clone();
        change(&mut changed.transcript);
        let bytes = changed.transcript.signed_bytes();
        let signature = machine
            .hsm
            .client()
            .sign(report.node.as_str(), &bytes)
            .unwrap();
        changed.signature = Hex(signature.try_into().unwrap());
        check(&changed).unwrap_err().to_string()
    };
    assert_eq!(
        mismatch(|t| drop(t.sets.pop())),
        "sets: the transcript says unlock, admin, but the manifest says unlock, admin, domain"
    );
    let unconfirmed = "the transcript is missing a valid confirmation from at least one holder of the recovery quorum";
    assert_eq!(
        mismatch(|t| drop(t.sets[1].confirmations.pop())),
        unconfirmed
    );
    assert_eq!(
        mismatch(|t| {
            let another = t.sets[1].confirmations[0].signature;
            t.sets[1].confirmations[1].signature = another;
        }),
        unconfirmed
    );
    assert!(
        mismatch(|t| t.sets[0].confirmations = t.sets[1].confirmations[..2].to_vec())
            .ends_with("at least one holder of the admin set")
    );
    // One holder more than was planned and approved.
    let mut smaller = machine.plan.clone();
    let domain = smaller.domain.as_mut().unwrap();
    domain.holders.pop();
    domain.threshold = Threshold::new(2, 2).unwrap();
    let more = verify(InitDocuments {
        transcript: &good,
        manifest: &manifest,
        plan: &smaller,
        verifier: None,
    });
    assert_eq!(
        more.unwrap_err().to_string(),
        "sets.n: the transcript says 3, but the plan says 2"
    );
    assert!(mismatch(|t| t.sets[1].m = 1).starts_with("sets.m: the transcript says 1"));
    assert!(
        mismatch(|t| t.sets[1].present.swap(0, 1))
            .starts_with("present: the transcript says 2 anna")
    );
}

#[test]
fn a_manifest_with_further_sets_is_read_again_as_it_was_written() {
    let machine = machine();
    let report = machine.initialise("a").unwrap();
    let state = state::StateDir::open(&machine.path("a-state")).unwrap();
    assert_eq!(state.chain(), &chain_of(&report));
    let names: Vec<_> = state
        .chain()
        .current()
        .sets()
        .map(|(kind, set)| format!("{kind} {}", set.threshold()))
        .collect();
    assert_eq!(names, ["unlock 2 of 3", "admin 2 of 2", "domain 2 of 3"]);
}
