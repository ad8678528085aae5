//! A `.holder.pub` file either fails to parse, or is the canonical JSON of its content.
#![no_main]

use libfuzzer_sys::fuzz_target;
use operator_protocol::holder::HolderPublicKeys;

fuzz_target!(|bytes: &[u8]| match HolderPublicKeys::parse(bytes) {
    Ok(public) => assert_eq!(
        HolderPublicKeys::parse(&public.to_bytes()).ok(),
        Some(public)
    ),
    Err(error) => dta_fuzz::format_error(&error),
});
