//! The configuration in a backup folder: parsing never panics, and what was parsed round-trips.
#![no_main]

use install::backup::ConfigBackup;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    if let Some(stamped) = server_support::backup_stamps::BackupStamp::parse(bytes) {
        let again = server_support::backup_stamps::BackupStamp::parse(stamped.to_line().as_bytes());
        assert_eq!(again, Some(stamped));
    }

    match ConfigBackup::parse(bytes) {
        Ok(read) => {
            let again = ConfigBackup::parse(&read.to_json());
            assert_eq!(
                again.expect("what was written can be read").to_json(),
                read.to_json()
            );
        }
        Err(error) => dta_fuzz::format_error(&error),
    }
});
