//! A token that does not belong to the D-TA still has a node key, and asks the holders for their shares.

use std::fs;
use std::path::Path;

use ceremony::keys::passphrase::Passphrase;
use ceremony::keys::{HolderSecrets, sharefile};
use holder::session::{HolderCheckpointFile, IncomingSessionWithShare, verify_with_share};
use hsm::HsmClient;
use operator_protocol::armour::ArmourKind;
use operator_protocol::change::ManifestChangeRequest;
use operator_protocol::session::{SessionPurpose, SessionRequest, SignedSession};
use quorum::{HolderSignature, Manifest, ManifestChain, Name, NodeSignature, SignedManifest};

use crate::ceremonies::dismissed_holders::commit_signature;
use crate::common::secret_search::SecretSearch;
use crate::common::shell_commands::assert_contains;
use crate::common::{Dta, process};
use crate::reshares::reshare_driver::ReshareDriver;
use crate::reshares::reshare_two_hsms::started_hsm;

/// An attacker who has a token with its PIN, and has seen one true session.
struct TokenAttacker<'a> {
    dta: &'a Dta,
    token: HsmClient,
    node: Name,
    session: SignedSession,
}

impl TokenAttacker<'_> {
    /// Signs an unlock session under `chain`. Returns the verdict of a holder who has no history.
    fn ask(&self, chain: &ManifestChain, key: &Path, share: &Path) -> Result<(), String> {
        let mut signed = self.session.clone();
        let session = &mut signed.session;
        session.purpose = SessionPurpose::Unlock;
        session.manifest_hash = chain.current().hash();
        session.set_id = chain.current().unlock.set_id();
        session.epoch = chain.current().unlock.epoch();
        session.node = self.node.clone();
        let signature = self.token.sign(self.node.as_str(), &session.signed_bytes());
        signed.signature = base::Hex(signature.unwrap().try_into().unwrap());

        let holder = self.open(key);
        let share = sharefile::open(share, &holder).unwrap();
        let question = IncomingSessionWithShare {
            session: &signed,
            chain,
            purpose: SessionPurpose::Unlock,
            now: signed.session.created,
            checkpoint_file: &HolderCheckpointFile::default(),
            holder: &holder,
            share: &share,
        };
        verify_with_share(question)
            .map(drop)
            .map_err(|error| error.to_string())
    }

    /// `chain` with one more manifest, which the founding holders 2 and 3 have signed.
    fn extend(
        &self,
        chain: &ManifestChain,
        manifest: &Manifest,
        node_signature: Option<NodeSignature>,
    ) -> Result<ManifestChain, String> {
        let sign = |number| {
            let key = self.open(&self.dta.holder_key(number));
            manifest
                .sign(&chain.current().unlock, key.signing_key())
                .unwrap()
        };
        let mut manifests = chain.manifests().to_vec();
        manifests.push(SignedManifest {
            manifest: manifest.clone(),
            signatures: [2, 3].map(sign).into(),
            node_signature,
            endorsement: None,
        });
        ManifestChain::verify(manifests).map_err(|error| error.to_string())
    }

    fn open(&self, key: &Path) -> HolderSecrets {
        let passphrase = Passphrase::from_file(&self.dta.path("passphrase")).unwrap();
        HolderSecrets::open(key, &passphrase).unwrap()
    }
}

