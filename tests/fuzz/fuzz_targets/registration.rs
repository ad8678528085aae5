//! A login's request and a D-TA's answer: parsing never panics, and parsed texts round-trip.
#![no_main]

use install::registration::{CustomerRegistrationRequest, RegistrationAnswer};
use libfuzzer_sys::fuzz_target;
use operator_protocol::armour::ArmourKind;

fuzz_target!(|bytes: &[u8]| {
    match CustomerRegistrationRequest::from_armour(ArmourKind::LoginRequest.write(bytes).as_bytes())
    {
        Ok(request) => {
            let again = CustomerRegistrationRequest::from_armour(request.to_armour().as_bytes());
            assert_eq!(again.expect("what was written can be read"), request);
        }
        Err(error) => dta_fuzz::format_error(&error),
    }
    match RegistrationAnswer::from_armour(ArmourKind::LoginAnswer.write(bytes).as_bytes()) {
        Ok(answer) => {
            let again = RegistrationAnswer::from_armour(answer.to_armour().as_bytes());
            assert_eq!(again.expect("what was written can be read"), answer);
        }
        Err(error) => dta_fuzz::format_error(&error),
    }
});
