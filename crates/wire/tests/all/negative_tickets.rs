//! Malformed and hostile tickets, each with the problem type it must get.
//!
//! The tickets are in `tests/vectors/ticket_negative.json`, so that other implementations can test against them. Each
//! is a good ticket with one change. Where the attack allows, the signature is *valid* for what is sent.
//! `DTA_WRITE_VECTORS=1 cargo test -p wire --test all negative_tickets` regenerates the file.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use test_support::negative_tickets::{
    HEADER, ID, KEY, NOW, P256, TicketCase, VectorTicketRequest, cases, claims, sign,
};
use wire::keys::{SigningKey, VerifyingKey};
use wire::signature::{RequestParts, VerificationContext};
use wire::ticket::verify_ticket;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Vectors {
    about: String,
    now: u64,
    authority_id: String,
    customer: String,
    keys: Vec<String>,
    good: VectorTicketRequest,
    cases: Vec<TicketCase>,
}

fn vectors() -> Vectors {
    Vectors {
        about:
            "Requests with tickets that a D-TA must refuse, each with its problem type and part of \
            the detail; the method is POST. `good` must be accepted. Verify at `now` as \
            `authority_id`; `keys` are those of `customer`, registered under their keyid."
                .into(),
        now: NOW,
        authority_id: ID.into(),
        customer: "acme".into(),
        keys: vec![
            SigningKey::from_pem(KEY).unwrap().verifying_key().to_pem(),
            P256.into(),
        ],
        good: VectorTicketRequest::with(&sign(HEADER, &claims(ID))),
        cases: cases(ID),
    }
}

fn path() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../tests/vectors/ticket_negative.json")
}

fn verify(vectors: &Vectors, message: &VectorTicketRequest) -> Result<(), wire::Problem> {
    let headers = message.headers.iter();
    let parts = RequestParts {
        method: "POST",
        path: &message.path,
        query: message.query.as_deref(),
        headers: headers
            .map(|(name, value)| (name.as_str(), value.as_bytes()))
            .collect(),
    };
    let expected = VerificationContext {
        public_authority: "dta.example",
        authority_id_hex: &vectors.authority_id,
        now_unix: vectors.now,
    };
    let lookup = |keyid: &str, issuer: &str| {
        let keys = vectors.keys.iter();
        let mut keys = keys.map(|pem| VerifyingKey::from_pem(pem).unwrap());
        keys.find(|key| key.keyid() == keyid && issuer == vectors.customer)
    };
    verify_ticket(&parts, &expected, lookup).map(|_| ())
}

#[test]
fn every_ticket_of_the_negative_suite_gets_its_problem_type() {
    let vectors: Vectors = serde_json::from_slice(&std::fs::read(path()).unwrap()).unwrap();
    assert_eq!(verify(&vectors, &vectors.good), Ok(()));
    let mut wrong = Vec::new();
    for case in &vectors.cases {
        match verify(&vectors, &case.request) {
            Ok(()) => wrong.push(format!("{}: accepted", case.name)),
            Err(problem) => {
                let kind = problem.kind().name();
                if kind != case.expect || !problem.detail().contains(&case.detail) {
                    wrong.push(format!("{}: {problem}", case.name));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(vectors.cases.len() >= 60, "{}", vectors.cases.len());
    let mut names: Vec<_> = vectors.cases.iter().map(|case| &case.name).collect();
    names.sort();
    names.dedup();
    assert_eq!(names.len(), vectors.cases.len());
}

#[test]
fn the_negative_suite_of_tickets_is_what_this_file_makes() {
    let made = vectors();
    if std::env::var_os("DTA_WRITE_VECTORS").is_some() {
        let mut text = serde_json::to_string_pretty(&made).unwrap();
        text.push('\n');
        std::fs::write(path(), text).unwrap();
    }
    let pinned: Vectors = serde_json::from_slice(&std::fs::read(path()).unwrap()).unwrap();
    assert_eq!(pinned, made);
}
