//! What strace has written about an HSM's library: parsing never panics, and gives only absolute paths, each denial once.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    let trace = String::from_utf8_lossy(bytes);
    let denials = install::parse_denials(&trace);
    assert!(denials.iter().all(|denial| denial.path.is_absolute()));

    let twice = format!("{trace}\n{trace}");
    assert_eq!(install::parse_denials(&twice), denials);
});
