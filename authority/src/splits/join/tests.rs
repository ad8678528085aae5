//! Tests the consent, the suites and the backup by which the crate `split` decides.

use operator_protocol::plan::HsmChangeKind;
use wire::api::{AuthorityIdHex, Suite};
use wire::keys::{SignatureAlgorithm, SigningKey};

use super::*;
use crate::testing::{AuthorityRig, StateFixture, assert_refused, next_week};

const SPLIT: Hash = Hex([1; 32]);
const ASKED: Hash = Hex([2; 32]);

fn with_customers() -> AuthorityRig {
    let rig = AuthorityRig::unlocked();
    for name in ["acme", "beta"] {
        rig.add_customer(name, Suite::Ro).unwrap();
    }
    rig
}

/// Asks the holders for a split of `acme`, and returns the session's id.
fn ask(rig: &AuthorityRig, session: QuorumSession) -> String {
    let subject = SigningSubject {
        purpose: SPLIT_CONSENT_PURPOSE,
        hash: ASKED,
        occasion: "session",
        document: "joined split",
    };
    let signatures =
        HolderSigningSession::new(session, rig.genesis.current().unlock.clone(), subject);
    let id = signatures.id();

    let split_consent = SplitConsentSession {
        customer: "acme".parse().unwrap(),
        split: SPLIT,
        signatures,
    };
    rig.controller().acquire().change = Some(OpenChange::Split(Box::new(split_consent)));
    id
}

