//! Any entry that passes the check is valid JSON, written exactly as serde_json would write it.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    match audit::LogEntry::check(bytes) {
        Ok(()) => {
            let value: serde_json::Value =
                serde_json::from_slice(bytes).expect("canonical JSON is JSON");
            assert_eq!(
                serde_json::to_vec(&value).expect("a value can be written"),
                bytes
            );
        }
        Err(fault) => dta_fuzz::format_error(&fault),
    }
});
