//! Test helpers: a small D-TA with its holders, keys and directory.

#![allow(
    clippy::unwrap_used,
    clippy::new_without_default,
    reason = "only tests use this module"
)]

use std::path::Path;

use mpin::Suite;
use quorum::testing::{TestSet, manifest_of, rng, signed_by, signing_key as holder_key};
use quorum::{
    AdminChain, AdminRecord, AuthorityId, DomainSecretKey, DomainSet, Epoch, FormatVersion1,
    HolderSet, HolderSigningKey, HsmKey, Manifest, ManifestChain, SetKind, ShareCollector,
    ShareIndex, SignedAdminRecord, SignedManifest, Timestamp, confirm_admin_share,
};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::*;

/// A D-TA with one HSM key and, by default, a quorum of 2 of 3. The wrap holds made-up ciphertext: only the tests
/// of the wrap itself need an HSM.
#[derive(Serialize, Deserialize)]
pub struct TestKeyMaterial {
    pub manifest: SignedManifest,
    k_hsm: [u8; 32],
    k_quorum: [u8; 32],
    /// The encoded shares of the manifest's recovery quorum. Empty if it has none.
    domain_shares: Vec<Vec<u8>>,
}

impl TestKeyMaterial {
    pub fn new() -> Self {
        Self::with_quorum(2, 3, |_| {})
    }

    /// A D-TA with a recovery quorum of 2 of 3.
    pub fn with_domain() -> Self {
        let domain = deal(Epoch::GENESIS);
        let world = Self::with_quorum(2, 3, |manifest| manifest.domain = Some(domain_set(&domain)));
        Self {
            domain_shares: encoded_shares(domain, world.chain().authority_id()),
            ..world
        }
    }

    /// A D-TA with a quorum of `m` of `n`. `change` edits the manifest before the holders sign it.
    pub fn with_quorum(m: u8, n: u8, change: impl FnOnce(&mut Manifest)) -> Self {
        let unlock = TestSet::new(m, n, &mut rng(getrandom::u64().unwrap()));
        let mut k_hsm = [0; 32];
        getrandom::fill(&mut k_hsm).unwrap();

        let mut manifest = manifest(&unlock.set, &khsm(k_hsm));
        change(&mut manifest);

        Self {
            manifest: signed(manifest, &unlock.set),
            k_hsm,
            k_quorum: *unlock.secret.k_quorum(&unlock.set.set_id()),
            domain_shares: Vec::new(),
        }
    }

    /// The key that the holders of the current recovery quorum in `chain` reconstruct.
    pub fn domain_key(&self, chain: &ManifestChain) -> DomainSecretKey {
        let mut collector = ShareCollector::for_kind(chain, SetKind::Domain).unwrap();
        for (number, share) in [(1, 0), (3, 2)] {
            let index = ShareIndex::new(number).unwrap();
            let verdict = collector.offer(index, &self.domain_shares[share]);
            assert!(verdict.is_accepted(), "{verdict}");
        }
        let set_id = collector.set().set_id();
        collector.combine().unwrap().domain_key(&set_id)
    }

    /// A D-TA with an admin set in its manifest.
    pub fn with_admin() -> Self {
        Self::with_quorum(2, 3, |manifest| {
            manifest.admin = Some(deal(Epoch::GENESIS).set)
        })
    }

    /// The next admin set after those of `chain`, with its record.
    pub fn next_admin(chain: &AdminChain) -> SignedAdminRecord {
        let set = deal(chain.next_epoch().unwrap()).set;
        let record = AdminRecord {
            v: FormatVersion1,
            authority: chain.authority(),
            predecessor: chain.head(),
            set,
            hsms: vec!["7f3a9b2c".parse().unwrap()],
            waived: vec![],
            created: now(),
        };
        let keys = || (1..=3).map(holder_key);
        let confirm = |key| confirm_admin_share(&record.authority, &record.set, &key).unwrap();
        SignedAdminRecord {
            signatures: keys()
                .map(|key| record.sign(chain.current(), &key).unwrap())
                .collect(),
            confirmations: keys().map(confirm).collect(),
            record,
        }
    }

    pub fn chain(&self) -> ManifestChain {
        ManifestChain::verify(vec![self.manifest.clone()]).unwrap()
    }

