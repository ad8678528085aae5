//! User lists, forms, database URLs and device requests never cause a panic. An accepted list contains only valid users.
#![no_main]

use libfuzzer_sys::fuzz_target;
use login::api::{BeginLoginRequest, EnrolRequest, FinishLoginRequest};

fuzz_target!(|text: &str| {
    for keep_going in [false, true] {
        let options = login::roster::RosterOptions {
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
    let form = login::applications::FormParams::parse(text.as_bytes());
    assert_ne!(form.get("state"), Some(""));
    if let Ok(origin) = text.parse::<login::settings::Origin>() {
        assert!(!origin.host().is_empty());
    }
    let _ = serde_json::from_str::<BeginLoginRequest>(text).map(|begin| begin.device.identity());
    let _ = serde_json::from_str::<EnrolRequest>(text);
    let _ = serde_json::from_str::<FinishLoginRequest>(text);
    if let Some((epoch, rest)) = login::ids::PageEpoch::split(text) {
        assert_eq!(format!("{}{}", epoch.path(), &rest[1..]), text);
    }
    if let Ok(maker) = text.parse::<login::ids::InvitedBy>() {
        assert_eq!(maker.to_string(), text);
    }
    let _ = serde_json::from_str::<login::translations::Words>(text);
    let _ = login::app_registry::RecordedAppChange::parse(text);
    let _ = login::email::Sender::try_from(text.to_owned());
    let _ = text.parse::<sql::PostgresUrl>();
    let _ = page::handle_request(text.as_bytes());
});
