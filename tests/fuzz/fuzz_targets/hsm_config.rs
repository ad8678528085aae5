//! Any `hsm.toml` yields a configuration or an error with a location, and any `hsm.env` yields variables that can be set.
#![no_main]

use base::env_file::EnvFile;
use hsm::Config;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    match Config::read(&dta_fuzz::file("hsm.toml", bytes)) {
        Ok(config) => {
            assert!((1..=32).contains(&config.token_label.len()));
            assert!(config.socket.is_absolute());
            let _ = config.pin_file.to_string();
        }
        Err(error) => {
            dta_fuzz::format_error(&error);
            let _ = error.remedy();
        }
    }

    for (name, value) in EnvFile::parse(bytes).unwrap_or_default().variables {
        assert!(!name.is_empty() && !name.contains('=') && !value.contains('\0'));
    }
});
