//! Key orders, signed or not, round-trip byte for byte and verify only under a key that signed them.
#![no_main]

use std::sync::OnceLock;

use libfuzzer_sys::fuzz_target;
use wire::key_order::{KeyOrder, SignedKeyOrder};
use wire::keys::{Algorithm, SigningKey};

fuzz_target!(|bytes: &[u8]| {
    if let Ok(order) = KeyOrder::parse(bytes) {
        assert_eq!(order.to_text().as_bytes(), bytes);
        assert!(!order.roles.is_empty());
        assert!(SignedKeyOrder::parse(bytes).is_err());
        let _ = order.check_time(1_795_200_480);
    }
    if let Ok(signed) = SignedKeyOrder::parse(bytes) {
        assert_eq!(signed.to_text().as_bytes(), bytes);
        static KEY: OnceLock<SigningKey> = OnceLock::new();
        let generate = || SigningKey::generate(Algorithm::Ed25519).expect("the generator works");
        let stranger = KEY.get_or_init(generate).verifying_key();
        assert!(!signed.is_signed_by(stranger));
        let _ = signed.is_signed_by(&signed.order.key);
    }
});
