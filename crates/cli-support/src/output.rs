//! A command's result on standard output, as text or as JSON. The program decides that once, by `--json`.
//!
//! The standard library's `println!` and its relatives panic when the terminal or pipe is closed, which skips a
//! command's clean-up. Clippy refuses them, and `#[macro_use] extern crate cli_support` replaces them with those below. After a
//! failed write the command finishes its work, and then fails.

use std::fmt::Arguments;
use std::io::{self, Write};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use base::error::failed;
use base::{Error, Result};
use serde::Serialize;

static JSON: AtomicBool = AtomicBool::new(false);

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

/// Prints a value as one line of JSON on standard output.
pub fn print_json(value: &impl Serialize) -> Result {
    let text = serde_json::to_string(value).map_err(failed)?;
    write(format_args!("{text}\n"));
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
