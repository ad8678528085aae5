//! A login's request and a D-TA's answer: parsing never panics, and parsed texts round-trip.
#![no_main]

use operator_protocol::armour::Armoured;
use install::registration::{Answer, Request};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    match Request::from_armour(Armoured::LoginRequest.write(bytes).as_bytes()) {
        Ok(request) => {
            let again = Request::from_armour(request.to_armour().as_bytes());
            assert_eq!(again.expect("what was written can be read"), request);
        }
        Err(error) => dta_fuzz::say(&error),
    }
    match Answer::from_armour(Armoured::LoginAnswer.write(bytes).as_bytes()) {
        Ok(answer) => {
            let again = Answer::from_armour(answer.to_armour().as_bytes());
            assert_eq!(again.expect("what was written can be read"), answer);
        }
        Err(error) => dta_fuzz::say(&error),
    }
});
