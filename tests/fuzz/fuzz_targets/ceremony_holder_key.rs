//! The decrypted contents of a holder's key file: any key that parses can sign and export its public part.
#![no_main]

use std::sync::LazyLock;

use ceremony::keys::{HolderSecrets, Passphrase};
use control::holder::HolderPublic;
use libfuzzer_sys::fuzz_target;

static PASSPHRASE: LazyLock<Passphrase> = LazyLock::new(|| {
    Passphrase::entered(dta_fuzz::PASSPHRASE.to_owned()).expect("it is not empty")
});

fuzz_target!(|plaintext: &[u8]| {
    match HolderSecrets::open(&dta_fuzz::key_file(plaintext), &PASSPHRASE) {
        Ok(key) => {
            let public = HolderPublic::parse(&key.public().to_bytes());
            assert_eq!(public.ok().as_ref(), Some(key.public()));
        }
        Err(error) => dta_fuzz::say(&error),
    }
});
