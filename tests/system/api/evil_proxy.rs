//! What a compromised proxy cannot do between real customers and a real authority.

use bytes::Bytes;
use hyper::Request;
use serde_json::{Value, json};

use crate::api::bad_requests::day;
use crate::common::Dta;
use crate::common::customer::{RequestDraft, TestCustomer, new_identity};
use crate::common::evil_proxy::{EvilProxy, ProxiedReply, ProxiedRequest, ProxyBehaviour};

/// Builds a request from a draft and these fields.
fn whole(draft: &RequestDraft, fields: &[(String, String)]) -> ProxiedRequest {
    let mut request = Request::builder().method(draft.method).uri(&draft.path);
    for (name, value) in fields {
        request = request.header(name, value);
    }
    request.body(Bytes::from(draft.body.clone())).unwrap()
}

fn json_of(reply: &ProxiedReply) -> Value {
    serde_json::from_slice(reply.body()).unwrap()
}

#[track_caller]
fn refused(reply: &ProxiedReply, problem: &str) {
    let kind = json_of(reply)["type"]
        .as_str()
        .unwrap_or_default()
        .to_owned();
    assert_eq!(kind, format!("/problems/{problem}"), "{reply:?}");
    let text = String::from_utf8_lossy(reply.body());
    assert!(!text.contains("\"share\"") && !text.contains("ciphertext"));
}

/// How many shares of any kind were issued.
fn issued(dta: &Dta) -> usize {
    let kinds = ["client-share", "server-share", "time-permits"];
    let is_issue = |entry: &Value| kinds.iter().any(|kind| entry["event"] == *kind);
    dta.audit_entries().into_iter().filter(is_issue).count()
}

#[test]
fn a_proxy_in_other_hands_gets_no_share_that_no_customer_signed_and_replays_none() {
    let mut dta = Dta::unlocked("solo");
    let customer = TestCustomer::register(&[&dta], "acme");
    let stranger = TestCustomer::register(&[], "stranger");
    let evil = EvilProxy::replacing(&mut dta);
    let body = json!({ "identity": new_identity() });
    let draft = |body: &Value| customer.draft(&dta, "/v1/client-shares", body);

    // Unsigned, or signed with the proxy's own key.
    let first = draft(&body);
    let json_only = vec![("content-type".to_owned(), "application/json".to_owned())];
    refused(&evil.ask(whole(&first, &json_only)), "unsigned");
    refused(
        &evil.ask(whole(&first, &stranger.sign(&first))),
        "unknown-key",
    );
    // A customer's signed request, altered: another identity, call, D-TA or time.
    let signed = customer.sign(&first);
    let mut other = first.clone();
    other.body = json!({ "identity": new_identity() })
        .to_string()
        .into_bytes();
    refused(&evil.ask(whole(&other, &signed)), "bad-signature");
    let mut other = first.clone();
    other.path = "/v1/server-shares".to_owned();
    refused(&evil.ask(whole(&other, &signed)), "bad-signature");
    let mut elsewhere = draft(&body);
    elsewhere.authority_id = "ab".repeat(32);
    let fields = customer.sign(&elsewhere);
    refused(&evil.ask(whole(&elsewhere, &fields)), "wrong-authority");
    let mut old = draft(&body);
    old.created -= 600;
    refused(&evil.ask(whole(&old, &customer.sign(&old))), "expired");
    assert_eq!(issued(&dta), 0);

    // A customer's signed request, unaltered, works only once.
    let request = whole(&first, &signed);
    assert_eq!(evil.ask(request.clone()).status(), 200);
    for _ in 0..2 {
        refused(&evil.ask(request.clone()), "replayed");
    }
    assert_eq!(issued(&dta), 1);
    dta.audit_verify().ok();
}

#[test]
fn a_proxy_in_other_hands_reads_no_sealed_reply_and_swaps_no_recipient() {
    let mut dta = Dta::unlocked("solo");
    let customer = TestCustomer::register(&[&dta], "acme");
    let evil = EvilProxy::replacing(&mut dta);
    let identity = new_identity();
    let calls: [&[&str]; 3] = [
        &["client-share", "--identity", &identity, "--raw"],
        &["server-share", "--raw"],
        &["time-permit", "--identity", &identity, "--raw"],
    ];
    for call in calls {
        let share = customer.request(call).ok();
        let seen = evil.take_exchanges();
        assert!(!seen.is_empty(), "{call:?} came through");
        for (request, reply) in &seen {
            let text = String::from_utf8_lossy(reply.body()).to_lowercase();
            assert!(!text.contains(share.trim()), "{call:?}");
            assert!(!text.contains("\"share\""), "{call:?}");
            assert!(!request.body().is_empty());
        }
        let sealed = |(_, reply): &(ProxiedRequest, ProxiedReply)| {
            String::from_utf8_lossy(reply.body()).contains("ciphertext")
        };
        assert!(seen.iter().any(sealed), "{call:?}");
    }

    // With the proxy's key in place of the customer's, the request no longer matches its signature.
    let before = issued(&dta);
    evil.set_behaviour(ProxyBehaviour::Change(Box::new(swap_recipient)));
    let printed = customer.request(calls[0]);
    assert_ne!(printed.code, 0, "{printed:?}");
    assert_eq!(printed.stdout, "");
    for (_, reply) in evil.take_exchanges() {
        refused(&reply, "bad-signature");
    }
    assert_eq!(issued(&dta), before);
}

