//! Helpers that the tests of several crates share.
//!
//! The tests of the lowest crates use this one, so `wire` is the only crate of ours that it depends on.
#![allow(clippy::unwrap_used, clippy::new_without_default)]

pub mod full_disk;
pub mod instructions;
pub mod kills;
pub mod negative_requests;
pub mod negative_tickets;
pub mod shims;
pub mod valid_input;

use std::fmt::Display;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Long enough for a slow, busy machine.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
const MIN_PAUSE: Duration = Duration::from_millis(15);
const MAX_PAUSE: Duration = Duration::from_millis(250);

/// Asserts that `outcome` is an error whose message contains `reason`.
#[track_caller]
pub fn assert_refused<T>(outcome: Result<T, impl Display>, reason: &str) {
    let Err(error) = outcome else {
        panic!("expected {reason:?}, but the input was accepted");
    };

    let message = error.to_string();
    assert!(
        message.contains(reason),
        "expected {reason:?} in: {message}"
    );
}

/// Polls `condition` until it holds. Panics after a minute, with `what` in the message.
#[track_caller]
pub fn wait_for(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while !poll(&mut condition) {
        assert!(Instant::now() < deadline, "timed out waiting for: {what}");
    }
}

/// Tries `condition` once, and pauses if it fails. Many conditions start a process, so the pause grows with their
/// cost. Otherwise a test that only waits would take half a core from the others.
pub fn poll(condition: impl FnOnce() -> bool) -> bool {
    let began = Instant::now();
    let holds = condition();
    if !holds {
        std::thread::sleep((4 * began.elapsed()).clamp(MIN_PAUSE, MAX_PAUSE));
    }
    holds
}

/// Copies a directory with everything in it. `to` may exist already.
pub fn copy_directory(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a writable directory");

    for entry in fs::read_dir(from).expect("a readable directory") {
        let entry = entry.expect("a readable directory");
        let source = entry.path();
        let target = to.join(entry.file_name());

        if source.is_dir() {
            copy_directory(&source, &target);
        } else {
            fs::copy(&source, &target).expect("a readable file");
        }
    }
}

/// Resolves a path that is relative to the root of the workspace.
fn workspace_path(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../..")
        .join(path)
}
