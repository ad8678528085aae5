//! No series of forms makes the holder's page panic, and each problem is a whole sentence.
//!
//! The input is forms with the byte 0x1e between them. A form has the values of the screen's fields in their order, with
//! the byte 0x1f between them. The form `back` presses that button.
#![no_main]

use holder_page::{FormValue, HolderPageSession, InputKind, ScreenField, ScreenForm};
use libfuzzer_sys::fuzz_target;

/// The sessions of the seeds are open at this time.
const NOW: &str = "2026-12-31T17:38:09Z";

fn entry((field, bytes): (&ScreenField, &[u8])) -> (String, FormValue) {
    let value = match field.kind {
        InputKind::File => FormValue::File {
            name: "chosen".to_owned(),
            bytes: bytes.to_vec(),
        },
        _ => FormValue::Text(String::from_utf8_lossy(bytes).into_owned()),
    };
    (field.name.clone(), value)
}

fuzz_target!(
    // SAFETY: no other thread reads the environment yet.
    init: unsafe { std::env::set_var("DTA_TEST_CHEAP_KEYS", "1") },
    |bytes: &[u8]| {
        let mut visit = HolderPageSession::default();
        for form in bytes.split(|byte| *byte == 0x1e) {
            if form == b"back" {
                visit.go_back();
                continue;
            }

            let values = visit.screen().fields.iter().zip(form.split(|byte| *byte == 0x1f));
            let form = ScreenForm {
                now: NOW.parse().expect("a time"),
                values: values.filter(|(_, bytes)| !bytes.is_empty()).map(entry).collect(),
            };
            if let Err(problem) = visit.submit(&form) {
                assert!(problem.text.ends_with('.'), "{problem:?}");
            }
            serde_json::to_string(visit.screen()).expect("a screen can be sent to the script");
        }
    }
);
