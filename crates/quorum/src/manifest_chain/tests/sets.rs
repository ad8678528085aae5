//! Chains with an admin and a recovery quorum: what may change when, who signs a recovery, and which set a share belongs to.

use crate::manifest_chain::*;
use crate::testing::{TestRng, TestSet, manifest_of, rng, signed_by, signing_key};
use crate::{DomainSet, ShareCollector, ShareIndex};

/// A D-TA with all three sets.
struct ThreeSetFixture {
    chain: ManifestChain,
    unlock: TestSet,
    admin: TestSet,
    domain: TestSet,
}

fn domain_set(of: &TestSet) -> DomainSet {
    DomainSet {
        set: of.set.clone(),
        public_key: of.secret.domain_key(&of.set.set_id()).public(),
    }
}

fn world(rng: &mut TestRng) -> ThreeSetFixture {
    let admin = TestSet::new(2, 2, rng);
    let domain = TestSet::new(2, 3, rng);
    let with_sets = |unlock: &HolderSet| {
        let mut manifest = manifest_of(unlock);
        manifest.admin = Some(admin.set.clone());
        manifest.domain = Some(domain_set(&domain));
        manifest
    };
    let genesis = |set: &HolderSet| with_sets(set).hash().into();
    let unlock = TestSet::deal(2, 3, Epoch::GENESIS, genesis, rng);
    let signed = signed_by(with_sets(&unlock.set), &unlock.set, 1..=3);
    let chain = ManifestChain::verify(vec![signed]).unwrap();
    let id = chain.authority_id();
    ThreeSetFixture {
        admin: admin.for_authority(id),
        domain: domain.for_authority(id),
        chain,
        unlock,
    }
}

impl ThreeSetFixture {
    /// The next manifest: a new epoch with a fresh unlock set. The other sets are unchanged.
    fn next(&self, rng: &mut TestRng) -> Manifest {
        let current = self.chain.current();
        let epoch = current.unlock.epoch().next().unwrap();
        let fresh = TestSet::deal(2, 2, epoch, |_| self.chain.authority_id(), rng);
        Manifest {
            predecessor: Some(current.hash()),
            unlock: fresh.set,
            ..current.clone()
        }
    }

    /// The error for `next` when the unlock holders sign it.
    fn refused(&self, next: Manifest) -> String {
        let signed = signed_by(next, &self.chain.current().unlock, [1, 2]);
        self.chain.clone().append(signed).unwrap_err().to_string()
    }
}

#[test]
fn a_new_epoch_keeps_the_recovery_quorum_or_gives_it_a_fresh_one() {
    let rng = &mut rng(1);
    let mut fixture = world(rng);
    let kept = fixture.next(rng);
    let signers = fixture.chain.current().unlock.clone();
    fixture
        .chain
        .append(signed_by(kept, &signers, [1, 3]))
        .unwrap();

    let mut renewed = fixture.next(rng);
    let fresh = TestSet::deal(
        3,
        3,
        renewed.unlock.epoch(),
        |_| fixture.chain.authority_id(),
        rng,
    );
    renewed.domain = Some(domain_set(&fresh));
    let signers = fixture.chain.current().unlock.clone();
    fixture
        .chain
        .append(signed_by(renewed, &signers, [1, 2]))
        .unwrap();
    let found = fixture
        .chain
        .find_set(&fixture.domain.set.set_id())
        .unwrap();
    assert_eq!(found, (SetKind::Domain, &fixture.domain.set));
    let found = fixture.chain.find_set(&fresh.set.set_id()).unwrap();
    assert_eq!(found, (SetKind::Domain, &fresh.set));
    let again = ManifestChain::from_json(&fixture.chain.to_json()).unwrap();
    assert_eq!(again, fixture.chain);
}

