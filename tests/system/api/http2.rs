//! Hostile HTTP/2: ambiguous requests, and frames that cost the server more than the sender. Over real TLS.

use std::io::Result;

use serde_json::Value;

use crate::common::Dta;
use crate::common::customer::{RequestDraft, TestCustomer};
use crate::common::h2::{
    CONTINUATION, DATA, END_HEADERS, END_STREAM, H2Connection, H2StreamOutcome, HEADERS, block,
    literal,
};
use crate::common::http::{ClientTlsStream, HttpsConnection, connect_from, tls_config, tls_over};

/// PROTOCOL_ERROR, COMPRESSION_ERROR and ENHANCE_YOUR_CALM (RFC 9113, section 7).
const PROTOCOL_ERROR: u32 = 1;
const COMPRESSION_ERROR: u32 = 9;
const ENHANCE_YOUR_CALM: u32 = 11;

/// The pseudo-header fields of a complete `GET /v1/authority`.
const GET: [(&str, &str); 4] = [
    (":method", "GET"),
    (":scheme", "https"),
    (":authority", "localhost"),
    (":path", "/v1/authority"),
];

fn http2(dta: &Dta) -> H2Connection<ClientTlsStream> {
    let mut config = tls_config(&dta.ca_pem);
    config.alpn_protocols = vec![b"h2".to_vec()];
    let stream = tls_over(connect_from([127, 0, 0, 1], dta.port).unwrap(), config).unwrap();
    H2Connection::open(stream).unwrap()
}

/// The outcome of a request with exactly these fields and no body.
fn ask(dta: &Dta, fields: &[(&str, &str)]) -> H2StreamOutcome {
    let mut connection = http2(dta);
    let flags = END_STREAM | END_HEADERS;
    connection.send(HEADERS, flags, 1, &block(fields)).unwrap();
    connection.outcome(1)
}

#[track_caller]
fn answered(outcome: &H2StreamOutcome) -> Value {
    let H2StreamOutcome::Answered(body) = outcome else {
        panic!("{outcome:?}");
    };
    serde_json::from_slice(body).unwrap()
}

#[track_caller]
fn others_are_served(dta: &Dta) {
    let mut connection = HttpsConnection::open(&dta.ca_pem, dta.port).unwrap();
    let head = "GET /v1/authority HTTP/1.1\r\nhost: localhost\r\n\r\n";
    assert_eq!(connection.exchange(head, b"").unwrap().status, 200);
}

#[test]
fn a_request_of_malformed_fields_reaches_nobody() {
    let dta = Dta::unlocked("malformed");
    assert_eq!(answered(&ask(&dta, &GET))["name"], "malformed");
    let with = |field| [&GET[..], &[field]].concat();
    let before = |field| [&[field], &GET[..]].concat();
    let without = |name| {
        GET.into_iter()
            .filter(|(found, _)| *found != name)
            .collect()
    };
    let cases: [(&str, Vec<(&str, &str)>); 15] = [
        ("a second :path", with((":path", "/v1/revocations"))),
        ("a second :method", with((":method", "POST"))),
        ("a second :authority", with((":authority", "other.example"))),
        ("a second :scheme", with((":scheme", "http"))),
        ("a pseudo-header field of answers", with((":status", "200"))),
        ("an unknown pseudo-header field", with((":protocol-x", "1"))),
        (
            "a pseudo-header field behind a field",
            before(("x-first", "1")),
        ),
        ("a name in upper case", with(("X-Upper", "1"))),
        ("an empty name", with(("", "1"))),
        (
            "a line feed in a value",
            with(("x-split", "1\r\nhost: other.example")),
        ),
        ("a field of the connection", with(("connection", "close"))),
        ("a transfer coding", with(("transfer-encoding", "chunked"))),
        ("an upgrade", with(("upgrade", "h2c"))),
        ("no :path", without(":path")),
        ("no :method", without(":method")),
    ];
    for (name, fields) in cases {
        let outcome = ask(&dta, &fields);
        let refused = [
            H2StreamOutcome::Reset(PROTOCOL_ERROR),
            H2StreamOutcome::Goodbye(PROTOCOL_ERROR),
            // The library cannot decompress an invalid field name.
            H2StreamOutcome::Goodbye(COMPRESSION_ERROR),
        ];
        assert!(refused.contains(&outcome), "{name}: {outcome:?}");
    }
    others_are_served(&dta);
}

