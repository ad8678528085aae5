//! What the proxy refuses on its own. A real authority repeats most checks, and would hide a missing one.

#![allow(clippy::unwrap_used)]

use std::convert::Infallible;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use server_support::link::{PublicKeyRow, Snapshot};
use wire::api::{AuthorityIdHex, CLIENT_SHARES_PATH, IdentityHex, RecipientHex};
use wire::keys::{Algorithm, SigningKey};
use wire::signature::{Nonce, RequestToSign, Stamp, sign_request};
use wire::ticket::{Confirmation, Grant, Thumbprint, Ticket};

use super::*;
use crate::upstream::tests::credulous_authority;

const AUTHORITY: AuthorityIdHex = AuthorityIdHex::from_bytes([1; 32]);
const ELSEWHERE: AuthorityIdHex = AuthorityIdHex::from_bytes([2; 32]);

/// A proxy with one customer, and a connection from that customer's network.
struct World {
    key: SigningKey,
    proxy: Proxy,
    visitor: Visitor,
}

impl World {
    async fn new() -> Self {
        let key = SigningKey::generate(Algorithm::Ed25519).unwrap();
        let snapshot = Snapshot {
            authority_id: AUTHORITY.to_string(),
            public_authority: "dta.example".to_owned(),
            keys: Some(vec![PublicKeyRow {
                pem: key.verifying_key().to_pem(),
                customer: Some("acme".to_owned()),
                ranges: vec!["192.0.2.0/24".parse().unwrap()],
                origins: Vec::new(),
            }]),
            number: 1,
        };
        let proxy = Proxy {
            public_authority: "dta.example".to_owned(),
            views: watch::channel(Arc::new(credulous_authority(snapshot).await)).1,
            tallies: Arc::default(),
            memory: Memory::of_mib(4),
            body_time: Duration::from_secs(60),
        };

        let from = IpAddr::from([192, 0, 2, 1]);
        let place = listener::places(2, 2).enter(Party::Network(from.into()), 1);
        let visitor = Visitor {
            from,
            place: place.unwrap(),
            activity: Arc::default(),
        };
        Self {
            key,
            proxy,
            visitor,
        }
    }

    /// Sends the request through memory, and returns the reply's body.
    async fn reply_to(&self, request: Request<Bytes>) -> String {
        let (near, far) = tokio::io::duplex(1 << 20);
        let handle = service_fn(|request| async move {
            Ok::<_, Infallible>(self.proxy.handle(request, &self.visitor).await)
        });
        let serving = http1::Builder::new().serve_connection(TokioIo::new(far), handle);
        let (reply, _) = tokio::join!(
            server_support::http::exchange(near, request, 1 << 16),
            serving
        );
        String::from_utf8_lossy(reply.unwrap().body()).into_owned()
    }

    async fn says(&self, request: Request<Bytes>, said: &str) {
        let reply = self.reply_to(request).await;
        assert!(reply.contains(said), "{said}: {reply}");
    }
}

