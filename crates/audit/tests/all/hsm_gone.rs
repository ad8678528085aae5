//! Pins the schema of the event that declares an HSM gone. Never edit `vectors/hsm-gone.ndjson`.

use std::path::Path;

use audit::AuditEvent;

#[test]
fn the_event_of_an_hsm_that_is_declared_gone_is_the_pinned_one_and_reads_back() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/vectors/hsm-gone.ndjson");
    let pinned = std::fs::read_to_string(path).unwrap();
    let event = AuditEvent::HsmDeclaredGone {
        hsm: "8a4b1c2d".to_owned(),
        keys: vec!["dta-seal-5e5e-1".to_owned()],
        tried: vec!["/run/dta/hsm2.sock: token spare (serial 11) answers".to_owned()],
        operator: 1000.into(),
    };
    let value = serde_json::to_value(&event).unwrap();
    assert_eq!(pinned.trim_end(), value.to_string());
    assert_eq!(value["event"], event.name());
    assert_eq!(serde_json::from_str::<AuditEvent>(&pinned).unwrap(), event);
}
