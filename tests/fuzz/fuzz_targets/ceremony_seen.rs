//! The file in which a holder's tool records epochs either fails to parse or round-trips. Its two companions never panic.
#![no_main]

use ceremony::unlock::{HolderCheckpointStore, checkpoint_history};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    let path = dta_fuzz::file("fuzz.holder.seen", bytes);
    if let Err(error) = checkpoint_history::read(&path) {
        dta_fuzz::format_error(&error);
    }
    let alone = dta_fuzz::file("other.seen.dealt", bytes).with_extension("");
    if let Err(error) = HolderCheckpointStore::read(&alone) {
        dta_fuzz::format_error(&error);
    }
    match HolderCheckpointStore::read(&path) {
        Ok(seen) => {
            let json = serde_json::to_vec(&seen).expect("what was read can be written");
            let again = HolderCheckpointStore::read(&dta_fuzz::file("fuzz.holder.seen", &json));
            assert_eq!(again.ok(), Some(seen));
        }
        Err(error) => dta_fuzz::format_error(&error),
    }
});
