//! Fuzzes the readers for user-supplied texts and for lists of identities.
#![no_main]

use base::text;
use dta::commands::request::bulk_permits::identities;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    if let Ok(list) = identities::parse(bytes) {
        assert!(!list.identities.is_empty());
    }
    let Ok(decoded) = text::decode_lossy(bytes) else {
        assert!(text::decode(bytes).is_err());
        return;
    };
    match text::decode(bytes) {
        Ok(strict) => assert_eq!(strict, decoded),
        Err(_) => assert!(decoded.contains(char::REPLACEMENT_CHARACTER)),
    }
    // The buffer must not grow: reallocating would leave a copy of a secret behind.
    assert!(text::tidy(&decoded).len() <= decoded.len() + 1);
    assert!(text::unwrap_json(&decoded).len() <= decoded.len() + 1);
    for block in text::find_blocks(&decoded) {
        assert!(!block.body.contains(char::is_whitespace));
        assert!(block.to_pem().starts_with("-----BEGIN "));
    }
});
