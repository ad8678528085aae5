//! The decrypted contents of a holder's key file: any key that parses can sign and export its public part.
//!
//! A key of version 2 opens only through an age plugin. The PATH has nothing but `plugins/age-plugin-fuzz`, so no input
//! can start another program.
#![no_main]

use std::env;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::LazyLock;

use ceremony::keys::{HolderSecrets, Passphrase};
use libfuzzer_sys::fuzz_target;
use operator_protocol::holder::HolderPublicKeys;

static PASSPHRASE: LazyLock<Passphrase> = LazyLock::new(|| {
    Passphrase::existing(dta_fuzz::PASSPHRASE.to_owned()).expect("it is not empty")
});

const PLUGINS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/plugins");

/// Starts this program again with that PATH.
fn use_only_our_plugin() {
    if env::var_os("PATH").is_none_or(|path| path != PLUGINS) {
        let mut again = Command::new(env::current_exe().expect("the program has a path"));
        let error = again
            .args(env::args_os().skip(1))
            .env("PATH", PLUGINS)
            .exec();
        panic!("cannot start again: {error}");
    }

    let seed = dta_fuzz::key_file(include_bytes!("../seeds/ceremony_holder_key/guarded"));
    let key = HolderSecrets::open(&seed, &PASSPHRASE).expect("the plugin opens the seed");
    assert!(key.unbound_copy().is_some(), "the seed is of version 2");
}

fuzz_target!(init: use_only_our_plugin(), |plaintext: &[u8]| {
    match HolderSecrets::open(&dta_fuzz::key_file(plaintext), &PASSPHRASE) {
        Ok(key) => {
            let public = HolderPublicKeys::parse(&key.public().to_bytes());
            assert_eq!(public.ok().as_ref(), Some(key.public()));
        }
        Err(error) => dta_fuzz::format_error(&error),
    }
});
