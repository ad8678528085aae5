//! Guards against regressions in the cost of a request.
use std::sync::Arc;
use std::time::{Duration, Instant};

use audit::{AuditLog, Clock, ClockReading, LogOptions, LogOrigin, Timestamp, VerifierKey};
use bytes::Bytes;
use futures_util::FutureExt;
use mpin::ProofVersion::{self, V1, V2};
use serde_json::json;
use server_support::fast_path::{FastPathMessage, FastPathReader};
use server_support::http::request_parts;
use server_support::routes::ApiCall;
use test_support::instructions;
use wire::api::{PREFER_PROOF_V2, PermitDate};
use wire::keys::{SignatureAlgorithm, SigningKey};
use wire::sealed::RecipientKey;
use wire::signature::{BodyPresence, VerificationContext, verify_head};

use crate::issue::decide::{DecisionState, IncomingRequest, RequestDecision, decide};
use crate::issue::reply::UnsignedReply;
use crate::testing::{NOW, StateFixture, signed_request};

/// Name, call, identities, and the proof's version. Replies with a proof are encrypted, too.
const REQUESTS: [(&str, ApiCall, u8, Option<ProofVersion>); 7] = [
    ("client-share-proven", ApiCall::ClientShare, 1, Some(V2)),
    ("client-share-proven-v1", ApiCall::ClientShare, 1, Some(V1)),
    ("one-permit-proven", ApiCall::TimePermits, 1, Some(V2)),
    ("ten-permits-proven", ApiCall::TimePermits, 10, Some(V2)),
    ("client-share", ApiCall::ClientShare, 1, None),
    ("one-permit", ApiCall::TimePermits, 1, None),
    ("ten-permits", ApiCall::TimePermits, 10, None),
];

/// The proxy's signature check, the fast path's encoding, the authority's decision, the signed reply and the log entry.
#[test]
#[ignore = "the guard runs it under valgrind"]
fn the_requests_that_are_counted() {
    let (keyring, names, key, directory) = StateFixture::new().into_keyring();
    let memory = DecisionState::default();
    let now = NOW;
    let log = new_log(&directory.path().join("audit"));
    let rounds = REQUESTS
        .into_iter()
        .flat_map(|one| [one; instructions::ROUNDS]);
    for (_, call, count, proof) in rounds {
        let identities = Vec::from_iter((0..count).map(|byte| hex::encode([byte; 32])));
        let today = PermitDate::from_unix_seconds(now).unwrap();
        let mut body = match call {
            ApiCall::ClientShare => json!({ "identity": identities[0] }),
            _ => json!({ "identities": identities, "from": today, "days": 1 }),
        };
        if proof.is_some() {
            body["proof"] = true.into();
            body["recipient"] = json!(RecipientKey::derive(&[7; 32]).public());
        }
        let body = Bytes::from(body.to_string());
        let mut head = signed_request(&names, &key, call, &body, now);
        if proof == Some(V2) {
            let (name, preference) = PREFER_PROOF_V2;
            head.headers.insert(name, preference.parse().unwrap());
        }
        let expected = VerificationContext {
            public_authority: &names.public_authority,
            authority_id_hex: &names.authority_id_hex,
            now_unix: now,
        };
        let incoming = IncomingRequest {
            call,
            head: &head,
            body: &body,
            now,
            received_at: Instant::now(),
        };
        let known = |_: &str| Some(key.verifying_key().clone());
        let message = FastPathMessage {
            id: 1,
            start_line: call.path().into(),
            fields: head.headers.clone(),
            body: body.clone(),
        };
        let (reply, received) = instructions::counted(|| {
            let verified = verify_head(
                &request_parts(&head),
                BodyPresence::Present,
                &expected,
                known,
            );
            verified.unwrap().check_body(&body).unwrap();
            let mut sent = Vec::new();
            message.write(&mut sent);
            let received = FastPathReader::new(&sent[..])
                .next()
                .now_or_never()
                .flatten();
            let issued = match decide(&incoming, &names, &keyring, &memory).decision {
                RequestDecision::Issue(issued) => issued,
                RequestDecision::Permits(order) => order.compute_chunk(0, &keyring, now).unwrap(),
                _ => panic!("nothing was issued"),
            };
            let checkpoint = log.last_checkpoint();
            let signed =
                UnsignedReply::share(issued).sign(&incoming, &checkpoint, &keyring.response.key);
            let (reply, event) = signed.unwrap();
            log.append_blocking(event.unwrap()).unwrap();
            (reply, received)
        });
        assert!(reply.status() == 200 && received == Some(message));
    }
}

fn new_log(directory: &std::path::Path) -> AuditLog {
    let key = SigningKey::generate(SignatureAlgorithm::Ed25519).unwrap();
    let public = key.verifying_key().as_bytes().try_into().unwrap();
    let verifier = VerifierKey::ed25519(LogOrigin::of_authority(&[7; 32]), public);
    let options = LogOptions {
        clock: Arc::new(FrozenClock),
        max_wait: Duration::from_secs(600),
        ..LogOptions::default()
    };
    AuditLog::create(directory, &verifier, options, |text| {
        key.sign(text).map(Vec::from)
    })
    .unwrap()
}

/// The log's usual clock reads a page that Valgrind unmaps.
struct FrozenClock;

impl Clock for FrozenClock {
    fn now(&self) -> ClockReading {
        ClockReading {
            wall: Timestamp::from_unix_millis(NOW * 1_000),
            monotonic_millis: 0,
        }
    }
}

mod slow {
    use super::*;

    #[test]
    fn no_request_takes_three_percent_more_instructions_than_recorded() {
        let counts = instructions::assert_recorded_counts(
            "the_requests_that_are_counted",
            &REQUESTS.map(|one| one.0),
        );
        // On any processor: a permit hashes once more than a share, not three times more, and proof and seal do not double
        // a share.
        let share = counts["client-share"];
        assert!(counts["one-permit"] < share * 3 / 2, "{counts:?}");
        assert!(counts["client-share-proven"] < share * 2, "{counts:?}");
    }
}
