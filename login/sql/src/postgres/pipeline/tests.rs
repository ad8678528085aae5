//! The filter alone. A test writes a sequence of messages as their types, so `BES` is `Bind`, `Execute` and `Sync`.

use super::*;

/// Each message's content looks like a `Sync` and a `ReadyForQuery`, which the filter must not take it for.
fn encode(kinds: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    for kind in kinds.bytes() {
        bytes.push(kind);
        bytes.extend(b"\0\0\0\x0fS\0\0\0\x04Z\0\0\0\x05I");
    }
    bytes
}

fn take_kinds(queue: &mut VecDeque<u8>) -> String {
    let bytes = Vec::from(std::mem::take(queue));
    let mut rest = bytes.as_slice();
    let kinds = std::iter::from_fn(|| Some(char::from(take_message(&mut rest)?[0]))).collect();
    assert_eq!(rest, b"");
    kinds
}

fn send(filter: &mut SyncFilter, bytes: &[u8]) -> String {
    filter.from_driver.extend(bytes);
    filter.forward_requests();
    take_kinds(&mut filter.to_server)
}

/// The answers arrive one byte at a time.
fn receive(filter: &mut SyncFilter, kinds: &str) -> String {
    for byte in encode(kinds) {
        filter.from_server.push(byte);
        filter.forward_answers();
    }
    take_kinds(&mut filter.to_driver)
}

#[test]
fn the_driver_gets_one_ready_for_query_for_each_request() {
    #[rustfmt::skip]
    let cases = [
        // The driver sends, the server gets, the server answers, and the driver gets.
        ("one statement",   "BES",          "BES",         "2DCZ",       "2DCZ"),
        ("three",           "BESBESBES",    "BEBEBES",     "2C2DC2CZ",   "2CZ2DCZ2CZ"),
        ("unnamed",         "PBDESPBDES",   "PBDEPBDES",   "12nI12nCZ",  "12nIZ12nCZ"),
        ("the first fails", "BESBESBES",    "BEBEBES",     "2EZ",        "2EZZZ"),
        ("the last fails",  "BESBES",       "BEBES",       "2C2EZ",      "2CZ2EZ"),
        ("a script first",  "QBESBES",      "QBEBES",      "CCZ2C2CZ",   "CCZ2CZ2CZ"),
        ("a script last",   "BESBESQ",      "BEBESQ",      "2EZEZ",      "2EZZEZ"),
        ("a close between", "BESCSBES",     "BESCSBES",    "2CZ3Z2CZ",   "2CZ3Z2CZ"),
        ("a prepare first", "PDSBES",       "PDSBES",      "1tnZ2CZ",    "1tnZ2CZ"),
    ];

    // One filter serves all cases, so none may leave anything behind.
    let mut filter = SyncFilter::default();
    for (case, requests, sent, answers, received) in cases {
        assert_eq!(send(&mut filter, &encode(requests)), sent, "{case}");
        assert_eq!(receive(&mut filter, answers), received, "{case}");
    }
    assert!(filter.omitted_syncs.is_empty());
}

#[test]
fn a_sync_stays_unless_the_next_statement_is_complete() {
    let requests = encode("BESBES");
    for cut in requests.len() / 2..requests.len() {
        let mut filter = SyncFilter::default();
        let sent = send(&mut filter, &requests[..cut]) + &send(&mut filter, &requests[cut..]);
        assert_eq!(sent, "BESBES", "{cut}");
        assert_eq!(receive(&mut filter, "2CZ2CZ"), "2CZ2CZ", "{cut}");
    }
}

#[test]
fn a_message_with_an_impossible_length_reaches_the_driver() {
    for message in [&b"D\0\0\0\0"[..], b"\0\0\0\0"] {
        let mut filter = SyncFilter::default();
        filter.from_server.extend(message);
        filter.forward_answers();
        assert_eq!(filter.to_driver, message);
    }
}
