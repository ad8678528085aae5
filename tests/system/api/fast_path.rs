//! Tests the fast path between a local proxy and the authority with hand-built messages, following
//! `docs/specification/sockets.md`.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;

use serde_json::json;

use crate::common::Dta;
use crate::common::customer::{TestCustomer, new_identity};

const GREETING: &[u8; 11] = b"dta lane 1\n";

fn open(dta: &Dta) -> UnixStream {
    let mut lane = UnixStream::connect(dta.path("proxy.sock")).unwrap();
    let mut greeting = [0; GREETING.len()];
    lane.write_all(GREETING).unwrap();
    lane.read_exact(&mut greeting).unwrap();
    assert_eq!(&greeting, GREETING);
    lane
}

fn with_length(bytes: &[u8]) -> Vec<u8> {
    [&u32::try_from(bytes.len()).unwrap().to_be_bytes(), bytes].concat()
}

/// Asks for a client share. Returns the reply's status and body, or `None` if the lane ends.
fn ask(lane: &mut UnixStream, body: &[u8], fields: &[(String, String)]) -> Option<String> {
    let id = 7_u64.to_be_bytes();
    let fields = fields
        .iter()
        .flat_map(|(name, value)| [name.as_bytes(), value.as_bytes()]);
    let parts = [b"/v1/client-shares", body].into_iter().chain(fields);
    let message = Vec::from_iter(id.into_iter().chain(parts.flat_map(with_length)));
    lane.write_all(&with_length(&message)).unwrap();

    let reply = take(lane)?;
    let mut parts = reply.strip_prefix(&id).unwrap();
    let mut next = || String::from_utf8(take(&mut parts).unwrap()).unwrap();
    Some(format!("{} {}", next(), next()))
}

fn take(from: &mut impl Read) -> Option<Vec<u8>> {
    let mut length = [0; 4];
    from.read_exact(&mut length).ok()?;
    let mut bytes = vec![0; u32::from_be_bytes(length) as usize];
    from.read_exact(&mut bytes).unwrap();
    Some(bytes)
}

#[test]
fn the_authority_checks_a_request_on_the_lane_like_any_other() {
    let mut dta = Dta::unlocked("lane");
    let customer = TestCustomer::register(&[&dta], "acme");
    assert!(dta.proxy_log().contains("asked for a fast path open=true"));
    let draft = || {
        let body = json!({ "identity": new_identity() });
        customer.draft(&dta, "/v1/client-shares", &body)
    };
    let signed = draft();
    let other = draft();
    let fields = customer.sign(&signed);
    let mut lane = open(&dta);
    for (body, status, text) in [
        (&other.body, "401", "/problems/bad-signature"),
        (&signed.body, "200", "\"share\""),
        (&signed.body, "409", "/problems/replayed"),
    ] {
        let reply = ask(&mut lane, body, &fields).unwrap();
        assert!(reply.starts_with(status) && reply.contains(text), "{reply}");
    }

    // A long body ends that lane, and no other.
    assert_eq!(ask(&mut lane, &[b' '; 257], &fields), None);
    assert_eq!(customer.client_share(&dta, &new_identity()).status, 200);

    // Neither an idle lane nor a silent connection delays a shutdown.
    let mut idle = open(&dta);
    let _silent = UnixStream::connect(dta.path("proxy.sock")).unwrap();
    assert_eq!(dta.authority.as_mut().unwrap().terminate(), 0);
    assert_eq!(take(&mut idle), None);
    assert!(!dta.authority_log().contains("did not finish in time"));
}
