//! Requests that no true D-TA has made. The browser's module checks signatures with other code than `dta`, so it gets
//! these too.

use std::fs;

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use ceremony::keys::passphrase::Passphrase;
use ceremony::keys::{HolderSecrets, sharefile};
use getrandom::SysRng;
use getrandom::rand_core::UnwrapErr;
use operator_protocol::session::SessionRequest;
use quorum::{
    Epoch, HolderSet, HolderShare, ManifestChain, NodeKey, NodeKeyAlgorithm, QuorumSecret, SetId,
    SignedManifest,
};
use serde_json::Value;

use super::browser::BrowserPageDriver;
use super::{ask_to_unlock, asking, assert_unlocks, file};
use crate::ceremonies::dismissed_holders::{commit_signature, forged_request};
use crate::common::Dta;
use crate::common::page_driver::{AnswerTask, PageDriver, task_for};
use crate::common::shell_commands::assert_contains;
use crate::reshares::reshare_driver::ReshareDriver;

const NOT_PINNED: &str = "was created for a different manifest";

#[test]
fn the_browsers_module_refuses_a_forged_signature_and_a_dismissed_quorum() {
    let dta = Dta::unlocked("home");
    let reshare = ReshareDriver::new(&dta, 1, 2);
    reshare.run().ok();
    dta.operator("lock").ok();
    let task = AnswerTask::new(
        "unlock",
        ask_to_unlock(&dta),
        reshare.key(2),
        Some(reshare.share(2)),
    );
    let request = request_of(&task);

    let browser = &mut BrowserPageDriver::start("chromium", &[]);
    let mut refusal = |text: String| {
        let forged = AnswerTask {
            request: file(&dta, "forged.txt", text),
            ..task.clone()
        };
        let printed = forged.read(browser).unwrap_err().text;
        assert_contains(
            &printed,
            "Do not answer. Tell the operator and the other holders.",
        );
        printed
    };

    let mut forged = request.clone();
    forged.session.signature.0[40] ^= 1;
    assert_contains(
        refusal(forged.to_armour()),
        "not signed by a node of this authority",
    );

    // One holder's signature stands in for another's.
    let mut document =
        serde_json::json!({"v": 1, "session": request.session, "chain": request.chain.manifests()});
    let signatures = &mut document["chain"][1]["signatures"];
    signatures[1]["signature"] = signatures[0]["signature"].clone();
    let forged = operator_protocol::armour::ArmourKind::SessionRequest
        .write(document.to_string().as_bytes());
    assert_contains(refusal(forged), "manifest chain does not verify");

    let forged = forged_request(&dta, request, &[dta.holder_key(2), dta.holder_key(3)]);
    assert_contains(refusal(forged.to_armour()), NOT_PINNED);

    assert_unlocks(&dta, &task.answer(browser).unwrap().answer);
}

#[test]
fn the_browsers_module_judges_each_chain_of_the_set_ids_vectors() {
    let vectors: Value =
        serde_json::from_str(include_str!("../../vectors/set_id_v1.json")).unwrap();
    let cases = vectors["chains"].as_array().unwrap();
    assert!(cases.iter().any(|case| case["accepted"] == false));

    // The page judges the chain before it opens a key, so any key and any share will do.
    let (dta, mut task) = asking("vectors");
    let request = request_of(&task);
    let browser = &mut BrowserPageDriver::start("chromium", &[]);

    for case in cases {
        let manifest = |name: &Value| {
            let vector = vectors["manifests"][name.as_str().unwrap()].clone();
            let mut signed: SignedManifest = serde_json::from_value(vector).unwrap();
            // The vectors lack the signature that an authority adds when it commits.
            let signature = node_of(&signed.manifest).sign(&signed.manifest.signed_bytes());
            signed.node_signature = Some(quorum::NodeSignature {
                node: signed.manifest.node_keys[0].node.clone(),
                signature: quorum::HolderSignature::from_bytes(
                    signature.as_ref().try_into().unwrap(),
                ),
            });
            signed
        };
        let manifests = case["manifests"].as_array().unwrap().iter().map(manifest);
        let chain = ManifestChain::verify(manifests.collect()).unwrap();
        let node = node_of(chain.current());
        task.request = file(&dta, "vector.txt", moved(&request, chain, &node));

        browser.begin(task_for("unlock"));
        match browser.submit(&task.files()) {
            Ok(_) => assert_eq!(case["accepted"], true, "{case}"),
            Err(refusal) => {
                assert_eq!(case["accepted"], false, "{case}: {refusal:?}");
                assert_contains(refusal.text, NOT_PINNED);
            }
        }
    }
}

