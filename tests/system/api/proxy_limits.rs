//! The proxy's limits on time, connections, header and body sizes, and streams. Over real TLS.

use std::io::{Read, Write};
use std::time::{Duration, Instant};

use rustls::NamedGroup;
use serde_json::json;

use crate::common::Dta;
use crate::common::customer::{TestCustomer, head, new_identity};
use crate::common::h2::{GOAWAY, H2Connection, RST_STREAM};
use crate::common::http::{ClientTlsStream, HttpsConnection, connect_from, tls_config, tls_over};
use crate::common::process::wait_for;

const LOOPBACK: [u8; 4] = [127, 0, 0, 1];
const GET_AUTHORITY: &str = "GET /v1/authority HTTP/1.1\r\nhost: localhost\r\n";

/// ENHANCE_YOUR_CALM (RFC 9113, section 7).
const ENHANCE_YOUR_CALM: u32 = 11;

/// An unlocked D-TA whose proxy has these limits.
fn limited(name: &str, lines: &str) -> Dta {
    let mut dta = Dta::unlocked(name);
    dta.restart_proxy_with(lines);
    dta
}

fn connection(dta: &Dta) -> HttpsConnection {
    HttpsConnection::open(&dta.ca_pem, dta.port).unwrap()
}

/// A TLS connection that speaks HTTP/2.
fn http2(dta: &Dta) -> H2Connection<ClientTlsStream> {
    let mut config = tls_config(&dta.ca_pem);
    config.alpn_protocols = vec![b"h2".to_vec()];
    let stream = tls_over(connect_from(LOOPBACK, dta.port).unwrap(), config).unwrap();
    H2Connection::open(stream).unwrap()
}

#[track_caller]
fn authority_answers(connection: &mut HttpsConnection) {
    let answer = connection.exchange(&format!("{GET_AUTHORITY}\r\n"), b"");
    assert_eq!(answer.unwrap().status, 200);
}

/// How long the other side takes to close, and what it sent until then.
#[track_caller]
fn closed_after(stream: &mut impl Read) -> (Duration, Vec<u8>) {
    let started = Instant::now();
    let mut printed = Vec::new();
    if let Err(error) = stream.read_to_end(&mut printed) {
        let waiting = std::io::ErrorKind::WouldBlock;
        assert_ne!(error.kind(), waiting, "it was not closed in 30 seconds");
    }
    (started.elapsed(), printed)
}

#[test]
fn tls_is_post_quantum_also_for_a_client_that_would_offer_something_older_first() {
    let dta = Dta::unlocked("solo");
    let agreed = |groups: &[NamedGroup]| {
        let mut provider = rustls::crypto::aws_lc_rs::default_provider();
        let all = std::mem::take(&mut provider.kx_groups);
        let named = |name: &NamedGroup| *all.iter().find(|group| group.name() == *name).unwrap();
        provider.kx_groups = groups.iter().map(named).collect();
        let mut roots = rustls::RootCertStore::empty();
        let ca = rustls::pki_types::pem::PemObject::from_pem_slice(dta.ca_pem.as_bytes());
        roots.add(ca.unwrap()).unwrap();
        let config = rustls::ClientConfig::builder_with_provider(provider.into())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();
        let mut stream = tls_over(connect_from(LOOPBACK, dta.port).unwrap(), config).unwrap();
        stream.write_all(b"GET / HTTP/1.1\r\n").unwrap();
        stream.conn.negotiated_key_exchange_group().unwrap().name()
    };
    let hybrid = NamedGroup::X25519MLKEM768;
    let classic = NamedGroup::X25519;
    assert_eq!(agreed(&[hybrid, classic]), hybrid);
    assert_eq!(agreed(&[classic, hybrid]), hybrid);
    assert_eq!(agreed(&[classic]), classic);
}

