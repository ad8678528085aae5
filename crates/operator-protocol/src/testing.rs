//! A D-TA in memory. The keys of people and nodes are derived from their names.
#![allow(clippy::unwrap_used)]

use std::convert::Infallible;
use std::time::Instant;

use base::hsm_seal::{SealKeyParams, SealMechanism};
use base::{Hex, sha256};
use bech32::{Bech32, Hrp};
use getrandom::SysRng;
use getrandom::rand_core::UnwrapErr;
use quorum::testing::manifest_of;
use quorum::{
    AuthorityId, CheckValue, DomainPublicKey, DomainSet, Epoch, HolderSet, HolderShare,
    HolderSigningKey, HsmKey, Manifest, ManifestChain, Name, NodeKey, NodeKeyAlgorithm,
    NodeSignature, QuorumSecret, SetId, SetKind, ShareIndex, SignaturePurpose, SignedManifest,
    Threshold, Timestamp,
};
use zeroize::Zeroizing;

use crate::approval::SignedApproval;
use crate::change::reshare::state_machine::{NewShareSlot, ReshareInputs, ReshareStateMachine};
use crate::change::{ManifestChangeRequest, SignedProposal};
use crate::holder::ShareRecipient;
use crate::plan::{
    ApprovalPlan, Approver, CeremonyPlan, HolderSetPlan, PlanHash, PlannedHolder, PlannedHsmToken,
};
use crate::session::{
    DEFAULT_LIFETIME, QuorumSession, SessionLogCheckpoint, SessionParams, SessionPurpose,
};

const YUBIKEY: &str = "age1yubikey1q2w7u3vpya839jxxuq8g0sedh3d740d4xvn639sqhr95ejj8vu3hyfumptt";

/// The D-TA east, just initialised. It has the HSMs one (AES) and two (RSA).
pub struct InMemoryInstance {
    pub chain: ManifestChain,
    /// Two of alice, bob and carol.
    pub unlock: SetWithShares,
}

impl InMemoryInstance {
    pub fn initialise() -> Self {
        let deal = |people: &[&str]| SetWithShares::new(&two_of(people), Epoch::GENESIS);
        let unlock = deal(&["alice", "bob", "carol"]);
        let manifest = Manifest {
            authority: name("east"),
            admin: Some(deal(&["ann", "abe"]).set),
            domain: Some(deal(&["dora", "dan"]).as_domain()),
            hsm_keys: hsms(1),
            node_keys: vec![node("node"), node("dta-node-two")],
            check_value: CheckValue::from_bytes([1; 32]),
            created: time(0),
            ..manifest_of(&unlock.set)
        };

        let chain = ManifestChain::verify(vec![signed(manifest, &unlock.set)]).unwrap();
        Self { chain, unlock }
    }

    /// The plan of a reshare, in which erin replaces carol, and fay replaces dan.
    pub fn plan(&self) -> CeremonyPlan {
        CeremonyPlan {
            authority: name("east"),
            suites: vec!["RO".parse().unwrap()],
            unlock: two_of(&["alice", "bob", "erin"]),
            admin: None,
            domain: Some(two_of(&["dora", "fay"])),
            some_hold_two: false,
            approval: None,
            token: token("one"),
            succeeds: Some(self.chain.current().hash()),
            forget_backups_before: None,
            follows: None,
            hash: PlanHash(sha256(b"the plan")),
            text: "the plan".to_owned(),
        }
    }

    pub fn share(&self, number: u8) -> HolderShare {
        self.unlock.share(number, &self.chain)
    }

    pub fn draft(&self, plan: CeremonyPlan) -> ReshareDraft {
        let current = self.chain.current();
        let mut unlock = SetWithShares::new(&plan.unlock, Epoch::new(2));
        let domain = plan
            .domain
            .as_ref()
            .map(|set| SetWithShares::new(set, Epoch::new(2)));
        let manifest = Manifest {
            unlock: unlock.set.clone(),
            domain: domain
                .as_ref()
                .map(SetWithShares::as_domain)
                .or_else(|| current.domain.clone()),
            hsm_keys: hsms(2),
            check_value: CheckValue::from_bytes([2; 32]),
            suites: Some(plan.suite_names()),
            ..successor(current)
        };

        let manifest = manifest.with_pinning_set_id();
        unlock.set = manifest.unlock.clone();
        ReshareDraft {
            chain: self.chain.clone(),
            plan,
            manifest,
            unlock,
            domain,
        }
    }
}

/// A reshare that is dealt but not yet signed, so that a test can still change any part.
#[derive(Clone)]
pub struct ReshareDraft {
    pub chain: ManifestChain,
    pub plan: CeremonyPlan,
    pub manifest: Manifest,
    pub unlock: SetWithShares,
    pub domain: Option<SetWithShares>,
}

