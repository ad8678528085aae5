//! The token object that names a reshare's seal key: another authority's object is refused, and canonical bytes are a
//! fixed point.
#![no_main]

use libfuzzer_sys::fuzz_target;
use quorum::AuthorityId;
use state::PendingObject;

fuzz_target!(|bytes: &[u8]| {
    let authority = AuthorityId::from_bytes([0x5e; 32]);
    match PendingObject::decode(bytes, authority) {
        Ok(object) => {
            assert_eq!(object.authority, authority);
            assert_eq!(
                PendingObject::decode(&object.encode(), authority),
                Ok(object)
            );
        }
        Err(error) => dta_fuzz::say(&error),
    }
});
