//! A pass, as text or in a stranger's certificate, never causes a panic. One that is read prints as the same pass.
#![no_main]

use libfuzzer_sys::fuzz_target;
use tunnel::pass::TunnelPass;

fuzz_target!(|bytes: &[u8]| {
    let as_text = str::from_utf8(bytes)
        .ok()
        .and_then(|text| text.parse::<TunnelPass>().ok());
    for pass in as_text
        .into_iter()
        .chain(tunnel::pass_from_certificate(bytes))
    {
        assert_eq!(pass.to_string().parse(), Ok(pass));
    }
});
