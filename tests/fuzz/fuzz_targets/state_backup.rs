//! Backups: parsing never panics. An accepted backup has only one spelling, and round-trips.
#![no_main]

use libfuzzer_sys::fuzz_target;
use state::backup::StateBackup;

fuzz_target!(|bytes: &[u8]| {
    let backup = match StateBackup::parse(bytes) {
        Err(error) => {
            dta_fuzz::format_error(&error);
            let _ = error.remedy();
            return;
        }
        Ok(backup) => backup,
    };
    assert_eq!(backup.to_bytes(), bytes);
    let (document, trailer) = backup.lines();
    assert_eq!(StateBackup::join_lines(document, trailer), bytes);
    assert_eq!(
        backup.wraps().len(),
        backup.chain().current().hsm_keys.len()
    );
    if let Ok(registry) = backup.registry() {
        assert_eq!(registry.generation(), backup.generation());
    }
});
