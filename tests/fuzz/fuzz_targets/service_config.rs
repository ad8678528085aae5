//! Any `authority.toml` or `proxy.toml` yields a configuration or an error with a remedy.
#![no_main]

use libfuzzer_sys::fuzz_target;
use server_support::config::{ConfigError, load};

fn refused(error: &ConfigError) {
    dta_fuzz::format_error(error);
    assert!(!error.remedy().is_empty());
}

fuzz_target!(|bytes: &[u8]| {
    let path = dta_fuzz::file("role.toml", bytes);
    if let Err(error) = load::<authority::Config>(&path) {
        refused(&error);
    }
    if let Err(error) = load::<proxy::Config>(&path) {
        refused(&error);
    }
});
