//! Parses the PIN layer without running its key derivation, and checks newly chosen PINs.
#![no_main]

use ceremony::keys::share_pin::{PinEncryptedShare, SharePin};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    match PinEncryptedShare::parse(bytes) {
        Ok(pinned) => assert!(pinned.header().index.get() <= pinned.header().threshold.n()),
        Err(error) => dta_fuzz::format_error(&error),
    }
    if let Ok(text) = std::str::from_utf8(bytes) {
        match SharePin::validate_new(text.to_owned(), "alice") {
            Ok(pin) => assert_eq!(format!("{pin:?}"), "SharePin(..)"),
            Err(error) => dta_fuzz::format_error(&error),
        }
    }
});
