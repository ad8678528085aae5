//! Tests concurrent requests, and requests that race with a lock.
#![allow(clippy::unwrap_used)]

use std::convert::Infallible;

use futures_util::StreamExt;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::Frame;
use serde_json::Value;
use wire::api::PermitDate;

use super::*;
use crate::testing::{Office, World, signed};

#[tokio::test]
async fn what_was_issued_before_a_lock_stands_before_it_in_the_log() {
    let office = World::new().into_office();
    let body = format!(r#"{{"identity":"{}"}}"#, "ab".repeat(32));
    let head = signed(
        &office.names,
        &office.customer_key,
        Call::ClientShare,
        body.as_bytes(),
        unix_seconds(),
    );
    let arrived = arrived(Call::ClientShare, &head, body.as_bytes());
    let party = Party::Stranger;
    let place = office.issuer.requests.enter(party.clone(), 1).unwrap();
    let rest = office
        .issuer
        .begin(
            &arrived,
            Places {
                party,
                place,
                further: None,
            },
        )
        .unwrap();
    office.vault.seal();
    let locked = Event::Locked {
        reason: "operator".to_owned(),
        operator: None,
    };
    office.log.append(locked).await.unwrap();
    assert_eq!(rest.await.unwrap().status(), 200);
    assert_eq!(office.logged(), ["client-share", "locked"]);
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
    let office = World::new().into_office();
    let mut waiting = futures_util::stream::FuturesUnordered::new();
    for _ in 0..MAX_REQUESTS / 2 {
        waiting.push(
            office
                .issuer
                .answer(Call::TimePermits, unsigned(), endless()),
        );
    }
    assert!(waiting.next().now_or_never().is_none());
    let one_more = office
        .issuer
        .answer(Call::TimePermits, unsigned(), endless());
    let refused = one_more.await;
    assert_eq!(refused.status(), 503);
    assert_eq!(refused.headers()["retry-after"], "1");
}

#[tokio::test]
async fn strangers_that_fill_their_places_keep_no_customer_out() {
    let office = World::new().into_office();
    let mut waiting = futures_util::stream::FuturesUnordered::new();
    for _ in 0..MAX_REQUESTS {
        waiting.push(
            office
                .issuer
                .answer(Call::TimePermits, unsigned(), endless()),
        );
    }
    while waiting.next().now_or_never().is_some() {}
    let body = format!(r#"{{"identity":"{}"}}"#, "ab".repeat(32));
    let names = &office.names;
    let key = &office.customer_key;
    let head = signed(
        names,
        key,
        Call::ClientShare,
        body.as_bytes(),
        unix_seconds(),
    );
    let body = http_body_util::Full::new(Bytes::from(body));
    let reply = office.issuer.answer(Call::ClientShare, head, body).await;
    assert_eq!(reply.status(), 200);
}

/// Takes a request through so many turns, each of which may yield once, and as far as it then gets without waiting.
fn past_turns<F: Future + Unpin>(request: &mut F, turns: usize) -> Option<F::Output> {
    (0..=turns).find_map(|_| (&mut *request).now_or_never())
}

/// Sends a signed request as the customer, and returns the reply's status and body.
async fn ask(office: &Office, call: Call, body: &Value) -> (u16, Value) {
    let body = body.to_string().into_bytes();
    let key = &office.customer_key;
    let head = signed(&office.names, key, call, &body, unix_seconds());
    let reply = office.issuer.answer(call, head, Full::from(body)).await;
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
    let office = World::new().into_office();
    let identity = "ab".repeat(32);
    let permits = serde_json::json!({ "identities": [identity], "from": day(0), "days": 2 });
    let mut permits = Box::pin(ask(&office, Call::TimePermits, &permits));
    // Computed and handed to the log, and most likely not answered yet.
    let early = past_turns(&mut permits, 2);
    let revoke = serde_json::json!({ "identity": identity });
    let (status, answer) = ask(&office, Call::Revoke, &revoke).await;
    assert_eq!(status, 200, "{answer}");
    assert_eq!(answer["effective_from"], day(2));
    let (status, _) = match early {
        Some(reply) => reply,
        None => permits.await,
    };
    assert_eq!(status, 200);
    assert_eq!(office.logged(), ["time-permits", "identity-revoked"]);
}

// The held lock blocks only the log's writer thread, not a task.
#[allow(clippy::await_holding_lock)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revocation_takes_effect_before_the_log_has_it_and_a_lifted_one_after() {
    let office = World::new().into_impatient_office();
    let identity = "ab".repeat(32);
    let named = serde_json::json!({ "identity": identity });
    let permits = serde_json::json!({ "identities": [identity], "from": day(0), "days": 1 });
    let revoked = || {
        let acme = "acme".parse().unwrap();
        let held = |keyring: &Keyring| keyring.revocations.count_of(&acme) == 1;
        office.vault.with(held).unwrap()
    };
    let held = office.clock.hold();
    let (status, answer) = ask(&office, Call::Revoke, &named).await;
    assert_eq!(
        (status, &answer["type"]),
        (503, &"/problems/audit-unavailable".into())
    );
    assert!(revoked());
    drop(held);
    let (status, answer) = ask(&office, Call::TimePermits, &permits).await;
    assert_eq!(
        (status, &answer["type"]),
        (403, &"/problems/revoked".into())
    );

    // A second request finds the identity already revoked, and the pending entry is now in the log.
    assert_eq!(ask(&office, Call::Revoke, &named).await.0, 200);
    let held = office.clock.hold();
    assert_eq!(ask(&office, Call::Lift, &named).await.0, 503);
    assert!(revoked(), "not lifted before it is logged");
    drop(held);
    let (status, answer) = ask(&office, Call::Revoke, &named).await;
    assert_eq!(
        status, 200,
        "the next change goes on from what is on the disk: {answer}"
    );
    assert_eq!(ask(&office, Call::Lift, &named).await.0, 200);
    assert!(!revoked());
    assert_eq!(ask(&office, Call::TimePermits, &permits).await.0, 200);
    assert!(office.logged().contains(&"revocation-lifted".to_owned()));
}

/// How many places a party can take in this queue.
fn places(fair: &Arc<Fair<Party>>, party: &Party) -> usize {
    let held: Vec<_> = std::iter::from_fn(|| fair.enter(party.clone(), 1).ok()).collect();
    held.len()
}

// In production another thread holds the controller. No task waits for it here.
#[allow(clippy::await_holding_lock)]
#[tokio::test]
async fn an_identity_gets_no_permits_while_its_revocation_waits_for_the_controller() {
    let office = World::new().into_office();
    let identity = "ab".repeat(32);
    let named = serde_json::json!({ "identity": identity });
    let permits = serde_json::json!({ "identities": [identity], "from": day(0), "days": 1 });
    let busy = office.controller.occupy();
    let mut revoke = Box::pin(ask(&office, Call::Revoke, &named));
    assert!(past_turns(&mut revoke, 1).is_none());
    let (status, answer) = ask(&office, Call::TimePermits, &permits).await;
    assert_eq!(
        (status, &answer["type"]),
        (403, &"/problems/revoked".into())
    );
    drop(busy);
    let (status, answer) = revoke.await;
    assert_eq!((status, &answer["effective_from"]), (200, &day(0).into()));
    assert_eq!(office.logged(), ["refused", "identity-revoked"]);
}

#[allow(clippy::await_holding_lock)]
#[tokio::test]
async fn a_change_that_another_one_made_needless_is_refused_and_logged() {
    let office = World::new().into_office();
    let named = serde_json::json!({ "identity": "ab".repeat(32) });
    assert_eq!(ask(&office, Call::Revoke, &named).await.0, 200);
    let busy = office.controller.occupy();
    let mut first = Box::pin(ask(&office, Call::Lift, &named));
    let mut second = Box::pin(ask(&office, Call::Lift, &named));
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
    assert_eq!(office.logged(), expected);
}

#[allow(clippy::await_holding_lock)]
#[tokio::test]
async fn a_change_that_nobody_waits_for_any_more_keeps_its_turn_and_its_place() {
    let office = World::new().into_office();
    let named = serde_json::json!({ "identity": "ab".repeat(32) });
    let busy = office.controller.occupy();
    let mut gone = Box::pin(ask(&office, Call::Revoke, &named));
    assert!(past_turns(&mut gone, 1).is_none());
    drop(gone);
    let changes = &office.issuer.changes;
    let acme = Party::Customer("acme".parse().unwrap());
    assert_eq!(places(changes, &acme), MAX_CHANGES as usize / 2 - 1);
    let next = changes.enter(acme.clone(), 1).unwrap();
    assert!(next.turn().now_or_never().is_none());
    drop(busy);
    drop(next.turn().await);
    drop(next);
    // The turn is released just before the place.
    while places(changes, &acme) != MAX_CHANGES as usize / 2 {
        tokio::task::yield_now().await;
    }
    assert_eq!(office.logged(), ["identity-revoked"]);
}

/// The order from a signed revocation request.
fn order(office: &Office, identity: &str) -> Box<Order> {
    let body = serde_json::json!({ "identity": identity }).to_string();
    let key = &office.customer_key;
    let call = Call::Revoke;
    let now = unix_seconds();
    let head = signed(&office.names, key, call, body.as_bytes(), now);
    let arrived = arrived(call, &head, body.as_bytes());
    let decided = office
        .vault
        .with(|keyring| decide(&arrived, &office.names, keyring, &office.issuer.memory));
    match decided.unwrap().decision {
        Decision::Change(order) => order,
        _ => panic!("no order"),
    }
}

/// A deadline that is long enough if the controller is free.
fn soon() -> Instant {
    Instant::now() + Duration::from_millis(50)
}

#[tokio::test]
async fn an_order_for_which_the_controller_is_not_free_in_time_comes_to_nothing_and_says_so() {
    let office = World::new().into_office();
    let order = order(&office, &"ab".repeat(32));
    let held = office.controller.hold_back(&order).unwrap();
    let busy = office.controller.occupy();
    let problem = office.controller.carry_out(&order, soon()).unwrap_err();
    drop((busy, held));
    assert_eq!(problem.kind(), ProblemType::Overloaded);
    assert_eq!(problem.retry_after(), Some(2));
    assert!(problem.detail().contains("nothing was changed"));
    assert!(office.logged().is_empty());
    let nothing = |keyring: &Keyring| keyring.revocations.is_empty();
    assert!(office.vault.with(nothing).unwrap());
    office.controller.carry_out(&order, soon()).unwrap();
    assert_eq!(office.logged(), ["identity-revoked"]);
}

#[tokio::test]
async fn an_order_whose_time_is_over_when_the_controller_is_free_is_refused() {
    let office = World::new().into_office();
    let mut order = order(&office, &"ab".repeat(32));
    order.request.expires = unix_seconds() - SKEW_SECONDS - 1;
    let problem = office.controller.carry_out(&order, soon()).unwrap_err();
    assert_eq!(problem.kind(), ProblemType::Expired);
    assert!(
        problem
            .detail()
            .contains("the request's turn did not come until"),
        "{problem}"
    );
    order.request.expires = unix_seconds();
    office.controller.carry_out(&order, soon()).unwrap();
    assert_eq!(office.logged(), ["identity-revoked"]);
}

#[tokio::test]
async fn devices_with_tickets_keep_neither_the_servers_of_their_customer_nor_others_out() {
    use state::Role;
    use wire::api::RecipientHex;
    use wire::signature::Nonce;
    use wire::ticket::{Confirmation, Grant, SCHEME, Thumbprint, Ticket};

    use crate::testing::{registration, timestamp};

    let mut world = World::new();
    let acme: CustomerId = "acme".parse().unwrap();
    let key = wire::keys::SigningKey::generate(wire::keys::Algorithm::Ed25519).unwrap();
    let new = registration(&key, [Role::Ticket]);
    let at = timestamp(crate::testing::NOW);
    world.change(|state, sealing| state.add_signing_key(sealing, &acme, new, at).unwrap());
    let office = world.into_office();
    let ticket = Ticket {
        audience: office.names.authority_id,
        confirmation: Confirmation {
            jkt: Thumbprint::of(&RecipientHex::from_bytes([9; 32])),
        },
        expires: unix_seconds() + 60,
        issuer: "acme".to_owned(),
        id: Nonce::from_random([7; 16]),
        grant: Grant::ClientShare,
        subject: "ab".repeat(32).parse().unwrap(),
    };
    let ticket = ticket.sign(&key).unwrap();
    let device = || {
        let request = hyper::Request::post("/v1/client-shares")
            .header("authorization", format!("{SCHEME} {ticket}"));
        request.body(()).unwrap().into_parts().0
    };
    assert_eq!(
        office.issuer.party(Call::ClientShare, &device()),
        Party::Tickets(acme)
    );

    let mut waiting = futures_util::stream::FuturesUnordered::new();
    for _ in 0..MAX_REQUESTS {
        let answer = office.issuer.answer(Call::ClientShare, device(), endless());
        waiting.push(answer);
    }
    while waiting.next().now_or_never().is_some() {}
    let body = serde_json::json!({ "identity": "ab".repeat(32) });
    assert_eq!(ask(&office, Call::ClientShare, &body).await.0, 200);
    // A request with a bogus ticket goes into the strangers' queue.
    let request = hyper::Request::post("/v1/client-shares").header("authorization", "DTA-Ticket x");
    let stranger = request.body(()).unwrap().into_parts().0;
    assert_eq!(
        office.issuer.party(Call::ClientShare, &stranger),
        Party::Stranger
    );
}

#[test]
fn an_order_is_refused_if_its_sender_lost_the_right_while_it_waited() {
    use operator_protocol::operator::Op;

    let office = World::new().into_office();
    let order = order(&office, &"ab".repeat(32));
    let name = || "acme".to_owned();
    let keyid = office.customer_key.verifying_key().keyid();

    for (op, expected) in [
        (
            Op::CustomerSuspend { name: name() },
            Some(ProblemType::Suspended),
        ),
        (Op::CustomerResume { name: name() }, None),
        (
            Op::KeyRevoke {
                name: name(),
                keyid,
            },
            Some(ProblemType::UnknownKey),
        ),
        (Op::Lock {}, Some(ProblemType::Sealed)),
    ] {
        office.controller.perform(op, 0.into()).unwrap();
        let refusal = office.controller.carry_out(&order, soon()).err();
        assert_eq!(refusal.map(|problem| problem.kind()), expected);
    }
}

#[tokio::test]
async fn nothing_is_issued_under_a_hindrance_or_without_a_durable_entry() {
    let office = World::new().into_office();
    let identity = "ab".repeat(32);
    let share = serde_json::json!({ "identity": identity });
    let permits = serde_json::json!({ "identities": [identity], "from": day(0), "days": 1 });
    let statuses = async || {
        [
            ask(&office, Call::ClientShare, &share).await.0,
            ask(&office, Call::TimePermits, &permits).await.0,
        ]
    };

    office.issuer.status().note_state_displaced(true);
    assert_eq!(statuses().await, [503; 2]);
    office.issuer.status().note_state_displaced(false);
    assert_eq!(statuses().await, [200; 2]);

    let log = Arc::clone(&office.log);
    let reason = "test".to_owned();
    tokio::task::spawn_blocking(move || log.append_last(&Event::Stop { reason }))
        .await
        .unwrap()
        .unwrap();
    assert_eq!(statuses().await, [503; 2]);
}
