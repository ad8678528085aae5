//! Witness keys, cosigned checkpoints and log key files round-trip. Only the seed's witness has a valid cosignature.
#![no_main]

use std::sync::LazyLock;

use audit::{Checkpoint, Timestamp, VerifierKey};
use auditor::{LogKeyFile, WitnessKey, WitnessSecret};
use libfuzzer_sys::fuzz_target;

const SECRET: &str = include_str!("../seeds/audit_witness/secret");

static COSIGNED: LazyLock<(VerifierKey, WitnessSecret, Checkpoint)> = LazyLock::new(|| {
    let key = include_str!("../../../crates/audit/tests/vectors/log/authority.vkey");
    let key = VerifierKey::from_file(key).expect("the vector is a key");
    let note = include_str!("../../../crates/audit/tests/vectors/log/checkpoint");
    let checkpoint = Checkpoint::open(note, &key).expect("the vector is a checkpoint");
    let secret = WitnessSecret::parse(SECRET).expect("the seed is a key");
    let time = Timestamp::from_unix_millis(1_795_200_480_000);
    let cosigned = secret.cosign(&checkpoint, None, None, time);
    (key, secret, cosigned.expect("there is room"))
});

fuzz_target!(|text: &str| {
    let (key, secret, cosigned) = &*COSIGNED;
    match text.parse::<WitnessKey>() {
        Ok(witness) => {
            assert_eq!(witness.to_string().parse(), Ok(witness.clone()));
            assert!(witness == secret.public() || witness.verify_cosignature(cosigned).is_err());
        }
        Err(error) => dta_fuzz::format_error(&error),
    }
    match WitnessSecret::parse(text) {
        Ok(read) => assert_eq!(*read.to_line(), text),
        Err(error) => dta_fuzz::format_error(&error),
    }
    if let Ok(checkpoint) = Checkpoint::open(text, key) {
        match secret.public().verify_cosignature(&checkpoint) {
            Ok(_) => assert_eq!(checkpoint.head(), cosigned.head()),
            Err(error) => dta_fuzz::format_error(&error),
        }
    }
    if let Some(head) = Checkpoint::head_in(text) {
        assert!(
            Checkpoint::open(text, key)
                .ok()
                .is_none_or(|it| it.head() == head)
        );
    }
    match secret.public().attach_cosignature(cosigned, text) {
        Ok(answered) => assert_eq!(answered.head(), cosigned.head()),
        Err(error) => dta_fuzz::format_error(&error),
    }
    match LogKeyFile::parse(text) {
        Ok(file) => assert_eq!(*file.to_text(), text),
        Err(error) => dta_fuzz::format_error(&error),
    }
});
