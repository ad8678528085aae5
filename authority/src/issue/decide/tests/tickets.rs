//! Tests decisions on tickets, with a real registry and real secrets.

use state::WebOrigin;
use wire::api::RecipientHex;
use wire::sealed::{RecipientKey, ReplyContext, SealedReply};
use wire::signature::Nonce;
use wire::ticket::{ConfirmationClaim, SCHEME, Thumbprint, Ticket, TicketDigest, TicketGrant};

use super::*;

/// An unlocked authority, a key with the role `ticket`, and a device with its own key.
struct TicketFixture {
    open: DecisionFixture,
    device: RecipientKey,
}

impl TicketFixture {
    fn new() -> Self {
        Self::with(CustomerPolicy {
            origins: ["https://app.example".parse::<WebOrigin>().unwrap()].into(),
            ..CustomerPolicy::default()
        })
    }

    fn with(policy: CustomerPolicy) -> Self {
        let mut fixture = StateFixture::new();
        let acme = "acme".parse().unwrap();
        let key = SigningKey::generate(SignatureAlgorithm::EcdsaP256Sha256).unwrap();
        let new = registration(&key, [SigningKeyRole::Ticket]);
        fixture.change_registry(|state, sealing| {
            state
                .add_signing_key(sealing, &acme, new, timestamp(NOW))
                .unwrap()
        });
        fixture.change_registry(|state, sealing| state.set_policy(sealing, &acme, policy).unwrap());
        let mut open = DecisionFixture::new(fixture);
        open.key = key;
        let device = RecipientKey::derive(&[1; 32]);
        Self { open, device }
    }

    fn ticket(&self) -> Ticket {
        Ticket {
            audience: self.open.names.authority_id,
            confirmation: ConfirmationClaim {
                jkt: Thumbprint::of(&self.device.public()),
            },
            expires: NOW + 300,
            issuer: "acme".to_owned(),
            id: Nonce::from_random([7; 16]),
            grant: TicketGrant::ClientShare,
            subject: IDENTITY.parse().unwrap(),
        }
    }

    fn sign(&self, ticket: &Ticket) -> String {
        ticket.sign(&self.open.key).unwrap()
    }

    fn body(&self) -> String {
        enrol_sealed(&self.device.public())
    }
}