fn request(fields: Vec<(&'static str, String)>) -> Request<Bytes> {
    let mut request = Request::post(CLIENT_SHARES_PATH).header(HOST, "dta.example");
    for (name, value) in fields {
        request = request.header(name, value);
    }
    request.body("{}".into()).unwrap()
}

fn signed(key: &SigningKey, authority: AuthorityIdHex, time: u64) -> Request<Bytes> {
    let to_sign = RequestToSign {
        method: "POST",
        path: CLIENT_SHARES_PATH,
        query: None,
        body: b"{}",
        public_authority: "dta.example",
        authority_id_hex: &authority.to_string(),
    };
    request(
        sign_request(&to_sign, &Stamp::new(time, [7; 16]), key)
            .unwrap()
            .fields,
    )
}

fn with_ticket(key: &SigningKey, audience: AuthorityIdHex, time: u64) -> Request<Bytes> {
    let ticket = Ticket {
        audience,
        confirmation: Confirmation {
            jkt: Thumbprint::of(&RecipientHex::from_bytes([9; 32])),
        },
        expires: time + 60,
        issuer: "acme".to_owned(),
        id: Nonce::from_random([7; 16]),
        grant: Grant::ClientShare,
        subject: IdentityHex::from_bytes([3; 32]),
    };
    request(vec![
        (
            "authorization",
            format!("DTA-Ticket {}", ticket.sign(key).unwrap()),
        ),
        ("content-type", "application/json".to_owned()),
    ])
}

fn sent_as(call: Call, mut request: Request<Bytes>) -> Request<Bytes> {
    *request.method_mut() = call.method();
    *request.uri_mut() = call.path().parse().unwrap();
    request.body_mut().truncate(call.body_limit());
    request
}

#[tokio::test]
async fn only_a_fresh_credential_of_a_registered_key_for_this_authority_is_forwarded() {
    let world = World::new().await;
    let stranger = SigningKey::generate(Algorithm::Ed25519).unwrap();
    let now = unix_seconds();

    for make in [signed, with_ticket] {
        for (key, authority, time, said) in [
            (&world.key, AUTHORITY, now, "forwarded"),
            (&stranger, AUTHORITY, now, "unknown-key"),
            (&world.key, ELSEWHERE, now, "wrong-authority"),
            (&world.key, AUTHORITY, now - 3_600, "expired"),
            (&world.key, AUTHORITY, now + 3_600, "too-early"),
        ] {
            world.says(make(key, authority, time), said).await;
        }
    }
}

#[tokio::test]
async fn strangers_and_tickets_reach_only_the_calls_that_are_open_to_them() {
    let world = World::new().await;

    for call in Call::ALL {
        let (to_stranger, to_ticket) = match call {
            Call::Authority | Call::Log => ("forwarded", "forwarded"),
            Call::ClientShare | Call::TimePermits => ("unsigned", "forwarded"),
            _ => ("unsigned", "unsigned"),
        };
        let ticket = with_ticket(&world.key, AUTHORITY, unix_seconds());
        world
            .says(sent_as(call, request(Vec::new())), to_stranger)
            .await;
        world.says(sent_as(call, ticket), to_ticket).await;
    }

    // A call that needs no signature still takes no false one.
    for field in ["signature", "signature-input"] {
        let half_signed = request(vec![(field, "dta=:AAAA:".to_owned())]);
        world
            .says(sent_as(Call::Authority, half_signed), "malformed")
            .await;
    }
}

#[tokio::test]
async fn a_signed_request_is_forwarded_only_unaltered_and_from_its_customers_network() {
    let mut world = World::new().await;
    let good = signed(&world.key, AUTHORITY, unix_seconds());
    let with = |change: fn(&mut Request<Bytes>)| {
        let mut request = good.clone();
        change(&mut request);
        request
    };

    for (request, said) in [
        (sent_as(Call::ServerShare, good.clone()), "bad-signature"),
        (with(|it| *it.body_mut() = "[]".into()), "bad-signature"),
        (
            with(|it| *it.body_mut() = vec![b' '; 65_537].into()),
            "too-large",
        ),
        (
            with(|it| *it.uri_mut() = server_support::link::SEEN_PATH.parse().unwrap()),
            "not-found",
        ),
        (with(|it| drop(it.headers_mut().remove(HOST))), "one `host`"),
        (request(vec![("host", "other".to_owned())]), "one `host`"),
    ] {
        world.says(request, said).await;
    }

    world.visitor.from = [198, 51, 100, 1].into();
    world.says(good, "does not allow requests from").await;
}

#[tokio::test]
async fn a_caller_chooses_neither_the_request_id_nor_the_host_that_the_authority_sees() {
    let world = World::new().await;
    let chosen = request(vec![("x-request-id", "chosen".to_owned())]);

    let seen = world.reply_to(sent_as(Call::Authority, chosen)).await;
    assert!(seen.contains("x-request-id"), "{seen}");
    assert!(!seen.contains("chosen") && !seen.contains("host"), "{seen}");
}

#[tokio::test]
async fn a_signed_request_needs_memory_before_and_after_it_is_verified() {
    let mut world = World::new().await;
    let good = signed(&world.key, AUTHORITY, unix_seconds());

    // Once strangers have used up their memory, the connection's spare place serves valid signatures only.
    world.proxy.memory.strangers = Memory::of_mib(0).strangers;
    world.says(good.clone(), "forwarded").await;
    for other in [good.clone(), request(Vec::new())] {
        world
            .says(sent_as(Call::Authority, other), "overloaded")
            .await;
    }

    let spare = world.visitor.activity.spare_place().unwrap();
    world.says(good.clone(), "overloaded").await;
    drop(spare);

    world.proxy.memory.customers = Memory::of_mib(0).customers;
    world.says(good, "overloaded").await;
}
