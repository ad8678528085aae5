//! Tests decisions on single requests, with a real registry and real secrets.
#![allow(clippy::unwrap_used)]

use std::time::Duration;

use audit::Event;
use mpin::{ClientShare, IdentityPoint, ShareProof, Statement, Suite};
use state::{CustomerStatus, PermitWindow, Policy, Rate, Role};
use wire::ProblemType;
use wire::api::{ClientShareReply, PermitChunk, ServerShareReply, share_proof_context};
use wire::keys::{Algorithm, SigningKey};
use wire::sealed::{RecipientKey, ReplyContext, SealedReply};

use super::*;
use crate::testing::{NOW, World, registration, signed, timestamp};

const IDENTITY: &str = "abababababababababababababababababababababababababababababababab";

/// An unlocked authority, and a customer that calls it.
struct Open {
    keyring: Keyring,
    names: Names,
    key: SigningKey,
    memory: Memory,
    moment: Instant,
    _directory: tempfile::TempDir,
}

impl Open {
    fn new(world: World) -> Self {
        let (keyring, names, key, directory) = world.into_keyring();
        Self {
            keyring,
            names,
            key,
            memory: Memory::default(),
            moment: Instant::now(),
            _directory: directory,
        }
    }

    fn ask(&self, call: Call, body: &str) -> Decision {
        let head = signed(&self.names, &self.key, call, body.as_bytes(), NOW);
        self.decide(call, &head, body)
    }

    fn decide(&self, call: Call, head: &Parts, body: &str) -> Decision {
        let arrived = Arrived {
            call,
            head,
            body: body.as_bytes(),
            now: NOW,
            moment: self.moment,
        };
        decide(&arrived, &self.names, &self.keyring, &self.memory).decision
    }

    fn refusal(&self, call: Call, body: &str) -> (ProblemType, String, Event) {
        match self.ask(call, body) {
            Decision::Refused(problem, event) => {
                (problem.kind(), problem.detail().to_owned(), event)
            }
            other => panic!("expected a logged refusal, got {}", name(&other)),
        }
    }

    fn unproven(&self, call: Call, head: &Parts, body: &str) -> ProblemType {
        match self.decide(call, head, body) {
            Decision::Unproven(problem) => problem.kind(),
            other => panic!("expected a counted refusal, got {}", name(&other)),
        }
    }

    fn issued(&self, call: Call, body: &str) -> Issued {
        match self.ask(call, body) {
            Decision::Issue(issued) => issued,
            Decision::Permits(order) => order.chunk(0, &self.keyring, NOW).unwrap(),
            other => panic!("expected a share, got {}", name(&other)),
        }
    }
}

fn name(decision: &Decision) -> String {
    match decision {
        Decision::Unproven(problem) | Decision::Failed(problem) => problem.to_string(),
        Decision::Refused(problem, _) => format!("a logged refusal, {problem}"),
        Decision::Limited(problem) => format!("a counted refusal, {problem}"),
        Decision::Issue(_) => "a share".to_owned(),
        Decision::Answer(_) => "an answer".to_owned(),
        Decision::Change(_) | Decision::Split(_) => "a change".to_owned(),
        Decision::Permits(_) => "permits".to_owned(),
        Decision::Greet | Decision::Introduce(_) => "an introduction".to_owned(),
        Decision::Read(_) => "a reading".to_owned(),
    }
}

