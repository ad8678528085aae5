//! Shared test helpers: dealt sets, holders, and a node that signs.

use std::path::{Path, PathBuf};

use audit::AuditLog;
use getrandom::SysRng;
use getrandom::rand_core::UnwrapErr;
use operator_protocol::log_names::verifier_key;
use operator_protocol::plan::{HolderSetPlan, PlannedHolder};
use quorum::{
    CheckValue, HolderShare, HolderSigningKey, HsmKey, ManifestChain, Name, NodeKey,
    NodeKeyAlgorithm, NodeSignature, SetKind, ShareIndex, SignaturePurpose, Threshold,
};
use zeroize::Zeroizing;

use crate::init::{GenesisDealing, GenesisParameters, ManifestDraft};
use crate::keys::{HolderSecrets, sharefile};
use crate::terminal::HolderAgreement;

/// An initialised D-TA with everything that its holders have.
pub(crate) struct DtaWithHolders {
    pub(crate) chain: ManifestChain,
    pub(crate) holders: Vec<HolderSecrets>,
    pub(crate) shares: Vec<HolderShare>,
}

impl DtaWithHolders {
    pub(crate) fn new(m: u8, n: u8) -> Self {
        let (mut genesis, holders, node) = genesis(m, n);
        let dir = tempfile::tempdir().unwrap();
        for number in 1..=n {
            confirm(&mut genesis, &holders, number, dir.path());
        }
        let copy = |number| {
            let (share, _) = genesis
                .share(SetKind::Unlock, ShareIndex::new(number).unwrap())
                .unwrap();
            HolderShare::decode(&share.encode()).unwrap()
        };
        let shares = (1..=n).map(copy).collect();
        let chain = genesis.finish(node).unwrap().chain;
        Self {
            chain,
            holders,
            shares,
        }
    }

    /// Writes the share file of holder `number` into `dir`.
    pub(crate) fn write_share(&self, dir: &Path, number: u8) -> PathBuf {
        let at = usize::from(number) - 1;
        sharefile::write(
            dir,
            1,
            &self.shares[at],
            &self.holders[at].public().recipient,
        )
        .unwrap()
    }

    /// The chain with one more manifest, which the holders with these numbers have signed.
    pub(crate) fn followed_by(
        &self,
        manifest: &quorum::Manifest,
        signers: &[usize],
    ) -> ManifestChain {
        let sign = |number: &usize| {
            let key = self.holders[number - 1].signing_key();
            manifest.sign(&self.chain.current().unlock, key).unwrap()
        };
        let signed = quorum::SignedManifest {
            manifest: manifest.clone(),
            signatures: signers.iter().map(sign).collect(),
            node_signature: committed_by(&node_key(), manifest),
            endorsement: None,
        };

        let mut chain = self.chain.clone();
        chain.append(signed).unwrap();
        chain
    }
}

/// The node key of every test authority.
pub(crate) fn node_key() -> HolderSigningKey {
    HolderSigningKey::from_seed(Zeroizing::new([200; 32]))
}

/// The signature that the node with this key adds to a manifest when it commits.
pub(crate) fn committed_by(
    key: &HolderSigningKey,
    manifest: &quorum::Manifest,
) -> Option<quorum::NodeSignature> {
    let bytes = manifest.signed_bytes();
    let signature = node_sign(key, &bytes);
    let node = manifest
        .node_keys
        .iter()
        .find(|node| node.verify(&bytes, &signature).is_ok());
    Some(quorum::NodeSignature {
        node: node?.node.clone(),
        signature: quorum::HolderSignature::from_bytes(signature.try_into().ok()?),
    })
}

/// Signs framed bytes as an HSM would.
pub(crate) fn node_sign(key: &HolderSigningKey, bytes: &[u8]) -> Vec<u8> {
    use aws_lc_rs::signature::Ed25519KeyPair;
    Ed25519KeyPair::from_seed_unchecked(key.seed().as_slice())
        .unwrap()
        .sign(bytes)
        .as_ref()
        .to_vec()
}