impl ReshareDraft {
    pub fn begin(&self) -> ReshareStateMachine {
        let mut shares = Vec::new();
        let dealt = [&self.unlock].into_iter().chain(&self.domain);
        for ((kind, planned), dealt) in self.plan.sets().zip(dealt) {
            for (holder, number) in planned.holders.iter().zip(1..) {
                let encoded = dealt.share(number, &self.chain).encode();
                shares.push(NewShareSlot {
                    kind,
                    index: index(number),
                    encoded,
                    holder: holder.clone(),
                });
            }
        }

        let session = open(&self.chain, SessionPurpose::Reshare);
        let sign = |bytes: &[u8]| Ok::<_, Infallible>(signature("node", bytes));
        let (proposal, node_signature) =
            SignedProposal::sign(self.manifest.clone(), None, self.plan.hash, &session, sign)
                .unwrap();
        ReshareStateMachine::begin(ReshareInputs {
            session,
            chain: self.chain.clone(),
            proposal,
            node_signature,
            shares,
        })
    }

    /// The request to the holders, with the approvals of all the plan's approvers.
    pub fn request(&self) -> ManifestChangeRequest {
        let approvers = self.plan.approval.iter().flat_map(|it| &it.approvers);
        let approve = |one: &Approver| {
            SignedApproval::sign(&self.plan, &one.name, &key(one.name.as_str()), time(0)).unwrap()
        };

        let reshare = self.begin();
        ManifestChangeRequest {
            session: reshare.session().document().clone(),
            proposal: reshare.proposal().clone(),
            chain: self.chain.clone(),
            plan: "the plan".to_owned(),
            approvals: approvers.map(approve).collect(),
            shares: reshare.encrypted_shares().unwrap(),
        }
    }
}

/// A set and all its shares.
#[derive(Clone)]
pub struct SetWithShares {
    pub set: HolderSet,
    pub shares: Vec<Zeroizing<Vec<u8>>>,
    public_key: DomainPublicKey,
}

impl SetWithShares {
    pub fn new(plan: &HolderSetPlan, epoch: Epoch) -> Self {
        let rng = &mut UnwrapErr(SysRng);
        let secret = QuorumSecret::random(rng);
        let set_id = SetId::random(rng);
        let (values, commitments) = quorum::split(&secret, plan.threshold, rng);

        let shares = values
            .into_iter()
            .zip(&plan.holders)
            .map(|(value, holder)| HolderShare {
                genesis: other_authority(),
                set_id,
                epoch,
                threshold: plan.threshold,
                holder: holder.name.to_name(),
                value,
            });
        Self {
            set: plan.to_holder_set(set_id, epoch, commitments).unwrap(),
            shares: shares.map(|share| share.encode()).collect(),
            public_key: secret.domain_key(&set_id).public(),
        }
    }

    /// A share with its final ids, which depend on a manifest that is written after the dealing.
    pub fn share(&self, number: u8, chain: &ManifestChain) -> HolderShare {
        HolderShare {
            genesis: chain.authority_id(),
            set_id: self.set.set_id(),
            ..HolderShare::decode(&self.shares[usize::from(number) - 1]).unwrap()
        }
    }

    fn as_domain(&self) -> DomainSet {
        DomainSet {
            set: self.set.clone(),
            public_key: self.public_key,
        }
    }
}

/// A session from `time(0)` to `time(600)`.
pub fn open(chain: &ManifestChain, purpose: SessionPurpose) -> QuorumSession {
    QuorumSession::open(opening(chain, purpose), signer("node")).unwrap()
}

pub fn opening(chain: &ManifestChain, purpose: SessionPurpose) -> SessionParams<'_> {
    SessionParams {
        chain,
        node: &chain.current().node_keys[0].node,
        purpose,
        checkpoint: Some(SessionLogCheckpoint {
            size: 5,
            root: Hex([5; 32]),
        }),
        note: None,
        restored_from: None,
        binary: [0; 32],
        config: [0; 32],
        created: time(0),
        now: Instant::now(),
        lifetime: DEFAULT_LIFETIME,
    }
}

/// A manifest that follows `current` and changes nothing.
pub fn successor(current: &Manifest) -> Manifest {
    Manifest {
        predecessor: Some(current.hash()),
        ..current.clone()
    }
}

/// The chain after `next` has been signed and committed.
pub fn followed_by(chain: &ManifestChain, next: Manifest) -> ManifestChain {
    let signers = chain
        .current()
        .set(next.authorised_by.unwrap_or(SetKind::Unlock));
    let mut longer = chain.clone();
    longer.append(signed(next, signers.unwrap())).unwrap();
    longer
}

