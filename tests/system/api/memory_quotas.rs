//! How the proxy divides its memory. A customer's keys share one quota and its users' devices another. Unauthenticated
//! callers get one per address. Over real TLS.

use std::io::Write;

use serde_json::json;

use crate::api::bad_requests::{assert_problem, day};
use crate::api::tickets::LiveTicketFixture;
use crate::common::Dta;
use crate::common::customer::{RequestDraft, TestCustomer, head, new_identity, random, send_with};
use crate::common::h2::{H2Connection, HEADERS, SETTINGS};
use crate::common::http::{HttpResponse, HttpsConnection, connect_from, tls_config, tls_over};
use crate::common::process::wait_for;

/// 6 MiB for authenticated senders. Each request takes 32 KiB besides its body, so eleven of 250 KiB fill half of that,
/// as do ten and a few small ones.
const MEMORY: &str = "request_memory_mib = 8\nbody_seconds = 60\n";
const LONG: usize = 250 * 1024;
const FILLING: [(usize, usize); 2] = [(11, LONG), (10, 1024)];

const GET_AUTHORITY: &str = "GET /v1/authority HTTP/1.1\r\nhost: localhost\r\n\r\n";

/// A request for permits with a body of that many bytes.
fn permits(customer: &TestCustomer, dta: &Dta, length: usize) -> RequestDraft {
    let body = json!({ "identities": [new_identity()], "from": day(0), "days": 1 });
    let mut draft = customer.draft(dta, "/v1/time-permits", &body);
    draft.body.resize(length, b' ');
    draft
}

/// Sends request heads without bodies until that party is refused. Returns the connections.
fn fill(
    dta: &Dta,
    head: impl Fn(usize) -> String,
    more: impl Fn() -> HttpResponse,
) -> Vec<HttpsConnection> {
    let open = |length| {
        let mut connection =
            HttpsConnection::open_from([127, 0, 0, 2], &dta.ca_pem, dta.port).unwrap();
        let stream = connection.stream();
        stream.write_all(head(length).as_bytes()).unwrap();
        stream.flush().unwrap();
        connection
    };
    let lengths = FILLING
        .iter()
        .flat_map(|(count, length)| std::iter::repeat_n(*length, *count));
    let held = lengths.map(open).collect();
    wait_for("the end of the memory", || more().status != 200);
    overloaded(&more());
    held
}

#[track_caller]
fn overloaded(answer: &HttpResponse) {
    assert_problem(answer, 503, "overloaded");
    assert_eq!(answer.json()["detail"], "too many requests are in progress");
    assert_eq!(answer.header("retry-after"), Some("1"));
}

#[test]
fn devices_with_tickets_crowd_out_neither_their_own_customers_servers_nor_other_customers() {
    let mut room = LiveTicketFixture::new(&["devices"]);
    room.dtas[0].restart_proxy_with(MEMORY);
    let dta = &room.dtas[0];
    let other = TestCustomer::register(&[dta], "other");
    let identity = new_identity();
    let by_ticket = |operation| {
        let ticket = room.tickets(&identity, operation, &hex::encode(random()));
        let field = |name: &str, value: String| (name.to_owned(), value);
        [
            field("authorization", format!("DTA-Ticket {ticket}")),
            field("content-type", "application/json".to_owned()),
        ]
    };
    // One stolen ticket is enough, because a ticket is used up only when a body arrives.
    let stolen = by_ticket("time-permit");
    let device = || {
        let body = json!({ "identity": identity, "recipient": room.recipient });
        let draft = room.customer.draft(dta, "/v1/client-shares", &body);
        send_with(dta, &draft, &by_ticket("client-share"))
    };
    let by_stolen = |length| head(&permits(&room.customer, dta, length), &stolen);
    let held = fill(dta, by_stolen, device);

    for customer in [&room.customer, &other] {
        let draft = permits(customer, dta, LONG);
        assert_eq!(customer.send(dta, &draft).status, 200);
        assert_eq!(customer.client_share(dta, &new_identity()).status, 200);
    }
    overloaded(&device());
    // Dropping the requests frees their memory.
    drop(held);
    wait_for("room", || device().status == 200);
}

