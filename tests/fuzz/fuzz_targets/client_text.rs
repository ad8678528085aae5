//! Parsing D-TA addresses, `outbound.env` and `mpin_id`s never panics.
#![no_main]

use client::config::Endpoint;
use client::mpin_id::MpinId;
use client::outbound::OutboundProxy;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|text: &str| {
    match Endpoint::parse(text) {
        Ok(endpoint) => {
            assert!(endpoint.port != 0 && !endpoint.host.is_empty());
            let again = Endpoint::parse(&format!("https://{}", endpoint.public_authority));
            assert_eq!(again, Ok(endpoint));
        }
        Err(reason) => assert!(!reason.is_empty()),
    }
    if let Ok(proxy) = OutboundProxy::parse(text) {
        assert!(proxy.url().is_some() && proxy.password.is_none());
    }
    match MpinId::parse(text) {
        Ok(id) => assert_eq!(id.as_str(), text),
        Err(error) => dta_fuzz::format_error(&error),
    }
    if let Ok(id) = MpinId::with_salt(text, &[7; 16]) {
        assert_eq!(MpinId::parse(id.as_str()), Ok(id));
    }
});
