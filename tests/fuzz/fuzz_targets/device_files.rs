//! Parsing the test device's file and the server-share file never panics. Parsed device files round-trip.
#![no_main]

use dta::commands::device::files::{DeviceFile, read_server_share};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    let path = dta_fuzz::file("fuzz.device", bytes);
    match DeviceFile::read(&path) {
        Ok(device) => {
            let copy = path.with_extension("copy");
            let _ = std::fs::remove_file(&copy);
            assert!(device.write(&copy).is_ok());
            let again = DeviceFile::read(&copy).expect("what was written can be read");
            assert_eq!(again.mpin_id(), device.mpin_id());
            assert_eq!(again.identity(), device.identity());
        }
        Err(error) => dta_fuzz::format_error(&error),
    }
    if let Err(error) = read_server_share(&path) {
        dta_fuzz::format_error(&error);
    }
});
