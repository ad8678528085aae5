//! What the proxy refuses on its own. A real authority repeats most checks, and would hide a missing one.

use std::convert::Infallible;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use server_support::proxy_link::{RegistrySnapshot, SnapshotSigningKey};
use wire::api::{AuthorityIdHex, CLIENT_SHARES_PATH, IdentityHex, RecipientHex};
use wire::keys::{SignatureAlgorithm, SigningKey};
use wire::signature::{Nonce, RequestToSign, SignatureStamp, sign_request};
use wire::ticket::{ConfirmationClaim, Thumbprint, Ticket, TicketGrant};

use super::*;
use crate::upstream::tests::echo_authority;

const AUTHORITY: AuthorityIdHex = AuthorityIdHex::from_bytes([1; 32]);
const ELSEWHERE: AuthorityIdHex = AuthorityIdHex::from_bytes([2; 32]);

/// A proxy with one customer, and a connection from that customer's network.
struct ProxyFixture {
    key: SigningKey,
    proxy: ProxyHandler,
    visitor: ConnectedPeer,
}

impl ProxyFixture {
    async fn new() -> Self {
        let key = SigningKey::generate(SignatureAlgorithm::Ed25519).unwrap();
        let snapshot = RegistrySnapshot {
            authority_id: AUTHORITY.to_string(),
            public_authority: "dta.example".to_owned(),
            keys: Some(vec![SnapshotSigningKey {
                pem: key.verifying_key().to_pem(),
                customer: Some("acme".to_owned()),
                ranges: vec!["192.0.2.0/24".parse().unwrap()],
                origins: Vec::new(),
            }]),
            number: 1,
        };
        let proxy = ProxyHandler {
            public_authority: "dta.example".to_owned(),
            views: watch::channel(Arc::new(echo_authority(snapshot).await)).1,
            counters: Arc::default(),
            memory: RequestMemoryQuotas::from_mib(4),
            body_timeout: Duration::from_secs(60),
        };

        let from = IpAddr::from([192, 0, 2, 1]);
        let reservation =
            listener::connection_queue(2, 2).try_reserve(FairnessParty::Network(from.into()), 1);
        let peer = ConnectedPeer {
            address: from,
            reservation: reservation.unwrap(),
            activity: Arc::default(),
        };
        Self {
            key,
            proxy,
            visitor: peer,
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

    async fn assert_reply_contains(&self, request: Request<Bytes>, message: &str) {
        let reply = self.reply_to(request).await;
        assert!(reply.contains(message), "{message}: {reply}");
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
        sign_request(&to_sign, &SignatureStamp::new(time, [7; 16]), key)
            .unwrap()
            .fields,
    )
}

fn with_ticket(key: &SigningKey, audience: AuthorityIdHex, time: u64) -> Request<Bytes> {
    let ticket = Ticket {
        audience,
        confirmation: ConfirmationClaim {
            jkt: Thumbprint::of(&RecipientHex::from_bytes([9; 32])),
        },
        expires: time + 60,
        issuer: "acme".to_owned(),
        id: Nonce::from_random([7; 16]),
        grant: TicketGrant::ClientShare,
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

fn sent_as(call: ApiCall, mut request: Request<Bytes>) -> Request<Bytes> {
    *request.method_mut() = call.method();
    *request.uri_mut() = call.path().parse().unwrap();
    request.body_mut().truncate(call.body_limit());
    request
}

#[tokio::test]
async fn only_a_fresh_credential_of_a_registered_key_for_this_authority_is_forwarded() {
    let fixture = ProxyFixture::new().await;
    let stranger = SigningKey::generate(SignatureAlgorithm::Ed25519).unwrap();
    let now = unix_seconds();

    for make in [signed, with_ticket] {
        for (key, authority, time, message) in [
            (&fixture.key, AUTHORITY, now, "forwarded"),
            (&stranger, AUTHORITY, now, "unknown-key"),
            (&fixture.key, ELSEWHERE, now, "wrong-authority"),
            (&fixture.key, AUTHORITY, now - 3_600, "expired"),
            (&fixture.key, AUTHORITY, now + 3_600, "too-early"),
        ] {
            fixture
                .assert_reply_contains(make(key, authority, time), message)
                .await;
        }
    }
}

#[tokio::test]
async fn unauthenticated_callers_and_tickets_reach_only_the_calls_that_are_open_to_them() {
    let fixture = ProxyFixture::new().await;

    for call in ApiCall::ALL {
        let (to_stranger, to_ticket) = match call {
            ApiCall::Authority | ApiCall::Log => ("forwarded", "forwarded"),
            ApiCall::ClientShare | ApiCall::TimePermits => ("unsigned", "forwarded"),
            _ => ("unsigned", "unsigned"),
        };
        let ticket = with_ticket(&fixture.key, AUTHORITY, unix_seconds());
        fixture
            .assert_reply_contains(sent_as(call, request(Vec::new())), to_stranger)
            .await;
        fixture
            .assert_reply_contains(sent_as(call, ticket), to_ticket)
            .await;
    }

    // A call that needs no signature still takes no false one.
    for field in ["signature", "signature-input"] {
        let half_signed = request(vec![(field, "dta=:AAAA:".to_owned())]);
        fixture
            .assert_reply_contains(sent_as(ApiCall::Authority, half_signed), "malformed")
            .await;
    }
}

#[tokio::test]
async fn a_signed_request_is_forwarded_only_unaltered_and_from_its_customers_network() {
    let mut fixture = ProxyFixture::new().await;
    let good = signed(&fixture.key, AUTHORITY, unix_seconds());
    let with = |change: fn(&mut Request<Bytes>)| {
        let mut request = good.clone();
        change(&mut request);
        request
    };

    for (request, message) in [
        (sent_as(ApiCall::ServerShare, good.clone()), "bad-signature"),
        (with(|it| *it.body_mut() = "[]".into()), "bad-signature"),
        (
            with(|it| *it.body_mut() = vec![b' '; 65_537].into()),
            "too-large",
        ),
        (
            with(|it| {
                *it.uri_mut() = server_support::proxy_link::SNAPSHOT_ACK_PATH
                    .parse()
                    .unwrap()
            }),
            "not-found",
        ),
        (with(|it| drop(it.headers_mut().remove(HOST))), "one `host`"),
        (request(vec![("host", "other".to_owned())]), "one `host`"),
    ] {
        fixture.assert_reply_contains(request, message).await;
    }

    fixture.visitor.address = [198, 51, 100, 1].into();
    fixture
        .assert_reply_contains(good, "does not allow requests from")
        .await;
}

#[tokio::test]
async fn a_caller_chooses_neither_the_request_id_nor_the_host_that_the_authority_sees() {
    let fixture = ProxyFixture::new().await;
    let chosen = request(vec![("x-request-id", "chosen".to_owned())]);

    let seen = fixture.reply_to(sent_as(ApiCall::Authority, chosen)).await;
    assert!(seen.contains("x-request-id"), "{seen}");
    assert!(!seen.contains("chosen") && !seen.contains("host"), "{seen}");
}

#[tokio::test]
async fn a_signed_request_needs_memory_before_and_after_it_is_verified() {
    let mut fixture = ProxyFixture::new().await;
    let good = signed(&fixture.key, AUTHORITY, unix_seconds());

    // Once strangers have used up their memory, the connection's spare place serves valid signatures only.
    fixture.proxy.memory.unauthenticated = RequestMemoryQuotas::from_mib(0).unauthenticated;
    fixture
        .assert_reply_contains(good.clone(), "forwarded")
        .await;
    for other in [good.clone(), request(Vec::new())] {
        fixture
            .assert_reply_contains(sent_as(ApiCall::Authority, other), "overloaded")
            .await;
    }

    let spare = fixture.visitor.activity.spare_reservation().unwrap();
    fixture
        .assert_reply_contains(good.clone(), "overloaded")
        .await;
    drop(spare);

    fixture.proxy.memory.customers = RequestMemoryQuotas::from_mib(0).customers;
    fixture.assert_reply_contains(good, "overloaded").await;
}
