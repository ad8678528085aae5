//! Keys in PEM, DER, hex and C2SP form either fail to parse or round-trip. No parsed key makes signing or verifying
//! panic.
#![no_main]

use base64::prelude::*;
use libfuzzer_sys::fuzz_target;
use wire::import::{import_public_key, import_signing_key};
use wire::keys::{KeyError, SigningKey, VerifyingKey};

fn public(read: Result<VerifyingKey, KeyError>) {
    match read {
        Ok(key) => {
            assert_eq!(VerifyingKey::from_pem(&key.to_pem()), Ok(key.clone()));
            assert_eq!(VerifyingKey::from_hex(&key.to_hex()), Ok(key.clone()));
            assert_eq!(key.keyid().len(), 22);
            // Nobody knows the private half of a key that the fuzzer made up.
            assert!(key.verify(b"message", &[0; 64]).is_err());
        }
        Err(error) => dta_fuzz::format_error(&error),
    }
}

fn private(read: Result<SigningKey, KeyError>) {
    match read {
        Ok(key) => {
            let pem = key.to_pem().expect("what was read can be written");
            let again = SigningKey::from_pem(&pem).expect("what was written can be read");
            assert_eq!(again.verifying_key(), key.verifying_key());
            let signature = again.sign(b"message").expect("a key signs");
            assert!(key.verifying_key().verify(b"message", &signature).is_ok());
        }
        Err(error) => dta_fuzz::format_error(&error),
    }
}

fuzz_target!(|bytes: &[u8]| {
    if let Ok(key) = VerifyingKey::from_spki_der(bytes) {
        assert_eq!(key.to_spki_der(), bytes);
    }
    public(VerifyingKey::from_raw(bytes));
    match import_public_key(bytes) {
        Ok(key) => public(Ok(key)),
        Err(error) => dta_fuzz::format_error(&error),
    }
    private(SigningKey::from_pkcs8_der(bytes));
    private(import_signing_key(bytes));
    let body = BASE64_STANDARD.encode([b"openssh-key-v1\0", bytes].concat());
    let ssh = format!("-BEGIN OPENSSH PRIVATE KEY-{body}-END OPENSSH PRIVATE KEY-");
    private(import_signing_key(ssh.as_bytes()));
    if let Ok(text) = std::str::from_utf8(bytes) {
        public(VerifyingKey::from_pem(text));
        public(VerifyingKey::from_hex(text));
        private(SigningKey::from_pem(text));
        match VerifyingKey::from_vkey(text) {
            Ok((name, key)) => {
                if let Some(written) = key.to_vkey(&name) {
                    assert_eq!(written, text.trim_end());
                }
            }
            Err(error) => dta_fuzz::format_error(&error),
        }
    }
});
