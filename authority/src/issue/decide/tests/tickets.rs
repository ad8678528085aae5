//! Tests decisions on tickets, with a real registry and real secrets.

use state::WebOrigin;
use wire::api::RecipientHex;
use wire::sealed::{RecipientKey, ReplyContext, SealedReply};
use wire::signature::Nonce;
use wire::ticket::{Confirmation, Grant, SCHEME, Thumbprint, Ticket, TicketDigest};

use super::*;

/// An unlocked authority, a key with the role `ticket`, and a device with its own key.
struct Room {
    open: Open,
    device: RecipientKey,
}

impl Room {
    fn new() -> Self {
        Self::with(Policy {
            origins: ["https://app.example".parse::<WebOrigin>().unwrap()].into(),
            ..Policy::default()
        })
    }

    fn with(policy: Policy) -> Self {
        let mut world = World::new();
        let acme = "acme".parse().unwrap();
        let key = SigningKey::generate(Algorithm::EcdsaP256Sha256).unwrap();
        let new = registration(&key, [Role::Ticket]);
        world.change(|state, sealing| {
            state
                .add_signing_key(sealing, &acme, new, timestamp(NOW))
                .unwrap()
        });
        world.change(|state, sealing| state.set_policy(sealing, &acme, policy).unwrap());
        let mut open = Open::new(world);
        open.key = key;
        let device = RecipientKey::derive(&[1; 32]);
        Self { open, device }
    }

