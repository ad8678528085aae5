//! Prints the error that a command returns, and exits with its code. Nothing else in the program exits.

use std::io::IsTerminal;
use std::process::ExitCode;

use base::{Error, ExitKind, Result};
use cli_support::{output, terminal_io};

use crate::json_errors;

/// Prints [`Error::lines`] to standard error, wrapped to 80 columns on a terminal.
pub(crate) fn print(error: &Error) {
    for (label, text) in &error.lines() {
        match *label {
            "error: " => print_error(label, text),
            _ => terminal_io::print_diagnostic(label, text),
        }
    }
}

fn print_error(label: &str, text: &str) {
    if !std::io::stderr().is_terminal() || !is_coloured() {
        return terminal_io::print_diagnostic(label, text);
    }

    let bold = "\u{1b}[1;31merror:\u{1b}[0m ";
    for line in terminal_io::wrap_lines(label, text) {
        terminal_io::print_stderr(&format!("{}\n", line.replacen(label, bold, 1)));
    }
}

/// Whether to use colours on a terminal: not if `NO_COLOR` is set or `TERM` names a plain terminal.
pub(crate) fn is_coloured() -> bool {
    let forbidden = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
    !forbidden && !terminal_io::is_plain_terminal()
}

/// Prints a tool's error, if any, and returns the exit code. A tool whose output was lost fails too: silently if the
/// reader went away, as `head` does.
pub(crate) fn finish(result: Result) -> ExitCode {
    json_errors::print_outcome(result.as_ref().err());
    if result.is_ok() && output::is_pipe_closed() {
        return ExitKind::Failed.into();
    }

    match result.and_then(|()| output::check_written()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            print(&error);
            error.exit().into()
        }
    }
}
