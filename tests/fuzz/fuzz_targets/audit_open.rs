//! Opens a log with an arbitrarily damaged journal. Either it is refused, or the repaired log verifies and has every
//! signed entry.
#![no_main]

use std::fs;
use std::path::PathBuf;
use std::sync::{Arc, LazyLock};

use audit::{AuditLog, Clock, ClockReading, LogOptions, Timestamp, VerifierKey};
use auditor::LogVerifyOptions;
use libfuzzer_sys::fuzz_target;

const WHOLE: &[u8] = include_bytes!("../../../crates/audit/tests/vectors/log/journal");

/// A clock stopped a few hours after the vectors were made.
struct Still;

impl Clock for Still {
    fn now(&self) -> ClockReading {
        ClockReading {
            wall: Timestamp::from_unix_millis(1_795_210_000_000),
            monotonic_millis: 1_000,
        }
    }
}

struct World {
    directory: PathBuf,
    key: VerifierKey,
    signed: u64,
}

static WORLD: LazyLock<World> = LazyLock::new(|| {
    let text = include_str!("../../../crates/audit/tests/vectors/log/authority.vkey");
    let note = include_bytes!("../../../crates/audit/tests/vectors/log/checkpoint");
    dta_fuzz::file("checkpoint", note);
    World {
        directory: dta_fuzz::scratch().to_owned(),
        key: VerifierKey::from_file(text).expect("the vector is a key"),
        signed: include_str!("../../../crates/audit/tests/vectors/entries.ndjson")
            .lines()
            .count() as u64,
    }
});

fuzz_target!(|bytes: &[u8]| {
    let World {
        directory,
        key,
        signed,
    } = &*WORLD;
    // Input that looks like JSON stands for the checkpoint that a token keeps.
    let (bytes, hsm_checkpoint) = match bytes.first() {
        Some(b'{') => (WHOLE, bytes),
        _ => (bytes, &[][..]),
    };
    let journal = dta_fuzz::file("journal", bytes);
    let options = LogOptions {
        reserve_bytes: 16,
        clock: Arc::new(Still),
        ..LogOptions::default()
    };
    match AuditLog::open(directory, key, options) {
        Err(error) => {
            dta_fuzz::format_error(&error);
            let _ = error.remedy();
            assert!(fs::read(&journal).is_ok_and(|left| left == bytes));
        }
        Ok((log, recovered)) => {
            assert!(recovered.size >= *signed);
            if let Err(error) = log.check_hsm_checkpoint(hsm_checkpoint) {
                dta_fuzz::format_error(&error);
            }
            drop(log);
            let report = auditor::verify(directory, key, LogVerifyOptions::default())
                .expect("a log that was opened verifies");
            assert_eq!((report.signed, report.torn_bytes), (*signed, 0));
            let repaired = u64::from(recovered.repaired.is_some());
            assert_eq!(report.size, recovered.size + repaired);
        }
    }
});
