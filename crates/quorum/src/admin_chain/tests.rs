use super::*;
use crate::testing::{TestRng, TestSet, manifest_of, rng, signed_by, signing_key};

struct AdminChainFixture {
    chain: AdminChain,
    admin: TestSet,
    unlock: TestSet,
}

/// A D-TA with an unlock set 1 of 1 and an admin set 2 of 3.
fn world(rng: &mut TestRng) -> AdminChainFixture {
    let admin = TestSet::new(2, 3, rng);
    let with_admin = |unlock: &HolderSet| {
        let mut manifest = manifest_of(unlock);
        manifest.admin = Some(admin.set.clone());
        manifest
    };
    let unlock = TestSet::deal(
        1,
        1,
        Epoch::GENESIS,
        |set| with_admin(set).hash().into(),
        rng,
    );
    let signed = signed_by(with_admin(&unlock.set), &unlock.set, [1]);
    let manifests = ManifestChain::verify(vec![signed]).unwrap();
    AdminChainFixture {
        chain: AdminChain::from_genesis(&manifests).unwrap(),
        admin: admin.for_authority(manifests.authority_id()),
        unlock,
    }
}

/// A fresh 2-of-3 set to follow `chain`, with its record. Holder 3 is waived.
fn next(chain: &AdminChain, rng: &mut TestRng) -> (TestSet, AdminRecord) {
    let fresh = TestSet::deal(
        2,
        3,
        chain.next_epoch().unwrap(),
        |_| chain.authority(),
        rng,
    );
    let record = AdminRecord {
        v: FormatVersion1,
        authority: chain.authority(),
        predecessor: chain.head(),
        set: fresh.set.clone(),
        hsms: vec!["7f3a9b2c".parse().unwrap()],
        waived: vec![ShareIndex::new(3).unwrap()],
        created: "2026-11-24T06:00:00Z".parse().unwrap(),
    };
    (fresh, record)
}

fn signed(record: AdminRecord, before: &HolderSet) -> SignedAdminRecord {
    let keys = [signing_key(1), signing_key(2)];
    let confirm = |key| confirm_admin_share(&record.authority, &record.set, key).unwrap();
    SignedAdminRecord {
        signatures: keys
            .iter()
            .map(|key| record.sign(before, key).unwrap())
            .collect(),
        confirmations: keys.iter().map(confirm).collect(),
        record,
    }
}

#[test]
fn sets_follow_one_another_and_their_shares_say_which_is_in_force() {
    let rng = &mut rng(1);
    let AdminChainFixture {
        mut chain,
        admin,
        unlock,
    } = world(rng);
    assert_eq!((chain.number(), chain.records().len()), (1, 0));
    let (second, record) = next(&chain, rng);
    let record = signed(record, chain.current());
    let again = SignedAdminRecord::from_json(&record.to_json()).unwrap();
    assert_eq!(again, record);
    chain.append(record).unwrap();
    assert_eq!(chain.number(), 2);
    let (_, record) = next(&chain, rng);
    let record = signed(record, chain.current());
    chain.append(record).unwrap();
    assert_eq!(chain.set(2), Some(&second.set));
    assert_eq!((chain.set(0), chain.set(4)), (None, None));

    let first = ShareIndex::new(1).unwrap();
    let mut collector = chain.collector(2).unwrap();
    assert!(collector.offer(first, second.share(1)).is_accepted());
    let stale = collector.offer(first, admin.share(1));
    assert_eq!(stale.as_str(), "stale-epoch");
    assert_eq!(
        stale.to_string(),
        "this share is from epoch 1, which epoch 2 has replaced"
    );
    let other = collector.offer(first, unlock.share(1));
    assert!(
        other.to_string().contains("this authority's unlock set"),
        "{other}"
    );
    assert_eq!(collector.accepted_count(), 1, "what was accepted stays");
    let second_index = ShareIndex::new(2).unwrap();
    assert!(collector.offer(second_index, second.share(2)).is_accepted());
    let id = second.set.set_id();
    let pin = collector.combine().unwrap().so_pin(&id, "7f3a9b2c");
    assert!(pin == second.secret.so_pin(&id, "7f3a9b2c"));
}

#[test]
fn a_record_that_does_not_follow_is_refused_with_the_reason() {
    let rng = &mut rng(2);
    let AdminChainFixture { chain, unlock, .. } = world(rng);
    let good = |rng: &mut TestRng| next(&chain, rng).1;
    let refused = |signed: SignedAdminRecord| chain.clone().append(signed).unwrap_err().to_string();
    let refuse = |record: AdminRecord| refused(signed(record, chain.current()));

    let mut other = good(rng);
    other.authority = AuthorityId::from_bytes([9; 32]);
    assert!(refuse(other).starts_with("admin record 2 is invalid: it belongs to authority 0909"));
    let mut later = chain.clone();
    let record = signed(good(rng), chain.current());
    later.append(record.clone()).unwrap();
    assert_eq!(
        refused(signed(next(&later, rng).1, chain.current())),
        "admin record 2 is invalid: its admin set is number 3, expected 2"
    );
    let mut elsewhere = good(rng);
    elsewhere.predecessor = AdminHash::from_bytes([1; 32]);
    assert_eq!(
        refuse(elsewhere),
        "admin record 2 is invalid: it does not follow the previous record"
    );
    let mut nowhere = good(rng);
    nowhere.hsms.clear();
    assert_eq!(
        refuse(nowhere),
        "admin record 2 is invalid: it names no HSM"
    );
    let mut again = good(rng);
    let known = unlock.set.set_id();
    again.set = HolderSet::new(
        known,
        again.set.epoch(),
        again.set.threshold(),
        again.set.roster().to_vec(),
        again.set.commitments().clone(),
    )
    .unwrap();
    assert!(refuse(again).ends_with("was used before"));
}