#[test]
fn what_may_not_happen_to_the_further_sets_is_refused_and_named() {
    let rng = &mut rng(2);
    let fixture = world(rng);
    let mut dropped = fixture.next(rng);
    dropped.domain = None;
    assert_eq!(
        fixture.refused(dropped),
        "manifest 2 is invalid: it has no recovery quorum, but the previous manifest has one"
    );

    let mut of_old_epoch = fixture.next(rng);
    of_old_epoch.domain = Some(domain_set(&TestSet::new(2, 2, rng)));
    assert_eq!(
        fixture.refused(of_old_epoch),
        "manifest 2 is invalid: its new recovery quorum has epoch 1, but the manifest has epoch 2"
    );

    let mut admin = fixture.next(rng);
    admin.admin = Some(TestSet::new(2, 2, rng).set);
    assert_eq!(
        fixture.refused(admin),
        "manifest 2 is invalid: it changes the admin set. Every manifest must list the original admin set, because later admin sets are recorded separately"
    );

    let mut within = fixture.chain.current().clone();
    within.predecessor = Some(within.hash());
    within.domain = Some(domain_set(&TestSet::new(2, 2, rng)));
    assert_eq!(
        fixture.refused(within),
        "manifest 2 is invalid: it changes the recovery quorum without starting a new epoch"
    );

    let mut one_id = fixture.next(rng);
    one_id.admin = Some(one_id.domain.clone().unwrap().set);
    assert_eq!(
        fixture.refused(one_id),
        "manifest 2 is invalid: its recovery quorum and its admin set have the same set id"
    );

    let mut exchanged_key = fixture.next(rng);
    let other = domain_set(&TestSet::new(2, 3, rng)).public_key;
    exchanged_key.domain.as_mut().unwrap().public_key = other;
    assert!(
        fixture
            .refused(exchanged_key)
            .contains("its new recovery quorum has epoch 1"),
        "another key for the same set is another set"
    );
}

#[test]
fn a_recovery_is_signed_by_the_domain_holders_and_by_nobody_else() {
    let rng = &mut rng(3);
    let fixture = world(rng);
    let mut next = fixture.next(rng);
    next.authorised_by = Some(SetKind::Domain);
    next.node_keys[0].node = "node-2".parse().unwrap();
    next.hsm_keys[0].hsm = "another".parse().unwrap();
    let domain = &fixture.domain.set;
    for good in [vec![1, 2], vec![2, 3], vec![1, 2, 3]] {
        let signed = signed_by(next.clone(), domain, good);
        fixture.chain.clone().append(signed).unwrap();
    }
    let too_few = signed_by(next.clone(), domain, [3]);
    assert_eq!(
        fixture
            .chain
            .clone()
            .append(too_few)
            .unwrap_err()
            .to_string(),
        "manifest 2 is invalid: it has 1 of the 2 signatures it needs; not signed by holder 1, holder 2"
    );
    let mut forged = signed_by(next.clone(), domain, [1, 2]);
    let hash = next.hash();
    forged.signatures[1].signature =
        signing_key(9).sign(SignaturePurpose::MANIFEST, hash.as_bytes());
    assert_eq!(
        fixture
            .chain
            .clone()
            .append(forged)
            .unwrap_err()
            .to_string(),
        "manifest 2 is invalid: the signature of holder 2 does not verify"
    );

    let mut within = fixture.chain.current().clone();
    within.predecessor = Some(within.hash());
    within.authorised_by = Some(SetKind::Domain);
    assert_eq!(
        fixture.refused(within),
        "manifest 2 is invalid: a recovery must begin a new epoch, but this manifest keeps epoch 1"
    );
    let mut by_admin = fixture.next(rng);
    by_admin.authorised_by = Some(SetKind::Admin);
    assert_eq!(
        fixture.refused(by_admin),
        "manifest 2 is invalid: it claims to be authorised by the admin set, but only the recovery quorum may appear in that field"
    );
}

#[test]
fn without_a_recovery_quorum_nobody_recovers_and_genesis_is_no_recovery() {
    let rng = &mut rng(4);
    let (chain, _) = crate::testing::genesis(2, 3, rng);
    let epoch = Epoch::GENESIS.next().unwrap();
    let fresh = TestSet::deal(2, 2, epoch, |_| chain.authority_id(), rng);
    let mut next = manifest_of(&fresh.set);
    next.predecessor = Some(chain.current().hash());
    next.authorised_by = Some(SetKind::Domain);
    let signed = signed_by(next, &chain.current().unlock, [1, 2]);
    assert_eq!(
        chain.clone().append(signed).unwrap_err().to_string(),
        "manifest 2 is invalid: it claims that a recovery quorum authorised it, but the previous manifest has none"
    );
    let set = TestSet::new(2, 2, rng).set;
    let mut genesis = manifest_of(&set);
    genesis.authorised_by = Some(SetKind::Domain);
    assert_eq!(
        ManifestChain::verify(vec![signed_by(genesis, &set, [1, 2])])
            .unwrap_err()
            .to_string(),
        "manifest 1 is invalid: a genesis manifest must be signed by its own holders, not by an earlier recovery quorum"
    );
}

