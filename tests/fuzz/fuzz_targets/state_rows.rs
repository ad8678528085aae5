//! Registry rows as JSON, including policies: parsing never panics, and parsed rows round-trip.
#![no_main]

use std::fmt::Debug;

use libfuzzer_sys::fuzz_target;
use serde::Serialize;
use serde::de::DeserializeOwned;
use state::{CustomerPolicy, CustomerRecord, MasterKeyRecord, RevocationRecord, SigningKeyRecord};

fn read<T: DeserializeOwned + Serialize + PartialEq + Debug>(bytes: &[u8]) -> Option<T> {
    let row = serde_json::from_slice::<T>(bytes).ok()?;
    let json = serde_json::to_vec(&row).expect("a row is writable");
    let again = serde_json::from_slice::<T>(&json).expect("a written row is readable");
    assert_eq!(again, row);
    Some(again)
}

fuzz_target!(|bytes: &[u8]| {
    if let Some(key) = read::<SigningKeyRecord>(bytes) {
        let _ = (
            key.validity(key.created),
            key.algorithm.check(&key.public_key),
        );
    }
    read::<MasterKeyRecord>(bytes);
    read::<RevocationRecord>(bytes);
    let customer = read::<CustomerRecord>(bytes);
    for policy in [customer.map(|customer| customer.policy), read(bytes)] {
        let policy: Option<CustomerPolicy> = policy;
        if let Some(policy) = policy {
            assert!((1..=31).contains(&policy.permit_window_days.days()));
        }
    }
});
