//! Cheap key derivation, for tests that run the program.
//!
//! A passphrase or a PIN costs about a second by design, and the tests make and open thousands. A build without debug
//! assertions has no such setting, and every program that a user gets is such a build.

/// Whether new key files, PIN layers and key fingerprints get a cost that protects nothing. This crate's unit tests
/// choose for themselves.
#[cfg(all(debug_assertions, not(test)))]
pub(crate) fn is_enabled() -> bool {
    std::env::var_os("DTA_TEST_CHEAP_KEYS").is_some()
}

#[cfg(not(all(debug_assertions, not(test))))]
pub(crate) fn is_enabled() -> bool {
    false
}