fn enrol(identity: &str) -> String {
    format!(r#"{{"identity":"{identity}"}}"#)
}

fn permits(identities: usize, from: &str, days: u32) -> String {
    let list: Vec<_> = (0..identities).map(|n| format!("\"{n:064x}\"")).collect();
    format!(
        r#"{{"identities":[{}],"from":"{from}","days":{days}}}"#,
        list.join(",")
    )
}

#[test]
fn a_client_share_is_proven_under_the_registered_commitment_and_logged_by_its_tag() {
    let open = Open::new(World::new());
    let body = format!(r#"{{"identity":"{IDENTITY}","proof":true}}"#);
    let issued = open.issued(Call::ClientShare, &body);
    let reply = ClientShareReply::parse(&issued.body).unwrap();
    let point = <IdentityPoint>::hash(Suite::Ro, &IDENTITY.parse().unwrap());
    let share = ClientShare::from_compressed(reply.share.as_bytes()).unwrap();
    let commitment = mpin::Commitment::from_compressed(reply.commitment.as_bytes()).unwrap();
    let context = share_proof_context(&open.names.authority_id, reply.key, wire::api::Suite::Ro);
    let proof = <ShareProof>::from_bytes(reply.proof.unwrap().as_bytes()).unwrap();
    proof
        .verify(
            &commitment,
            &[Statement::client_share(&point, &share)],
            &context,
        )
        .unwrap();

    let Event::ClientShare { request, identity } = issued.event else {
        panic!("{:?}", issued.event)
    };
    assert_eq!(
        (request.customer.as_str(), request.key.as_str()),
        ("acme", "k1")
    );
    assert_eq!(identity, open.keyring.log_key.tag(&point.to_compressed()));
    assert!(!format!("{request:?}").contains(IDENTITY));
}

#[test]
fn the_same_request_again_is_a_replay_and_a_new_one_gets_the_same_share() {
    let open = Open::new(World::new());
    let body = enrol(IDENTITY);
    let head = signed(
        &open.names,
        &open.key,
        Call::ClientShare,
        body.as_bytes(),
        NOW,
    );
    let share = |decision| match decision {
        Decision::Issue(issued) => ClientShareReply::parse(&issued.body).unwrap().share,
        other => panic!("{}", name(&other)),
    };
    let first = share(open.decide(Call::ClientShare, &head, &body));
    match open.decide(Call::ClientShare, &head, &body) {
        Decision::Refused(
            problem,
            Event::Refused {
                problem: logged,
                op,
                ..
            },
        ) => {
            assert_eq!(problem.kind(), ProblemType::Replayed);
            assert_eq!((logged.as_str(), op.as_str()), ("replayed", "client-share"));
        }
        other => panic!("{}", name(&other)),
    }
    // Only the first replay is logged.
    match open.decide(Call::ClientShare, &head, &body) {
        Decision::Unproven(problem) => assert_eq!(problem.kind(), ProblemType::Replayed),
        other => panic!("{}", name(&other)),
    }
    assert_eq!(first, share(open.ask(Call::ClientShare, &body)));
}

#[test]
fn what_is_not_signed_by_a_valid_key_is_counted_and_never_logged() {
    let mut world = World::new();
    let revoked = SigningKey::generate(Algorithm::Ed25519).unwrap();
    let future = SigningKey::generate(Algorithm::Ed25519).unwrap();
    let acme = "acme".parse().unwrap();
    let new = registration(&revoked, [Role::Enrol]);
    let keyid = new.keyid.clone();
    world.change(|state, key| {
        state
            .add_signing_key(key, &acme, new, timestamp(NOW))
            .unwrap()
    });
    world.change(|state, key| {
        state
            .revoke_signing_key(key, &keyid, timestamp(NOW))
            .unwrap()
    });
    let mut new = registration(&future, [Role::Enrol]);
    new.not_before = Some(timestamp(NOW + 100));
    world.change(|state, key| {
        state
            .add_signing_key(key, &acme, new, timestamp(NOW))
            .unwrap()
    });
    let open = Open::new(world);

    let body = enrol(IDENTITY);
    let stranger = SigningKey::generate(Algorithm::EcdsaP256Sha256).unwrap();
    for key in [&revoked, &future, &stranger] {
        let head = signed(&open.names, key, Call::ClientShare, body.as_bytes(), NOW);
        assert_eq!(
            open.unproven(Call::ClientShare, &head, &body),
            ProblemType::UnknownKey
        );
    }
    let head = signed(
        &open.names,
        &open.key,
        Call::ClientShare,
        body.as_bytes(),
        NOW,
    );
    let other = enrol(&IDENTITY.replace("ab", "cd"));
    assert_eq!(
        open.unproven(Call::ClientShare, &head, &other),
        ProblemType::BadSignature
    );
    let old = signed(
        &open.names,
        &open.key,
        Call::ClientShare,
        body.as_bytes(),
        NOW - 66,
    );
    assert_eq!(
        open.unproven(Call::ClientShare, &old, &body),
        ProblemType::Expired
    );
}

#[test]
fn a_suspended_customer_is_refused_a_share_and_is_told_why() {
    let mut world = World::new();
    let acme = "acme".parse().unwrap();
    world.change(|state, key| {
        state
            .set_status(key, &acme, CustomerStatus::Suspended)
            .unwrap()
    });
    let open = Open::new(world);
    let (kind, detail, event) = open.refusal(Call::ClientShare, &enrol(IDENTITY));
    assert_eq!(
        (kind, detail.as_str()),
        (ProblemType::Suspended, "this customer is suspended")
    );
    let Event::Refused {
        request, problem, ..
    } = event
    else {
        panic!("{event:?}")
    };
    assert_eq!(
        (request.customer.as_str(), problem.as_str()),
        ("acme", "suspended")
    );
    match open.ask(Call::Authority, "") {
        Decision::Introduce(caller) => {
            assert_eq!(caller.status, wire::api::CustomerStatus::Suspended);
            assert_eq!(caller.keys.len(), 1);
        }
        other => panic!("{}", name(&other)),
    }
}

#[test]
fn a_key_without_the_role_and_a_policy_without_the_operation_are_refused_by_name() {
    let mut world = World::new();
    let permit_only = SigningKey::generate(Algorithm::Ed25519).unwrap();
    let acme = "acme".parse().unwrap();
    let new = registration(&permit_only, [Role::Permit]);
    world.change(|state, key| {
        state
            .add_signing_key(key, &acme, new, timestamp(NOW))
            .unwrap()
    });
    let operations = [state::Operation::ClientShare].into();
    let policy = Policy {
        operations,
        ..Policy::default()
    };
    world.change(|state, key| state.set_policy(key, &acme, policy).unwrap());
    let mut open = Open::new(world);
    let (kind, detail, _) = open.refusal(Call::ServerShare, "{}");
    let expected = "the customer's policy does not allow server-share";
    assert_eq!(
        (kind, detail.as_str()),
        (ProblemType::NotPermitted, expected)
    );
    open.key = permit_only;
    let (kind, detail, _) = open.refusal(Call::ClientShare, &enrol(IDENTITY));
    let expected = "this signing key does not have the role enrol";
    assert_eq!(
        (kind, detail.as_str()),
        (ProblemType::NotPermitted, expected)
    );
}

#[test]
fn with_two_master_keys_a_request_must_name_one_that_is_there() {
    let mut world = World::new();
    world.rotate();
    let open = Open::new(world);
    let (kind, detail, _) = open.refusal(Call::ClientShare, &enrol(IDENTITY));
    let expected = "set `key` to one of the master keys k1, k2";
    assert_eq!(
        (kind, detail.as_str()),
        (ProblemType::KeyRequired, expected)
    );
    let (kind, detail, _) = open.refusal(
        Call::ClientShare,
        &format!(r#"{{"identity":"{IDENTITY}","key":"k3"}}"#),
    );
    let expected = "there is no master key k3; available keys: k1, k2";
    assert_eq!((kind, detail.as_str()), (ProblemType::KeyUnknown, expected));
    let body = format!(r#"{{"identity":"{IDENTITY}","key":"k2"}}"#);
    open.issued(Call::ClientShare, &body);
}

#[test]
fn whoever_revokes_is_told_whose_keys_get_round_it_with_suite_milagro() {
    let told = |suite| {
        let open = Open::new(World::of_suite(suite));
        let keyid = open.key.verifying_key().keyid();
        let caller = open.keyring.caller(&keyid).unwrap();
        caller.not_enforced_against()
    };
    assert_eq!(told(mpin::Suite::Ro), []);
    assert_eq!(told(mpin::Suite::Nu), []);
    let milagro = [wire::api::Role::Enrol, wire::api::Role::Ticket];
    assert_eq!(told(mpin::Suite::Milagro), milagro);
}

#[test]
fn a_reply_is_sealed_to_the_recipient_for_that_very_request() {
    let open = Open::new(World::new());
    let recipient = RecipientKey::derive(&[1; 32]);
    let body = format!(r#"{{"recipient":"{}"}}"#, recipient.public());
    let head = signed(
        &open.names,
        &open.key,
        Call::ServerShare,
        body.as_bytes(),
        NOW,
    );
    let Decision::Issue(issued) = open.decide(Call::ServerShare, &head, &body) else {
        panic!("refused")
    };
    let sealed = SealedReply::parse(&issued.body).unwrap();
    let arrived = Arrived {
        call: Call::ServerShare,
        head: &head,
        body: body.as_bytes(),
        now: NOW,
        moment: open.moment,
    };
    let credential = Credential::verify(&arrived, &open.names, &open.keyring).unwrap();
    let id = open.names.authority_id;
    let context = credential.context(id);
    let reply = ServerShareReply::parse(&sealed.open(&recipient, &context).unwrap()).unwrap();
    assert_eq!(reply.key.to_string(), "k1");
    let elsewhere = ReplyContext::of_signed(id, "\"@method\": POST");
    assert!(sealed.open(&recipient, &elsewhere).is_err());
}

#[test]
fn a_server_share_is_given_sealed_only_unless_the_policy_says_otherwise() {
    let mut world = World::new();
    let (kind, detail, _) = Open::new(World::new()).refusal(Call::ServerShare, "{}");
    let expected =
        "the customer's policy requires sealed replies for server-share: set `recipient`";
    assert_eq!(
        (kind, detail.as_str()),
        (ProblemType::RecipientRequired, expected)
    );
    let acme = "acme".parse().unwrap();
    let policy = Policy {
        require_sealed: [state::Operation::ClientShare].into(),
        ..Policy::default()
    };
    world.change(|state, key| state.set_policy(key, &acme, policy).unwrap());
    let open = Open::new(world);
    open.issued(Call::ServerShare, "{}");
    let (kind, _, _) = open.refusal(Call::ClientShare, &enrol(IDENTITY));
    assert_eq!(kind, ProblemType::RecipientRequired);
}

#[test]
fn a_recipient_that_everybody_could_open_for_is_refused() {
    let open = Open::new(World::new());
    let body = format!(r#"{{"recipient":"{}"}}"#, "00".repeat(32));
    let (kind, detail, _) = open.refusal(Call::ServerShare, &body);
    let expected =
        "field `recipient`: cannot seal to this key because it is a point of small order";
    assert_eq!((kind, detail.as_str()), (ProblemType::Malformed, expected));
}

#[test]
fn a_malformed_body_of_a_signed_request_is_refused_and_logged() {
    let open = Open::new(World::new());
    for body in [
        r#"{"identity":"zz"}"#,
        "{}",
        "not json",
        r#"{"identity":1}"#,
    ] {
        let (kind, detail, _) = open.refusal(Call::ClientShare, body);
        assert_eq!(kind, ProblemType::Malformed, "{body}");
        assert!(detail.starts_with("field `"), "{body}: {detail}");
    }
}

#[test]
fn a_flood_of_refused_requests_of_one_key_makes_few_entries() {
    let open = Open::new(World::new());
    let logged = (0..700).filter(|_| match open.ask(Call::ClientShare, "{}") {
        Decision::Refused(..) => true,
        Decision::Limited(problem) => {
            assert_eq!(problem.kind(), ProblemType::Malformed);
            false
        }
        other => panic!("{}", name(&other)),
    });
    assert_eq!(logged.count(), 600);
}

mod permits_asked;
mod rights;
mod tickets;

#[test]
fn a_customer_with_its_part_of_the_revocations_gets_no_more_and_others_have_room() {
    let mut open = Open::new(World::new());
    let revoke = format!(r#"{{"identity":"{IDENTITY}"}}"#);
    let fill = |open: &mut Open, customer: &str, number: u64| {
        let customer: state::CustomerId = customer.parse().unwrap();
        for n in 0..number {
            let mut identity = [0; 32];
            identity[..8].copy_from_slice(&n.to_be_bytes());
            let mut point = [0; 16];
            point[..8].copy_from_slice(&n.to_be_bytes());
            let revocation = state::Revocation {
                requested: None,
                from: 20_777,
                at: NOW,
                points: [point; 3],
            };
            let revocations = &mut open.keyring.revocations;
            let step = revocations.step(&customer, identity, Some(revocation));
            revocations.apply(&step);
        }
    };
    fill(&mut open, "flood", state::Revocations::MOST_EACH);
    assert_eq!(name(&open.ask(Call::Revoke, &revoke)), "a change");
    fill(&mut open, "acme", state::Revocations::MOST_EACH);
    let (kind, detail, _) = open.refusal(Call::Revoke, &revoke);
    assert_eq!(kind, ProblemType::Conflict);
    assert_eq!(
        detail,
        "customer acme has 50000 revocations, which is its current limit"
    );
    // An existing revocation can still be changed.
    let known = format!(r#"{{"identity":"{}"}}"#, "00".repeat(32));
    assert_eq!(name(&open.ask(Call::Revoke, &known)), "a change");
}

#[test]
fn who_asks_too_often_who_it_is_is_told_to_wait() {
    let open = Open::new(World::new());
    for _ in 0..1_000 {
        assert_eq!(name(&open.ask(Call::Authority, "")), "an introduction");
    }
    let Decision::Limited(problem) = open.ask(Call::Authority, "") else {
        panic!("expected to be limited");
    };
    assert_eq!(problem.kind(), ProblemType::RateLimited);
    let (kind, _, _) = open.refusal(Call::ClientShare, "{}");
    assert_eq!(
        kind,
        ProblemType::Malformed,
        "shares have an allowance of their own"
    );
}
