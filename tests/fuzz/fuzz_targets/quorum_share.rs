//! Shares: decoding never panics, and they round-trip. Anybody can compute the checksum, so each input is also tried
//! with a valid one.
#![no_main]

use libfuzzer_sys::fuzz_target;
use quorum::HolderShare;
use sha2::{Digest as _, Sha256};

fn read(bytes: &[u8]) {
    match HolderShare::decode(bytes) {
        Ok(share) => {
            assert_eq!(share.encode().as_slice(), bytes);
            assert!(share.index().get() <= share.threshold.n());
        }
        Err(error) => dta_fuzz::format_error(&error),
    }
}

fuzz_target!(|bytes: &[u8]| {
    read(bytes);
    let body = &bytes[..bytes.len().saturating_sub(8)];
    read(&[body, &Sha256::digest(body)[..8]].concat());
});
