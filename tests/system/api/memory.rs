//! Peak memory under a flood, and that other clients are still served.

use std::convert::Infallible;
use std::io::Write;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, StreamExt};
use http_body_util::StreamBody;
use hyper::body::Frame;
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::json;

use crate::api::bad_requests::day;
use crate::common::Dta;
use crate::common::customer::{TestCustomer, head, new_identity, now};
use crate::common::http::HttpsConnection;
use crate::common::login_instance::LoginInstance;

const MIB: u64 = 1024;

/// What the kernel says about a process under this name.
fn figure(process: u32, name: &str) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).unwrap();
    let line = status.lines().find(|line| line.starts_with(name));
    let digits: String = line.unwrap().chars().filter(char::is_ascii_digit).collect();
    digits.parse().unwrap()
}

/// The peak memory of a process, in KiB.
fn peak(process: u32) -> u64 {
    figure(process, "VmHWM:")
}

#[test]
fn no_server_may_have_huge_pages() {
    // Only on PostgreSQL does a verifier have many threads, each of which would hold one.
    let instance = LoginInstance::prepare("https")
        .with_postgres(true)
        .running();
    let dta = &instance.dtas[0];

    for server in [
        &instance.verifier,
        &instance.portal,
        &dta.proxy,
        &dta.authority,
    ] {
        assert_eq!(figure(server.as_ref().unwrap().id(), "THP_enabled:"), 0);
    }
}

/// A customer's time permit request with a body of the maximum length.
fn large(customer: &TestCustomer, dta: &Dta) -> (String, Vec<u8>) {
    let body = json!({ "identities": [new_identity()], "from": day(0), "days": 1 });
    let mut draft = customer.draft(dta, "/v1/time-permits", &body);
    draft.body.resize(250 * 1024, b' ');
    draft.created = now();
    let head = head(&draft, &customer.sign(&draft));
    (head, draft.body)
}

#[test]
fn bodies_of_a_flood_take_no_more_memory_than_they_may_and_another_customer_is_served() {
    let mut dta = Dta::unlocked("flood");
    dta.restart_proxy_with("request_memory_mib = 8\nbody_seconds = 60\n");
    let flood = TestCustomer::register(&[&dta], "flood");
    let other = TestCustomer::register(&[&dta], "other");
    assert_eq!(other.client_share(&dta, &new_identity()).status, 200);
    let proxy = dta.proxy.as_ref().unwrap().id();
    let before = peak(proxy);

    // 200 bodies of 250 KiB, each missing its last KiB: 49 MiB to buffer. They come 100 at a time from two addresses,
    // so connection limits do not help.
    let mut open = Vec::new();
    for number in 0..200_u32 {
        let source = [127, 0, 0, 2 + (number % 2) as u8];
        let mut connection = HttpsConnection::open_from(source, &dta.ca_pem, dta.port).unwrap();
        let (head, body) = large(&flood, &dta);
        let stream = connection.stream();
        let part = &body[..body.len() - 1024];
        // A refused request is not read to the end.
        let _ = stream
            .write_all(head.as_bytes())
            .and_then(|()| stream.write_all(part));
        open.push(connection);
        if number % 20 == 0 {
            assert_eq!(
                other.client_share(&dta, &new_identity()).status,
                200,
                "{number}"
            );
        }
    }
    std::thread::sleep(Duration::from_secs(2));
    let mut refused = 0;
    let mut kept = 0;
    for connection in &mut open {
        connection
            .stream()
            .sock
            .set_read_timeout(Some(Duration::from_millis(100)))
            .unwrap();
        let Ok(answer) = connection.read_response() else {
            kept += 1;
            continue;
        };
        assert_eq!(
            (answer.status, answer.problem().as_str()),
            (503, "overloaded")
        );
        assert_eq!(answer.header("retry-after"), Some("1"));
        refused += 1;
    }
    assert!(refused > 100, "{refused} refused, {kept} kept");
    let grown = (peak(proxy) - before) / MIB;
    println!("200 bodies of 250 KiB: {refused} refused at once, the proxy grew by {grown} MiB");
    assert!(grown < 30, "the proxy grew by {grown} MiB");
}

#[test]
fn streams_of_a_proxy_in_other_hands_do_not_fill_the_authority() {
    let dta = Dta::unlocked("solo");
    let authority = dta.authority.as_ref().unwrap().id();
    let before = peak(authority);
    let socket = dta.path("proxy.sock");
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let refused = AtomicUsize::new(0);
    // As many streams as a connection may have, each with a body that is long and never ends.
    runtime.block_on(async {
        let mut connections = Vec::new();
        for _ in 0..4 {
            let stream = tokio::net::UnixStream::connect(&socket).await.unwrap();
            let (sender, connection) =
                hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(stream))
                    .await
                    .unwrap();
            tokio::spawn(connection);
            connections.push(sender);
        }
        let piece = Bytes::from(vec![b' '; 16 * 1024]);
        let mut asked = Vec::new();
        for number in 0..4_000 {
            let piece = piece.clone();
            let pieces = (0..12).map(move |_| Ok::<_, Infallible>(Frame::data(piece.clone())));
            let body = StreamBody::new(stream::iter(pieces).chain(stream::pending()));
            let request = hyper::Request::post("http://authority/v1/time-permits").body(body);
            asked.push(connections[number % 4].send_request(request.unwrap()));
        }
        let count = asked.into_iter().map(|reply| async {
            if let Ok(reply) = reply.await
                && reply.status() == 503
            {
                assert_eq!(reply.headers()["retry-after"], "1");
                refused.fetch_add(1, Ordering::Relaxed);
            }
        });
        let all = futures_util::future::join_all(count);
        let _ = tokio::time::timeout(Duration::from_secs(5), all).await;
    });
    let refused = refused.into_inner();
    let grown = (peak(authority) - before) / MIB;
    println!(
        "4,000 bodies of 192 KiB that do not end: {refused} refused at once, the authority grew by {grown} MiB"
    );
    assert!(refused > 3_000, "{refused} refused");
    assert!(grown < 150, "the authority grew by {grown} MiB");
    let customer = TestCustomer::register(&[&dta], "acme");
    assert_eq!(customer.client_share(&dta, &new_identity()).status, 200);
}
