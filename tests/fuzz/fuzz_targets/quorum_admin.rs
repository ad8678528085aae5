//! Admin records and notes on tokens, where anybody can write. Parsing never panics, canonical JSON is a fixed point,
//! and a valid successor record stays valid after a round trip.
#![no_main]

use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use quorum::{AdminChain, ManifestChain, SignedAdminRecord};
use state::AdminSetNote;

static CHAIN: LazyLock<AdminChain> = LazyLock::new(|| {
    let manifests = ManifestChain::from_json(include_bytes!("../seeds/quorum_admin/chain"));
    AdminChain::from_genesis(&manifests.expect("the seed is a chain")).expect("it has an admin set")
});

fuzz_target!(|bytes: &[u8]| {
    let authority = CHAIN.authority();
    if let Some(note) = AdminSetNote::decode(bytes, authority) {
        assert_eq!(AdminSetNote::decode(&note.encode(), authority), Some(note));
    }
    let record = match SignedAdminRecord::from_json(bytes) {
        Ok(record) => record,
        Err(error) => return dta_fuzz::format_error(&error),
    };
    let again = SignedAdminRecord::from_json(&record.to_json()).expect("canonical JSON parses");
    assert_eq!(again, record);
    let mut chain = CHAIN.clone();
    match chain.append(record) {
        Ok(()) => {
            assert_eq!(chain.number(), 2);
            assert!(chain.append(again).is_err(), "a record follows once");
        }
        Err(error) => {
            dta_fuzz::format_error(&error);
            assert_eq!(chain, *CHAIN, "what is refused changes nothing");
        }
    }
});