fn seen<T>(
    controller: &Controller,
    customer: &str,
    read: impl FnOnce(&split::LocalMemberState<'_>) -> T,
) -> T {
    controller
        .decide_as_member(
            &mut controller.acquire(),
            &customer.parse().unwrap(),
            |_, this| Ok(read(this)),
        )
        .unwrap()
}

#[test]
fn consent_to_a_split_needs_m_holders_and_is_for_one_customer() {
    let rig = with_customers();
    let session = ask(&rig, rig.untracked_session(SessionPurpose::Split));
    let consent = |customer| seen(rig.controller(), customer, |this| this.consent);
    let sign = |name: &str, holder: usize, hash: Hash| {
        let mut signature = rig.signature(rig.genesis.current(), holder);
        signature.signature = rig.holders[holder]
            .signing_key()
            .sign(SPLIT_CONSENT_PURPOSE, &hash.0);
        rig.perform(OperatorOp::SplitSign {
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
        "no key split of this customer is waiting",
    );
    assert_eq!(consent("acme"), None);

    sign("acme", 1, ASKED).unwrap();
    assert_eq!([consent("acme"), consent("beta")], [Some(SPLIT), None]);

    rig.perform(OperatorOp::SplitAbort {
        name: "acme".to_owned(),
    })
    .unwrap();
    assert_eq!(consent("acme"), None);
}

#[test]
fn the_holders_stay_the_same_until_the_session_of_a_split_expires() {
    let rig = AuthorityRig::unlocked();
    let key = rig.add_customer("acme", Suite::Ro).unwrap();
    ask(&rig, rig.untracked_session(SessionPurpose::Split));
    assert_refused(
        rig.perform(rig.open_reshare_op(&rig.hsm.token_choice())),
        "being asked to approve a key split",
    );

    let mut session = rig.untracked_session(SessionPurpose::Split);
    session.expire(next_week());
    ask(&rig, session);

    // Any call of the customer ends the expired session before it is decided.
    let call = crate::splits::SplitCall {
        customer: "acme".parse().unwrap(),
        signed: audit::SignedRequestFields {
            customer: "acme".to_owned(),
            keyid: key.verifying_key().keyid(),
            nonce: "nonce".to_owned(),
            expires: u64::MAX,
        },
        kind: crate::splits::SplitCallKind::Recall(wire::api::KeyVersion::FIRST),
    };
    let _ = rig.controller().handle_split_call(&call, next_week());
    assert!(rig.controller().acquire().change.is_none());
}

#[test]
fn a_threshold_share_needs_a_suite_that_both_the_manifest_and_the_policy_allow() {
    let suites = |controller: &Controller| seen(controller, "acme", |this| this.suites.clone());

    // This manifest also allows NU, but the policy does not.
    assert_eq!(suites(with_customers().controller()), [Suite::Ro]);

    // This policy allows NU, but the manifest does not.
    assert!(
        suites(
            &StateFixture::with_suite(mpin::Suite::Nu)
                .into_authority()
                .controller
        )
        .is_empty()
    );
}

#[test]
fn a_backup_no_longer_counts_for_a_split_once_a_seal_key_is_destroyed() {
    let rig = with_customers();
    rig.change_hsms(HsmChangeKind::Add);
    let is_backed_up = || {
        seen(rig.controller(), "acme", |this| {
            this.backup_generation.is_some()
        })
    };
    let remove = || rig.change_hsms(HsmChangeKind::Remove);
    let reshare = || drop(rig.reshare());

    for change in [&remove as &dyn Fn(), &reshare] {
        rig.perform(OperatorOp::Backup {}).unwrap();
        assert!(is_backed_up());
        change();
        assert!(!is_backed_up());
    }
}

/// An order that has this D-TA deal the key of `acme` to itself and two others.
fn order_for(this: &split::LocalMemberState<'_>) -> SplitOrder {
    let member = |number: u8| {
        let key = SigningKey::generate(SignatureAlgorithm::Ed25519).unwrap();
        split::SplitMember {
            authority: AuthorityIdHex::from_bytes([number; 32]),
            customer: "acme".to_owned(),
            node_keys: vec![split::MemberNodeKey(key.verifying_key().clone())],
            number,
        }
    };
    let own = split::SplitMember {
        authority: this.authority,
        node_keys: vec![split::MemberNodeKey(this.node_keys[0].clone())],
        ..member(1)
    };
    let key = &this.keys[0];

    SplitOrder {
        id: Hex([7; 16]),
        created: this.now,
        expires: this.now + 3_600,
        suite: key.suite,
        threshold: 2,
        commitment: key.commitment,
        members: vec![own, member(2), member(3)],
        dealers: vec![split::SplitDealer {
            authority: this.authority,
            key: key.version,
            commitment: key.commitment,
            number: None,
        }],
    }
}

#[test]
fn the_holders_are_asked_anew_for_another_proposal_or_other_names() {
    let rig = with_customers();
    let controller = rig.controller();
    let acme = "acme".parse().unwrap();
    let join = |order: &SplitOrder, called: &str| {
        let offer = serde_json::from_value(serde_json::json!({ "order": order })).unwrap();
        controller
            .decide_as_member(&mut controller.acquire(), &acme, |pending, this| {
                pending.answer(this, &offer)
            })
            .unwrap();

        let party = |member: &split::SplitMember| {
            vec![AttestedMember {
                name: format!("{called}-{}", member.number),
                authority: member.authority,
                node_keys: member.node_keys.clone(),
            }]
        };
        let parties = order.members.iter().map(party).collect();
        let joined = rig.perform(OperatorOp::SplitJoin {
            name: "acme".to_owned(),
            split: order.hash(),
            parties,
            minutes: None,
        });
        joined.map(|_| {
            controller
                .acquire()
                .consent_session(&acme)
                .unwrap()
                .signatures
                .id()
        })
    };
    let order = seen(controller, "acme", order_for);

    rig.sign_reshare();
    assert_refused(join(&order, "east"), "a reshare is already open");
    rig.perform(OperatorOp::ReshareAbort {}).unwrap();

    let session = join(&order, "east").unwrap();
    assert_eq!(join(&order, "east").unwrap(), session);
    let renamed = join(&order, "west").unwrap();
    assert_ne!(renamed, session);
    assert_ne!(
        join(&seen(controller, "acme", order_for), "west").unwrap(),
        renamed
    );

    rig.perform(OperatorOp::Lock {}).unwrap();
    assert!(controller.acquire().splits.is_empty());
}
