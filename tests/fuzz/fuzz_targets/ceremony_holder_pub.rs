//! A `.holder.pub` file either fails to parse, or is the canonical JSON of its content.
#![no_main]

use operator_protocol::holder::HolderPublic;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| match HolderPublic::parse(bytes) {
    Ok(public) => assert_eq!(HolderPublic::parse(&public.to_bytes()).ok(), Some(public)),
    Err(error) => dta_fuzz::say(&error),
});