    fn ticket(&self) -> Ticket {
        Ticket {
            audience: self.open.names.authority_id,
            confirmation: Confirmation {
                jkt: Thumbprint::of(&self.device.public()),
            },
            expires: NOW + 300,
            issuer: "acme".to_owned(),
            id: Nonce::from_random([7; 16]),
            grant: Grant::ClientShare,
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

fn head(call: Call, ticket: &str, more: &[(&'static str, &str)]) -> Parts {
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

fn refused(decision: Decision) -> (ProblemType, String) {
    match decision {
        Decision::Refused(problem, Event::Refused { request, .. }) => {
            assert!(request.ticket.is_some());
            (problem.kind(), problem.detail().to_owned())
        }
        other => panic!("expected a logged refusal, got {}", name(&other)),
    }
}

#[test]
fn a_ticket_gives_its_share_sealed_to_the_device_and_the_log_says_by_what() {
    let room = Room::new();
    let text = room.sign(&room.ticket());
    let body = room.body();
    let head = head(Call::ClientShare, &text, &[]);
    let Decision::Issue(issued) = room.open.decide(Call::ClientShare, &head, &body) else {
        panic!("refused")
    };
    let digest = TicketDigest::of(&text, body.as_bytes());
    let context = ReplyContext::of_ticket(room.open.names.authority_id, &digest);
    let sealed = SealedReply::parse(&issued.body).unwrap();
    ClientShareReply::parse(&sealed.open(&room.device, &context).unwrap()).unwrap();
    let elsewhere = TicketDigest::of(&text, b"{}");
    let elsewhere = ReplyContext::of_ticket(room.open.names.authority_id, &elsewhere);
    assert!(sealed.open(&room.device, &elsewhere).is_err());

    let Event::ClientShare { request, .. } = issued.event else {
        panic!("{:?}", issued.event)
    };
    assert_eq!(request.nonce, room.ticket().id.as_str());
    assert_eq!(request.expires, NOW + 300);
    let tag = room.open.keyring.log_key.ticket_tag(digest.as_bytes());
    assert_eq!(request.ticket, Some(tag));
    let logged = format!("{request:?}");
    assert!(!logged.contains(&hex::encode(digest.as_bytes())) && !logged.contains(IDENTITY));
}

#[test]
fn a_ticket_is_used_up_by_one_request_which_may_come_again() {
    let room = Room::new();
    let text = room.sign(&room.ticket());
    let head = head(Call::ClientShare, &text, &[]);
    let body = room.body();
    for _ in 0..2 {
        let decision = room.open.decide(Call::ClientShare, &head, &body);
        assert!(
            matches!(decision, Decision::Issue(_)),
            "{}",
            name(&decision)
        );
    }
    let other = body.replace('}', r#","key":"k1"}"#);
    let again = refused(room.open.decide(Call::ClientShare, &head, &other));
    let expected =
        "the ticket BwcHBwcHBwcHBwcHBwcHBw was already used for another request, or too many times";
    assert_eq!(again, (ProblemType::Replayed, expected.to_owned()));
    // Signing again with ECDSA gives a different text, but the same ticket id.
    let resigned = head_of(&room.sign(&room.ticket()));
    let kind = room.open.unproven(Call::ClientShare, &resigned, &body);
    assert_eq!(kind, ProblemType::Replayed);
}

fn head_of(ticket: &str) -> Parts {
    head(Call::ClientShare, ticket, &[])
}

#[test]
fn what_a_ticket_is_not_for_is_refused() {
    let refusal = |change: &dyn Fn(&mut Ticket), call, body: &dyn Fn(&Room) -> String| {
        let room = Room::new();
        let mut ticket = room.ticket();
        change(&mut ticket);
        let head = head(call, &room.sign(&ticket), &[]);
        refused(room.open.decide(call, &head, &body(&room)))
    };
    let same = |_: &mut Ticket| {};
    let stranger = RecipientKey::derive(&[2; 32]).public();
    let (kind, detail) = refusal(&same, Call::ClientShare, &|_| enrol_sealed(&stranger));
    assert_eq!(kind, ProblemType::NotPermitted);
    assert_eq!(detail, "the ticket is for a key other than `recipient`");
    let (kind, _) = refusal(&same, Call::ClientShare, &|_| enrol(IDENTITY));
    assert_eq!(kind, ProblemType::RecipientRequired);
    let (kind, detail) = refusal(&same, Call::ClientShare, &|room| {
        room.body().replace("abab", "acac")
    });
    assert_eq!(kind, ProblemType::NotPermitted);
    assert!(
        detail.contains("only for the identity that it names"),
        "{detail}"
    );
    let for_permits = |ticket: &mut Ticket| {
        let last = "2026-11-20".parse().unwrap();
        ticket.grant = Grant::TimePermit { last };
    };
    let (kind, detail) = refusal(&for_permits, Call::ClientShare, &Room::body);
    assert_eq!(kind, ProblemType::NotPermitted);
    assert_eq!(detail, "the ticket is for time-permit");
    let two = |room: &Room| {
        let recipient = room.device.public();
        permits(2, "2026-11-20", 1).replace('}', &format!(",\"recipient\":\"{recipient}\"}}"))
    };
    let (kind, _) = refusal(&for_permits, Call::TimePermits, &two);
    assert_eq!(kind, ProblemType::NotPermitted);
    // Tomorrow's permit, which the policy allows but the ticket does not.
    let tomorrow = |room: &Room| {
        let recipient = room.device.public();
        format!(
            r#"{{"identities":["{IDENTITY}"],"from":"2026-11-20","days":2,"recipient":"{recipient}"}}"#
        )
    };
    let (kind, detail) = refusal(&for_permits, Call::TimePermits, &tomorrow);
    assert_eq!(kind, ProblemType::NotPermitted);
    assert_eq!(detail, "the ticket is for permits until 2026-11-20");
}

#[test]
fn a_key_without_the_role_makes_no_tickets_and_a_ticket_signs_no_request() {
    let room = Room::new();
    let text = room.sign(&room.ticket());
    let mut enrolling = Room::new();
    let ticket = Ticket {
        audience: enrolling.open.names.authority_id,
        ..room.ticket()
    };
    let detail = "this signing key does not have the role enrol";
    let (kind, said, _) = enrolling.open.refusal(Call::ClientShare, &enrol(IDENTITY));
    assert_eq!((kind, said.as_str()), (ProblemType::NotPermitted, detail));

    let (keyring, names, key, directory) = World::new().into_keyring();
    enrolling.open = Open {
        keyring,
        names,
        key,
        memory: Memory::default(),
        moment: Instant::now(),
        _directory: directory,
    };
    let ticket = Ticket {
        audience: enrolling.open.names.authority_id,
        ..ticket
    };
    let head = head_of(&enrolling.sign(&ticket));
    let body = enrolling.body();
    let (kind, detail) = refused(enrolling.open.decide(Call::ClientShare, &head, &body));
    assert_eq!(kind, ProblemType::NotPermitted);
    assert_eq!(detail, "this signing key does not have the role ticket");
    // The first ticket is also for a different D-TA.
    let kind = enrolling
        .open
        .unproven(Call::ClientShare, &head_of(&text), &body);
    assert_eq!(kind, ProblemType::WrongAuthority);
}

#[test]
fn a_server_share_is_not_for_tickets() {
    let room = Room::new();
    let head = head(Call::ServerShare, &room.sign(&room.ticket()), &[]);
    let kind = room.open.unproven(Call::ServerShare, &head, &room.body());
    assert_eq!(kind, ProblemType::Unsigned);
}

#[test]
fn a_ticket_of_another_customer_s_name_is_of_an_unknown_key() {
    let room = Room::new();
    let ticket = Ticket {
        issuer: "zeta".to_owned(),
        ..room.ticket()
    };
    let head = head_of(&room.sign(&ticket));
    let kind = room.open.unproven(Call::ClientShare, &head, &room.body());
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
        let room = Room::new();
        let fields: Vec<_> = origins.iter().map(|origin| ("origin", *origin)).collect();
        let head = head(Call::ClientShare, &room.sign(&room.ticket()), &fields);
        let decision = room.open.decide(Call::ClientShare, &head, &room.body());
        if allowed {
            assert!(
                matches!(decision, Decision::Issue(_)),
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
fn a_thief_without_the_devices_key_cannot_spend_its_ticket() {
    let room = Room::new();
    let head = head_of(&room.sign(&room.ticket()));
    let thief = enrol_sealed(&RecipientKey::derive(&[2; 32]).public());

    refused(room.open.decide(Call::ClientShare, &head, &thief));
    assert_eq!(
        name(&room.open.decide(Call::ClientShare, &head, &room.body())),
        "a share"
    );
}
