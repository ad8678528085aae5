//! A recovery either accepts customers' pinned values or refuses them with a reason. Reading them twice adds nothing.
#![no_main]

use ceremony::recover::PinnedCommitments;
use libfuzzer_sys::fuzz_target;
use quorum::AuthorityId;

fuzz_target!(|text: &str| {
    let authority = AuthorityId::from_bytes([0xab; 32]);
    let mut pins = PinnedCommitments::default();
    match pins.add(text, authority) {
        Ok(()) => {
            let count = pins.len();
            assert!(count > 0);
            pins.add(text, authority).expect("it was read before");
            assert_eq!(pins.len(), count);
        }
        Err(error) => {
            dta_fuzz::format_error(&error);
            let _ = error.remedy();
        }
    }
});
