//! Prints the error that a command returns, and exits with its code. Nothing else in the program exits.

use std::any::Any;
use std::io::IsTerminal;
use std::panic::{self, AssertUnwindSafe};
use std::process::ExitCode;

use base::{Error, Exit, Result};
use rustix::io::Errno;
use site::console;

/// Prints `error:`, `caused by:` and `try:` lines to standard error, wrapped to 80 columns on a terminal.
pub(crate) fn print(error: &Error) {
    let lines = error.lines();
    print_error(&lines[0].1);
    for (label, text) in &lines[1..] {
        console::print_complaint(label, text);
    }
}

fn print_error(text: &str) {
    let label = "error: ";
    if !std::io::stderr().is_terminal() || !is_coloured() {
        return console::print_complaint(label, text);
    }
    let bold = "\u{1b}[1;31merror:\u{1b}[0m ";
    for line in console::wrapped(label, text) {
        console::note(&format!("{}\n", line.replacen(label, bold, 1)));
    }
}

/// Whether to use colours on a terminal: not if `NO_COLOR` is set or `TERM` names a plain terminal.
pub(crate) fn is_coloured() -> bool {
    let forbidden = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
    !forbidden && !console::is_plain()
}

/// Prints the error, if any, and returns the exit code.
pub(crate) fn finish(result: Result) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            print(&error);
            error.exit().into()
        }
    }
}

/// The same for a tool whose output may be piped. If the reader goes away, as `head` does, the tool fails silently.
///
/// `println!` panics when it cannot write, so unfinished work is undone as after any panic. A full disk is reported as
/// an error.
pub(crate) fn finish_for_a_reader(run: impl FnOnce() -> Result) -> ExitCode {
    let tell = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        if unwritten(info.payload()).is_none() {
            tell(info);
        }
    }));
    match panic::catch_unwind(AssertUnwindSafe(run)) {
        Ok(result) => finish(result),
        Err(payload) => match unwritten(&*payload) {
            Some(error) if error == io_error(Errno::PIPE) => Exit::Failed.into(),
            Some(error) => {
                let what = format!("cannot write to standard output: {error}");
                let remedy = "check what the command already did before repeating it, and send its output to a \
                 terminal or a disk with free space";
                finish(Err(Error::new(Exit::Failed, what).remedy_is(remedy)))
            }
            None => panic::resume_unwind(payload),
        },
    }
}

/// The write error that made `println!` panic. `None` for any other panic.
fn unwritten(payload: &(dyn Any + Send)) -> Option<&str> {
    let text = payload.downcast_ref::<String>()?;
    text.strip_prefix("failed printing to stdout: ")
}

fn io_error(code: Errno) -> String {
    std::io::Error::from_raw_os_error(code.raw_os_error()).to_string()
}