/// The first node key of a manifest in the vectors. Its seed is the SHA-256 of one of these words.
fn node_of(manifest: &quorum::Manifest) -> Ed25519KeyPair {
    let seeds = ["node-1", "node-3", "forger"].map(|word| base::sha256(word.as_bytes()).0);
    let mut nodes = seeds
        .iter()
        .map(|seed| Ed25519KeyPair::from_seed_unchecked(seed).unwrap());
    nodes
        .find(|node| node.public_key().as_ref() == manifest.node_keys[0].public_key())
        .unwrap()
}

/// The holder's task after a reshare as 0.5.0 made it: the new set's id is random, and pins nothing. The task has the
/// fingerprint of the new manifest, which has a node key of this test's.
pub fn with_an_unmarked_set(dta: &Dta, task: &AnswerTask) -> AnswerTask {
    let request = request_of(task);
    let mut chain = request.chain.clone();
    let genesis = request.chain.current();
    let key = HolderSecrets::open(
        &task.key,
        &Passphrase::from_file(&dta.path("passphrase")).unwrap(),
    )
    .unwrap();

    let rng = &mut UnwrapErr(SysRng);
    let threshold = genesis.unlock.threshold();
    let (mut values, commitments) = quorum::split(&QuorumSecret::random(rng), threshold, rng);
    let share = HolderShare {
        genesis: chain.authority_id(),
        set_id: SetId::random(rng),
        epoch: Epoch::new(2),
        threshold,
        holder: key.name().to_name(),
        value: values.remove(0),
    };

    let node = Ed25519KeyPair::generate().unwrap();
    let public = node.public_key().as_ref().to_vec();
    let roster = genesis.unlock.roster().to_vec();
    let mut manifest = genesis.clone();
    manifest.predecessor = Some(genesis.hash());
    manifest.unlock =
        HolderSet::new(share.set_id, share.epoch, threshold, roster, commitments).unwrap();
    let own = NodeKey::new("node-2".parse().unwrap(), NodeKeyAlgorithm::Ed25519, public);
    manifest.node_keys.insert(0, own.unwrap());

    let words = operator_protocol::fingerprint::from_hash(manifest.hash().as_bytes());
    let signed = SignedManifest {
        signatures: vec![manifest.sign(&genesis.unlock, key.signing_key()).unwrap()],
        node_signature: Some(commit_signature(
            &manifest,
            &dta.hsm.client(),
            &request.session.session.node,
        )),
        manifest,
        endorsement: None,
    };
    chain.append(signed).unwrap();

    AnswerTask {
        request: file(
            dta,
            &format!("{}.txt", share.set_id),
            moved(&request, chain, &node),
        ),
        share: Some(sharefile::write(&dta.path(""), 1, &share, &key.public().recipient).unwrap()),
        fingerprint: words,
        ..task.clone()
    }
}

pub fn request_of(task: &AnswerTask) -> SessionRequest {
    SessionRequest::from_armour(&fs::read(&task.request).unwrap()).unwrap()
}

/// The same session as the first node of another chain would open it.
fn moved(request: &SessionRequest, chain: ManifestChain, node: &Ed25519KeyPair) -> String {
    let manifest = chain.current();
    let mut session = request.session.clone();
    let document = &mut session.session;
    document.authority_id = chain.authority_id();
    document.manifest_hash = manifest.hash();
    document.set_id = manifest.unlock.set_id();
    document.epoch = manifest.unlock.epoch();
    document.node = manifest.node_keys[0].node.clone();

    let signature = node.sign(&document.signed_bytes());
    session.signature = base::Hex(signature.as_ref().try_into().unwrap());
    SessionRequest { session, chain }.to_armour()
}