#[test]
fn a_removed_hsm_gets_no_share_of_a_later_reshare_even_with_the_dismissed_holders() {
    // The HSM is down at its removal, so it keeps its keys. The reshare then dismisses the holders 2 and 3.
    let mut dta = Dta::unlocked("removed");
    let mut removed = started_hsm();
    let serial = removed.client().token_info().unwrap().serial;
    dta.add_hsm(&removed.socket(), "added", &[1, 2]).ok();
    removed.kill();
    dta.remove_hsm((&serial, None), "removed", &[1, 2]).ok();
    ReshareDriver::new(&dta, 2, 2).run().ok();

    let request = dta
        .sh("dta lock >&2; dta session open >&2; dta session request")
        .ok();
    let today = SessionRequest::from_armour(request.as_bytes()).unwrap();
    dta.authority.as_mut().unwrap().terminate();
    removed.start_with(process::dta()).unwrap();

    let earlier = ManifestChain::verify(today.chain.manifests()[..2].to_vec()).unwrap();
    let attacker = TokenAttacker {
        dta: &dta,
        token: removed.client(),
        node: earlier.current().node_keys[1].node.clone(),
        session: today.session,
    };

    // The threat model concedes an old share.
    attacker
        .ask(&earlier, &dta.holder_key(1), &dta.share(1))
        .unwrap();

    // The dismissed holders sign the new set into a chain without the removal, and the token commits that.
    let mut manifest = today.chain.current().clone();
    manifest.predecessor = Some(earlier.current().hash());
    manifest.node_keys = earlier.current().node_keys.clone();
    let committed = commit_signature(&manifest, &attacker.token, &attacker.node);
    let forked = attacker
        .extend(&earlier, &manifest, Some(committed))
        .unwrap();

    let new_share = ReshareDriver::with_existing_holders(&dta, 2, 2).share(1);
    for (chain, reason) in [
        (&earlier, "this share belongs to another set"),
        (&today.chain, "not signed by a node of this authority"),
        (
            &forked,
            "was created for a different manifest from the first manifest of epoch 2",
        ),
    ] {
        assert_contains(
            attacker
                .ask(chain, &dta.holder_key(1), &new_share)
                .unwrap_err(),
            reason,
        );
    }
}

#[test]
fn the_token_of_an_aborted_addition_gets_no_share_although_m_holders_have_signed() {
    let dta = Dta::unlocked("solo");
    let mut token = started_hsm();
    dta.sh(&format!(
        r#"dta hsm plan --add --hsm-socket {0} >add.toml; dta hsm add add.toml --open --hsm-socket {0}
           dta hsm add --request --out first.txt
           dta answer first.txt --purpose hsm-add --plan add.toml $KEY2 --out 2.txt; dta hsm add --submit 2.txt
           dta answer first.txt --purpose hsm-add --plan add.toml $KEY3 --out 3.txt; dta hsm add --submit 3.txt
           dta hsm add --request --out last.txt"#,
        token.socket().display()
    ))
    .ok();

    // The token is down at the abort, so it keeps its node key.
    token.kill();
    dta.operator("hsm add --abort").ok();
    token.start_with(process::dta()).unwrap();

    let text = fs::read(dta.path("last.txt")).unwrap();
    let request = ManifestChangeRequest::from_armour(ArmourKind::HsmRequest, &text).unwrap();
    let manifest = &request.proposal.proposal.manifest;
    let true_node = &request.session.session.node;
    let attacker = TokenAttacker {
        dta: &dta,
        token: token.client(),
        node: manifest.node_keys[1].node.clone(),
        session: request.session.clone(),
    };
    let ask = |node_signature| {
        let chain = attacker.extend(&request.chain, manifest, node_signature)?;
        attacker.ask(&chain, &dta.holder_key(1), &dta.share(1))
    };

    let of_the_proposal = NodeSignature {
        node: true_node.clone(),
        signature: HolderSignature::from_bytes(request.proposal.signature.0),
    };
    let of_the_token = commit_signature(manifest, &attacker.token, &attacker.node);
    assert_contains(ask(None).unwrap_err(), "has never committed");
    assert_contains(ask(Some(of_the_token)).unwrap_err(), "has never committed");
    assert_contains(ask(Some(of_the_proposal)).unwrap_err(), "does not verify");

    // The signature of a commit would do. Ed25519 always gives the same one, and the request does not have it.
    ask(Some(commit_signature(
        manifest,
        &dta.hsm.client(),
        true_node,
    )))
    .unwrap();
    let withheld = dta
        .hsm
        .client()
        .sign(true_node.as_str(), &manifest.signed_bytes());
    let document = ArmourKind::HsmRequest.read(&text).unwrap();
    assert_eq!(
        SecretSearch::new(&[withheld.unwrap()]).find(&document),
        None
    );
    assert!(
        SecretSearch::new(&[request.proposal.signature.0])
            .find(&document)
            .is_some()
    );
}