#[test]
fn a_record_needs_m_good_signatures_and_every_holder_confirmed_or_waived() {
    let rng = &mut rng(3);
    let AdminChainFixture { chain, .. } = world(rng);
    let (_, record) = next(&chain, rng);
    let good = signed(record, chain.current());
    let refused = |change: &dyn Fn(&mut SignedAdminRecord)| {
        let mut changed = good.clone();
        change(&mut changed);
        chain.clone().append(changed).unwrap_err().fault.to_string()
    };
    assert_eq!(
        refused(&|s| drop(s.signatures.pop())),
        "it has 1 of the 2 signatures it needs from the previous admin holders"
    );
    assert_eq!(
        refused(&|s| s.signatures[1] = s.signatures[0].clone()),
        "holder 1 signed twice"
    );
    assert_eq!(
        refused(&|s| s.signatures[1].name = "Mallory".parse().unwrap()),
        "Mallory signed but is not a holder of that admin set"
    );
    // A confirmation does not count as a signature, and vice versa.
    assert_eq!(
        refused(&|s| s.signatures[1] = s.confirmations[1].clone()),
        "the signature of holder 2 does not verify"
    );
    assert_eq!(
        refused(&|s| s.confirmations[1] = s.signatures[1].clone()),
        "the signature of holder 2 does not verify"
    );
    assert_eq!(
        refused(&|s| drop(s.confirmations.pop())),
        "its list of waived holders does not match the holders who did not confirm"
    );
    let (_, mut alone) = next(&chain, rng);
    alone.waived = vec![ShareIndex::new(2).unwrap(), ShareIndex::new(3).unwrap()];
    let mut alone = signed(alone, chain.current());
    alone.confirmations.pop();
    assert_eq!(
        chain.clone().append(alone).unwrap_err().fault.to_string(),
        "1 holder of the new set confirmed their share, but 2 are needed"
    );
}

#[test]
fn what_the_disk_lost_comes_back_from_the_token_and_two_histories_are_refused() {
    let rng = &mut rng(4);
    let AdminChainFixture { chain, .. } = world(rng);
    let mut long = chain.clone();
    for _ in 0..2 {
        let record = signed(next(&long, rng).1, long.current());
        long.append(record).unwrap();
    }
    let mut restored = chain.clone();
    restored.extend(long.records().to_vec()).unwrap();
    restored.extend(long.records().to_vec()).unwrap();
    assert_eq!(restored, long);
    let mut other = chain.clone();
    let record = signed(next(&other, rng).1, other.current());
    other.append(record).unwrap();
    let error = other.extend(long.records().to_vec()).unwrap_err();
    assert_eq!(
        error.to_string(),
        "admin record 2 is invalid: a different record has the same number: the admin set's history has forked"
    );
    let mut gap = chain.clone();
    let error = gap.extend(long.records()[1..].to_vec()).unwrap_err();
    assert_eq!(
        error.fault,
        AdminRecordError::WrongNumber { have: 3, want: 2 }
    );
}

#[test]
fn what_is_no_record_is_refused_as_such() {
    for bad in [
        &b""[..],
        b"{}",
        b"[]",
        br#"{"record":{},"signatures":[],"confirmations":[]}"#,
    ] {
        let error = SignedAdminRecord::from_json(bad).unwrap_err().to_string();
        assert!(error.starts_with("not an admin record: "), "{error}");
    }
}

#[test]
fn an_admin_record_borrows_no_id_or_confirmation_and_does_not_sign_itself() {
    let rng = &mut rng(5);
    let AdminChainFixture { mut chain, .. } = world(rng);
    let second = signed(next(&chain, rng).1, chain.current());
    chain.append(second).unwrap();

    let before = chain.current();
    let (_, record) = next(&chain, rng);
    let append = |signed| chain.clone().append(signed).map_err(|error| error.fault);
    assert_eq!(append(signed(record.clone(), before)), Ok(()));

    let set_id = before.set_id();
    let mut reused = record.clone();
    reused.set = reused.set.with_id(set_id);
    assert_eq!(
        append(signed(reused, before)),
        Err(AdminRecordError::SetIdReused { set_id })
    );

    let bad_signature = |name: &str| {
        Err(AdminRecordError::BadSignature {
            name: name.parse().unwrap(),
        })
    };
    for (authority, set) in [
        (AuthorityId::from_bytes([9; 32]), &record.set),
        (chain.authority(), before),
    ] {
        let mut borrowed = signed(record.clone(), before);
        borrowed.confirmations[0] = confirm_admin_share(&authority, set, &signing_key(1)).unwrap();
        assert_eq!(append(borrowed), bad_signature("holder 1"));
    }

    let newcomer = signing_key(9);
    assert_eq!(record.sign(before, &newcomer), Err(NotAHolder));
    let confirmed = confirm_admin_share(&record.authority, &record.set, &newcomer);
    assert_eq!(confirmed, Err(NotAHolder));

    // Only the new set gets the newcomer's key.
    let mut json = serde_json::to_value(&record).unwrap();
    json["set"]["roster"][2]["sign_key"] = newcomer.public().to_string().into();
    let mut own = signed(serde_json::from_value(json).unwrap(), before);
    own.signatures[1] = own.record.sign(&own.record.set, &newcomer).unwrap();
    assert_eq!(append(own), bad_signature("holder 3"));
}