#[test]
fn names_in_authority_and_host_are_believed_by_nobody() {
    let dta = Dta::unlocked("solo");
    let customer = TestCustomer::register(&[&dta], "acme");
    let signed = |public_authority: &str, fields: &[(&str, &str)]| {
        let draft = RequestDraft {
            method: "GET",
            body: Vec::new(),
            public_authority: public_authority.to_owned(),
            ..customer.draft(&dta, "/v1/authority", &Value::Null)
        };
        let signature = customer.sign(&draft);
        let signature = signature
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()));
        let all: Vec<_> = fields.iter().copied().chain(signature).collect();
        let outcome = ask(&dta, &all);
        answered(&outcome)
    };
    let get = |authority| [GET[0], GET[1], (":authority", authority), GET[3]];
    let own = dta.public_authority();
    // Signed for this D-TA: the host name does not matter, since an upstream proxy may have changed it.
    for fields in [
        &get(&own)[..],
        &get("other.example")[..],
        &[&get("other.example")[..], &[("host", "third.example")]].concat(),
        &[&get(&own)[..], &[("host", "other.example")]].concat(),
    ] {
        assert_eq!(signed(&own, fields)["customer"]["id"], "acme", "{fields:?}");
    }
    // Signed for another D-TA: no host name makes the signature valid.
    for fields in [
        &get("other.example")[..],
        &[&get("other.example")[..], &[("host", "other.example")]].concat(),
        &[&get(&own)[..], &[("host", "other.example")]].concat(),
        &[&get(&own)[..], &[("x-forwarded-host", "other.example")]].concat(),
    ] {
        let problem = signed("other.example", fields);
        assert_eq!(problem["type"], "/problems/bad-signature", "{fields:?}");
    }
}

/// Sends this frame until the other side stops it, at most `most` times. Returns the count.
fn flood(
    connection: &mut H2Connection<ClientTlsStream>,
    most: usize,
    send: impl Fn(&mut H2Connection<ClientTlsStream>) -> Result<()>,
) -> usize {
    (0..most).take_while(|_| send(connection).is_ok()).count()
}

#[test]
fn a_head_that_never_ends_is_cut_off() {
    let dta = Dta::unlocked("solo");
    let field = block(&[("x-more", &"a".repeat(16_000))]);
    for (name, piece) in [("full frames", field), ("empty frames", Vec::new())] {
        let mut connection = http2(&dta);
        connection
            .send(HEADERS, END_STREAM, 1, &block(&GET))
            .unwrap();
        let most = 100_000;
        let sent = flood(&mut connection, most, |connection| {
            connection.send(CONTINUATION, 0, 1, &piece)
        });
        // The kernel buffers some frames even though nobody reads them.
        assert!(sent < most, "{name}: {sent} were taken");
        let goodbye = connection.read_to_the_end();
        let calm = [None, Some(ENHANCE_YOUR_CALM), Some(PROTOCOL_ERROR)];
        assert!(calm.contains(&goodbye), "{name}: {goodbye:?}");
    }
    others_are_served(&dta);
}

#[test]
fn a_small_head_that_unpacks_to_a_large_one_is_refused() {
    let dta = Dta::unlocked("bomb");
    // One entry of nearly 4 KiB, which the table remembers (RFC 7541, section 6.2.1), then its index again and again.
    let mut bomb = block(&GET);
    bomb.push(0x40);
    literal(&mut bomb, "x-bomb");
    literal(&mut bomb, &"a".repeat(3_900));
    let dynamic = 0x80 | 62;
    bomb.extend(std::iter::repeat_n(dynamic, 8_000));
    assert!(bomb.len() < 16_384, "one frame");
    let mut connection = http2(&dta);
    let flags = END_STREAM | END_HEADERS;
    connection.send(HEADERS, flags, 1, &bomb).unwrap();
    // 431 has no body. A reset or GOAWAY is also acceptable.
    let outcome = connection.outcome(1);
    let said_nothing = match &outcome {
        H2StreamOutcome::Answered(body) => body.is_empty(),
        H2StreamOutcome::Reset(_) | H2StreamOutcome::Goodbye(_) => true,
        H2StreamOutcome::Closed => false,
    };
    assert!(said_nothing, "{outcome:?}");
    others_are_served(&dta);
}

#[test]
fn a_body_of_another_length_than_was_said_is_refused() {
    let dta = Dta::unlocked("length");
    let customer = TestCustomer::register(&[&dta], "acme");
    let identity = crate::common::customer::new_identity();
    let body = serde_json::json!({ "identity": identity });
    let outcome = |printed: usize| {
        let draft = customer.draft(&dta, "/v1/client-shares", &body);
        let printed = printed.to_string();
        let own = dta.public_authority();
        let signature = customer.sign(&draft);
        let signature = signature
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()));
        let post = [
            (":method", "POST"),
            GET[1],
            (":authority", &own),
            (":path", "/v1/client-shares"),
            ("content-length", &printed),
        ];
        let fields: Vec<_> = post.into_iter().chain(signature).collect();
        let mut connection = http2(&dta);
        connection
            .send(HEADERS, END_HEADERS, 1, &block(&fields))
            .unwrap();
        connection.send(DATA, END_STREAM, 1, &draft.body).unwrap();
        connection.outcome(1)
    };
    let right = body.to_string().len();
    assert!(answered(&outcome(right))["share"].is_string());
    for wrong in [0, right - 1, right + 1] {
        let outcome = outcome(wrong);
        let shares = matches!(&outcome, H2StreamOutcome::Answered(body) if body.windows(7).any(|at| at == b"\"share\""));
        assert!(!shares, "{wrong}: {outcome:?}");
    }
    others_are_served(&dta);
}