pub(crate) fn genesis(m: u8, n: u8) -> (ManifestDraft, Vec<HolderSecrets>, NodeSignature) {
    let holders: Vec<_> = (1..=n)
        .map(|number| {
            HolderSecrets::generate(&format!("holder-{number}").parse().unwrap()).unwrap()
        })
        .collect();
    let planned = holders.iter().map(|holder| PlannedHolder {
        name: holder.name().clone(),
        sign_key: holder.public().sign_key,
        recipient: holder.public().recipient.clone(),
    });
    let plan = HolderSetPlan {
        threshold: Threshold::new(m, n).unwrap(),
        holders: planned.collect(),
        copies: 1,
    };
    let node: Name = "node-1".parse().unwrap();
    let public = node_key().public().as_bytes().to_vec();
    let facts = GenesisParameters {
        authority: "Test D-TA".parse().unwrap(),
        hsm_key: HsmKey {
            hsm: "7f3a".parse().unwrap(),
            token_label: "dta".parse().unwrap(),
            key_label: "seal-1".parse().unwrap(),
            seal: Default::default(),
        },
        node_key: NodeKey::new(node.clone(), NodeKeyAlgorithm::Ed25519, public).unwrap(),
        check_value: CheckValue::from_bytes([7; 32]),
        suites: vec!["RO".parse().unwrap(), "NU".parse().unwrap()],
        created: "2026-11-20T18:48:00Z".parse().unwrap(),
    };
    let genesis = GenesisDealing::deal(&plan, [], &mut UnwrapErr(SysRng))
        .into_genesis(facts)
        .unwrap();
    let signature = node_key().sign(
        SignaturePurpose::MANIFEST,
        genesis.manifest().hash().as_bytes(),
    );
    (genesis, holders, NodeSignature { node, signature })
}

pub(crate) fn write(genesis: &ManifestDraft, number: u8, dir: &Path) -> PathBuf {
    let (share, recipient) = genesis
        .share(SetKind::Unlock, ShareIndex::new(number).unwrap())
        .unwrap();
    sharefile::write(dir, 1, share, recipient).unwrap()
}

pub(crate) fn confirm(
    genesis: &mut ManifestDraft,
    holders: &[HolderSecrets],
    number: u8,
    dir: &Path,
) {
    let holder = &holders[usize::from(number) - 1];
    let path = write(genesis, number, dir);
    let opened = sharefile::open(&path, holder).unwrap();
    let slot = (SetKind::Unlock, ShareIndex::new(number).unwrap());
    confirm_with(genesis, slot, opened, holder).unwrap();
}

pub(crate) fn confirm_with(
    genesis: &mut ManifestDraft,
    slot: (SetKind, ShareIndex),
    read_back: sharefile::DecryptedShare,
    holder: &HolderSecrets,
) -> base::Result {
    let offer = genesis.offer()?;
    genesis.confirm(slot, read_back, &HolderAgreement::assumed(holder, &offer))
}

/// The recipient of a hardware key.
pub(crate) fn hardware_recipient() -> operator_protocol::holder::ShareRecipient {
    let text = "age1yubikey1q2w7u3vpya839jxxuq8g0sedh3d740d4xvn639sqhr95ejj8vu3hyfumptt";
    text.parse().unwrap()
}

/// A new audit log of this D-TA, under the key of [`node_key`].
pub(crate) fn new_log(chain: &ManifestChain, directory: &Path) -> AuditLog {
    let verifier = verifier_key(chain.authority_id(), &chain.current().node_keys[0]);
    AuditLog::create(
        directory,
        &verifier,
        audit::LogOptions::default(),
        sign_as_node,
    )
    .unwrap()
}

pub(crate) fn sign_as_node(bytes: &[u8]) -> std::io::Result<Vec<u8>> {
    Ok(node_sign(&node_key(), bytes))
}
