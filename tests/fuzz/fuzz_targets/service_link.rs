//! Messages between authority and proxy: registry snapshots and refusal counts.
#![no_main]

use libfuzzer_sys::fuzz_target;
use server_support::proxy_link::{ClockReport, IssuingHealth, RefusalReport, RegistrySnapshot};
use wire::keys::VerifyingKey;

fuzz_target!(|bytes: &[u8]| {
    if let Ok(snapshot) = serde_json::from_slice::<RegistrySnapshot>(bytes) {
        let json = serde_json::to_vec(&snapshot).expect("a snapshot is plain JSON");
        assert!(!json.contains(&b'\n'));
        let again: RegistrySnapshot =
            serde_json::from_slice(&json).expect("what was written can be read");
        assert_eq!(again, snapshot);
        for key in snapshot.keys.iter().flatten() {
            let _ = VerifyingKey::from_pem(&key.pem);
        }
    }
    let _ = serde_json::from_slice::<ClockReport>(bytes);
    let _ = serde_json::from_slice::<IssuingHealth>(bytes);
    if let Ok(report) = serde_json::from_slice::<RefusalReport>(bytes) {
        let json = serde_json::to_vec(&report).expect("a report is plain JSON");
        assert_eq!(
            serde_json::from_slice::<RefusalReport>(&json).ok(),
            Some(report)
        );
    }
});
