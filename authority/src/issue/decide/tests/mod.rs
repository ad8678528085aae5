//! Tests decisions on single requests, with a real registry and real secrets.
use std::time::Duration;

use audit::AuditEvent;
use mpin::{ClientShare, IdentityPoint, ShareProof, ShareStatement, Suite};
use state::{CustomerPolicy, CustomerStatus, PermitWindow, PolicyRateLimit, SigningKeyRole};
use wire::ProblemType;
use wire::api::{ClientShareReply, PermitChunk, ServerShareReply, share_proof_context};
use wire::keys::{SignatureAlgorithm, SigningKey};
use wire::sealed::{RecipientKey, ReplyContext, SealedReply};

use super::*;
use crate::testing::{NOW, StateFixture, registration, signed_request, timestamp};

const IDENTITY: &str = "abababababababababababababababababababababababababababababababab";

/// An unlocked authority, and a customer that calls it.
struct DecisionFixture {
    keyring: UnlockedKeyring,
    names: AuthorityNames,
    key: SigningKey,
    memory: DecisionState,
    moment: Instant,
    _directory: tempfile::TempDir,
}

impl DecisionFixture {
    fn new(fixture: StateFixture) -> Self {
        let (keyring, names, key, directory) = fixture.into_keyring();
        Self {
            keyring,
            names,
            key,
            memory: DecisionState::default(),
            moment: Instant::now(),
            _directory: directory,
        }
    }

    fn ask(&self, call: ApiCall, body: &str) -> RequestDecision {
        let head = signed_request(&self.names, &self.key, call, body.as_bytes(), NOW);
        self.decide(call, &head, body)
    }

    fn decide(&self, call: ApiCall, head: &Parts, body: &str) -> RequestDecision {
        let incoming = IncomingRequest {
            call,
            head,
            body: body.as_bytes(),
            now: NOW,
            received_at: self.moment,
        };
        decide(&incoming, &self.names, &self.keyring, &self.memory).decision
    }

    fn refusal(&self, call: ApiCall, body: &str) -> (ProblemType, String, AuditEvent) {
        match self.ask(call, body) {
            RequestDecision::Refused(problem, event) => {
                (problem.kind(), problem.detail().to_owned(), event)
            }
            other => panic!("expected a logged refusal, got {}", name(&other)),
        }
    }

    fn unproven(&self, call: ApiCall, head: &Parts, body: &str) -> ProblemType {
        match self.decide(call, head, body) {
            RequestDecision::Unauthenticated(problem) => problem.kind(),
            other => panic!("expected a counted refusal, got {}", name(&other)),
        }
    }

    fn issued(&self, call: ApiCall, body: &str) -> IssuedReply {
        match self.ask(call, body) {
            RequestDecision::Issue(issued) => issued,
            RequestDecision::Permits(order) => order.compute_chunk(0, &self.keyring, NOW).unwrap(),
            other => panic!("expected a share, got {}", name(&other)),
        }
    }
}

