//! Tests streams of permits that the caller reads, reads slowly, or does not read at all.
use http_body_util::{BodyExt as _, Full};
use hyper::HeaderMap;
use hyper::header::ACCEPT;
use hyper::http::request::Parts;
use operator_protocol::operator::OperatorOp;
use server_support::http::request_parts;
use server_support::routes::ApiCall;
use state::{CustomerPolicy, PermitWindow};
use wire::api::{NDJSON_MEDIA_TYPE, PermitChunk, TimePermitReply};
use wire::chunk_line::{ChunkLine, StreamLine};
use wire::keys::VerifyingKey;
use wire::sealed::ReplyContext;
use wire::signature::verify_request;

use super::*;
use crate::testing::{StateFixture, UnlockedTestAuthority, signed_request};

/// An office whose customer has the largest batch size and a 31-day permit window.
fn office() -> UnlockedTestAuthority {
    let mut fixture = StateFixture::new();
    let acme = "acme".parse().unwrap();
    let policy = CustomerPolicy {
        permit_window_days: PermitWindow::new(31).unwrap(),
        max_batch: CustomerPolicy::MAX_PERMITS,
        ..CustomerPolicy::default()
    };
    fixture.change_registry(|state, key| state.set_policy(key, &acme, policy).unwrap());
    fixture.into_authority()
}

