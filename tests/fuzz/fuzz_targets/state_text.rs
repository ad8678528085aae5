//! Customer names, key ids, versions, roles, operations and origins have only one spelling. So do IP ranges, once
//! parsed.
#![no_main]

use std::error::Error;
use std::fmt::Display;
use std::str::FromStr;

use libfuzzer_sys::fuzz_target;
use state::{CustomerId, IpRange, KeyAlgorithm, KeyId, KeyVersion, Operation, Role, WebOrigin};

fn one_spelling<T: FromStr<Err: Error> + Display>(text: &str) {
    match text.parse::<T>() {
        Ok(value) => assert_eq!(value.to_string(), text),
        Err(error) => dta_fuzz::say(&error),
    }
}

fuzz_target!(|text: &str| {
    one_spelling::<CustomerId>(text);
    one_spelling::<KeyId>(text);
    one_spelling::<KeyVersion>(text);
    one_spelling::<KeyAlgorithm>(text);
    one_spelling::<Operation>(text);
    one_spelling::<Role>(text);
    one_spelling::<WebOrigin>(text);
    match text.parse::<IpRange>() {
        Ok(range) => one_spelling::<IpRange>(&range.to_string()),
        Err(error) => dta_fuzz::say(&error),
    }
    // Both crates parse key versions, and must accept the same ones.
    assert_eq!(
        text.parse::<KeyVersion>().is_ok(),
        text.parse::<wire::api::KeyVersion>().is_ok()
    );
});
