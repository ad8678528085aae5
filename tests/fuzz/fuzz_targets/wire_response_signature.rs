//! No reply from a D-TA or an impostor causes a panic. An accepted reply carries the body that was signed.
#![no_main]

use std::sync::LazyLock;

use dta_fuzz::TextHttpMessage;
use libfuzzer_sys::fuzz_target;
use wire::keys::VerifyingKey;
use wire::signature::{
    RequestBinding, RequestCredential, ResponseParts, content_digest, verify_response,
};

/// The response key whose seed is 32 bytes of `02`, and the time at which it signed the seed file.
static KEY: LazyLock<VerifyingKey> = LazyLock::new(|| {
    VerifyingKey::from_hex("8139770ea87d175f56a35466c34c7ecccb8d8a91b4ee37a25df60f5b8fc9b394")
        .expect("that is a key")
});
const NOW: u64 = 1_795_205_872;

fuzz_target!(|bytes: &[u8]| {
    let message = TextHttpMessage::read(bytes);
    let parts = ResponseParts {
        status: message.first.parse().unwrap_or_default(),
        headers: message.headers,
    };
    let unsigned = RequestBinding {
        method: "GET",
        path: "/v1/authority",
        credential: RequestCredential::None,
    };
    let signed = RequestBinding {
        credential: RequestCredential::Signature("dta=:AAAA:"),
        ..unsigned
    };
    match verify_response(&parts, message.body, &unsigned, &KEY, NOW) {
        Err(error) => dta_fuzz::format_error(&error),
        Ok(response) => {
            assert_eq!((parts.status, response.created), (200, NOW));
            let digest = content_digest(message.body);
            assert!(
                parts
                    .headers
                    .iter()
                    .any(|(_, value)| *value == digest.as_bytes())
            );
        }
    }
    // This key has never published a signature that is bound to a signed request.
    assert!(verify_response(&parts, message.body, &signed, &KEY, NOW).is_err());
});
