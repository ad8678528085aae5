//! `--json-errors`: standard output is one JSON object, whether the command succeeds or fails.
//!
//! Some commands have a result and then fail, as when only one of two D-TAs has revoked. So the result waits here until
//! the command has ended, and the error joins it. A share never waits here, because nothing can fail after it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use base::error::{error_chain, usage};
use base::{Error, Result};
use cli_support::output;
use serde_json::{Value, json};

use super::failure::FailureDetails;

static IS_ENABLED: AtomicBool = AtomicBool::new(false);
static PENDING: Mutex<PendingJsonOutput> = Mutex::new(PendingJsonOutput {
    result: None,
    member_failures: Vec::new(),
});

struct PendingJsonOutput {
    result: Option<Value>,
    /// The members of a group that have failed to contribute to a call.
    member_failures: Vec<Value>,
}

/// Runs a command, and then prints its result and its error as one object.
pub(super) fn run_with_json_errors(command: impl FnOnce() -> Result) -> Result {
    IS_ENABLED.store(true, Ordering::Relaxed);
    let outcome = command();

    let mut object = pending().result.take();
    if let Err(error) = &outcome {
        object.get_or_insert_with(|| json!({}))["error"] = error_json(error);
    }
    if let Some(mut object) = object {
        let troubles = member_failures();
        if !troubles.is_empty() {
            object["troubles"] = troubles.into();
        }
        output::print_json(&object)?;
    }
    outcome
}

/// Prints the object for a command line that cannot be read, if that command line has the flag.
pub(crate) fn print_usage_error(error: &clap::Error) {
    if !error.use_stderr() || !std::env::args_os().any(|word| word == "--json-errors") {
        return;
    }

    // The first paragraph says what is wrong. The others show the usage.
    let text = error.to_string();
    let paragraph = text.split("\n\n").next().unwrap_or_default();
    let words = Vec::from_iter(paragraph.trim_start_matches("error: ").split_whitespace());
    println!(
        "{}",
        json!({ "error": error_json(&usage(words.join(" "))) })
    );
}

/// Whether the command was given `--json-errors`.
pub(super) fn is_enabled() -> bool {
    IS_ENABLED.load(Ordering::Relaxed)
}

/// Prints a command's result, which is an object. With `--json-errors`, it is printed when the command ends.
pub(super) fn print_json(result: &Value) -> Result {
    if !is_enabled() {
        return output::print_json(result);
    }
    pending().result = Some(result.clone());
    Ok(())
}

/// Records a member of a group that has failed to contribute to a call.
pub(super) fn record_member_failure(dta: &str, error: &str) {
    if is_enabled() {
        pending()
            .member_failures
            .push(json!({ "dta": dta, "error": error }));
    }
}

/// The value of the JSON member "troubles". It is empty without `--json-errors`.
pub(super) fn member_failures() -> Vec<Value> {
    pending().member_failures.clone()
}

fn error_json(error: &Error) -> Value {
    let mut object = json!(FailureDetails::from_error(error));
    object["message"] = error_chain(error).into();
    object["remedy"] = json!(error.remedy());
    object["exit"] = json!(error.exit() as u8);
    object
}

fn pending() -> MutexGuard<'static, PendingJsonOutput> {
    PENDING.lock().unwrap_or_else(PoisonError::into_inner)
}
