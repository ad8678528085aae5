//! Tests who can give a customer a further signing key.

use base::time::unix_seconds;
use operator_protocol::operator::{OperatorOp, ReshareCommitReply};
use operator_protocol::transcript::SignedTranscript;
use wire::api::KeyRole::{Enrol, Lift, Permit, Ticket};
use wire::api::{AuthorityIdHex, Suite};
use wire::keys::{SignatureAlgorithm, SigningKey};

use super::*;
use crate::testing::{AuthorityRig, assert_refused};

fn fresh_key() -> SigningKey {
    SigningKey::generate(SignatureAlgorithm::Ed25519).unwrap()
}

fn order(rig: &AuthorityRig, key: &SigningKey) -> KeyRequest {
    let now = unix_seconds();
    KeyRequest {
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

fn signed(key_request: KeyRequest, signer: &SigningKey) -> String {
    SignedKeyRequest::sign(key_request, signer)
        .unwrap()
        .to_text()
}

fn add(
    rig: &AuthorityRig,
    key_request: String,
    approved: Option<KeyRequestApproval>,
) -> Result<OperatorReplyBody, Problem> {
    let name = "acme".to_owned();
    rig.perform(OperatorOp::KeyAdd {
        name,
        order: key_request,
        approved,
    })
}

type KeyRequestEdit = fn(&mut KeyRequest);

#[test]
fn a_key_request_holds_only_here_and_now_and_as_it_was_signed() {
    let rig = AuthorityRig::unlocked();
    let signer = rig.add_customer("acme", Suite::Ro).unwrap();
    let good = order(&rig, &fresh_key());

    let edits: [(KeyRequestEdit, &str); 5] = [
        (
            |key_request| key_request.authority = AuthorityIdHex::from_bytes([7; 32]),
            "the key request is for D-TA",
        ),
        (
            |key_request| key_request.customer = "beta".to_owned(),
            "the key request is for customer beta",
        ),
        (
            |key_request| key_request.expires = key_request.created + 1,
            "has expired",
        ),
        (
            |key_request| key_request.created += 3_600,
            "is dated in the future",
        ),
        (
            |key_request| key_request.roles = [Enrol, Lift].into(),
            "grants the role lift",
        ),
    ];
    for (edit, refusal) in edits {
        let mut key_request = good.clone();
        edit(&mut key_request);
        assert_refused(add(&rig, signed(key_request, &signer), None), refusal);
    }
    assert_refused(
        add(&rig, good.to_text(), None),
        "the key request is not signed",
    );

    let text = signed(good, &signer);
    assert_refused(
        add(&rig, text.replace("roles enrol", "roles permit"), None),
        "signature is invalid",
    );
    add(&rig, text, None).unwrap();
}

#[test]
fn a_key_request_needs_a_signer_of_that_customer_who_is_valid_and_has_the_roles() {
    let rig = AuthorityRig::unlocked();
    let first = rig.add_customer("acme", Suite::Ro).unwrap();
    let of_beta = rig.add_customer("beta", Suite::Ro).unwrap();
    let registered = |edit: KeyRequestEdit| {
        let key = fresh_key();
        let mut key_request = order(&rig, &key);
        key_request.roles = [Enrol, Permit].into();
        edit(&mut key_request);
        add(&rig, signed(key_request, &first), None).unwrap();
        key
    };
    let revoked = registered(|_| {});
    let keyid = revoked.verifying_key().keyid();
    rig.perform(OperatorOp::KeyRevoke {
        name: "acme".to_owned(),
        keyid,
    })
    .unwrap();

    let author = ChangeAuthor::customer(&"acme".parse().unwrap());
    let in_an_hour = Timestamp::from_unix_seconds(unix_seconds() + 3_600).unwrap();
    let grant_tickets = |signer: &SigningKey| {
        let key_request = KeyRequest {
            roles: [Ticket].into(),
            ..order(&rig, &fresh_key())
        };
        rig.controller().verify_signed_key_request(
            &author,
            &signed(key_request, signer),
            in_an_hour,
        )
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
fn a_key_request_is_approved_only_by_the_approvers_of_the_last_ceremony() {
    let rig = AuthorityRig::unlocked();
    rig.add_customer("acme", Suite::Ro).unwrap();
    let text = order(&rig, &fresh_key()).to_text();
    let submit = |approval: &KeyRequestApproval| add(&rig, text.clone(), Some(approval.clone()));

    let init_approval = KeyRequestApproval {
        plan: rig.init_plan.clone(),
        transcript: rig.init_transcript.clone(),
        approvals: Vec::new(),
    };
    assert_refused(submit(&init_approval), "plan names no approvers");

    let plan = rig.sign_reshare();
    let mut transcript = rig
        .perform_ok::<ReshareCommitReply>(OperatorOp::ReshareCommit {})
        .papers
        .transcript;
    let checked = plan::parse_plan(&plan).unwrap();
    let good = KeyRequestApproval {
        plan,
        transcript: String::from_utf8(transcript.to_bytes()).unwrap(),
        approvals: rig.approvals(&ApprovableDocument::new(&checked, text.as_bytes())),
    };
    transcript.signature.0[0] ^= 1;
    let unsigned = String::from_utf8(transcript.to_bytes()).unwrap();

    for (approval, refusal) in [
        (
            init_approval.clone(),
            "but the latest transcript hash in the audit log is",
        ),
        (
            KeyRequestApproval {
                transcript: unsigned,
                ..good.clone()
            },
            "not signed by a node key",
        ),
        (
            KeyRequestApproval {
                plan: format!("{}\n", good.plan),
                ..good.clone()
            },
            "but the transcript records",
        ),
        (
            KeyRequestApproval {
                approvals: good.approvals[..1].to_vec(),
                ..good.clone()
            },
            "needs 2 approvals",
        ),
        (
            KeyRequestApproval {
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
    let first = SignedTranscript::parse(init_approval.transcript.as_bytes())
        .unwrap()
        .hash();
    for (transcript, approval, refusal) in [
        (Some(first), &init_approval, "from before the last reshare"),
        (None, &good, "records no ceremony transcript"),
    ] {
        rig.controller()
            .shared
            .plans
            .record_event(&AuditEvent::CeremonyInit {
                authority: Hex([7; 32]),
                name: "Test".to_owned(),
                set: operator_protocol::log_names::audit_set(&rig.genesis.current().unlock),
                holders: Vec::new(),
                transcript,
                powers: None,
            });
        assert_refused(submit(approval), refusal);
    }

    // A restore has begun a new log, and has taken the approvers over from a copy of the old one.
    let plans = &rig.controller().shared.plans;
    plans.record_event(&AuditEvent::CeremonyInit {
        authority: Hex([7; 32]),
        name: "Test".to_owned(),
        set: operator_protocol::log_names::audit_set(&rig.genesis.current().unlock),
        holders: Vec::new(),
        transcript: None,
        powers: Some(Box::new(audit::LoggedPowers {
            approvers: Some(logged_approvers(&checked)),
            ..Default::default()
        })),
    });
    let text = order(&rig, &fresh_key()).to_text();
    let approvals = rig.approvals(&ApprovableDocument::new(&checked, text.as_bytes()));
    add(&rig, text, Some(KeyRequestApproval { approvals, ..good })).unwrap();
}
