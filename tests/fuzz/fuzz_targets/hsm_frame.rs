//! Frames between client and `dta hsm`: neither end panics, and accepted frames round-trip.
#![no_main]

use hsm::protocol::{HsmReply, HsmRequest, encode, parse};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    match parse::<HsmRequest>(bytes) {
        Ok(request) => {
            let _ = request.head.description();
            if let Ok(frame) = encode(&request.head, request.body.as_bytes()) {
                let again = parse::<HsmRequest>(&frame[4..]).expect("our own frame is parsed");
                assert_eq!(again.head, request.head);
                assert_eq!(again.body.as_bytes(), request.body.as_bytes());
            }
        }
        Err(error) => dta_fuzz::format_error(&error),
    }
    match parse::<HsmReply>(bytes) {
        Ok(reply) => {
            if let HsmReply::Failed { error } = &reply.head {
                dta_fuzz::format_error(error);
                let _ = error.remedy();
            }
            if let Ok(frame) = encode(&reply.head, reply.body.as_bytes()) {
                let again = parse::<HsmReply>(&frame[4..]).expect("our own frame is parsed");
                assert_eq!(again.head, reply.head);
            }
        }
        Err(error) => dta_fuzz::format_error(&error),
    }
});
