//! Malformed and hostile requests, each with the problem type it must get.
//!
//! The requests are in `tests/vectors/signature_negative.json`, so that other implementations can test against them.
//! Each is a good request with one change, made before or after signing. Where the attack allows, the signature is
//! *valid* over the weaker coverage. `DTA_WRITE_VECTORS=1 cargo test -p wire --test all negative_requests` regenerates the
//! file.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use test_support::negative_requests::appended_cases;
use test_support::negative_requests::cases::{RequestCase, cases};
use test_support::negative_requests::draft::{
    ID, KEY, NOW, P256, PUBLIC_AUTHORITY, TargetDta, VectorRequest, VectorRequestDraft,
};
use wire::ProblemType;
use wire::keys::{SigningKey, VerifyingKey};
use wire::signature::{
    BodyPresence, RequestParts, VerificationContext, verify_head, verify_request,
};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Vectors {
    /// An explanation for readers of the file.
    about: String,
    now: u64,
    public_authority: String,
    authority_id: String,
    /// The registered signing keys.
    keys: Vec<String>,
    /// One request that must be accepted.
    good: VectorRequest,
    cases: Vec<RequestCase>,
}

fn vectors() -> Vectors {
    Vectors {
        about: "Requests that a verifier of the profile dta-v1 must refuse, each with its problem \
            type and part of the detail. `good` must be accepted. Verify at `now` as \
            `public_authority` with `authority_id`; `keys` are registered under their keyid (the \
            first 22 characters of the base64url of SHA-256 over the DER SubjectPublicKeyInfo)."
            .into(),
        now: NOW,
        public_authority: PUBLIC_AUTHORITY.into(),
        authority_id: ID.into(),
        keys: vec![
            SigningKey::from_pem(KEY).unwrap().verifying_key().to_pem(),
            P256.into(),
        ],
        good: VectorRequestDraft::new(ID).sign(),
        cases: cases(TargetDta::from_vectors()),
    }
}

fn path() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../tests/vectors/signature_negative.json")
}

fn pinned() -> Vectors {
    serde_json::from_slice(&std::fs::read(path()).unwrap()).unwrap()
}

fn verify(vectors: &Vectors, message: &VectorRequest) -> Result<(), wire::Problem> {
    let keys: Vec<_> = vectors
        .keys
        .iter()
        .map(|pem| VerifyingKey::from_pem(pem).unwrap())
        .collect();
    let headers = message.headers.iter();
    let parts = RequestParts {
        method: &message.method,
        path: &message.path,
        query: message.query.as_deref(),
        headers: headers
            .map(|(name, value)| (name.as_str(), value.as_bytes()))
            .collect(),
    };
    let expected = VerificationContext {
        public_authority: &vectors.public_authority,
        authority_id_hex: &vectors.authority_id,
        now_unix: vectors.now,
    };
    let lookup = |keyid: &str| keys.iter().find(|key| key.keyid() == keyid).cloned();
    let body = message.body.as_bytes();
    let whole = verify_request(&parts, body, &expected, lookup).map(|_| ());
    let content = match body {
        [] => BodyPresence::Absent,
        _ => BodyPresence::Present,
    };
    let in_steps =
        verify_head(&parts, content, &expected, lookup).and_then(|head| head.check_body(body));
    let kind = |result: &Result<(), wire::Problem>| result.clone().map_err(|p| p.kind());
    assert_eq!(kind(&in_steps), kind(&whole), "{message:?}");
    whole
}

#[test]
fn every_request_of_the_negative_suite_gets_its_problem_type() {
    let vectors = pinned();
    assert_eq!(verify(&vectors, &vectors.good), Ok(()));
    let mut wrong = Vec::new();
    for case in &vectors.cases {
        match verify(&vectors, &case.request) {
            Ok(()) => wrong.push(format!("{}: accepted", case.name)),
            Err(problem) => {
                let fits =
                    problem.kind().name() == case.expect && problem.detail().contains(&case.detail);
                if !fits {
                    wrong.push(format!("{}: {problem}", case.name));
                }
            }
        }
    }
    assert!(
        wrong.is_empty(),
        "{} of {}:\n{}",
        wrong.len(),
        vectors.cases.len(),
        wrong.join("\n")
    );
    assert!(vectors.cases.len() >= 60, "{}", vectors.cases.len());
}

#[test]
fn the_negative_suite_is_what_this_file_makes() {
    let made = vectors();
    if std::env::var_os("DTA_WRITE_VECTORS").is_some() {
        let mut text = serde_json::to_string_pretty(&made).unwrap();
        text.push('\n');
        std::fs::write(path(), text).unwrap();
    }
    let pinned = pinned();
    for (pinned, made) in pinned.cases.iter().zip(&made.cases) {
        assert_eq!(pinned, made);
    }
    assert_eq!(pinned, made);
}

#[test]
fn only_a_bad_signature_shows_the_signature_base_and_only_what_the_caller_sent() {
    let vectors = pinned();
    for case in &vectors.cases {
        let problem = verify(&vectors, &case.request).unwrap_err();
        let shown = problem.signature_base().is_some();
        assert_eq!(
            shown,
            problem.kind() == ProblemType::BadSignature,
            "{}",
            case.name
        );
    }
}

#[test]
fn the_p256_signature_that_the_forgeries_are_made_of_is_good_itself() {
    let signature = TargetDta::from_vectors().p256_signature;
    let good = appended_cases::signed_by_p256(ID, &hex::decode(signature).unwrap());
    assert_eq!(verify(&pinned(), &good), Ok(()));
}

/// `docs/specification/rfc9421.md` goes through the profile point by point, and lists the requests that each point refuses.
#[test]
fn the_walk_through_rfc_9421_names_every_request_of_the_negative_suite_once() {
    let guide =
        PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../docs/specification/rfc9421.md");
    let guide = std::fs::read_to_string(guide).unwrap();
    let cases = pinned().cases;
    for case in &cases {
        let named = guide.matches(&format!("*{}*", case.name)).count();
        assert_eq!(named, 1, "{}", case.name);
    }
    // Each name is between two asterisks, and the guide has no other asterisks.
    assert_eq!(guide.matches('*').count(), 2 * cases.len());
    let count = format!("{} requests", cases.len());
    assert!(guide.contains(&count), "expected \"{count}\" in the guide");
}

#[test]
fn the_names_of_the_negative_suite_are_unique() {
    let mut names: Vec<_> = pinned().cases.into_iter().map(|case| case.name).collect();
    names.sort();
    let all = names.len();
    names.dedup();
    assert_eq!(names.len(), all);
}
