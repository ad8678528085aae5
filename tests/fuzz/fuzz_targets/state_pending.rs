//! The token object that names a reshare's seal key: another authority's object is refused, and canonical bytes are a
//! fixed point.
#![no_main]

use libfuzzer_sys::fuzz_target;
use quorum::AuthorityId;
use state::PendingSealKeyObject;

fuzz_target!(|bytes: &[u8]| {
    let authority = AuthorityId::from_bytes([0x5e; 32]);
    match PendingSealKeyObject::decode(bytes, authority) {
        Ok(object) => {
            assert_eq!(object.authority, authority);
            assert_eq!(
                PendingSealKeyObject::decode(&object.encode(), authority),
                Ok(object)
            );
        }
        Err(error) => dta_fuzz::format_error(&error),
    }
});
