//! Holders whom a ceremony has dismissed sign a second successor of their manifest, with a node key of their own, and ask
//! a new holder for the new share. That holder has kept only a key, a passphrase and the share.

mod signatures;

use std::fs;
use std::path::{Path, PathBuf};

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use ceremony::keys::HolderSecrets;
use ceremony::keys::passphrase::Passphrase;
use operator_protocol::session::{SessionRequest, SignedSession};
use quorum::{
    HolderSignature, Manifest, ManifestChain, Name, NodeKey, NodeKeyAlgorithm, NodeSignature,
    SetKind, SignedManifest,
};

use crate::ceremonies::share_media::with_a_scanner;
use crate::common::Dta;
use crate::common::faulty_hsm::object_count;
use crate::reshares::reshare_driver::ReshareDriver;
use crate::storage::recover::RecoverableDta;

/// The dismissed holders, and a node key of their own. They can also have the true token sign, so their manifests pass for
/// committed.
struct DismissedHolders {
    keys: Vec<HolderSecrets>,
    node: Ed25519KeyPair,
    token: hsm::HsmClient,
    true_node: Name,
}

impl DismissedHolders {
    fn of(dta: &Dta, key_files: &[PathBuf], true_session: &SignedSession) -> Self {
        let passphrase = Passphrase::from_file(&dta.path("passphrase")).unwrap();
        let open = |file: &PathBuf| HolderSecrets::open(file, &passphrase).unwrap();
        Self {
            keys: key_files.iter().map(open).collect(),
            node: Ed25519KeyPair::generate().unwrap(),
            token: hsm::HsmClient::new(&dta.hsm.socket(), hsm::HsmTimeouts::default()),
            true_node: true_session.session.node.clone(),
        }
    }

    /// The true chain without its last manifest, and that manifest with the forgers' node key.
    fn fork(&self, chain: &ManifestChain) -> (ManifestChain, Manifest) {
        let mut manifests = chain.manifests().to_vec();
        let mut manifest = manifests.pop().unwrap().manifest;

        let public = self.node.public_key().as_ref().to_vec();
        let node = NodeKey::new(
            "forgers".parse().unwrap(),
            NodeKeyAlgorithm::Ed25519,
            public,
        );
        manifest.node_keys.insert(0, node.unwrap());
        (ManifestChain::verify(manifests).unwrap(), manifest)
    }

    /// Signs `manifest` as the next of this chain.
    fn append(&self, chain: &mut ManifestChain, manifest: Manifest) {
        let kind = manifest.authorised_by.unwrap_or(SetKind::Unlock);
        let signers = chain.current().set(kind).unwrap();
        let sign = |key: &HolderSecrets| manifest.sign(signers, key.signing_key()).unwrap();

        let signed = SignedManifest {
            signatures: self.keys.iter().map(sign).collect(),
            node_signature: (kind == SetKind::Unlock)
                .then(|| commit_signature(&manifest, &self.token, &self.true_node)),
            manifest,
            endorsement: None,
        };
        chain.append(signed).unwrap();
    }

    /// Turns a true session into one of their node, under this chain.
    fn sign_session(&self, signed: &mut SignedSession, chain: &ManifestChain) {
        let manifest = chain.current();
        signed.session.manifest_hash = manifest.hash();
        signed.session.set_id = manifest.unlock.set_id();
        signed.session.node = manifest.node_keys[0].node.clone();
        signed.session.epoch = manifest.unlock.epoch();
        signed.signature = self.node_signature(&signed.session.signed_bytes());
    }

    fn node_signature(&self, message: &[u8]) -> base::Hex<64> {
        base::Hex(self.node.sign(message).as_ref().try_into().unwrap())
    }
}

/// The signature that an authority adds to a manifest when it commits.
pub fn commit_signature(manifest: &Manifest, token: &hsm::HsmClient, node: &Name) -> NodeSignature {
    let signature = token.sign(node.as_str(), &manifest.signed_bytes()).unwrap();
    NodeSignature {
        node: node.clone(),
        signature: HolderSignature::from_bytes(signature.try_into().unwrap()),
    }
}

/// The true request with another node key in its last manifest, which the holders of these key files have signed.
pub fn forged_request(
    dta: &Dta,
    mut request: SessionRequest,
    dismissed: &[PathBuf],
) -> SessionRequest {
    let forgers = DismissedHolders::of(dta, dismissed, &request.session);
    let (mut chain, manifest) = forgers.fork(&request.chain);
    forgers.append(&mut chain, manifest);

    forgers.sign_session(&mut request.session, &chain);
    SessionRequest { chain, ..request }
}

