//! The negative suites of the signature profile and of tickets, over TLS against a live D-TA.
//!
//! `wire` tests the verifier with the requests in `tests/vectors`. These tests rebuild them for a running D-TA with its
//! own id. Its clock is frozen at the vectors' time, and it uses their host and keys. The bytes go to the socket
//! unchanged.

use test_support::negative_requests::appended_cases;
use test_support::negative_requests::cases::cases;
use test_support::negative_requests::draft::{
    KEY, NOW, P256, PUBLIC_AUTHORITY, TargetDta, VectorRequestDraft,
};
use test_support::negative_tickets as tickets;
use wire::keys::SigningKey;

use crate::common::clock::{FakeClock, MonotonicMode};
use crate::common::customer::now;
use crate::common::http::{HttpResponse, HttpsConnection};
use crate::common::{Dta, write_private};

/// `test-key-ecc-p256` of RFC 9421, whose public half is `P256`.
const P256_KEY: &str = "-----BEGIN PRIVATE KEY-----
MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQgUpuF81l+kOxbjf7T
4mNSv0r5tN67Gim7rnf6EFpcYDuhRANCAASohVhlUsKs9kcYeM/XsJNbT/4P0t/D
QSSOoXvEHgWK8DHOJzfS0wzgYX6FHoPGHvVnnRUYZ2V2SQNdkKdM2ehd
-----END PRIVATE KEY-----
";
/// The device's key that the tickets are for.
const RECIPIENT: &str = "de9edb7d7b7dc1b4d35b61c2ece435373f8343c85b78674dadfc7e146f882b4f";

/// Cases that are not valid HTTP, so they never reach the signature check. They get a bare 400.
const INVALID_HTTP: [&str; 6] = [
    "a folded line",
    "a bare line feed",
    "a NUL byte",
    "a line feed in the path",
    "a space in the query",
    "a relative path",
];

/// Cases that the D-TA refuses for a different reason than the library alone, which does not know the API's paths.
const REFUSED_DIFFERENTLY: [(&str, &str, &str); 9] = [
    (
        "a method in lower case",
        "method-not-allowed",
        "accepts only POST",
    ),
    ("another method", "method-not-allowed", "accepts only POST"),
    (
        "a path written otherwise",
        "not-found",
        "nothing at this path",
    ),
    // HTTP strips the host and fragment, which were signed.
    (
        "an absolute URI for a path",
        "bad-signature",
        "does not fit",
    ),
    ("a fragment in the path", "bad-signature", "does not fit"),
    // There is always a body here, even if it is empty.
    (
        "the body's digest, but no body",
        "bad-signature",
        "not the SHA-256",
    ),
    ("the body cut away", "bad-signature", "not the SHA-256"),
    // Without a ticket it lacks a signature.
    ("no ticket", "unsigned", "expected `signature-input`"),
    ("another scheme", "unsigned", "expected `signature-input`"),
];

/// A D-TA with the vectors' time, host and keys.
fn as_in_the_vectors() -> Dta {
    let mut dta = Dta::before_the_ceremony("negative", 2, 3);
    let clock = FakeClock::new(&dta.path("clock"), MonotonicMode::Stays);
    // The clock must run until the holders have given their shares, because the passphrase work factor is timed. After
    // that it must not jump back, or five minutes ahead.
    clock.set(i64::try_from(NOW - 280).unwrap() - i64::try_from(now()).unwrap());
    dta.clock = Some(clock);
    for file in ["authority.toml", "proxy.toml"] {
        let text = std::fs::read_to_string(dta.path(file)).unwrap();
        let text = text.replace(&dta.public_authority(), PUBLIC_AUTHORITY);
        write_private(&dta.path(file), &text);
    }
    dta.run_ceremony().ok();
    dta.start();
    dta.unlock(&[1, 2]);
    let ed25519 = SigningKey::from_pem(KEY).unwrap().verifying_key().to_pem();
    for (customer, key, roles) in [
        ("acme", &*ed25519, &["enrol", "ticket"][..]),
        ("beta", P256, &["enrol"][..]),
    ] {
        let file = format!("{customer}.pub");
        write_private(&dta.path(&file), key);
        let file = dta.arg(&file);
        let mut add = vec!["customer", "add", customer, "--key", &file];
        add.extend(roles.iter().flat_map(|role| ["--role", role]));
        dta.operator(&add).ok();
    }
    let clock = dta.clock.as_ref().unwrap();
    assert!(clock.now() < NOW, "the machine took too long to get here");
    clock.stop_at(NOW);
    dta
}

