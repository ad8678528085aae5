//! Approvals round-trip, and so do the words that encode a hash.
#![no_main]

use cli_support::fingerprint;
use libfuzzer_sys::fuzz_target;
use operator_protocol::approval::SignedApproval;

fuzz_target!(|bytes: &[u8]| {
    match SignedApproval::parse(bytes) {
        Ok(signed) => {
            let again =
                SignedApproval::parse(&signed.to_bytes()).expect("what was written can be parsed");
            assert_eq!(again, signed);
        }
        Err(error) => dta_fuzz::format_error(&error),
    }
    if let Ok(text) = std::str::from_utf8(bytes)
        && let Ok(hash) = fingerprint::to_hash(text)
    {
        assert_eq!(
            fingerprint::to_hash(&fingerprint::from_hash(&hash)),
            Ok(hash)
        );
    }
});
