//! Drill reports of the recovery quorum: parsing never panics, and parsed reports round-trip.
#![no_main]

use std::sync::LazyLock;

use ceremony::drill::SignedDrillReport;
use libfuzzer_sys::fuzz_target;
use quorum::ManifestChain;
use serde_json::Value;

static CHAIN: LazyLock<ManifestChain> = LazyLock::new(|| {
    let json = include_str!("../../vectors/quorum_share_v1.json");
    let vector: Value = serde_json::from_str(json).expect("the vector is JSON");
    ManifestChain::from_json(vector["chain"].to_string().as_bytes())
        .expect("the vector's chain verifies")
});

fuzz_target!(|bytes: &[u8]| {
    match SignedDrillReport::parse(bytes) {
        Err(error) => dta_fuzz::format_error(&error),
        Ok(signed) => {
            let again =
                SignedDrillReport::parse(&signed.to_bytes()).expect("a written report is readable");
            assert_eq!(again, signed);
            // This D-TA has no recovery quorum.
            let error = signed.check(&CHAIN).expect_err("nobody signed it");
            dta_fuzz::format_error(&error);
        }
    }
});