#[test]
fn a_share_of_another_kind_of_set_is_refused_and_said_of_which() {
    let fixture = world(&mut rng(5));
    let first = ShareIndex::new(1).unwrap();
    let mut unlock = ShareCollector::new(&fixture.chain);
    assert!(unlock.offer(first, fixture.unlock.share(1)).is_accepted());
    for (set, kind) in [
        (&fixture.admin, "admin set"),
        (&fixture.domain, "recovery quorum"),
    ] {
        let verdict = unlock.offer(first, set.share(1));
        assert_eq!(verdict.as_str(), "other-set");
        assert_eq!(
            verdict.to_string(),
            format!(
                "this share belongs to another set: this authority's {kind} {}, but the unlock set is needed",
                set.set.set_id()
            )
        );
        assert!(
            verdict
                .remedy()
                .unwrap()
                .contains("enter a share from the holder set that this operation requires")
        );
    }
    assert_eq!(unlock.accepted_count(), 1, "what was accepted stays");

    let mut domain = ShareCollector::for_kind(&fixture.chain, SetKind::Domain).unwrap();
    let verdict = domain.offer(first, fixture.unlock.share(1));
    assert!(
        verdict.to_string().contains("this authority's unlock set"),
        "{verdict}"
    );
    for number in [1, 3] {
        let index = ShareIndex::new(number).unwrap();
        assert!(
            domain
                .offer(index, fixture.domain.share(number))
                .is_accepted()
        );
    }
    let id = fixture.domain.set.set_id();
    let public = domain.combine().unwrap().domain_key(&id).public();
    assert_eq!(
        public,
        fixture.chain.current().domain.as_ref().unwrap().public_key
    );
}

#[test]
fn a_domain_share_that_a_reshare_has_replaced_is_of_a_stale_epoch() {
    let rng = &mut rng(6);
    let mut fixture = world(rng);
    let mut renewed = fixture.next(rng);
    let fresh = TestSet::deal(
        2,
        2,
        renewed.unlock.epoch(),
        |_| fixture.chain.authority_id(),
        rng,
    );
    renewed.domain = Some(domain_set(&fresh));
    let signers = fixture.chain.current().unlock.clone();
    fixture
        .chain
        .append(signed_by(renewed, &signers, [1, 2]))
        .unwrap();
    let mut collector = ShareCollector::for_kind(&fixture.chain, SetKind::Domain).unwrap();
    let verdict = collector.offer(ShareIndex::new(1).unwrap(), fixture.domain.share(1));
    assert_eq!(verdict.as_str(), "stale-epoch");
    assert_eq!(
        verdict.to_string(),
        "this share is from epoch 1, which epoch 2 has replaced"
    );
}

#[test]
fn a_further_set_has_neither_a_used_id_nor_a_future_epoch() {
    let rng = &mut rng(7);
    let fixture = world(rng);
    let mut fresh = TestSet::deal(2, 2, Epoch::new(2), |_| fixture.chain.authority_id(), rng);

    let mut early = fixture.chain.genesis().clone();
    early.domain = Some(domain_set(&fresh));
    let error = ManifestChain::verify(vec![signed_by(early, &fixture.unlock.set, 1..=3)]);
    assert_eq!(
        error.unwrap_err().to_string(),
        "manifest 1 is invalid: its recovery quorum has epoch 2, which is later than the manifest's"
    );

    let used = fixture.unlock.set.set_id();
    fresh.set = fresh.set.with_id(used);
    let mut next = fixture.next(rng);
    next.domain = Some(domain_set(&fresh));
    assert_eq!(
        fixture.refused(next),
        format!("manifest 2 is invalid: it reuses set id {used}")
    );
}