#[test]
fn nothing_older_than_tls_1_3_is_spoken() {
    let dta = Dta::unlocked("solo");
    let target = format!("localhost:{}", dta.port);
    let shaken = |version: &str| {
        let arguments = ["s_client", "-connect", &target, version];
        let openssl = std::process::Command::new("openssl")
            .args(arguments)
            .stdin(std::process::Stdio::null())
            .output();
        let output = openssl.unwrap();
        (
            output.status.success(),
            String::from_utf8_lossy(&output.stderr).into_owned(),
        )
    };
    let (good, printed) = shaken("-tls1_2");
    assert!(!good && printed.contains("protocol version"), "{printed}");
    assert!(shaken("-tls1_3").0);
}

#[test]
fn whoever_connects_and_says_nothing_is_cut_off() {
    let dta = limited("silent", "handshake_seconds = 1\n");
    let mut silent = connect_from(LOOPBACK, dta.port).unwrap();
    let (time, _) = closed_after(&mut silent);
    assert!(time < Duration::from_secs(10), "{time:?}");
    // With the handshake done and no request.
    let mut shaken = connection(&dta);
    let stream = shaken.stream();
    stream.conn.complete_io(&mut stream.sock).unwrap();
    let (time, _) = closed_after(stream);
    assert!(time < Duration::from_secs(10), "{time:?}");
    // And over HTTP/2, where pings are answered.
    let started = Instant::now();
    http2(&dta).read_to_the_end();
    assert!(started.elapsed() < Duration::from_secs(10));
}

#[test]
fn a_head_that_trickles_in_is_cut_off_and_other_requests_are_not() {
    let dta = limited("head", "header_seconds = 2\n");
    let mut slow = connection(&dta);
    authority_answers(&mut slow);
    let started = Instant::now();
    let mut trickle = GET_AUTHORITY
        .bytes()
        .chain("x-slow: ".bytes())
        .chain(std::iter::repeat(b'a'));
    let stream = slow.stream();
    while stream.write_all(&[trickle.next().unwrap()]).is_ok() {
        let time = started.elapsed();
        assert!(time < Duration::from_secs(15), "it goes on");
        stream
            .sock
            .set_read_timeout(Some(Duration::from_millis(100)))
            .unwrap();
        match stream.read(&mut [0; 64]) {
            Ok(0) => break,
            Err(error) if error.kind() != std::io::ErrorKind::WouldBlock => break,
            _ => {}
        }
    }
    assert!(started.elapsed() > Duration::from_secs(1));
    authority_answers(&mut connection(&dta));
}

#[test]
fn a_body_that_trickles_in_is_refused_in_time() {
    let dta = limited("body", "body_seconds = 1\n");
    let customer = TestCustomer::register(&[&dta], "acme");
    let draft = customer.draft(
        &dta,
        "/v1/client-shares",
        &json!({ "identity": new_identity() }),
    );
    let head = head(&draft, &customer.sign(&draft));
    let mut slow = connection(&dta);
    let started = Instant::now();
    let answer = slow.exchange(&head, &draft.body[..10]).unwrap();
    assert_eq!(
        (answer.status, answer.problem().as_str()),
        (400, "malformed")
    );
    assert_eq!(answer.json()["detail"], "the body did not arrive in time");
    assert!(started.elapsed() < Duration::from_secs(10));
}

#[test]
fn a_connection_that_is_idle_is_closed_over_http2_too() {
    let dta = limited("idle", "idle_seconds = 1\nheader_seconds = 60\n");
    let mut idle = connection(&dta);
    authority_answers(&mut idle);
    let (time, _) = closed_after(idle.stream());
    assert!(time < Duration::from_secs(10), "{time:?}");
    let mut idle = http2(&dta);
    idle.get(1, "/v1/authority", &[]).unwrap();
    let started = Instant::now();
    idle.read_to_the_end();
    assert!(started.elapsed() < Duration::from_secs(10));
}