/// Replaces the device's or the customer's key with the proxy's own.
fn swap_recipient(request: &mut ProxiedRequest) {
    let mut body: Value = serde_json::from_slice(request.body()).unwrap();
    assert!(body["recipient"].is_string());
    body["recipient"] = json!("11".repeat(32));
    *request.body_mut() = Bytes::from(body.to_string());
}

#[test]
fn a_proxy_in_other_hands_swaps_no_recipient_under_a_ticket() {
    let mut room = crate::api::tickets::LiveTicketFixture::new(&["evil-ticket"]);
    let evil = EvilProxy::replacing(&mut room.dtas[0]);
    let identity = new_identity();
    room.tickets(&identity, "client-share", "tickets");
    let what = format!("client-share --identity {identity:?} --raw");
    evil.set_behaviour(ProxyBehaviour::Change(Box::new(swap_recipient)));
    let printed = room.redeem(&what, "tickets");
    assert_ne!(printed.code, 0, "{printed:?}");
    let seen = evil.take_exchanges();
    assert!(!seen.is_empty());
    for (_, reply) in &seen {
        refused(reply, "not-permitted");
    }
    assert_eq!(issued(&room.dtas[0]), 0);
}

#[test]
fn a_proxy_in_other_hands_answers_no_request_with_the_reply_to_another() {
    let mut room = crate::api::tickets::LiveTicketFixture::new(&["evil-answer"]);
    let evil = EvilProxy::replacing(&mut room.dtas[0]);
    let one = new_identity();
    let two = new_identity();
    let ask = |identity: &str| {
        let what = format!("client-share --identity {identity:?} --raw");
        room.customer.request(&what)
    };
    let reply_to = |what: &dyn Fn()| {
        evil.set_behaviour(ProxyBehaviour::Listen);
        what();
        evil.take_exchanges().pop().unwrap().1
    };
    // The reply to an earlier request, for another identity and for the same one.
    let earlier = reply_to(&|| drop(ask(&one).ok()));
    evil.set_behaviour(ProxyBehaviour::AnswerWith(earlier));
    for identity in [&two, &one] {
        let printed = ask(identity);
        assert_eq!(
            (printed.code, printed.stdout.as_str()),
            (4, ""),
            "{printed:?}"
        );
    }
    // The same with tickets, which are for one request each.
    room.tickets(&one, "client-share", "one.tickets");
    room.tickets(&two, "client-share", "two.tickets");
    let redeem = |identity: &str, file: &str| {
        room.redeem(&format!("client-share --identity {identity:?} --raw"), file)
    };
    let earlier = reply_to(&|| drop(redeem(&one, "one.tickets").ok()));
    evil.set_behaviour(ProxyBehaviour::AnswerWith(earlier));
    let printed = redeem(&two, "two.tickets");
    assert_eq!(
        (printed.code, printed.stdout.as_str()),
        (4, ""),
        "{printed:?}"
    );
    // A refusal cannot be passed off as the reply to another request either.
    let refusal = reply_to(&|| {
        let printed = room.redeem(&format!("client-share --identity {two:?}"), "one.tickets");
        assert_ne!(printed.code, 0);
    });
    evil.set_behaviour(ProxyBehaviour::AnswerWith(refusal));
    let printed = ask(&one);
    assert_eq!(
        (printed.code, printed.stdout.as_str()),
        (4, ""),
        "{printed:?}"
    );
    let unproven = "an unauthenticated reply says: not-permitted";
    assert!(printed.stderr.contains(unproven), "{printed:?}");
}

#[test]
fn a_proxy_in_other_hands_gets_around_the_ranges_but_no_rate_role_or_revocation() {
    let mut dta = Dta::unlocked("solo");
    let customer = TestCustomer::register(&[&dta], "acme");
    let policy = "ip_ranges = ['192.0.2.0/24']\n[rates.client-share]\nper_minute = 1\nburst = 1\n";
    std::fs::write(dta.path("policy.toml"), policy).unwrap();
    dta.sh("dta customer policy set acme --file policy.toml")
        .ok();

    let evil = EvilProxy::replacing(&mut dta);
    let pass_on = |path: &str, body: &Value| {
        let draft = customer.draft(&dta, path, body);
        evil.ask(whole(&draft, &customer.sign(&draft)))
    };
    let one = json!({ "identity": new_identity() });
    let permits = json!({ "identities": [one["identity"]], "from": day(0), "days": 1 });

    assert_eq!(pass_on("/v1/client-shares", &one).status(), 200);
    assert_eq!(pass_on("/v1/revocations", &one).status(), 200);

    refused(&pass_on("/v1/client-shares", &one), "rate-limited");
    refused(&pass_on("/v1/revocations/lift", &one), "not-permitted");
    refused(&pass_on("/v1/time-permits", &permits), "revoked");
}