fn body(people: usize, more: &str) -> String {
    let identities: Vec<_> = (0..people).map(|n| format!("{n:064x}")).collect();
    let identities = serde_json::to_string(&identities).unwrap();
    let today = wire::api::PermitDate::from_unix_seconds(unix_seconds()).unwrap();
    format!(r#"{{"identities":{identities},"from":"{today}","days":31{more}}}"#)
}

fn head(authority: &UnlockedTestAuthority, body: &str, accept: Option<&str>) -> Parts {
    let mut head = signed_request(
        &authority.names,
        &authority.customer_key,
        ApiCall::TimePermits,
        body.as_bytes(),
        unix_seconds(),
    );
    if let Some(accept) = accept {
        head.headers.insert(ACCEPT, accept.parse().unwrap());
    }
    head
}

async fn ask(authority: &UnlockedTestAuthority, head: Parts, body: &str) -> Response<ReplyBody> {
    let content = Full::new(Bytes::from(body.to_owned()));
    authority
        .issuer
        .answer(ApiCall::TimePermits, head, content)
        .await
}

async fn stream(
    authority: &UnlockedTestAuthority,
    body: &str,
) -> (Response<ReplyBody>, ReplyContext) {
    let head = head(authority, body, Some(NDJSON_MEDIA_TYPE));
    let expected = wire::signature::VerificationContext {
        public_authority: &authority.names.public_authority,
        authority_id_hex: &authority.names.authority_id_hex,
        now_unix: unix_seconds(),
    };
    let key = authority.customer_key.verifying_key().clone();
    let parts = request_parts(&head);
    let verified = verify_request(&parts, body.as_bytes(), &expected, |_| Some(key)).unwrap();
    let context = ReplyContext::of_signed(authority.names.authority_id, &verified.signature_base);
    (ask(authority, head, body).await, context)
}

fn response_key(authority: &UnlockedTestAuthority) -> VerifyingKey {
    let key = |keyring: &crate::unlock::keyring::UnlockedKeyring| {
        keyring.response.key.verifying_key().clone()
    };
    authority.vault.with(key).unwrap()
}

/// The lines of a whole stream.
async fn lines(reply: Response<ReplyBody>) -> Vec<ChunkLine> {
    let body = reply.into_body().collect().await.unwrap().to_bytes();
    let lines = body.split_inclusive(|byte| *byte == b'\n');
    lines
        .map(|line| match StreamLine::parse(line).unwrap() {
            StreamLine::Chunk(chunk) => chunk,
            StreamLine::Aborted(problem) => panic!("{problem}"),
        })
        .collect()
}

#[tokio::test]
async fn every_chunk_of_a_stream_is_signed_and_logged_by_itself_and_the_last_says_so() {
    let authority = office();
    let body = body(17, r#","proof":true"#);
    let (reply, context) = stream(&authority, &body).await;
    assert_eq!(reply.status(), 200);
    assert_eq!(reply.headers()["content-type"], NDJSON_MEDIA_TYPE);
    assert_eq!(reply.headers()["ratelimit"], "\"time-permit\";r=30473;t=1");
    let key = response_key(&authority);
    let lines = lines(reply).await;
    let mut found = Vec::new();
    for line in &lines {
        let content = line.verify(&context, &key).unwrap();
        let chunk = PermitChunk::parse(content).unwrap();
        assert!(chunk.proof.is_some());
        let position = line.position();
        found.push((position.number, position.last, chunk.permits.len()));
    }
    assert_eq!(found, [(0, false, 248), (1, false, 248), (2, true, 31)]);
    assert_eq!(authority.logged_events(), ["time-permits"; 3]);
}

#[tokio::test]
async fn the_same_chunks_come_in_one_document() {
    let authority = office();
    let body = body(9, "");
    let reply = ask(&authority, head(&authority, &body, None), &body).await;
    assert_eq!(reply.headers()["content-type"], "application/json");
    assert!(reply.headers().contains_key("signature"));
    let document = reply.into_body().collect().await.unwrap().to_bytes();
    let reply: TimePermitReply = TimePermitReply::parse(&document).unwrap();
    let sizes: Vec<_> = reply
        .chunks
        .iter()
        .map(|chunk| chunk.permits.len())
        .collect();
    assert_eq!(sizes, [248, 31]);
    assert_eq!(authority.logged_events(), ["time-permits"; 2]);
}

#[tokio::test]
async fn a_request_that_goes_on_gets_and_pays_for_the_rest_alone() {
    let authority = office();
    let body = body(17, r#","first_chunk":2"#);
    let (reply, _) = stream(&authority, &body).await;
    assert_eq!(reply.headers()["ratelimit"], "\"time-permit\";r=30969;t=1");
    let positions: Vec<_> = lines(reply).await.iter().map(ChunkLine::position).collect();
    assert_eq!(
        positions,
        [wire::chunk_line::ChunkPosition {
            number: 2,
            last: true
        }]
    );
    assert_eq!(authority.logged_events(), ["time-permits"]);
}

#[tokio::test]
async fn nothing_is_issued_for_a_reader_that_is_slow_or_gone() {
    let authority = office();
    let body = body(80, "");
    let (reply, _) = stream(&authority, &body).await;
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert_eq!(
        authority.logged_events().len(),
        1,
        "the others wait for the reader"
    );
    let mut content = reply.into_body();
    content.frame().await.unwrap().unwrap();
    drop(content);
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert!(
        authority.logged_events().len() <= 3,
        "{:?}",
        authority.logged_events()
    );
}

#[tokio::test]
async fn a_revocation_between_two_chunks_holds_for_the_second() {
    let authority = office();
    let body = body(17, "");
    let (reply, context) = stream(&authority, &body).await;
    // The first chunk is ready. The second is computed once the first is read.
    assert_eq!(authority.logged_events(), ["time-permits"]);
    let late = format!("{:064x}", 16);
    let revoke = format!(r#"{{"identity":"{late}"}}"#).into_bytes();
    let head = signed_request(
        &authority.names,
        &authority.customer_key,
        ApiCall::Revoke,
        &revoke,
        unix_seconds(),
    );
    let answer = authority
        .issuer
        .answer(ApiCall::Revoke, head, Full::from(revoke));
    let answer = answer.await.into_body().collect().await.unwrap().to_bytes();
    let answer: serde_json::Value = serde_json::from_slice(&answer).unwrap();
    let today = wire::api::PermitDate::from_unix_seconds(unix_seconds()).unwrap();
    assert_eq!(answer["effective_from"], today.to_string());

    let key = response_key(&authority);
    let lines = lines(reply).await;
    let last = lines.last().unwrap().verify(&context, &key).unwrap();
    let last = PermitChunk::parse(last).unwrap();
    assert_eq!(last.permits.len(), 0);
    assert_eq!(last.revoked.len(), 1);
    assert_eq!(last.revoked[0].identity.to_string(), late);
    assert_eq!(last.revoked[0].from, today);
}

#[tokio::test]
async fn a_lock_in_the_middle_of_a_stream_ends_it_and_it_says_why() {
    let authority = office();
    let (reply, _) = stream(&authority, &body(80, "")).await;
    authority.vault.seal();
    let body = reply.into_body().collect().await.unwrap().to_bytes();
    let lines: Vec<_> = body.split_inclusive(|byte| *byte == b'\n').collect();
    let [first, last] = &lines[..] else {
        panic!("{} lines", lines.len())
    };
    assert!(
        matches!(StreamLine::parse(first).unwrap(), StreamLine::Chunk(chunk) if !chunk.position().last)
    );
    let StreamLine::Aborted(problem) = StreamLine::parse(last).unwrap() else {
        panic!("another chunk")
    };
    assert_eq!(problem.kind(), ProblemType::Sealed);
    assert_eq!(authority.logged_events(), ["time-permits"]);
}

#[tokio::test]
async fn a_suspension_in_the_middle_of_a_stream_ends_it_and_the_refusal_is_logged() {
    let authority = office();
    let (reply, _) = stream(&authority, &body(80, "")).await;
    let name = "acme".to_owned();
    let suspend = OperatorOp::CustomerSuspend { name };
    authority.controller.perform(suspend, 0.into()).unwrap();
    let body = reply.into_body().collect().await.unwrap().to_bytes();
    let last = body.split_inclusive(|byte| *byte == b'\n').next_back();
    let StreamLine::Aborted(problem) = StreamLine::parse(last.unwrap()).unwrap() else {
        panic!("another chunk")
    };
    assert_eq!(problem.kind(), ProblemType::Suspended);
    let expected = ["time-permits", "customer-suspended", "refused"];
    assert_eq!(authority.logged_events(), expected);
}

#[tokio::test]
async fn more_than_fits_a_document_goes_on_in_the_next_and_only_what_it_holds_is_paid_for() {
    let authority = office();
    let mut found = Vec::new();
    let mut next = Some(0);
    while let Some(first) = next {
        let body = body(129, &format!(r#","first_chunk":{first}"#));
        let reply = ask(&authority, head(&authority, &body, None), &body).await;
        assert_eq!(reply.status(), 200);
        if first == 0 {
            // 16 chunks of 248. Any charge for the next chunk is refilled meanwhile.
            assert_eq!(reply.headers()["ratelimit"], "\"time-permit\";r=27032;t=1");
        }
        let text = reply.into_body().collect().await.unwrap().to_bytes();
        let reply: TimePermitReply = TimePermitReply::parse(&text).unwrap();
        next = reply.next_chunk;
        found.push((reply.chunks.len(), next));
    }
    assert_eq!(found, [(16, Some(16)), (1, None)]);
    assert_eq!(authority.logged_events().len(), 17);
}

#[tokio::test]
async fn a_customer_has_its_share_of_the_streams_and_gives_it_back() {
    let authority = office();
    let body = body(17, "");
    let mut open = Vec::new();
    loop {
        let (reply, _) = stream(&authority, &body).await;
        if reply.status() == 503 {
            break;
        }
        open.push(reply);
    }
    assert_eq!(open.len(), 16, "half of all, while it is alone");
    open.clear();
    // Each stream frees its place when it finds that its reader is gone.
    let begun = Instant::now();
    let reply = loop {
        let (reply, _) = stream(&authority, &body).await;
        if reply.status() == 200 {
            break reply;
        }
        assert!(
            begun.elapsed() < Duration::from_secs(60),
            "no place is free"
        );
        tokio::time::sleep(Duration::from_millis(20)).await;
    };
    assert_eq!(lines(reply).await.len(), 3);
}

#[test]
fn lines_are_given_to_whoever_accepts_them() {
    let head = |accept: &[&'static str]| {
        let mut head = hyper::Request::new(()).into_parts().0;
        head.headers = HeaderMap::new();
        for one in accept {
            head.headers.append(ACCEPT, one.parse().unwrap());
        }
        head
    };
    for yes in [
        &["application/x-ndjson"][..],
        &["application/json, application/X-NDJSON;q=0.5"],
        &["*/*", "application/x-ndjson"],
    ] {
        assert!(wants_stream(&head(yes)), "{yes:?}");
    }
    for no in [
        &[][..],
        &["*/*"],
        &["application/json"],
        &["application/x-ndjson-seq"],
    ] {
        assert!(!wants_stream(&head(no)), "{no:?}");
    }
}

#[tokio::test]
async fn a_stop_of_issuing_in_the_middle_of_a_stream_ends_it() {
    let authority = office();
    let (reply, _) = stream(&authority, &body(9, "")).await;
    authority.issuer.status().record_state_displaced(true);

    let body = reply.into_body().collect().await.unwrap().to_bytes();
    let last = body.split_inclusive(|byte| *byte == b'\n').next_back();
    let StreamLine::Aborted(problem) = StreamLine::parse(last.unwrap()).unwrap() else {
        panic!("another chunk")
    };
    assert_eq!(problem.kind(), ProblemType::AuditUnavailable);
}
