//! Whether a command prints its result as text or as JSON. The program decides that once, by `--json`.
#![allow(clippy::print_stdout)]

use std::sync::atomic::{AtomicBool, Ordering};

use base::Result;
use base::error::failed;
use serde::Serialize;

static JSON: AtomicBool = AtomicBool::new(false);

/// Keeps standard output for JSON from now on. Screens then go to standard error.
pub fn choose_json() {
    JSON.store(true, Ordering::Relaxed);
    crate::console::stand_aside();
}

/// Whether the command was given `--json`.
#[must_use]
pub fn is_json() -> bool {
    JSON.load(Ordering::Relaxed)
}

/// Prints a value as one line of JSON on standard output.
pub fn print_json(value: &impl Serialize) -> Result {
    let text = serde_json::to_string(value).map_err(failed)?;
    println!("{text}");
    Ok(())
}

/// Prints a command's result as JSON, or has `for_people` print it as text.
pub fn print<T: Serialize>(result: &T, for_people: impl FnOnce(&T)) -> Result {
    if is_json() {
        return print_json(result);
    }
    for_people(result);
    Ok(())
}
