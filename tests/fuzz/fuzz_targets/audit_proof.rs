//! Proofs round-trip, and verify only for the test vector's log. No file `fork` proves that this honest log has forked.
#![no_main]

use std::sync::LazyLock;

use audit::tree::MerkleTree;
use audit::{Checkpoint, TreeHead, VerifierKey};
use auditor::{ConsistencyProof, InclusionProof};
use dta::ForkProofFile;
use libfuzzer_sys::fuzz_target;

static SIGNED: LazyLock<(VerifierKey, Checkpoint)> = LazyLock::new(|| {
    let key = include_str!("../../../crates/audit/tests/vectors/log/authority.vkey");
    let key = VerifierKey::from_file(key).expect("the vector is a key");
    let note = include_str!("../../../crates/audit/tests/vectors/log/checkpoint");
    let checkpoint = Checkpoint::open(note, &key).expect("the vector is a checkpoint");
    (key, checkpoint)
});

/// The head of the vector's log at each of its sizes.
static HEADS: LazyLock<Vec<TreeHead>> = LazyLock::new(|| {
    let mut tree = MerkleTree::default();
    let mut heads = vec![tree.head()];
    for entry in include_str!("../../../crates/audit/tests/vectors/entries.ndjson").lines() {
        tree.push(entry.as_bytes());
        heads.push(tree.head());
    }
    assert_eq!(tree.head(), SIGNED.1.head());
    heads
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
                Err(error) => dta_fuzz::format_error(&error),
            }
        }
        Err(error) => dta_fuzz::format_error(&error),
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
        Err(error) => dta_fuzz::format_error(&error),
    }
    match ForkProofFile::parse(text) {
        Ok(fork) => {
            for note in [&fork.kept, &fork.shown] {
                if let Ok(signed) = Checkpoint::open(note, key) {
                    assert_eq!(signed.head(), checkpoint.head());
                }
            }
            for kept in HEADS.iter() {
                assert!(!fork.proves_fork(*kept, checkpoint.head()));
            }
        }
        Err(error) => dta_fuzz::format_error(&error),
    }
});
