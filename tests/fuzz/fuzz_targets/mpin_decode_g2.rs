//! Decodes any bytes as a G2 point, in every encoding. Both backends agree, and accepted points round-trip byte for
//! byte.
#![no_main]

use libfuzzer_sys::fuzz_target;
use mpin::{Blst, Encoding, ServerShare, Zkcrypto};

fuzz_target!(|input: &[u8]| {
    for encoding in Encoding::ALL {
        let blst = ServerShare::<Blst>::decode(encoding, input);
        let zkcrypto = ServerShare::<Zkcrypto>::decode(encoding, input);
        match (blst, zkcrypto) {
            (Ok(blst), Ok(zkcrypto)) => {
                assert_eq!(&blst.encode(encoding)[..], input);
                assert_eq!(&zkcrypto.encode(encoding)[..], input);
            }
            (Err(blst), Err(zkcrypto)) => assert_eq!(blst, zkcrypto),
            (blst, zkcrypto) => panic!("{} against {}", blst.is_ok(), zkcrypto.is_ok()),
        }
    }
});
