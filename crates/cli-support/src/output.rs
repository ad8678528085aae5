//! A command's result on standard output, as text or as JSON. The program decides that once, by `--json`.
//!
//! The standard library's `println!` and its relatives panic when the terminal or pipe is closed, which skips a
//! command's clean-up. Clippy refuses them, and `#[macro_use] extern crate cli_support` replaces them with those below. After a
//! failed write the command finishes its work, and then fails.

use std::fmt::Arguments;
use std::io::{self, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use base::error::failed;
use base::{Error, Result};
use serde::Serialize;
use serde_json::{Map, Value, json};

static JSON: AtomicBool = AtomicBool::new(false);
static JSON_ERRORS: AtomicBool = AtomicBool::new(false);
/// With `--json-errors`, the last result. It waits here, because the command's error may have to join it.
static HELD_RESULT: Mutex<Option<Value>> = Mutex::new(None);

/// Keeps standard output for JSON from now on. Screens then go to standard error.
pub fn enable_json() {
    JSON.store(true, Ordering::Relaxed);
    crate::terminal_io::redirect_to_stderr();
}

/// Whether the command was given `--json`.
#[must_use]
pub fn is_json() -> bool {
    JSON.load(Ordering::Relaxed)
}

/// Holds each result back from now on. The program must call [`print_held_result`] before it exits.
pub fn enable_json_errors() {
    JSON_ERRORS.store(true, Ordering::Relaxed);
}

/// Whether the command was given `--json-errors`.
#[must_use]
pub fn has_json_errors() -> bool {
    JSON_ERRORS.load(Ordering::Relaxed)
}

/// Prints a value as one line of JSON on standard output. With `--json-errors`, the line appears at the next result, at
/// [`check_written`], or when the command ends.
pub fn print_json(value: &impl Serialize) -> Result {
    if has_json_errors() {
        print_held_result(Map::new());
        *held_result() = Some(serde_json::to_value(value).map_err(failed)?);
        return Ok(());
    }

    let text = serde_json::to_string(value).map_err(failed)?;
    write(format_args!("{text}\n"));
    Ok(())
}

/// Whether a result waits for [`print_held_result`].
#[must_use]
pub fn has_held_result() -> bool {
    held_result().is_some()
}

/// Prints the held result with further members. If there is no object to join, they get a line of their own.
pub fn print_held_result(mut members: Map<String, Value>) {
    let held = held_result().take();
    if let Some(mut result) = held {
        if let Some(object) = result.as_object_mut() {
            object.append(&mut members);
        }
        write(format_args!("{result}\n"));
    }
    if !members.is_empty() {
        write(format_args!("{}\n", Value::Object(members)));
    }
}

fn held_result() -> MutexGuard<'static, Option<Value>> {
    HELD_RESULT.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The people who must act before a command can go on: the value of `waiting_for`.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum AwaitedParty {
    Approvers,
    Holders,
    /// Those who run this machine, or another D-TA.
    Operators,
}

/// The error, with exit code 6, of a command that waits for people. With `--json`, this prints the object `details`
/// with the further members `waiting_for` and `names`.
#[must_use]
pub fn waiting(
    party: AwaitedParty,
    names: &[impl AsRef<str>],
    mut details: Value,
    message: impl Into<String>,
) -> Error {
    if is_json() {
        details["waiting_for"] = json!(party);
        details["names"] = names.iter().map(|name| json!(name.as_ref())).collect();
        if let Err(error) = print_json(&details) {
            return error;
        }
    }
    base::error::waiting(message.into())
}

/// Prints a command's result as JSON, or has `for_people` print it as text.
pub fn print<T: Serialize>(result: &T, for_people: impl FnOnce(&T)) -> Result {
    if is_json() {
        return print_json(result);
    }
    for_people(result);
    Ok(())
}

/// Like [`print()`], for an object that gains the member `changed`: whether the command has changed anything.
pub fn print_with_changed<T: Serialize>(
    result: &T,
    changed: bool,
    for_people: impl FnOnce(&T),
) -> Result {
    #[derive(Serialize)]
    struct WithChanged<'a, T> {
        #[serde(flatten)]
        result: &'a T,
        changed: bool,
    }
    print(&WithChanged { result, changed }, |_| for_people(result))
}

/// The first error in writing to standard output.
static FAILURE: OnceLock<io::Error> = OnceLock::new();

/// Writes to standard output. Nothing follows a failed write, so that the output has no gap.
pub fn write(text: Arguments<'_>) {
    let mut out = io::stdout().lock();
    if FAILURE.get().is_none()
        && let Err(error) = out.write_fmt(text).and_then(|()| out.flush())
    {
        let _ = FAILURE.set(error);
    }
}

/// Fails if any output was lost. Call it before a step that relies on somebody having the output.
pub fn check_written() -> Result {
    print_held_result(Map::new());
    FAILURE.get().map(stdout_error).map_or(Ok(()), Err)
}

/// Whether the reader has closed the pipe, as `head` does.
#[must_use]
pub fn is_pipe_closed() -> bool {
    FAILURE.get().map(io::Error::kind) == Some(io::ErrorKind::BrokenPipe)
}

/// The error for a failed write to standard output.
#[must_use]
pub fn stdout_error(error: &io::Error) -> Error {
    failed(format!("cannot write to standard output: {error}")).remedy_is(
        "check what the command already did before repeating it, and send its output to a terminal or a disk with \
         free space",
    )
}

/// Prints to standard output. [`check_written`] reports a failure.
#[macro_export]
macro_rules! print {
    ($($text:tt)+) => { $crate::output::write(format_args!($($text)+)) };
}

/// Prints a line to standard output. [`check_written`] reports a failure.
#[macro_export]
macro_rules! println {
    () => { $crate::print!("\n") };
    ($($text:tt)+) => { $crate::print!("{}\n", format_args!($($text)+)) };
}

/// Prints to standard error, where a failure cannot be reported.
#[macro_export]
macro_rules! eprint {
    ($($text:tt)+) => { $crate::terminal_io::print_stderr(&::std::fmt::format(format_args!($($text)+))) };
}

/// Prints a line to standard error, where a failure cannot be reported.
#[macro_export]
macro_rules! eprintln {
    () => { $crate::eprint!("\n") };
    ($($text:tt)+) => { $crate::eprint!("{}\n", format_args!($($text)+)) };
}