fn name(decision: &RequestDecision) -> String {
    match decision {
        RequestDecision::Unauthenticated(problem) | RequestDecision::Failed(problem) => {
            problem.to_string()
        }
        RequestDecision::Refused(problem, _) => format!("a logged refusal, {problem}"),
        RequestDecision::Limited(problem) => format!("a counted refusal, {problem}"),
        RequestDecision::Issue(_) => "a share".to_owned(),
        RequestDecision::Answer(_) => "an answer".to_owned(),
        RequestDecision::ChangeRevocations(_) | RequestDecision::Split(_) => "a change".to_owned(),
        RequestDecision::Permits(_) => "permits".to_owned(),
        RequestDecision::DescribeAuthority | RequestDecision::DescribeCustomer(_) => {
            "an introduction".to_owned()
        }
        RequestDecision::ReadLog(_) => "a reading".to_owned(),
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
    let open = DecisionFixture::new(StateFixture::new());
    let body = format!(r#"{{"identity":"{IDENTITY}","proof":true}}"#);
    let issued = open.issued(ApiCall::ClientShare, &body);
    let reply = ClientShareReply::parse(&issued.body).unwrap();
    let point = <IdentityPoint>::hash(Suite::Ro, &IDENTITY.parse().unwrap());
    let share = ClientShare::from_compressed(reply.share.as_bytes()).unwrap();
    let commitment = mpin::Commitment::from_compressed(reply.commitment.as_bytes()).unwrap();
    let context = share_proof_context(&open.names.authority_id, reply.key, wire::api::Suite::Ro);
    let proof = <ShareProof>::from_bytes(reply.proof.unwrap().as_bytes()).unwrap();
    proof
        .verify(
            &commitment,
            &[ShareStatement::client_share(&point, &share)],
            &context,
        )
        .unwrap();

    let AuditEvent::ClientShare { request, identity } = issued.event else {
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
    let open = DecisionFixture::new(StateFixture::new());
    let body = enrol(IDENTITY);
    let head = signed_request(
        &open.names,
        &open.key,
        ApiCall::ClientShare,
        body.as_bytes(),
        NOW,
    );
    let share = |decision| match decision {
        RequestDecision::Issue(issued) => ClientShareReply::parse(&issued.body).unwrap().share,
        other => panic!("{}", name(&other)),
    };
    let first = share(open.decide(ApiCall::ClientShare, &head, &body));
    match open.decide(ApiCall::ClientShare, &head, &body) {
        RequestDecision::Refused(
            problem,
            AuditEvent::Refused {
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
    match open.decide(ApiCall::ClientShare, &head, &body) {
        RequestDecision::Unauthenticated(problem) => {
            assert_eq!(problem.kind(), ProblemType::Replayed)
        }
        other => panic!("{}", name(&other)),
    }
    assert_eq!(first, share(open.ask(ApiCall::ClientShare, &body)));
}

#[test]
fn what_is_not_signed_by_a_valid_key_is_counted_and_never_logged() {
    let mut fixture = StateFixture::new();
    let revoked = SigningKey::generate(SignatureAlgorithm::Ed25519).unwrap();
    let future = SigningKey::generate(SignatureAlgorithm::Ed25519).unwrap();
    let acme = "acme".parse().unwrap();
    let new = registration(&revoked, [SigningKeyRole::Enrol]);
    let keyid = new.keyid.clone();
    fixture.change_registry(|state, key| {
        state
            .add_signing_key(key, &acme, new, timestamp(NOW))
            .unwrap()
    });
    fixture.change_registry(|state, key| {
        state
            .revoke_signing_key(key, &keyid, timestamp(NOW))
            .unwrap()
    });
    let mut new = registration(&future, [SigningKeyRole::Enrol]);
    new.not_before = Some(timestamp(NOW + 100));
    fixture.change_registry(|state, key| {
        state
            .add_signing_key(key, &acme, new, timestamp(NOW))
            .unwrap()
    });
    let open = DecisionFixture::new(fixture);

    let body = enrol(IDENTITY);
    let stranger = SigningKey::generate(SignatureAlgorithm::EcdsaP256Sha256).unwrap();
    for key in [&revoked, &future, &stranger] {
        let head = signed_request(&open.names, key, ApiCall::ClientShare, body.as_bytes(), NOW);
        assert_eq!(
            open.unproven(ApiCall::ClientShare, &head, &body),
            ProblemType::UnknownKey
        );
    }
    let head = signed_request(
        &open.names,
        &open.key,
        ApiCall::ClientShare,
        body.as_bytes(),
        NOW,
    );
    let other = enrol(&IDENTITY.replace("ab", "cd"));
    assert_eq!(
        open.unproven(ApiCall::ClientShare, &head, &other),
        ProblemType::BadSignature
    );
    let old = signed_request(
        &open.names,
        &open.key,
        ApiCall::ClientShare,
        body.as_bytes(),
        NOW - 66,
    );
    assert_eq!(
        open.unproven(ApiCall::ClientShare, &old, &body),
        ProblemType::Expired
    );
}

#[test]
fn a_suspended_customer_is_refused_a_share_and_is_told_why() {
    let mut fixture = StateFixture::new();
    let acme = "acme".parse().unwrap();
    fixture.change_registry(|state, key| {
        state
            .set_status(key, &acme, CustomerStatus::Suspended)
            .unwrap()
    });
    let open = DecisionFixture::new(fixture);
    let (kind, detail, event) = open.refusal(ApiCall::ClientShare, &enrol(IDENTITY));
    assert_eq!(
        (kind, detail.as_str()),
        (ProblemType::Suspended, "this customer is suspended")
    );
    let AuditEvent::Refused {
        request, problem, ..
    } = event
    else {
        panic!("{event:?}")
    };
    assert_eq!(
        (request.customer.as_str(), problem.as_str()),
        ("acme", "suspended")
    );
    match open.ask(ApiCall::Authority, "") {
        RequestDecision::DescribeCustomer(caller) => {
            assert_eq!(caller.status, wire::api::CustomerStatus::Suspended);
            assert_eq!(caller.keys.len(), 1);
        }
        other => panic!("{}", name(&other)),
    }
}

#[test]
fn a_key_without_the_role_and_a_policy_without_the_operation_are_refused_by_name() {
    let mut fixture = StateFixture::new();
    let permit_only = SigningKey::generate(SignatureAlgorithm::Ed25519).unwrap();
    let acme = "acme".parse().unwrap();
    let new = registration(&permit_only, [SigningKeyRole::Permit]);
    fixture.change_registry(|state, key| {
        state
            .add_signing_key(key, &acme, new, timestamp(NOW))
            .unwrap()
    });
    let operations = [state::PolicyOperation::ClientShare].into();
    let policy = CustomerPolicy {
        operations,
        ..CustomerPolicy::default()
    };
    fixture.change_registry(|state, key| state.set_policy(key, &acme, policy).unwrap());
    let mut open = DecisionFixture::new(fixture);
    let (kind, detail, _) = open.refusal(ApiCall::ServerShare, "{}");
    let expected = "the customer's policy does not allow server-share";
    assert_eq!(
        (kind, detail.as_str()),
        (ProblemType::NotPermitted, expected)
    );
    open.key = permit_only;
    let (kind, detail, _) = open.refusal(ApiCall::ClientShare, &enrol(IDENTITY));
    let expected = "this signing key does not have the role enrol";
    assert_eq!(
        (kind, detail.as_str()),
        (ProblemType::NotPermitted, expected)
    );
}

#[test]
fn with_two_master_keys_a_request_must_name_one_that_is_there() {
    let mut fixture = StateFixture::new();
    fixture.rotate();
    let open = DecisionFixture::new(fixture);
    let (kind, detail, _) = open.refusal(ApiCall::ClientShare, &enrol(IDENTITY));
    let expected = "set `key` to one of the master keys k1, k2";
    assert_eq!(
        (kind, detail.as_str()),
        (ProblemType::KeyRequired, expected)
    );
    let (kind, detail, _) = open.refusal(
        ApiCall::ClientShare,
        &format!(r#"{{"identity":"{IDENTITY}","key":"k3"}}"#),
    );
    let expected = "there is no master key k3; available keys: k1, k2";
    assert_eq!((kind, detail.as_str()), (ProblemType::KeyUnknown, expected));
    let body = format!(r#"{{"identity":"{IDENTITY}","key":"k2"}}"#);
    open.issued(ApiCall::ClientShare, &body);
}

#[test]
fn whoever_revokes_is_told_whose_keys_get_round_it_with_suite_milagro() {
    let told = |suite| {
        let open = DecisionFixture::new(StateFixture::with_suite(suite));
        let keyid = open.key.verifying_key().keyid();
        let caller = open.keyring.caller(&keyid).unwrap();
        caller.not_enforced_against()
    };
    assert_eq!(told(mpin::Suite::Ro), []);
    assert_eq!(told(mpin::Suite::Nu), []);
    let milagro = [wire::api::KeyRole::Enrol, wire::api::KeyRole::Ticket];
    assert_eq!(told(mpin::Suite::Milagro), milagro);
}

#[test]
fn a_reply_is_encrypted_to_the_recipient_for_that_very_request() {
    let open = DecisionFixture::new(StateFixture::new());
    let recipient = RecipientKey::derive(&[1; 32]);
    let body = format!(r#"{{"recipient":"{}"}}"#, recipient.public());
    let head = signed_request(
        &open.names,
        &open.key,
        ApiCall::ServerShare,
        body.as_bytes(),
        NOW,
    );
    let RequestDecision::Issue(issued) = open.decide(ApiCall::ServerShare, &head, &body) else {
        panic!("refused")
    };
    let sealed = SealedReply::parse(&issued.body).unwrap();
    let incoming = IncomingRequest {
        call: ApiCall::ServerShare,
        head: &head,
        body: body.as_bytes(),
        now: NOW,
        received_at: open.moment,
    };
    let credential = VerifiedCredential::verify(&incoming, &open.names, &open.keyring).unwrap();
    let id = open.names.authority_id;
    let context = credential.context(id);
    let reply = ServerShareReply::parse(&sealed.open(&recipient, &context).unwrap()).unwrap();
    assert_eq!(reply.key.to_string(), "k1");
    let elsewhere = ReplyContext::of_signed(id, "\"@method\": POST");
    assert!(sealed.open(&recipient, &elsewhere).is_err());
}

#[test]
fn a_server_share_is_given_sealed_only_unless_the_policy_says_otherwise() {
    let mut fixture = StateFixture::new();
    let (kind, detail, _) =
        DecisionFixture::new(StateFixture::new()).refusal(ApiCall::ServerShare, "{}");
    let expected =
        "the customer's policy requires encrypted replies for server-share: set `recipient`";
    assert_eq!(
        (kind, detail.as_str()),
        (ProblemType::RecipientRequired, expected)
    );
    let acme = "acme".parse().unwrap();
    let policy = CustomerPolicy {
        require_sealed: [state::PolicyOperation::ClientShare].into(),
        ..CustomerPolicy::default()
    };
    fixture.change_registry(|state, key| state.set_policy(key, &acme, policy).unwrap());
    let open = DecisionFixture::new(fixture);
    open.issued(ApiCall::ServerShare, "{}");
    let (kind, _, _) = open.refusal(ApiCall::ClientShare, &enrol(IDENTITY));
    assert_eq!(kind, ProblemType::RecipientRequired);
}

#[test]
fn a_recipient_that_everybody_could_open_for_is_refused() {
    let open = DecisionFixture::new(StateFixture::new());
    let body = format!(r#"{{"recipient":"{}"}}"#, "00".repeat(32));
    let (kind, detail, _) = open.refusal(ApiCall::ServerShare, &body);
    let expected =
        "field `recipient`: cannot encrypt to this key because it is a point of small order";
    assert_eq!((kind, detail.as_str()), (ProblemType::Malformed, expected));
}

#[test]
fn a_malformed_body_of_a_signed_request_is_refused_and_logged() {
    let open = DecisionFixture::new(StateFixture::new());
    for body in [
        r#"{"identity":"zz"}"#,
        "{}",
        "not json",
        r#"{"identity":1}"#,
    ] {
        let (kind, detail, _) = open.refusal(ApiCall::ClientShare, body);
        assert_eq!(kind, ProblemType::Malformed, "{body}");
        assert!(detail.starts_with("field `"), "{body}: {detail}");
    }
}

#[test]
fn a_flood_of_refused_requests_of_one_key_makes_few_entries() {
    let open = DecisionFixture::new(StateFixture::new());
    let logged = (0..700).filter(|_| match open.ask(ApiCall::ClientShare, "{}") {
        RequestDecision::Refused(..) => true,
        RequestDecision::Limited(problem) => {
            assert_eq!(problem.kind(), ProblemType::Malformed);
            false
        }
        other => panic!("{}", name(&other)),
    });
    assert_eq!(logged.count(), 600);
}

mod authorisation;
mod tickets;
mod time_permits;

#[test]
fn a_customer_with_its_quota_of_revocations_gets_no_more_and_others_have_room() {
    let mut open = DecisionFixture::new(StateFixture::new());
    let revoke = format!(r#"{{"identity":"{IDENTITY}"}}"#);
    let fill = |open: &mut DecisionFixture, customer: &str, number: u64| {
        let customer: state::CustomerId = customer.parse().unwrap();
        for n in 0..number {
            let mut identity = [0; 32];
            identity[..8].copy_from_slice(&n.to_be_bytes());
            let mut point = [0; 16];
            point[..8].copy_from_slice(&n.to_be_bytes());
            let revocation = state::RevocationRecord {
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
    fill(&mut open, "flood", state::RevocationSet::MAX_PER_CUSTOMER);
    assert_eq!(name(&open.ask(ApiCall::Revoke, &revoke)), "a change");
    fill(&mut open, "acme", state::RevocationSet::MAX_PER_CUSTOMER);
    let (kind, detail, _) = open.refusal(ApiCall::Revoke, &revoke);
    assert_eq!(kind, ProblemType::Conflict);
    assert_eq!(
        detail,
        "customer acme has 50000 revocations, which is its current limit"
    );
    // An existing revocation can still be changed.
    let known = format!(r#"{{"identity":"{}"}}"#, "00".repeat(32));
    assert_eq!(name(&open.ask(ApiCall::Revoke, &known)), "a change");
}

#[test]
fn who_asks_too_often_who_it_is_is_told_to_wait() {
    let open = DecisionFixture::new(StateFixture::new());
    for _ in 0..1_000 {
        assert_eq!(name(&open.ask(ApiCall::Authority, "")), "an introduction");
    }
    let RequestDecision::Limited(problem) = open.ask(ApiCall::Authority, "") else {
        panic!("expected to be limited");
    };
    assert_eq!(problem.kind(), ProblemType::RateLimited);
    let (kind, _, _) = open.refusal(ApiCall::ClientShare, "{}");
    assert_eq!(
        kind,
        ProblemType::Malformed,
        "shares have an allowance of their own"
    );
}
