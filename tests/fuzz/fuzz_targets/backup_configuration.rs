//! The configuration in a backup folder: parsing never panics, and what was parsed round-trips.
#![no_main]

use install::backup::Configuration;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    if let Some(stamped) = server_support::backups::Stamped::parse(bytes) {
        let again = server_support::backups::Stamped::parse(stamped.to_line().as_bytes());
        assert_eq!(again, Some(stamped));
    }

    match Configuration::parse(bytes) {
        Ok(read) => {
            let again = Configuration::parse(&read.to_json());
            assert_eq!(
                again.expect("what was written can be read").to_json(),
                read.to_json()
            );
        }
        Err(error) => dta_fuzz::say(&error),
    }
});
