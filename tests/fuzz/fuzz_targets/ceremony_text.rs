//! Typed input: holder names and purposes have only one spelling, and any passphrase can be checked.
#![no_main]

use std::error::Error;
use std::fmt::Display;
use std::str::FromStr;

use bech32::Hrp;
use ceremony::keys::Passphrase;
use ceremony::keys::sharefile::ShareFileName;
use libfuzzer_sys::fuzz_target;
use operator_protocol::holder::{HolderName, ShareRecipient};
use operator_protocol::session::SessionPurpose;

fn one_spelling<T: FromStr<Err: Error> + Display>(text: &str) {
    match text.parse::<T>() {
        Ok(value) => {
            let written = value.to_string();
            assert_eq!(
                written.parse::<T>().ok().map(|again| again.to_string()),
                Some(written)
            );
        }
        Err(error) => dta_fuzz::format_error(&error),
    }
}

/// No fuzzer guesses a checksum, so a hardware key comes as hex. A key that parses can be encrypted to.
fn tagged_recipients(key: &[u8]) {
    for prefix in ["age1tag", "age1tagpq"].map(Hrp::parse_unchecked) {
        let text = age_core::primitives::bech32_encode(prefix, key);
        if let Ok(recipient) = text.parse::<ShareRecipient>() {
            assert_eq!(recipient.to_recipient().as_str(), text);
            recipient.encrypt(b"share").expect("it needs no plugin");
        }
    }
}

fuzz_target!(|text: &str| {
    one_spelling::<HolderName>(text);
    one_spelling::<ShareFileName>(text);
    one_spelling::<SessionPurpose>(text);
    if let Ok(recipient) = text.parse::<ShareRecipient>() {
        assert_eq!(recipient.to_string(), text.to_lowercase());
    }
    if let Ok(key) = hex::decode(text) {
        tagged_recipients(&key);
    }
    match Passphrase::validate_new(text.to_owned(), "alice") {
        Ok(passphrase) => assert_eq!(format!("{passphrase:?}"), "Passphrase(..)"),
        Err(error) => dta_fuzz::format_error(&error),
    }
});