#[test]
fn two_keys_of_one_customer_share_one_memory_quota() {
    let mut dta = Dta::unlocked("solo");
    dta.restart_proxy_with(MEMORY);
    let customer = TestCustomer::register(&[&dta], "acme");
    let second = TestCustomer::register(&[], "second");
    customer
        .add_key(&dta, &second.arg("customer.pub"), &[])
        .ok();
    second.wait_until_known(&dta);
    let other = TestCustomer::register(&[&dta], "other");
    let share = |by: &TestCustomer| by.client_share(&dta, &new_identity());

    let signed = |length| {
        let draft = permits(&customer, &dta, length);
        head(&draft, &customer.sign(&draft))
    };
    let held = fill(&dta, signed, || share(&customer));
    overloaded(&share(&second));
    assert_eq!(share(&other).status, 200);
    drop(held);
    wait_for("room", || share(&second).status == 200);
}

#[test]
fn one_address_holds_its_memory_quota_for_unauthenticated_callers_and_another_is_answered() {
    let mut dta = Dta::unlocked("solo");
    // Strangers get 256 KiB. An unsigned request holds 32 KiB until its reply is sent.
    dta.restart_proxy_with("request_memory_mib = 1\n");
    let crowd = [127, 0, 0, 2];
    let other = [127, 0, 0, 3];
    let answer = |source| {
        let mut connection = HttpsConnection::open_from(source, &dta.ca_pem, dta.port).unwrap();
        connection.exchange(GET_AUTHORITY, b"").unwrap()
    };
    let mut config = tls_config(&dta.ca_pem);
    config.alpn_protocols = vec![b"h2".to_vec()];
    let stream = tls_over(connect_from(crowd, dta.port).unwrap(), config).unwrap();
    let mut unread = H2Connection::open(stream).unwrap();
    // SETTINGS_INITIAL_WINDOW_SIZE 0: the proxy may send reply heads, but no bodies.
    unread.send(SETTINGS, 0, 0, &[0, 4, 0, 0, 0, 0]).unwrap();
    for number in 0..4_u32 {
        let stream = 2 * number + 1;
        unread.get(stream, "/v1/authority", &[]).unwrap();
        while unread.read().unwrap().kind != HEADERS {}
    }
    overloaded(&answer(crowd));
    assert_eq!(answer(other).status, 200);
    drop(unread);
    wait_for("room", || answer(crowd).status == 200);
}

#[test]
fn many_addresses_get_only_a_quarter_of_the_memory_and_keep_no_customer_out() {
    let mut dta = Dta::unlocked("solo");
    dta.restart_proxy_with("request_memory_mib = 1\n");
    let customer = TestCustomer::register(&[&dta], "acme");
    let stranger = TestCustomer::register(&[], "stranger");
    let forged = || stranger.client_share(&dta, &new_identity());

    // A quarter has room for eight requests. Each address takes half of what is free, and reads no reply's body.
    let crowd = [(2, 4), (3, 2), (4, 1), (5, 1)].map(|(address, requests)| {
        let mut config = tls_config(&dta.ca_pem);
        config.alpn_protocols = vec![b"h2".to_vec()];
        let socket = connect_from([127, 0, 0, address], dta.port).unwrap();
        let mut unread = H2Connection::open(tls_over(socket, config).unwrap()).unwrap();
        unread.send(SETTINGS, 0, 0, &[0, 4, 0, 0, 0, 0]).unwrap();
        for number in 0..requests {
            unread.get(2 * number + 1, "/v1/authority", &[]).unwrap();
            while unread.read().unwrap().kind != HEADERS {}
        }
        unread
    });

    let mut another = HttpsConnection::open_from([127, 0, 0, 6], &dta.ca_pem, dta.port).unwrap();
    overloaded(&another.exchange(GET_AUTHORITY, b"").unwrap());
    overloaded(&forged());

    // The connection's spare place serves one request after the other.
    for _ in 0..2 {
        let draft = permits(&customer, &dta, 1024);
        let signed = head(&draft, &customer.sign(&draft));
        assert_eq!(another.exchange(&signed, &draft.body).unwrap().status, 200);
    }

    drop(crowd);
    wait_for("room", || forged().problem() == "unknown-key");
}
