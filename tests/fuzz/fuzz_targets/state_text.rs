//! Customer names, key ids, versions, roles, operations and origins have only one spelling. So do IP ranges, once
//! parsed.
#![no_main]

use std::error::Error;
use std::fmt::Display;
use std::str::FromStr;

use libfuzzer_sys::fuzz_target;
use state::{
    CustomerId, IpRange, MasterKeyVersion, PolicyOperation, SigningKeyAlgorithm, SigningKeyId,
    SigningKeyRole, WebOrigin,
};

fn one_spelling<T: FromStr<Err: Error> + Display>(text: &str) {
    match text.parse::<T>() {
        Ok(value) => assert_eq!(value.to_string(), text),
        Err(error) => dta_fuzz::format_error(&error),
    }
}

fuzz_target!(|text: &str| {
    one_spelling::<CustomerId>(text);
    one_spelling::<SigningKeyId>(text);
    one_spelling::<MasterKeyVersion>(text);
    one_spelling::<SigningKeyAlgorithm>(text);
    one_spelling::<PolicyOperation>(text);
    one_spelling::<SigningKeyRole>(text);
    one_spelling::<WebOrigin>(text);
    match text.parse::<IpRange>() {
        Ok(range) => one_spelling::<IpRange>(&range.to_string()),
        Err(error) => dta_fuzz::format_error(&error),
    }
    // Both crates parse key versions, and must accept the same ones.
    assert_eq!(
        text.parse::<MasterKeyVersion>().is_ok(),
        text.parse::<wire::api::KeyVersion>().is_ok()
    );
});