fn enrol_sealed(recipient: &RecipientHex) -> String {
    format!(r#"{{"identity":"{IDENTITY}","recipient":"{recipient}"}}"#)
}

fn head(call: ApiCall, ticket: &str, more: &[(&'static str, &str)]) -> Parts {
    let mut request = hyper::Request::builder()
        .method(call.method())
        .uri(call.path())
        .header("authorization", format!("{SCHEME} {ticket}"))
        .header("content-type", "application/json");
    for (name, value) in more {
        request = request.header(*name, *value);
    }
    request.body(()).unwrap().into_parts().0
}

fn refused(decision: RequestDecision) -> (ProblemType, String) {
    match decision {
        RequestDecision::Refused(problem, AuditEvent::Refused { request, .. }) => {
            assert!(request.ticket.is_some());
            (problem.kind(), problem.detail().to_owned())
        }
        other => panic!("expected a logged refusal, got {}", name(&other)),
    }
}

#[test]
fn a_ticket_gives_its_share_encrypted_to_the_device_and_the_log_says_by_what() {
    let fixture = TicketFixture::new();
    let text = fixture.sign(&fixture.ticket());
    let body = fixture.body();
    let head = head(ApiCall::ClientShare, &text, &[]);
    let RequestDecision::Issue(issued) = fixture.open.decide(ApiCall::ClientShare, &head, &body)
    else {
        panic!("refused")
    };
    let digest = TicketDigest::of(&text, body.as_bytes());
    let context = ReplyContext::of_ticket(fixture.open.names.authority_id, &digest);
    let sealed = SealedReply::parse(&issued.body).unwrap();
    ClientShareReply::parse(&sealed.open(&fixture.device, &context).unwrap()).unwrap();
    let elsewhere = TicketDigest::of(&text, b"{}");
    let elsewhere = ReplyContext::of_ticket(fixture.open.names.authority_id, &elsewhere);
    assert!(sealed.open(&fixture.device, &elsewhere).is_err());

    let AuditEvent::ClientShare { request, .. } = issued.event else {
        panic!("{:?}", issued.event)
    };
    assert_eq!(request.nonce, fixture.ticket().id.as_str());
    assert_eq!(request.expires, NOW + 300);
    let tag = fixture.open.keyring.log_key.ticket_tag(digest.as_bytes());
    assert_eq!(request.ticket, Some(tag));
    let logged = format!("{request:?}");
    assert!(!logged.contains(&hex::encode(digest.as_bytes())) && !logged.contains(IDENTITY));
}

#[test]
fn a_ticket_is_used_up_by_one_request_which_may_come_again() {
    let fixture = TicketFixture::new();
    let text = fixture.sign(&fixture.ticket());
    let head = head(ApiCall::ClientShare, &text, &[]);
    let body = fixture.body();
    for _ in 0..2 {
        let decision = fixture.open.decide(ApiCall::ClientShare, &head, &body);
        assert!(
            matches!(decision, RequestDecision::Issue(_)),
            "{}",
            name(&decision)
        );
    }
    let other = body.replace('}', r#","key":"k1"}"#);
    let again = refused(fixture.open.decide(ApiCall::ClientShare, &head, &other));
    let expected =
        "the ticket BwcHBwcHBwcHBwcHBwcHBw was already used for another request, or too many times";
    assert_eq!(again, (ProblemType::Replayed, expected.to_owned()));
    // Signing again with ECDSA gives a different text, but the same ticket id.
    let resigned = head_of(&fixture.sign(&fixture.ticket()));
    let kind = fixture
        .open
        .unproven(ApiCall::ClientShare, &resigned, &body);
    assert_eq!(kind, ProblemType::Replayed);
}

fn head_of(ticket: &str) -> Parts {
    head(ApiCall::ClientShare, ticket, &[])
}

#[test]
fn what_a_ticket_is_not_for_is_refused() {
    let refusal = |change: &dyn Fn(&mut Ticket), call, body: &dyn Fn(&TicketFixture) -> String| {
        let fixture = TicketFixture::new();
        let mut ticket = fixture.ticket();
        change(&mut ticket);
        let head = head(call, &fixture.sign(&ticket), &[]);
        refused(fixture.open.decide(call, &head, &body(&fixture)))
    };
    let same = |_: &mut Ticket| {};
    let stranger = RecipientKey::derive(&[2; 32]).public();
    let (kind, detail) = refusal(&same, ApiCall::ClientShare, &|_| enrol_sealed(&stranger));
    assert_eq!(kind, ProblemType::NotPermitted);
    assert_eq!(detail, "the ticket is for a key other than `recipient`");
    let (kind, _) = refusal(&same, ApiCall::ClientShare, &|_| enrol(IDENTITY));
    assert_eq!(kind, ProblemType::RecipientRequired);
    let (kind, detail) = refusal(&same, ApiCall::ClientShare, &|fixture| {
        fixture.body().replace("abab", "acac")
    });
    assert_eq!(kind, ProblemType::NotPermitted);
    assert!(
        detail.contains("only for the identity that it names"),
        "{detail}"
    );
    let for_permits = |ticket: &mut Ticket| {
        let last = "2026-11-20".parse().unwrap();
        ticket.grant = TicketGrant::TimePermit { last };
    };
    let (kind, detail) = refusal(&for_permits, ApiCall::ClientShare, &TicketFixture::body);
    assert_eq!(kind, ProblemType::NotPermitted);
    assert_eq!(detail, "the ticket is for time-permit");
    let two = |fixture: &TicketFixture| {
        let recipient = fixture.device.public();
        permits(2, "2026-11-20", 1).replace('}', &format!(",\"recipient\":\"{recipient}\"}}"))
    };
    let (kind, _) = refusal(&for_permits, ApiCall::TimePermits, &two);
    assert_eq!(kind, ProblemType::NotPermitted);
    // Tomorrow's permit, which the policy allows but the ticket does not.
    let tomorrow = |fixture: &TicketFixture| {
        let recipient = fixture.device.public();
        format!(
            r#"{{"identities":["{IDENTITY}"],"from":"2026-11-20","days":2,"recipient":"{recipient}"}}"#
        )
    };
    let (kind, detail) = refusal(&for_permits, ApiCall::TimePermits, &tomorrow);
    assert_eq!(kind, ProblemType::NotPermitted);
    assert_eq!(detail, "the ticket is for permits until 2026-11-20");
}

#[test]
fn a_key_without_the_role_makes_no_tickets_and_a_ticket_signs_no_request() {
    let fixture = TicketFixture::new();
    let text = fixture.sign(&fixture.ticket());
    let mut enrolling = TicketFixture::new();
    let ticket = Ticket {
        audience: enrolling.open.names.authority_id,
        ..fixture.ticket()
    };
    let detail = "this signing key does not have the role enrol";
    let (kind, message, _) = enrolling
        .open
        .refusal(ApiCall::ClientShare, &enrol(IDENTITY));
    assert_eq!(
        (kind, message.as_str()),
        (ProblemType::NotPermitted, detail)
    );

    let (keyring, names, key, directory) = StateFixture::new().into_keyring();
    enrolling.open = DecisionFixture {
        keyring,
        names,
        key,
        memory: DecisionState::default(),
        moment: Instant::now(),
        _directory: directory,
    };
    let ticket = Ticket {
        audience: enrolling.open.names.authority_id,
        ..ticket
    };
    let head = head_of(&enrolling.sign(&ticket));
    let body = enrolling.body();
    let (kind, detail) = refused(enrolling.open.decide(ApiCall::ClientShare, &head, &body));
    assert_eq!(kind, ProblemType::NotPermitted);
    assert_eq!(detail, "this signing key does not have the role ticket");
    // The first ticket is also for a different D-TA.
    let kind = enrolling
        .open
        .unproven(ApiCall::ClientShare, &head_of(&text), &body);
    assert_eq!(kind, ProblemType::WrongAuthority);
}

#[test]
fn a_server_share_is_not_for_tickets() {
    let fixture = TicketFixture::new();
    let head = head(ApiCall::ServerShare, &fixture.sign(&fixture.ticket()), &[]);
    let kind = fixture
        .open
        .unproven(ApiCall::ServerShare, &head, &fixture.body());
    assert_eq!(kind, ProblemType::Unsigned);
}

#[test]
fn a_ticket_of_another_customer_s_name_is_of_an_unknown_key() {
    let fixture = TicketFixture::new();
    let ticket = Ticket {
        issuer: "zeta".to_owned(),
        ..fixture.ticket()
    };
    let head = head_of(&fixture.sign(&ticket));
    let kind = fixture
        .open
        .unproven(ApiCall::ClientShare, &head, &fixture.body());
    assert_eq!(kind, ProblemType::UnknownKey);
}

#[test]
fn a_page_redeems_a_ticket_from_an_origin_of_its_customer_only() {
    for (origins, allowed) in [
        (&["https://app.example"][..], true),
        (&["https://evil.example"], false),
        (&["https://app.example", "https://evil.example"], false),
        (&["null"], false),
    ] {
        let fixture = TicketFixture::new();
        let fields: Vec<_> = origins.iter().map(|origin| ("origin", *origin)).collect();
        let head = head(
            ApiCall::ClientShare,
            &fixture.sign(&fixture.ticket()),
            &fields,
        );
        let decision = fixture
            .open
            .decide(ApiCall::ClientShare, &head, &fixture.body());
        if allowed {
            assert!(
                matches!(decision, RequestDecision::Issue(_)),
                "{}",
                name(&decision)
            );
        } else {
            let (kind, detail) = refused(decision);
            assert_eq!(kind, ProblemType::NotPermitted, "{origins:?}");
            assert_eq!(
                detail,
                "the customer has not registered this origin for tickets"
            );
        }
    }
}

#[test]
fn an_attacker_without_the_devices_key_cannot_spend_its_ticket() {
    let fixture = TicketFixture::new();
    let head = head_of(&fixture.sign(&fixture.ticket()));
    let attacker = enrol_sealed(&RecipientKey::derive(&[2; 32]).public());

    refused(fixture.open.decide(ApiCall::ClientShare, &head, &attacker));
    assert_eq!(
        name(
            &fixture
                .open
                .decide(ApiCall::ClientShare, &head, &fixture.body())
        ),
        "a share"
    );
}
