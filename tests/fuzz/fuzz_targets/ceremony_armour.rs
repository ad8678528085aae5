//! Armoured requests and answers, possibly mangled by mail: parsing never panics, and parsed documents round-trip.
#![no_main]

use libfuzzer_sys::fuzz_target;
use operator_protocol::armour::ArmourKind;
use operator_protocol::change::hsms::HsmChangeAnswer;
use operator_protocol::change::reshare::ReshareAnswer;
use operator_protocol::change::{KeyHistoryFile, ManifestChangeRequest};
use operator_protocol::session::{SessionRequest, ShareEnvelope};
use operator_protocol::split_consent::{SplitConsent, SplitConsentRequest};

fuzz_target!(|bytes: &[u8]| {
    for kind in ArmourKind::ALL {
        match kind.read(bytes) {
            Ok(document) => {
                let again = kind.write(&document);
                assert_eq!(kind.read(again.as_bytes()).as_ref(), Ok(&document));
            }
            Err(error) => dta_fuzz::format_error(&error),
        }
        let armoured = kind.write(bytes);
        assert_eq!(kind.read(armoured.as_bytes()).as_deref(), Ok(bytes));
    }

    // In valid armour of its own kind, the bytes get past the checksum and reach each document's parser.
    let armoured = |kind: ArmourKind| kind.write(bytes).into_bytes();
    if let Err(error) = SessionRequest::from_armour(&armoured(ArmourKind::SessionRequest)) {
        dta_fuzz::format_error(&error);
    }
    if let Err(error) = ShareEnvelope::from_armour(&armoured(ArmourKind::SessionAnswer)) {
        dta_fuzz::format_error(&error);
    }
    for kind in [ArmourKind::ReshareRequest, ArmourKind::HsmRequest] {
        match ManifestChangeRequest::from_armour(kind, &armoured(kind)) {
            Ok(request) => {
                let again =
                    ManifestChangeRequest::from_armour(kind, request.to_armour(kind).as_bytes());
                let again = again.expect("what was written can be read");
                assert_eq!(again.to_armour(kind), request.to_armour(kind));
            }
            Err(error) => dta_fuzz::format_error(&error),
        }
    }
    match KeyHistoryFile::from_armour(&armoured(ArmourKind::KeyHistory)) {
        Ok(file) => {
            let again = KeyHistoryFile::from_armour(file.to_armour().as_bytes());
            assert_eq!(again.expect("what was written can be read"), file);
            assert_eq!(file.manifests().last(), Some(file.manifest()));
            assert!(!file.file_name().contains('/'));
        }
        Err(error) => dta_fuzz::format_error(&error),
    }
    match HsmChangeAnswer::from_armour(&armoured(ArmourKind::HsmAnswer)) {
        Ok(answer) => {
            let again = HsmChangeAnswer::from_armour(answer.to_armour().as_bytes());
            assert_eq!(again.expect("what was written can be read"), answer);
        }
        Err(error) => dta_fuzz::format_error(&error),
    }
    match SplitConsentRequest::from_armour(&armoured(ArmourKind::SplitRequest)) {
        Ok(request) => {
            let again = SplitConsentRequest::from_armour(request.to_armour().as_bytes());
            let again = again.expect("what was written can be read");
            assert_eq!(again.hash(), request.hash());
        }
        Err(error) => dta_fuzz::format_error(&error),
    }
    match SplitConsent::from_armour(&armoured(ArmourKind::SplitAnswer)) {
        Ok(answer) => {
            let again = SplitConsent::from_armour(answer.to_armour().as_bytes());
            assert_eq!(again.expect("what was written can be read"), answer);
        }
        Err(error) => dta_fuzz::format_error(&error),
    }
    match ReshareAnswer::from_armour(&armoured(ArmourKind::ReshareAnswer)) {
        Ok(answer) => {
            let again = ReshareAnswer::from_armour(answer.to_armour().as_bytes());
            assert_eq!(again.expect("what was written can be read"), answer);
        }
        Err(error) => dta_fuzz::format_error(&error),
    }
});
