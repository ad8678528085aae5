//! User lists, forms, database URLs and device requests never cause a panic. An accepted list contains only valid users.
#![no_main]

use libfuzzer_sys::fuzz_target;
use login::api::{Begin, Enrol, Finish};

fuzz_target!(|text: &str| {
    for keep_going in [false, true] {
        let options = login::roster::Options {
            keep_going,
            ..Default::default()
        };
        match login::roster::read(text.as_bytes(), options) {
            Ok(list) => {
                assert!(list.people.iter().all(|person| person.check().is_ok()));
                assert!(keep_going || list.skipped.is_empty());
                assert!(list.spared.len() >= list.skipped.len());
            }
            Err(mistakes) => assert!(!mistakes.is_empty()),
        }
    }
    let form = login::applications::Form::parse(text.as_bytes());
    assert_ne!(form.get("state"), Some(""));
    if let Ok(origin) = text.parse::<login::settings::Origin>() {
        assert!(!origin.host().is_empty());
    }
    let _ = serde_json::from_str::<Begin>(text).map(|begin| begin.device.identity());
    let _ = serde_json::from_str::<Enrol>(text);
    let _ = serde_json::from_str::<Finish>(text);
    if let Some((epoch, rest)) = login::ids::Epoch::split(text) {
        assert_eq!(format!("{}{}", epoch.path(), &rest[1..]), text);
    }
    if let Ok(maker) = text.parse::<login::ids::Maker>() {
        assert_eq!(maker.to_string(), text);
    }
    let _ = serde_json::from_str::<login::words::Words>(text);
    let _ = login::mail::Sender::try_from(text.to_owned());
    let _ = text.parse::<sql::Address>();
    let _ = page::answer(text.as_bytes());
});
