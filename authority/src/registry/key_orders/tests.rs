//! Tests who can give a customer a further signing key.

#![allow(clippy::unwrap_used)]

use base::time::unix_seconds;
use operator_protocol::operator::{Op, ReshareDone};
use operator_protocol::transcript::SignedTranscript;
use wire::api::Role::{Enrol, Lift, Permit, Ticket};
use wire::api::{AuthorityIdHex, Suite};
use wire::keys::{Algorithm, SigningKey};

use super::*;
use crate::testing::{Rig, assert_refused};

fn fresh_key() -> SigningKey {
    SigningKey::generate(Algorithm::Ed25519).unwrap()
}

fn order(rig: &Rig, key: &SigningKey) -> KeyOrder {
    let now = unix_seconds();
    KeyOrder {
        authority: AuthorityIdHex::from_bytes(*rig.genesis.authority_id().as_bytes()),
        customer: "acme".to_owned(),
        key: key.verifying_key().clone(),
        roles: [Enrol].into(),
        not_before: None,
        not_after: None,
        created: now - 60,
        expires: now + 7_200,
    }
}

fn signed(order: KeyOrder, signer: &SigningKey) -> String {
    SignedKeyOrder::sign(order, signer).unwrap().to_text()
}

fn add(rig: &Rig, order: String, approved: Option<OrderApproval>) -> Result<Answer, Problem> {
    let name = "acme".to_owned();
    rig.perform(Op::KeyAdd {
        name,
        order,
        approved,
    })
}

type Edit = fn(&mut KeyOrder);

#[test]
fn a_key_order_holds_only_here_and_now_and_as_it_was_signed() {
    let rig = Rig::unlocked();
    let signer = rig.add_customer("acme", Suite::Ro).unwrap();
    let good = order(&rig, &fresh_key());

    let edits: [(Edit, &str); 5] = [
        (
            |order| order.authority = AuthorityIdHex::from_bytes([7; 32]),
            "the order is for D-TA",
        ),
        (
            |order| order.customer = "beta".to_owned(),
            "the order is for customer beta",
        ),
        (|order| order.expires = order.created + 1, "has expired"),
        (|order| order.created += 3_600, "is dated in the future"),
        (
            |order| order.roles = [Enrol, Lift].into(),
            "grants the role lift",
        ),
    ];
    for (edit, refusal) in edits {
        let mut order = good.clone();
        edit(&mut order);
        assert_refused(add(&rig, signed(order, &signer), None), refusal);
    }
    assert_refused(add(&rig, good.to_text(), None), "the order is not signed");

    let text = signed(good, &signer);
    assert_refused(
        add(&rig, text.replace("roles enrol", "roles permit"), None),
        "signature is invalid",
    );
    add(&rig, text, None).unwrap();
}

#[test]
fn a_key_order_needs_a_signer_of_that_customer_who_is_valid_and_has_the_roles() {
    let rig = Rig::unlocked();
    let first = rig.add_customer("acme", Suite::Ro).unwrap();
    let of_beta = rig.add_customer("beta", Suite::Ro).unwrap();
    let registered = |edit: Edit| {
        let key = fresh_key();
        let mut order = order(&rig, &key);
        order.roles = [Enrol, Permit].into();
        edit(&mut order);
        add(&rig, signed(order, &first), None).unwrap();
        key
    };
    let revoked = registered(|_| {});
    let keyid = revoked.verifying_key().keyid();
    rig.perform(Op::KeyRevoke {
        name: "acme".to_owned(),
        keyid,
    })
    .unwrap();

    let author = Author::customer(&"acme".parse().unwrap());
    let in_an_hour = Timestamp::from_unix_seconds(unix_seconds() + 3_600).unwrap();
    let grant_tickets = |signer: &SigningKey| {
        let order = KeyOrder {
            roles: [Ticket].into(),
            ..order(&rig, &fresh_key())
        };
        rig.controller()
            .signed(&author, &signed(order, signer), in_an_hour)
    };
    for (signer, refusal) in [
        (fresh_key(), "is not a key of acme"),
        (of_beta, "is not a key of acme"),
        (revoked, "was revoked"),
        (
            registered(|key| key.not_before = Some(key.expires)),
            "is not valid yet",
        ),
        (
            registered(|key| key.not_after = Some(key.created + 1_800)),
            "has expired",
        ),
        (
            registered(|key| key.roles = [Enrol].into()),
            "grants the role ticket",
        ),
        (
            registered(|key| key.roles = [Permit].into()),
            "grants the role ticket",
        ),
    ] {
        assert_refused(grant_tickets(&signer), refusal);
    }
    grant_tickets(&registered(|_| {})).unwrap();
}

#[test]
fn a_key_order_is_approved_only_by_the_approvers_of_the_last_ceremony() {
    let rig = Rig::unlocked();
    rig.add_customer("acme", Suite::Ro).unwrap();
    let text = order(&rig, &fresh_key()).to_text();
    let submit = |approval: &OrderApproval| add(&rig, text.clone(), Some(approval.clone()));

    let founding = OrderApproval {
        plan: rig.founding_plan.clone(),
        transcript: rig.founding_transcript.clone(),
        approvals: Vec::new(),
    };
    assert_refused(submit(&founding), "plan names no approvers");

    let plan = rig.sign_reshare();
    let mut transcript = rig
        .ask::<ReshareDone>(Op::ReshareCommit {})
        .papers
        .transcript;
    let checked = plan::check(&plan).unwrap();
    let good = OrderApproval {
        plan,
        transcript: String::from_utf8(transcript.to_bytes()).unwrap(),
        approvals: rig.approvals(&Paper::new(&checked, text.as_bytes())),
    };
    transcript.signature.0[0] ^= 1;
    let unsigned = String::from_utf8(transcript.to_bytes()).unwrap();

    for (approval, refusal) in [
        (founding.clone(), "but the latest one in the audit log is"),
        (
            OrderApproval {
                transcript: unsigned,
                ..good.clone()
            },
            "not signed by a node key",
        ),
        (
            OrderApproval {
                plan: format!("{}\n", good.plan),
                ..good.clone()
            },
            "but the transcript names",
        ),
        (
            OrderApproval {
                approvals: good.approvals[..1].to_vec(),
                ..good.clone()
            },
            "needs 2 approvals",
        ),
        (
            OrderApproval {
                approvals: rig.approvals(&checked),
                ..good.clone()
            },
            "approved a different plan",
        ),
    ] {
        assert_refused(submit(&approval), refusal);
    }
    submit(&good).unwrap();

    // The log has lost the reshare's entry, or names no ceremony at all.
    let first = SignedTranscript::parse(founding.transcript.as_bytes())
        .unwrap()
        .hash();
    for (transcript, refusal) in [
        (Some(first), "from before the last reshare"),
        (None, "names no transcript"),
    ] {
        rig.controller().shared.plans.note(&Event::CeremonyInit {
            authority: Hex([7; 32]),
            name: "Test".to_owned(),
            set: operator_protocol::logbook::audit_set(&rig.genesis.current().unlock),
            holders: Vec::new(),
            transcript,
        });
        assert_refused(submit(&founding), refusal);
    }
}