    /// The chain after a reshare.
    pub fn reshared_chain(&self) -> ManifestChain {
        let mut chain = self.chain();
        chain.append(self.next().manifest).unwrap();
        chain
    }

    /// This D-TA after a reshare, with a new set, `k_hsm` and seal key.
    pub fn next(&self) -> TestKeyMaterial {
        self.successor(|_| {})
    }

    /// This D-TA after a reshare that has also replaced its recovery quorum.
    pub fn next_with_new_domain(&self) -> TestKeyMaterial {
        let domain = deal(Epoch::new(2));
        let next = self.successor(|next| next.domain = Some(domain_set(&domain)));
        TestKeyMaterial {
            domain_shares: encoded_shares(domain, self.chain().authority_id()),
            ..next
        }
    }

    /// This D-TA after a recovery onto another HSM.
    pub fn recovered(&self) -> TestKeyMaterial {
        self.successor(|next| {
            next.authorised_by = Some(SetKind::Domain);
            next.hsm_keys[0].hsm = "another-hsm".parse().unwrap();
        })
    }

    pub fn successor(&self, change: impl FnOnce(&mut Manifest)) -> TestKeyMaterial {
        let chain = self.chain();
        let current = chain.current();
        let TestSet { set, secret, .. } = deal(Epoch::new(2));
        let k_quorum = *secret.k_quorum(&set.set_id());
        let k_hsm = [77; 32];
        let mut next = manifest(&set, &khsm(k_hsm));
        next.predecessor = Some(current.hash());
        next.domain = current.domain.clone();
        next.hsm_keys[0].key_label = "dta-seal-2".parse().unwrap();
        change(&mut next);
        let signers = match next.authorised_by {
            Some(kind) => current.set(kind).unwrap(),
            None => &current.unlock,
        };
        TestKeyMaterial {
            manifest: signed(next, signers),
            k_hsm,
            k_quorum,
            domain_shares: self.domain_shares.clone(),
        }
    }

    /// The manifest of the same epoch with one more HSM, and the wraps for both.
    pub fn with_hsm(&self, serial: &str) -> (SignedManifest, Vec<WrappedHsmSecret>) {
        self.hsm_change(&self.manifest.manifest, Some(serial))
    }

    /// The manifest after `current`, with its wraps. It either adds this HSM, or goes back to the first HSM alone.
    pub fn hsm_change(
        &self,
        current: &Manifest,
        comes: Option<&str>,
    ) -> (SignedManifest, Vec<WrappedHsmSecret>) {
        let mut next = current.clone();
        next.predecessor = Some(current.hash());
        next.hsm_keys.truncate(1);
        next.hsm_keys.extend(comes.map(|serial| HsmKey {
            hsm: serial.parse().unwrap(),
            ..current.hsm_keys[0].clone()
        }));
        let wraps = next.hsm_keys.iter().map(mock_wrap).collect();
        (signed(next, &current.unlock), wraps)
    }

    /// K of `next`, the successor of this D-TA.
    pub fn key_of(&self, next: &TestKeyMaterial) -> SealingKey {
        let unlock = &next.manifest.manifest.unlock;
        let context = SealContext {
            authority: self.chain().authority_id(),
            set_id: unlock.set_id(),
            epoch: unlock.epoch(),
        };
        SealingKey::derive(&khsm(next.k_hsm), &next.k_quorum, context).unwrap()
    }

    /// Switches to `next`.
    pub fn reshare(
        &self,
        state: &mut StateDir,
        next: &TestKeyMaterial,
    ) -> Result<RegistryChange<()>, StateError> {
        state.advance_manifest(ManifestSuccession {
            manifest: next.manifest.clone(),
            wraps: next.wraps(),
            key: &self.key(),
            next_key: Some(&self.key_of(next)),
            transcript: r#"{"how":"it was"}"#,
            earlier_keys: None,
        })
    }

    pub fn context(&self) -> SealContext {
        SealContext::from_chain(&self.chain())
    }

    pub fn key(&self) -> SealingKey {
        SealingKey::derive(&khsm(self.k_hsm), &self.k_quorum, self.context()).unwrap()
    }

