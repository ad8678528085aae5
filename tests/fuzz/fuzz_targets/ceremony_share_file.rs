//! Share files. Input that starts with `s` is the content, properly sealed to the holder. Other input is the file
//! itself.
#![no_main]

use std::sync::LazyLock;

use ceremony::keys::sharefile::{self, ShareFileContents};
use ceremony::keys::{HolderSecrets, Passphrase};
use libfuzzer_sys::fuzz_target;

/// A throw-away holder.
static HOLDER: LazyLock<HolderSecrets> = LazyLock::new(|| {
    let path = dta_fuzz::key_file(include_bytes!("../seeds/ceremony_holder_key/key"));
    let passphrase = Passphrase::existing(dta_fuzz::PASSPHRASE.to_owned());
    HolderSecrets::open(&path, &passphrase.expect("it is not empty")).expect("the seed is a key")
});

fuzz_target!(|bytes: &[u8]| {
    let path = match bytes.split_first() {
        Some((b's', plaintext)) => {
            let recipient = HOLDER.public().recipient.to_string();
            let recipient: operator_protocol::holder::x25519::Recipient =
                recipient.parse().expect("it is native");
            let sealed = age::encrypt(&recipient, plaintext).expect("memory takes it");
            dta_fuzz::file("fuzz.share", &sealed)
        }
        _ => dta_fuzz::file("fuzz.share", bytes),
    };
    match sharefile::decrypt_file(&path, &HOLDER) {
        // Skip the PIN's slow key derivation.
        Ok(ShareFileContents::PinProtected(under_pin)) => {
            let header = ShareFileContents::PinProtected(under_pin).header();
            assert!(header.index.get() <= header.threshold.n());
        }
        Ok(ShareFileContents::Plain(opened)) => {
            assert_eq!(opened.share().encode().as_slice(), opened.encoded());
        }
        Err(error) => {
            dta_fuzz::format_error(&error);
            let _ = (error.verdict(), error.remedy());
        }
    }
    if let Err(error) = sharefile::inspect(&path) {
        dta_fuzz::format_error(&error);
    }
});