/// A manifest with the signatures of a whole set, and of its own first node.
pub fn signed(manifest: Manifest, signers: &HolderSet) -> SignedManifest {
    let keys = signers
        .roster()
        .iter()
        .map(|holder| key(holder.name.as_str()));
    let node = manifest.node_keys[0].node.clone();
    let signature = key(node.as_str()).sign(SignaturePurpose::MANIFEST, manifest.hash().as_bytes());
    SignedManifest {
        signatures: keys
            .map(|key| manifest.sign(signers, &key).unwrap())
            .collect(),
        node_signature: Some(NodeSignature { node, signature }),
        manifest,
        endorsement: None,
    }
}

pub fn sign_proposal(signed: &mut SignedProposal, who: &str) {
    signed.signature = Hex(signature(who, &signed.proposal.signed_bytes()));
}

pub fn signer(who: &'static str) -> impl FnOnce(&[u8]) -> Result<Vec<u8>, Infallible> {
    move |bytes| Ok(signature(who, bytes).to_vec())
}

pub fn signature(who: &str, bytes: &[u8]) -> [u8; 64] {
    base::signature::Ed25519Signer::from_seed(key(who).seed()).sign(bytes)
}

pub fn key(who: &str) -> HolderSigningKey {
    HolderSigningKey::from_seed(Zeroizing::new(sha256(who.as_bytes()).0))
}

pub fn identity(who: &str) -> String {
    let prefix = Hrp::parse("age-secret-key-").unwrap();
    bech32::encode::<Bech32>(prefix, &sha256(who.as_bytes()).0)
        .unwrap()
        .to_uppercase()
}

/// Only yuki has a hardware key.
pub fn recipient(who: &str) -> ShareRecipient {
    if who == "yuki" {
        return YUBIKEY.parse().unwrap();
    }
    let identity: age::x25519::Identity = identity(who).parse().unwrap();
    identity.to_public().into()
}

/// A tagged recipient. The sign 2 or 3 chooses between the generator of P-256 and its negative.
pub fn tagged_recipient(sign: u8) -> ShareRecipient {
    p256_recipient("age1tag", sign)
}

pub fn p256_recipient(prefix: &str, sign: u8) -> ShareRecipient {
    let x = "6b17d1f2e12c4247f8bce6e563a440f277037d812deb33a0f4a13945d898c296";
    let point = hex::decode(format!("{sign:02}{x}")).unwrap();
    let text = bech32::encode::<Bech32>(Hrp::parse(prefix).unwrap(), &point);
    text.unwrap().parse().unwrap()
}

pub fn two_of(people: &[&str]) -> HolderSetPlan {
    let planned = |who: &&str| PlannedHolder {
        name: who.parse().unwrap(),
        sign_key: key(who).public(),
        recipient: recipient(who),
    };
    HolderSetPlan {
        threshold: Threshold::new(2, people.len().try_into().unwrap()).unwrap(),
        holders: people.iter().map(planned).collect(),
        copies: 1,
    }
}

pub fn approved_by(people: [&str; 2]) -> Option<ApprovalPlan> {
    let approvers = people.map(|who| Approver {
        name: who.parse().unwrap(),
        sign_key: key(who).public(),
    });
    Some(ApprovalPlan {
        m: 2,
        approvers: approvers.to_vec(),
        holders_approve: false,
    })
}

fn hsms(epoch: u8) -> Vec<HsmKey> {
    let mut keys = vec![hsm("one", epoch), hsm("two", epoch)];
    keys[1].seal = SealKeyParams::RsaOaepSha256 {
        public_key: vec![epoch],
    };
    keys
}

pub fn hsm(serial: &str, epoch: u8) -> HsmKey {
    HsmKey {
        hsm: name(serial),
        token_label: name("token"),
        key_label: name(&format!("seal {epoch}")),
        seal: SealKeyParams::AesGcm,
    }
}

pub fn token(serial: &str) -> PlannedHsmToken {
    PlannedHsmToken {
        label: "token".to_owned(),
        serial: serial.to_owned(),
        seal: SealMechanism::AesGcm,
    }
}

pub fn node(called: &str) -> NodeKey {
    let public = key(called).public().as_bytes().to_vec();
    NodeKey::new(name(called), NodeKeyAlgorithm::Ed25519, public).unwrap()
}

pub fn other_authority() -> AuthorityId {
    AuthorityId::from_bytes([9; 32])
}

pub fn name(text: &str) -> Name {
    text.parse().unwrap()
}

pub fn index(number: u8) -> ShareIndex {
    ShareIndex::new(number).unwrap()
}

/// The time that is `seconds` after the initial key ceremony.
pub fn time(seconds: i64) -> Timestamp {
    Timestamp::from_unix_seconds((1_800_000_000 + seconds).try_into().unwrap()).unwrap()
}