/// Seals the D-TA. The holder takes the key and the share to a machine that has nothing else, refuses the dismissed
/// holders' request there, and then answers the true one. `flag` is `--share` or `--paper`.
#[track_caller]
fn assert_only_the_true_request_is_answered(
    dta: &Dta,
    dismissed: &[PathBuf],
    key: &Path,
    flag: &str,
    share: &Path,
) {
    fs::create_dir(dta.path("laptop")).unwrap();
    let take_home = |file: &Path| {
        let copy = dta.path("laptop").join(file.file_name().unwrap());
        fs::copy(file, &copy).unwrap();
        copy.display().to_string()
    };
    let key = take_home(key);
    let share = take_home(share);
    let answer = |request: &str| {
        let request = dta.arg(request);
        let passphrase = dta.arg("passphrase");
        let out = dta.arg("laptop/answer.txt");
        let mut line = vec!["answer", &request, "--purpose", "unlock", "--out", &out];
        line.extend(["--holder-key", &key, "--passphrase-file", &passphrase]);
        line.extend([flag, &share]);
        dta.dta(&line)
    };

    dta.operator("lock").ok();
    dta.operator("session open").ok();
    dta.operator(&format!("session request --out {:?}", dta.arg("true.txt")))
        .ok();
    let request = SessionRequest::from_armour(&fs::read(dta.path("true.txt")).unwrap()).unwrap();
    let set_id = request.chain.current().unlock.set_id();
    let forged = forged_request(dta, request, dismissed);
    fs::write(dta.path("false.txt"), forged.to_armour()).unwrap();

    let printed = answer("false.txt").failed(4);
    for wanted in [
        &format!(
            "holder set {set_id} was created for a different manifest from the first manifest of epoch 2"
        ),
        "try: do not answer; former holders may have forged this request",
    ] {
        assert!(printed.contains(wanted), "{wanted}: {printed}");
    }
    let files = fs::read_dir(dta.path("laptop")).unwrap().count();
    assert_eq!(files, 2, "the tool has written no answer and no history");

    answer("true.txt").ok();
    let printed = dta
        .operator(&format!(
            "session submit {:?}",
            dta.arg("laptop/answer.txt")
        ))
        .ok();
    assert!(printed.contains("is accepted"), "{printed}");
}

/// The holders who leave in a [`ReshareDriver`]. They are 2 of the former 3.
fn leavers(dta: &Dta) -> [PathBuf; 2] {
    [dta.holder_key(2), dta.holder_key(3)]
}

#[test]
fn after_a_reshare_at_one_terminal_key_passphrase_and_share_are_enough() {
    let dta = Dta::unlocked("home");
    let plan = ReshareDriver::new(&dta, 1, 2);
    plan.run().ok();

    assert_only_the_true_request_is_answered(
        &dta,
        &leavers(&dta),
        &plan.key(2),
        "--share",
        &plan.share(2),
    );
    assert_eq!(dta.status()["state"], "unlocked");
}

#[test]
fn a_waived_holder_who_never_saw_the_reshare_refuses_the_dismissed_holders() {
    let dta = Dta::unlocked("solo");
    let mut plan = ReshareDriver::new(&dta, 1, 2);
    plan.waived = vec![2];
    plan.run().ok();

    assert_only_the_true_request_is_answered(
        &dta,
        &leavers(&dta),
        &plan.key(2),
        "--share",
        &plan.share(2),
    );
}

#[test]
fn a_share_on_paper_refuses_the_dismissed_holders() {
    let dta = Dta::unlocked("solo");
    let plan = ReshareDriver::new(&dta, 1, 2);
    plan.write_plan();
    let scan = dta.path("scan.txt");
    let mut arguments = plan.arguments();
    arguments.push(format!("--onto={}:1=paper", plan.name(2)));
    arguments.push(format!(
        "--paper-readback={}:1={}",
        plan.name(2),
        scan.display()
    ));
    with_a_scanner(
        &dta.path("reshare"),
        &scan,
        |page| page,
        || dta.dta(&arguments),
    )
    .ok();

    assert_only_the_true_request_is_answered(&dta, &leavers(&dta), &plan.key(2), "--paper", &scan);
}

#[test]
fn after_a_recovery_a_holder_refuses_a_second_recovery_manifest() {
    let mut fixture = RecoverableDta::lost("twice");
    let shares = [fixture.share("domain", 1), fixture.share("domain", 3)];
    fixture.recover(&shares, "--pins acme.toml").ok();
    assert_eq!(
        object_count(&fixture.spare),
        4,
        "a seal key, a node key's two halves, and the anchor"
    );
    fixture.start_again("recovery");

    let dta = &fixture.dta;
    let signers = [dta.path("fred.holder"), dta.path("hans.holder")];
    let files = fs::read_dir(dta.path("recovery")).unwrap();
    let share = files
        .map(|file| file.unwrap().path())
        .find(|path| path.to_string_lossy().ends_with("-2-1-1.share"))
        .unwrap();
    assert_only_the_true_request_is_answered(dta, &signers, &dta.holder_key(1), "--share", &share);
}
