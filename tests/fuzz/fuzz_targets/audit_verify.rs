//! The log's guarantee: if a tampered journal verifies against the signed checkpoint, the entries that the checkpoint
//! covers are unchanged.
#![no_main]

use std::ops::ControlFlow;
use std::sync::LazyLock;

use audit::VerifierKey;
use auditor::{EntryFilter, LogVerifyOptions};
use libfuzzer_sys::fuzz_target;

const ENTRIES: &str = include_str!("../../../crates/audit/tests/vectors/entries.ndjson");

static KEY: LazyLock<VerifierKey> = LazyLock::new(|| {
    let note = include_bytes!("../../../crates/audit/tests/vectors/log/checkpoint");
    dta_fuzz::file("checkpoint", note);
    let text = include_str!("../../../crates/audit/tests/vectors/log/authority.vkey");
    VerifierKey::from_file(text).expect("the vector is a key")
});

fuzz_target!(|bytes: &[u8]| {
    let (key, directory) = (&*KEY, dta_fuzz::scratch());
    dta_fuzz::file("journal", bytes);
    match auditor::verify(directory, key, LogVerifyOptions::default()) {
        Err(error) => dta_fuzz::format_error(&error),
        Ok(report) => {
            let signed = ENTRIES.lines().count();
            assert_eq!(report.signed, signed as u64);
            let mut lines = ENTRIES.lines();
            auditor::show(directory, &EntryFilter::default(), |entry| {
                if entry.index < report.signed {
                    assert_eq!(Some(entry.bytes), lines.next().map(str::as_bytes));
                }
                ControlFlow::Continue(())
            })
            .expect("a journal that verifies can be shown");
            assert_eq!(lines.next(), None);
        }
    }
});
