//! Armoured requests and answers, possibly mangled by mail: parsing never panics, and parsed documents round-trip.
#![no_main]

use operator_protocol::armour::Armoured;
use operator_protocol::change::ChangeRequest;
use operator_protocol::change::hsms::HsmAnswer;
use operator_protocol::change::reshare::ReshareAnswer;
use operator_protocol::consent::{Consent, ConsentRequest};
use operator_protocol::session::{Envelope, SessionRequest};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    for kind in Armoured::ALL {
        match kind.read(bytes) {
            Ok(document) => {
                let again = kind.write(&document);
                assert_eq!(kind.read(again.as_bytes()).as_ref(), Ok(&document));
            }
            Err(error) => dta_fuzz::say(&error),
        }
        let armoured = kind.write(bytes);
        assert_eq!(kind.read(armoured.as_bytes()).as_deref(), Ok(bytes));
    }

    // In valid armour of its own kind, the bytes get past the checksum and reach each document's parser.
    let armoured = |kind: Armoured| kind.write(bytes).into_bytes();
    if let Err(error) = SessionRequest::from_armour(&armoured(Armoured::Request)) {
        dta_fuzz::say(&error);
    }
    if let Err(error) = Envelope::from_armour(&armoured(Armoured::Answer)) {
        dta_fuzz::say(&error);
    }
    for kind in [Armoured::ChangeRequest, Armoured::HsmRequest] {
        match ChangeRequest::read(kind, &armoured(kind)) {
            Ok(request) => {
                let again = ChangeRequest::read(kind, request.write(kind).as_bytes());
                let again = again.expect("what was written can be read");
                assert_eq!(again.write(kind), request.write(kind));
            }
            Err(error) => dta_fuzz::say(&error),
        }
    }
    match HsmAnswer::from_armour(&armoured(Armoured::HsmAnswer)) {
        Ok(answer) => {
            let again = HsmAnswer::from_armour(answer.to_armour().as_bytes());
            assert_eq!(again.expect("what was written can be read"), answer);
        }
        Err(error) => dta_fuzz::say(&error),
    }
    match ConsentRequest::from_armour(&armoured(Armoured::SplitRequest)) {
        Ok(request) => {
            let again = ConsentRequest::from_armour(request.to_armour().as_bytes());
            let again = again.expect("what was written can be read");
            assert_eq!(again.hash(), request.hash());
        }
        Err(error) => dta_fuzz::say(&error),
    }
    match Consent::from_armour(&armoured(Armoured::SplitAnswer)) {
        Ok(answer) => {
            let again = Consent::from_armour(answer.to_armour().as_bytes());
            assert_eq!(again.expect("what was written can be read"), answer);
        }
        Err(error) => dta_fuzz::say(&error),
    }
    match ReshareAnswer::from_armour(&armoured(Armoured::ReshareAnswer)) {
        Ok(answer) => {
            let again = ReshareAnswer::from_armour(answer.to_armour().as_bytes());
            assert_eq!(again.expect("what was written can be read"), answer);
        }
        Err(error) => dta_fuzz::say(&error),
    }
});
