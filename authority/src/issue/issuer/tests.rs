//! Tests concurrent requests, and requests that race with a lock.
use std::convert::Infallible;

use futures_util::StreamExt;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::Frame;
use serde_json::Value;
use wire::api::PermitDate;

use super::*;
use crate::testing::{StateFixture, UnlockedTestAuthority, signed_request};

#[tokio::test]
async fn what_was_issued_before_a_lock_stands_before_it_in_the_log() {
    let authority = StateFixture::new().into_authority();
    let body = format!(r#"{{"identity":"{}"}}"#, "ab".repeat(32));
    let head = signed_request(
        &authority.names,
        &authority.customer_key,
        ApiCall::ClientShare,
        body.as_bytes(),
        unix_seconds(),
    );
    let incoming = incoming_request(ApiCall::ClientShare, &head, body.as_bytes());
    let party = RequestParty::Unauthenticated;
    let reservation = authority
        .issuer
        .requests
        .try_reserve(party.clone(), 1)
        .unwrap();
    let rest = authority
        .issuer
        .decide_and_dispatch(
            &incoming,
            QueueReservations {
                party,
                reservation,
                further: None,
            },
        )
        .unwrap();
    authority.vault.seal();
    let locked = AuditEvent::Locked {
        reason: "operator".to_owned(),
        operator: None,
    };
    authority.log.append(locked).await.unwrap();
    assert_eq!(rest.await.unwrap().status(), 200);
    assert_eq!(authority.logged_events(), ["client-share", "locked"]);
}

/// A body that never yields data.
fn endless() -> impl Body<Data = Bytes, Error = Infallible> + Unpin {
    StreamBody::new(futures_util::stream::pending::<
        Result<Frame<Bytes>, Infallible>,
    >())
}

fn unsigned() -> Parts {
    let request = hyper::Request::post("/v1/time-permits").body(());
    request.unwrap().into_parts().0
}

#[tokio::test]
async fn bodies_that_never_end_take_no_more_memory_than_there_are_places() {
    let authority = StateFixture::new().into_authority();
    let mut waiting = futures_util::stream::FuturesUnordered::new();
    for _ in 0..MAX_REQUESTS / 2 {
        waiting.push(
            authority
                .issuer
                .answer(ApiCall::TimePermits, unsigned(), endless()),
        );
    }
    assert!(waiting.next().now_or_never().is_none());
    let one_more = authority
        .issuer
        .answer(ApiCall::TimePermits, unsigned(), endless());
    let refused = one_more.await;
    assert_eq!(refused.status(), 503);
    assert_eq!(refused.headers()["retry-after"], "1");
}

#[tokio::test]
async fn unauthenticated_callers_that_fill_their_queue_keep_no_customer_out() {
    let authority = StateFixture::new().into_authority();
    let mut waiting = futures_util::stream::FuturesUnordered::new();
    for _ in 0..MAX_REQUESTS {
        waiting.push(
            authority
                .issuer
                .answer(ApiCall::TimePermits, unsigned(), endless()),
        );
    }
    while waiting.next().now_or_never().is_some() {}
    let body = format!(r#"{{"identity":"{}"}}"#, "ab".repeat(32));
    let names = &authority.names;
    let key = &authority.customer_key;
    let head = signed_request(
        names,
        key,
        ApiCall::ClientShare,
        body.as_bytes(),
        unix_seconds(),
    );
    let body = http_body_util::Full::new(Bytes::from(body));
    let reply = authority
        .issuer
        .answer(ApiCall::ClientShare, head, body)
        .await;
    assert_eq!(reply.status(), 200);
}

/// Takes a request through so many turns, each of which may yield once, and as far as it then gets without waiting.
fn past_turns<F: Future + Unpin>(request: &mut F, turns: usize) -> Option<F::Output> {
    (0..=turns).find_map(|_| (&mut *request).now_or_never())
}

/// Sends a signed request as the customer, and returns the reply's status and body.
async fn ask(authority: &UnlockedTestAuthority, call: ApiCall, body: &Value) -> (u16, Value) {
    let body = body.to_string().into_bytes();
    let key = &authority.customer_key;
    let head = signed_request(&authority.names, key, call, &body, unix_seconds());
    let reply = authority.issuer.answer(call, head, Full::from(body)).await;
    let status = reply.status().as_u16();
    let body = reply.into_body().collect().await.unwrap().to_bytes();
    (status, serde_json::from_slice(&body).unwrap())
}

fn day(offset: u32) -> String {
    let today = PermitDate::from_unix_seconds(unix_seconds()).unwrap();
    today.plus_days(offset).unwrap().to_string()
}

#[tokio::test]
async fn a_revocation_counts_from_the_day_after_a_permit_that_is_still_on_its_way() {
    let authority = StateFixture::new().into_authority();
    let identity = "ab".repeat(32);
    let permits = serde_json::json!({ "identities": [identity], "from": day(0), "days": 2 });
    let mut permits = Box::pin(ask(&authority, ApiCall::TimePermits, &permits));
    // Computed and handed to the log, and most likely not answered yet.
    let early = past_turns(&mut permits, 2);
    let revoke = serde_json::json!({ "identity": identity });
    let (status, answer) = ask(&authority, ApiCall::Revoke, &revoke).await;
    assert_eq!(status, 200, "{answer}");
    assert_eq!(answer["effective_from"], day(2));
    let (status, _) = match early {
        Some(reply) => reply,
        None => permits.await,
    };
    assert_eq!(status, 200);
    assert_eq!(
        authority.logged_events(),
        ["time-permits", "identity-revoked"]
    );
}

// The held lock blocks only the log's writer thread, not a task.
#[allow(clippy::await_holding_lock)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revocation_takes_effect_before_the_log_has_it_and_a_lifted_one_after() {
    let authority = StateFixture::new().into_authority_with_short_timeout();
    let identity = "ab".repeat(32);
    let named = serde_json::json!({ "identity": identity });
    let permits = serde_json::json!({ "identities": [identity], "from": day(0), "days": 1 });
    let revoked = || {
        let acme = "acme".parse().unwrap();
        let held = |keyring: &UnlockedKeyring| keyring.revocations.count_of(&acme) == 1;
        authority.vault.with(held).unwrap()
    };
    let held = authority.clock.hold();
    let (status, answer) = ask(&authority, ApiCall::Revoke, &named).await;
    assert_eq!(
        (status, &answer["type"]),
        (503, &"/problems/audit-unavailable".into())
    );
    assert!(revoked());
    drop(held);
    let (status, answer) = ask(&authority, ApiCall::TimePermits, &permits).await;
    assert_eq!(
        (status, &answer["type"]),
        (403, &"/problems/revoked".into())
    );

    // A second request finds the identity already revoked, and the pending entry is now in the log.
    assert_eq!(ask(&authority, ApiCall::Revoke, &named).await.0, 200);
    let held = authority.clock.hold();
    assert_eq!(ask(&authority, ApiCall::Lift, &named).await.0, 503);
    assert!(revoked(), "not lifted before it is logged");
    drop(held);
    let (status, answer) = ask(&authority, ApiCall::Revoke, &named).await;
    assert_eq!(
        status, 200,
        "the next change goes on from what is on the disk: {answer}"
    );
    assert_eq!(ask(&authority, ApiCall::Lift, &named).await.0, 200);
    assert!(!revoked());
    assert_eq!(ask(&authority, ApiCall::TimePermits, &permits).await.0, 200);
    assert!(
        authority
            .logged_events()
            .contains(&"revocation-lifted".to_owned())
    );
}

/// How many places a party can take in this queue.
fn places(fair: &Arc<FairQueue<RequestParty>>, party: &RequestParty) -> usize {
    let held: Vec<_> = std::iter::from_fn(|| fair.try_reserve(party.clone(), 1).ok()).collect();
    held.len()
}

// In production another thread holds the controller. No task waits for it here.
#[allow(clippy::await_holding_lock)]
#[tokio::test]
async fn an_identity_gets_no_permits_while_its_revocation_waits_for_the_controller() {
    let authority = StateFixture::new().into_authority();
    let identity = "ab".repeat(32);
    let named = serde_json::json!({ "identity": identity });
    let permits = serde_json::json!({ "identities": [identity], "from": day(0), "days": 1 });
    let busy = authority.controller.acquire();
    let mut revoke = Box::pin(ask(&authority, ApiCall::Revoke, &named));
    assert!(past_turns(&mut revoke, 1).is_none());
    let (status, answer) = ask(&authority, ApiCall::TimePermits, &permits).await;
    assert_eq!(
        (status, &answer["type"]),
        (403, &"/problems/revoked".into())
    );
    drop(busy);
    let (status, answer) = revoke.await;
    assert_eq!((status, &answer["effective_from"]), (200, &day(0).into()));
    assert_eq!(authority.logged_events(), ["refused", "identity-revoked"]);
}

#[allow(clippy::await_holding_lock)]
#[tokio::test]
async fn a_change_that_another_one_made_needless_is_refused_and_logged() {
    let authority = StateFixture::new().into_authority();
    let named = serde_json::json!({ "identity": "ab".repeat(32) });
    assert_eq!(ask(&authority, ApiCall::Revoke, &named).await.0, 200);
    let busy = authority.controller.acquire();
    let mut first = Box::pin(ask(&authority, ApiCall::Lift, &named));
    let mut second = Box::pin(ask(&authority, ApiCall::Lift, &named));
    assert!(past_turns(&mut first, 1).is_none());
    assert!(past_turns(&mut second, 1).is_none());
    drop(busy);
    // Each asks the HSM first, so either may get to the controller first.
    let mut answers = <[_; 2]>::from(tokio::join!(first, second));
    answers.sort_by_key(|(status, _)| *status);
    let [(lifted, _), (status, answer)] = answers;
    assert_eq!(lifted, 200);
    let not_found = "/problems/not-found".into();
    assert_eq!((status, &answer["type"]), (404, &not_found));
    let expected = ["identity-revoked", "revocation-lifted", "refused"];
    assert_eq!(authority.logged_events(), expected);
}

#[allow(clippy::await_holding_lock)]
#[tokio::test]
async fn a_change_that_nobody_waits_for_any_more_keeps_its_turn_and_its_place() {
    let authority = StateFixture::new().into_authority();
    let named = serde_json::json!({ "identity": "ab".repeat(32) });
    let busy = authority.controller.acquire();
    let mut gone = Box::pin(ask(&authority, ApiCall::Revoke, &named));
    assert!(past_turns(&mut gone, 1).is_none());
    drop(gone);
    let changes = &authority.issuer.changes;
    let acme = RequestParty::Customer("acme".parse().unwrap());
    assert_eq!(places(changes, &acme), MAX_CHANGES as usize / 2 - 1);
    let next = changes.try_reserve(acme.clone(), 1).unwrap();
    assert!(next.turn().now_or_never().is_none());
    drop(busy);
    drop(next.turn().await);
    drop(next);
    // The turn is released just before the place.
    while places(changes, &acme) != MAX_CHANGES as usize / 2 {
        tokio::task::yield_now().await;
    }
    assert_eq!(authority.logged_events(), ["identity-revoked"]);
}

/// The order from a signed revocation request.
fn order(authority: &UnlockedTestAuthority, identity: &str) -> Box<RevocationRequest> {
    let body = serde_json::json!({ "identity": identity }).to_string();
    let key = &authority.customer_key;
    let call = ApiCall::Revoke;
    let now = unix_seconds();
    let head = signed_request(&authority.names, key, call, body.as_bytes(), now);
    let incoming = incoming_request(call, &head, body.as_bytes());
    let decided = authority.vault.with(|keyring| {
        decide(
            &incoming,
            &authority.names,
            keyring,
            &authority.issuer.decision_state,
        )
    });
    match decided.unwrap().decision {
        RequestDecision::ChangeRevocations(order) => order,
        _ => panic!("no order"),
    }
}

/// A deadline that is long enough if the controller is free.
fn soon() -> Instant {
    Instant::now() + Duration::from_millis(50)
}

#[tokio::test]
async fn a_signed_request_for_which_the_controller_is_not_free_in_time_comes_to_nothing_and_says_so()
 {
    let authority = StateFixture::new().into_authority();
    let order = order(&authority, &"ab".repeat(32));
    let held = authority.controller.block_permits(&order).unwrap();
    let busy = authority.controller.acquire();
    let problem = authority
        .controller
        .apply_revocation_request(&order, soon())
        .unwrap_err();
    drop((busy, held));
    assert_eq!(problem.kind(), ProblemType::Overloaded);
    assert_eq!(problem.retry_after(), Some(2));
    assert!(problem.detail().contains("Nothing was changed"));
    assert!(authority.logged_events().is_empty());
    let nothing = |keyring: &UnlockedKeyring| keyring.revocations.is_empty();
    assert!(authority.vault.with(nothing).unwrap());
    authority
        .controller
        .apply_revocation_request(&order, soon())
        .unwrap();
    assert_eq!(authority.logged_events(), ["identity-revoked"]);
}

#[tokio::test]
async fn a_signed_request_whose_time_is_over_when_the_controller_is_free_is_refused() {
    let authority = StateFixture::new().into_authority();
    let mut order = order(&authority, &"ab".repeat(32));
    order.signed.expires = unix_seconds() - SKEW_SECONDS - 1;
    let problem = authority
        .controller
        .apply_revocation_request(&order, soon())
        .unwrap_err();
    assert_eq!(problem.kind(), ProblemType::Expired);
    assert!(
        problem.detail().contains("the request was queued until"),
        "{problem}"
    );
    order.signed.expires = unix_seconds();
    authority
        .controller
        .apply_revocation_request(&order, soon())
        .unwrap();
    assert_eq!(authority.logged_events(), ["identity-revoked"]);
}

#[tokio::test]
async fn devices_with_tickets_keep_neither_the_servers_of_their_customer_nor_others_out() {
    use state::SigningKeyRole;
    use wire::api::RecipientHex;
    use wire::signature::Nonce;
    use wire::ticket::{ConfirmationClaim, SCHEME, Thumbprint, Ticket, TicketGrant};

    use crate::testing::{registration, timestamp};

    let mut fixture = StateFixture::new();
    let acme: CustomerId = "acme".parse().unwrap();
    let key = wire::keys::SigningKey::generate(wire::keys::SignatureAlgorithm::Ed25519).unwrap();
    let new = registration(&key, [SigningKeyRole::Ticket]);
    let at = timestamp(crate::testing::NOW);
    fixture
        .change_registry(|state, sealing| state.add_signing_key(sealing, &acme, new, at).unwrap());
    let authority = fixture.into_authority();
    let ticket = Ticket {
        audience: authority.names.authority_id,
        confirmation: ConfirmationClaim {
            jkt: Thumbprint::of(&RecipientHex::from_bytes([9; 32])),
        },
        expires: unix_seconds() + 60,
        issuer: "acme".to_owned(),
        id: Nonce::from_random([7; 16]),
        grant: TicketGrant::ClientShare,
        subject: "ab".repeat(32).parse().unwrap(),
    };
    let ticket = ticket.sign(&key).unwrap();
    let device = || {
        let request = hyper::Request::post("/v1/client-shares")
            .header("authorization", format!("{SCHEME} {ticket}"));
        request.body(()).unwrap().into_parts().0
    };
    assert_eq!(
        authority.issuer.party(ApiCall::ClientShare, &device()),
        RequestParty::Tickets(acme)
    );

    let mut waiting = futures_util::stream::FuturesUnordered::new();
    for _ in 0..MAX_REQUESTS {
        let answer = authority
            .issuer
            .answer(ApiCall::ClientShare, device(), endless());
        waiting.push(answer);
    }
    while waiting.next().now_or_never().is_some() {}
    let body = serde_json::json!({ "identity": "ab".repeat(32) });
    assert_eq!(ask(&authority, ApiCall::ClientShare, &body).await.0, 200);
    // A request with a bogus ticket goes into the strangers' queue.
    let request = hyper::Request::post("/v1/client-shares").header("authorization", "DTA-Ticket x");
    let stranger = request.body(()).unwrap().into_parts().0;
    assert_eq!(
        authority.issuer.party(ApiCall::ClientShare, &stranger),
        RequestParty::Unauthenticated
    );
}

#[test]
fn a_signed_request_is_refused_if_its_sender_lost_the_right_while_it_waited() {
    use operator_protocol::operator::OperatorOp;

    let authority = StateFixture::new().into_authority();
    let order = order(&authority, &"ab".repeat(32));
    let name = || "acme".to_owned();
    let keyid = authority.customer_key.verifying_key().keyid();

    for (op, expected) in [
        (
            OperatorOp::CustomerSuspend { name: name() },
            Some(ProblemType::Suspended),
        ),
        (OperatorOp::CustomerResume { name: name() }, None),
        (
            OperatorOp::KeyRevoke {
                name: name(),
                keyid,
            },
            Some(ProblemType::UnknownKey),
        ),
        (OperatorOp::Lock {}, Some(ProblemType::Sealed)),
    ] {
        authority.controller.perform(op, 0.into()).unwrap();
        let refusal = authority
            .controller
            .apply_revocation_request(&order, soon())
            .err();
        assert_eq!(refusal.map(|problem| problem.kind()), expected);
    }
}

#[tokio::test]
async fn nothing_is_issued_during_a_stop_or_without_a_durable_entry() {
    let authority = StateFixture::new().into_authority();
    let identity = "ab".repeat(32);
    let share = serde_json::json!({ "identity": identity });
    let permits = serde_json::json!({ "identities": [identity], "from": day(0), "days": 1 });
    let statuses = async || {
        [
            ask(&authority, ApiCall::ClientShare, &share).await.0,
            ask(&authority, ApiCall::TimePermits, &permits).await.0,
        ]
    };

    authority.issuer.status().record_state_displaced(true);
    assert_eq!(statuses().await, [503; 2]);
    authority.issuer.status().record_state_displaced(false);
    assert_eq!(statuses().await, [200; 2]);

    let log = Arc::clone(&authority.log);
    let reason = "test".to_owned();
    tokio::task::spawn_blocking(move || log.append_last(&AuditEvent::Stop { reason }))
        .await
        .unwrap()
        .unwrap();
    assert_eq!(statuses().await, [503; 2]);
}
