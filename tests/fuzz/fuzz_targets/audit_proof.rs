//! Proofs round-trip, and verify only for the test vector's log.
#![no_main]

use std::sync::LazyLock;

use audit::{Checkpoint, VerifierKey};
use auditor::{ConsistencyProof, InclusionProof};
use libfuzzer_sys::fuzz_target;

static SIGNED: LazyLock<(VerifierKey, Checkpoint)> = LazyLock::new(|| {
    let key = include_str!("../../../crates/audit/tests/vectors/log/authority.vkey");
    let key = VerifierKey::from_file(key).expect("the vector is a key");
    let note = include_str!("../../../crates/audit/tests/vectors/log/checkpoint");
    let checkpoint = Checkpoint::open(note, &key).expect("the vector is a checkpoint");
    (key, checkpoint)
});

fuzz_target!(|text: &str| {
    let (key, checkpoint) = &*SIGNED;
    match InclusionProof::parse(text) {
        Ok(proof) => {
            assert_eq!(
                InclusionProof::parse(&proof.to_string()).as_ref(),
                Ok(&proof)
            );
            match proof.check(key) {
                Ok(signed) => assert_eq!(signed.head(), checkpoint.head()),
                Err(error) => dta_fuzz::say(&error),
            }
        }
        Err(error) => dta_fuzz::say(&error),
    }
    match ConsistencyProof::parse(text) {
        Ok(proof) => {
            assert_eq!(
                ConsistencyProof::parse(&proof.to_string()).as_ref(),
                Ok(&proof)
            );
            if let Ok(signed) = proof.check(checkpoint.head(), key) {
                assert_eq!(signed.head(), checkpoint.head());
            }
        }
        Err(error) => dta_fuzz::say(&error),
    }
});
