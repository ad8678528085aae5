//! Key orders, signed or not, round-trip byte for byte and verify only under a key that signed them.
#![no_main]

use std::sync::OnceLock;

use libfuzzer_sys::fuzz_target;
use wire::key_request::{KeyRequest, SignedKeyRequest};
use wire::keys::{SignatureAlgorithm, SigningKey};

fuzz_target!(|bytes: &[u8]| {
    if let Ok(order) = KeyRequest::parse(bytes) {
        assert_eq!(order.to_text().as_bytes(), bytes);
        assert!(!order.roles.is_empty());
        assert!(SignedKeyRequest::parse(bytes).is_err());
        let _ = order.check_time(1_795_200_480);
    }
    if let Ok(signed) = SignedKeyRequest::parse(bytes) {
        assert_eq!(signed.to_text().as_bytes(), bytes);
        static KEY: OnceLock<SigningKey> = OnceLock::new();
        let generate =
            || SigningKey::generate(SignatureAlgorithm::Ed25519).expect("the generator works");
        let stranger = KEY.get_or_init(generate).verifying_key();
        assert!(!signed.is_signed_by(stranger));
        let _ = signed.is_signed_by(&signed.request.key);
    }
});