    /// K derived from a wrong `k_quorum`.
    pub fn wrong_key(&self) -> SealingKey {
        SealingKey::derive(&khsm(self.k_hsm), &[0; 32], self.context()).unwrap()
    }

    pub fn wraps(&self) -> Vec<WrappedHsmSecret> {
        vec![mock_wrap(&self.manifest.manifest.hsm_keys[0])]
    }

    pub fn create(&self, path: &Path) -> Result<StateDir, StateError> {
        create_state(path, &self.manifest, &self.key())
    }
}

/// Creates the state directory of a genesis manifest without an HSM.
pub fn create_state(
    path: &Path,
    manifest: &SignedManifest,
    sealing_key: &SealingKey,
) -> Result<StateDir, StateError> {
    let genesis = GenesisState {
        manifest: manifest.clone(),
        wraps: manifest.manifest.hsm_keys.iter().map(mock_wrap).collect(),
        sealing_key,
    };
    StateDir::create(path, genesis)
}

fn mock_wrap(key: &HsmKey) -> WrappedHsmSecret {
    WrappedHsmSecret {
        key: key.clone(),
        sealed: hsm_client::HsmCiphertext {
            iv: vec![1; 12],
            ciphertext: vec![2; 48],
        },
    }
}

pub fn now() -> Timestamp {
    "2026-11-20T18:48:00Z".parse().unwrap()
}

pub fn customer(name: &str) -> NewCustomer {
    NewCustomer {
        id: name.parse().unwrap(),
        policy: CustomerPolicy::default(),
        suite: Suite::Ro,
        signing_keys: vec![],
        now: now(),
    }
}

/// `replaces` is the number of the ordinary key that was dealt.
pub fn threshold_share_record(replaces: Option<u32>) -> split::ThresholdShareRecord {
    split::ThresholdShareRecord {
        split: base::Hex([0x5b; 32]),
        transcript: base::Hex([0x7a; 32]),
        created: now().unix_seconds(),
        number: 2,
        threshold: 2,
        commitment: wire::api::CommitmentHex::from_bytes([0xc0; 48]),
        generation: 3,
        replaces: replaces.map(|number| format!("k{number}").parse().unwrap()),
        finished_at: None,
    }
}

/// A signing key whose id ends with this number.
pub fn signing_key(number: u32) -> NewSigningKey {
    NewSigningKey {
        keyid: format!("key-------------{number:06}").parse().unwrap(),
        algorithm: SigningKeyAlgorithm::Ed25519,
        public_key: vec![7; 32],
        roles: [SigningKeyRole::Enrol, SigningKeyRole::Permit].into(),
        not_before: None,
        not_after: None,
    }
}

pub fn khsm(bytes: [u8; 32]) -> HsmSecret {
    HsmSecret::from_bytes(Zeroizing::new(bytes))
}

/// The key of the only node.
pub fn node_key() -> HolderSigningKey {
    holder_key(200)
}

/// A random set of 2 of 3. Its shares name no D-TA yet.
fn deal(epoch: Epoch) -> TestSet {
    let mut rng = rng(getrandom::u64().unwrap());
    TestSet::deal(2, 3, epoch, |_| AuthorityId::from_bytes([0; 32]), &mut rng)
}

fn domain_set(dealt: &TestSet) -> DomainSet {
    DomainSet {
        set: dealt.set.clone(),
        public_key: dealt.secret.domain_key(&dealt.set.set_id()).public(),
    }
}

fn encoded_shares(dealt: TestSet, authority: AuthorityId) -> Vec<Vec<u8>> {
    let dealt = dealt.for_authority(authority);
    (1..=3).map(|index| dealt.share(index).to_vec()).collect()
}

fn manifest(set: &HolderSet, k_hsm: &HsmSecret) -> Manifest {
    let mut manifest = manifest_of(set);
    manifest.hsm_keys[0].key_label = "dta-seal-1".parse().unwrap();
    manifest.check_value = k_hsm.check_value(&set.set_id(), set.epoch());
    manifest
}

fn signed(manifest: Manifest, signers: &HolderSet) -> SignedManifest {
    signed_by(manifest, signers, 1..=signers.threshold().n())
}
