//! Tests the consent, the suites and the backup by which the crate `split` decides.

#![allow(clippy::unwrap_used)]

use operator_protocol::plan::PlannedChange;
use wire::api::Suite;
use wire::keys::{Algorithm, SigningKey};

use super::*;
use crate::testing::{Rig, World, assert_refused, next_week};

const SPLIT: Hash = Hex([1; 32]);
const ASKED: Hash = Hex([2; 32]);

fn with_customers() -> Rig {
    let rig = Rig::unlocked();
    for name in ["acme", "beta"] {
        rig.add_customer(name, Suite::Ro).unwrap();
    }
    rig
}

/// Asks the holders for a split of `acme`, and returns the session's id.
fn ask(rig: &Rig, session: QuorumSession) -> String {
    let subject = Subject {
        purpose: CONSENT,
        hash: ASKED,
        occasion: "session",
        document: "joined split",
    };
    let signatures = Signatures::new(session, rig.genesis.current().unlock.clone(), subject);
    let id = signatures.id();

    let consenting = Consenting {
        customer: "acme".parse().unwrap(),
        split: SPLIT,
        signatures,
    };
    rig.controller().occupy().change = Some(OpenChange::Split(Box::new(consenting)));
    id
}

fn seen<T>(
    controller: &Controller,
    customer: &str,
    read: impl FnOnce(&split::ThisMember<'_>) -> T,
) -> T {
    controller
        .as_member(
            &mut controller.occupy(),
            &customer.parse().unwrap(),
            |_, this| Ok(read(this)),
        )
        .unwrap()
}

#[test]
fn consent_to_a_split_needs_m_holders_and_is_for_one_customer() {
    let rig = with_customers();
    let session = ask(&rig, rig.loose_session(SessionPurpose::Split));
    let consent = |customer| seen(rig.controller(), customer, |this| this.consent);
    let sign = |name: &str, holder: usize, hash: Hash| {
        let mut signature = rig.signature(rig.genesis.current(), holder);
        signature.signature = rig.holders[holder].signing_key().sign(CONSENT, &hash.0);
        rig.perform(Op::SplitSign {
            name: name.to_owned(),
            session: session.clone(),
            signature,
        })
    };

    sign("acme", 0, ASKED).unwrap();
    sign("acme", 0, ASKED).unwrap();
    assert_refused(
        sign("acme", 1, SPLIT),
        "not a holder's signature over the joined split",
    );
    assert_refused(
        sign("beta", 1, ASKED),
        "no split of this customer is waiting",
    );
    assert_eq!(consent("acme"), None);

    sign("acme", 1, ASKED).unwrap();
    assert_eq!([consent("acme"), consent("beta")], [Some(SPLIT), None]);

    rig.perform(Op::SplitAbort {
        name: "acme".to_owned(),
    })
    .unwrap();
    assert_eq!(consent("acme"), None);
}

#[test]
fn the_holders_stay_the_same_until_the_session_of_a_split_expires() {
    let rig = Rig::unlocked();
    let key = rig.add_customer("acme", Suite::Ro).unwrap();
    ask(&rig, rig.loose_session(SessionPurpose::Split));
    assert_refused(
        rig.perform(rig.reshare_order(&rig.hsm.choice())),
        "being asked for a split",
    );

    let mut session = rig.loose_session(SessionPurpose::Split);
    session.expire(next_week());
    ask(&rig, session);

    // Any call of the customer ends the expired session before it is decided.
    let call = crate::splits::SplitCall {
        customer: "acme".parse().unwrap(),
        signed: audit::SignedRequest {
            customer: "acme".to_owned(),
            keyid: key.verifying_key().keyid(),
            nonce: "nonce".to_owned(),
            expires: u64::MAX,
        },
        wanted: crate::splits::Wanted::Recall(wire::api::KeyVersion::FIRST),
    };
    let _ = rig.controller().take_split_call(&call, next_week());
    assert!(rig.controller().occupy().change.is_none());
}

#[test]
fn a_part_needs_a_suite_that_both_the_manifest_and_the_policy_allow() {
    let suites = |controller: &Controller| seen(controller, "acme", |this| this.suites.clone());

    // This manifest also allows NU, but the policy does not.
    assert_eq!(suites(with_customers().controller()), [Suite::Ro]);

    // This policy allows NU, but the manifest does not.
    assert!(suites(&World::of_suite(mpin::Suite::Nu).into_office().controller).is_empty());
}

#[test]
fn a_backup_no_longer_counts_for_a_split_once_a_seal_key_is_destroyed() {
    let rig = with_customers();
    rig.change_hsms(PlannedChange::Add);
    let is_backed_up = || seen(rig.controller(), "acme", |this| this.backed_up.is_some());
    let remove = || rig.change_hsms(PlannedChange::Remove);
    let reshare = || drop(rig.reshare());

    for change in [&remove as &dyn Fn(), &reshare] {
        rig.perform(Op::Backup {}).unwrap();
        assert!(is_backed_up());
        change();
        assert!(!is_backed_up());
    }
}

/// An order that has this D-TA deal the key of `acme` to itself and two others.
fn order_for(this: &split::ThisMember<'_>) -> Order {
    let member = |number: u8| {
        let key = SigningKey::generate(Algorithm::Ed25519).unwrap();
        split::Member {
            authority: AuthorityIdHex::from_bytes([number; 32]),
            customer: "acme".to_owned(),
            node_keys: vec![split::NodeKey(key.verifying_key().clone())],
            number,
        }
    };
    let own = split::Member {
        authority: this.authority,
        node_keys: vec![split::NodeKey(this.node_keys[0].clone())],
        ..member(1)
    };
    let key = &this.keys[0];

    Order {
        id: Hex([7; 16]),
        created: this.now,
        expires: this.now + 3_600,
        suite: key.suite,
        threshold: 2,
        commitment: key.commitment,
        members: vec![own, member(2), member(3)],
        dealers: vec![split::Dealer {
            authority: this.authority,
            key: key.version,
            commitment: key.commitment,
            number: None,
        }],
    }
}

#[test]
fn the_holders_are_asked_anew_for_another_order_or_other_names() {
    let rig = with_customers();
    let controller = rig.controller();
    let acme = "acme".parse().unwrap();
    let join = |order: &Order, called: &str| {
        let offer = serde_json::from_value(serde_json::json!({ "order": order })).unwrap();
        controller
            .as_member(&mut controller.occupy(), &acme, |pending, this| {
                pending.answer(this, &offer)
            })
            .unwrap();

        let party = |member: &split::Member| {
            vec![Vouched {
                name: format!("{called}-{}", member.number),
                authority: member.authority,
                node_keys: member.node_keys.clone(),
            }]
        };
        let parties = order.members.iter().map(party).collect();
        let joined = rig.perform(Op::SplitJoin {
            name: "acme".to_owned(),
            split: order.hash(),
            parties,
            minutes: None,
        });
        joined.map(|_| {
            controller
                .occupy()
                .consenting(&acme)
                .unwrap()
                .signatures
                .id()
        })
    };
    let order = seen(controller, "acme", order_for);

    rig.sign_reshare();
    assert_refused(join(&order, "east"), "a reshare is already open");
    rig.perform(Op::ReshareAbort {}).unwrap();

    let session = join(&order, "east").unwrap();
    assert_eq!(join(&order, "east").unwrap(), session);
    let renamed = join(&order, "west").unwrap();
    assert_ne!(renamed, session);
    assert_ne!(
        join(&seen(controller, "acme", order_for), "west").unwrap(),
        renamed
    );

    rig.perform(Op::Lock {}).unwrap();
    assert!(controller.occupy().splits.is_empty());
}