#[test]
fn one_address_gets_its_connection_quota_and_another_is_served() {
    let dta = limited(
        "crowd",
        "max_connections = 40\nmax_connections_per_address = 12\n",
    );
    let opened = |source: [u8; 4]| {
        let connected = HttpsConnection::open_from(source, &dta.ca_pem, dta.port);
        let mut connection = connected.ok()?;
        let answer = connection
            .exchange(&format!("{GET_AUTHORITY}\r\n"), b"")
            .ok()?;
        assert_eq!(answer.status, 200);
        Some(connection)
    };
    let crowd: Vec<_> = (0..20).filter_map(|_| opened([127, 0, 0, 2])).collect();
    assert_eq!(crowd.len(), 12);
    let other: Vec<_> = (0..20).filter_map(|_| opened([127, 0, 0, 3])).collect();
    assert_eq!(other.len(), 12);
    // 16 places are free, so a third address gets 8: nobody may hold more than remain free. The connection that checked
    // whether the proxy is up keeps its place until the proxy sees it close.
    let mut third = Vec::new();
    wait_for("eight places", || {
        third.extend(opened([127, 0, 0, 4]));
        third.len() == 8
    });
    assert!((0..12).all(|_| opened([127, 0, 0, 4]).is_none()));
    assert!(opened([127, 0, 0, 5]).is_some());
    let log = std::fs::read_to_string(dta.path("proxy.log")).unwrap();
    let printed = log
        .matches("refused connections: too many are open")
        .count();
    assert!(
        (1..5).contains(&printed),
        "it is said, and not each time: {printed}"
    );
    // Closing connections frees their places.
    drop(crowd);
    wait_for("room", || opened([127, 0, 0, 2]).is_some());
}

#[test]
fn heads_of_too_many_fields_or_bytes_are_refused() {
    let dta = Dta::unlocked("solo");
    let ask = |fields: String| {
        let head = format!("{GET_AUTHORITY}{fields}\r\n");
        let mut connection = connection(&dta);
        connection.stream().write_all(head.as_bytes()).unwrap();
        let mut status = [0; 12];
        connection.stream().read_exact(&mut status).unwrap();
        String::from_utf8(status.to_vec()).unwrap()
    };
    let many = |count: usize| (0..count).map(|n| format!("x-{n}: 1\r\n")).collect();
    let long = |length: usize| format!("x-long: {}\r\n", "a".repeat(length));
    assert_eq!(ask(many(60)), "HTTP/1.1 200");
    assert_eq!(ask(many(64)), "HTTP/1.1 431");
    assert_eq!(ask(long(15_000)), "HTTP/1.1 200");
    assert_eq!(ask(long(17_000)), "HTTP/1.1 431");

    let mut wide = http2(&dta);
    wide.get(1, "/v1/authority", &[("x-long", &"a".repeat(16_300))])
        .unwrap();
    let status = loop {
        let frame = wide.read().unwrap();
        if frame.kind == 1 || frame.kind == RST_STREAM || frame.kind == GOAWAY {
            break frame;
        }
    };
    // The library does not write 431 as a plain literal, so check only that the status is not 200.
    assert!(
        status.kind != 1 || status.payload.first() != Some(&0x88),
        "{status:?}"
    );
}

#[test]
fn a_peer_that_opens_streams_to_reset_them_is_cut_off() {
    let dta = Dta::unlocked("solo");
    let mut rapid = http2(&dta);
    let mut sent = 0;
    for number in 0..10_000_u32 {
        let stream = 2 * number + 1;
        let opened = rapid.get(stream, "/v1/authority", &[]);
        let cancel = 8_u32.to_be_bytes();
        if opened
            .and_then(|()| rapid.send(RST_STREAM, 0, stream, &cancel))
            .is_err()
        {
            break;
        }
        sent += 1;
    }
    assert_ne!(sent, 0);
    let goodbye = rapid.read_to_the_end();
    assert!(
        sent < 10_000 || goodbye == Some(ENHANCE_YOUR_CALM),
        "{sent} {goodbye:?}"
    );
    authority_answers(&mut connection(&dta));
}