/// The exact request to send.
struct VerbatimRequest<'a> {
    method: &'a str,
    path: &'a str,
    query: Option<&'a str>,
    headers: &'a [(String, String)],
    body: &'a str,
}

fn send(dta: &Dta, sent: &VerbatimRequest<'_>) -> HttpResponse {
    let query = sent.query.map(|query| format!("?{query}"));
    let mut head = format!(
        "{} {}{} HTTP/1.1\r\nhost: {PUBLIC_AUTHORITY}\r\ncontent-length: {}\r\n",
        sent.method,
        sent.path,
        query.unwrap_or_default(),
        sent.body.len()
    );
    for (name, value) in sent.headers {
        head.push_str(&format!("{name}: {value}\r\n"));
    }
    head.push_str("\r\n");
    let mut connection = HttpsConnection::open(&dta.ca_pem, dta.port).unwrap();
    let answer = connection.exchange(&head, sent.body.as_bytes());
    // A closed connection counts as an answer too.
    answer.unwrap_or_else(|error| HttpResponse {
        status: 0,
        headers: Vec::new(),
        body: error.to_string().into_bytes(),
    })
}

/// How an answer differs from the expected problem and detail, if it does.
fn misfit(case: (&str, &str, &str), answer: &HttpResponse) -> Option<String> {
    let body = String::from_utf8_lossy(&answer.body);
    let first = REFUSED_DIFFERENTLY
        .into_iter()
        .find(|(name, ..)| *name == case.0);
    let (name, expect, detail) = first.unwrap_or(case);
    if INVALID_HTTP.contains(&name) && answer.status == 400 && body.is_empty() {
        return None;
    }
    let fits = body.contains(&format!("\"/problems/{expect}\""))
        && answer.json()["detail"].as_str().unwrap().contains(detail);
    let status = answer.status;
    let printed = format!("{expect}, {detail}");
    (!fits).then(|| format!("{name}: expected {printed}; got {status} {body}"))
}

#[test]
fn every_request_of_the_negative_suites_is_refused_over_tls_with_its_problem_type() {
    let dta = as_in_the_vectors();
    let id = dta.authority_id();
    let p256 = SigningKey::from_pem(P256_KEY).unwrap();
    let by_p256 = p256
        .sign(appended_cases::for_p256(id).base().as_bytes())
        .unwrap();
    let target = TargetDta {
        authority_id: id.to_owned(),
        p256_signature: hex::encode(by_p256),
    };
    let mut wrong = Vec::new();
    for case in cases(target) {
        let request = &case.request;
        let answer = send(
            &dta,
            &VerbatimRequest {
                method: &request.method,
                path: &request.path,
                query: request.query.as_deref(),
                headers: &request.headers,
                body: &request.body,
            },
        );
        wrong.extend(misfit((&case.name, &case.expect, &case.detail), &answer));
    }
    let body = format!(
        "{{\"identity\":\"{}\",\"recipient\":\"{RECIPIENT}\"}}",
        "5a".repeat(32)
    );
    let redeem = |message: &tickets::VectorTicketRequest| {
        let sent = VerbatimRequest {
            method: "POST",
            path: &message.path,
            query: message.query.as_deref(),
            headers: &message.headers,
            body: &body,
        };
        send(&dta, &sent)
    };
    for case in tickets::cases(id) {
        let answer = redeem(&case.request);
        wrong.extend(misfit((&case.name, &case.expect, &case.detail), &answer));
    }
    assert!(wrong.is_empty(), "{}:\n{}", wrong.len(), wrong.join("\n"));
    // The ticket that the cases were derived from is valid, and none of them has used it up.
    let ticket = tickets::sign(tickets::HEADER, &tickets::claims(id));
    let redeemed = redeem(&tickets::VectorTicketRequest::with(&ticket));
    assert_eq!(redeemed.status, 200, "{}", redeemed.json());
    let good = VectorRequestDraft::new(id).sign();
    for good in [good, appended_cases::signed_by_p256(id, &by_p256)] {
        let sent = VerbatimRequest {
            method: &good.method,
            path: &good.path,
            query: None,
            headers: &good.headers,
            body: &good.body,
        };
        let answer = send(&dta, &sent);
        assert_eq!(answer.status, 200, "{}", answer.json());
    }
}
