//! Command-line errors, each with a cause and a remedy, and the documented exit codes.
//!
//! A command returns [`CliResult`]; `main` prints the error and exits with its code. Nothing else in
//! the binary calls `std::process::exit`.
#![allow(clippy::print_stdout)]

use std::any::Any;
use std::error::Error;
use std::fmt::Display;
use std::io::IsTerminal;
use std::panic::{self, AssertUnwindSafe};
use std::process::ExitCode;

use ceremony::room::console;
use rustix::io::Errno;

/// What a command returns.
pub(crate) type CliResult<T = ()> = Result<T, CliError>;

/// The exit codes of `dta`, the same for every subcommand (0 is success).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Exit {
    /// The command failed for a reason that no other code covers.
    Failed = 1,
    /// The command line itself was wrong.
    Usage = 2,
    /// The authority is sealed.
    Sealed = 3,
    /// A request was refused or a verification failed.
    Refused = 4,
    /// A problem with the HSM, its module, its token or its PIN.
    Hsm = 5,
    /// Something already exists, is locked, or conflicts with what is on disk.
    Conflict = 6,
    /// The audit log cannot be written, so nothing is issued.
    AuditBlocked = 7,
}

/// An error for a person: what went wrong, why, and what to do next.
#[derive(Debug)]
pub(crate) struct CliError {
    exit: Exit,
    source: Box<dyn Error + Send + Sync>,
    remedy: Option<String>,
}

impl CliError {
    /// Wraps an error (its chain of sources is printed as `caused by`).
    pub(crate) fn new(exit: Exit, source: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self {
            exit,
            source: source.into(),
            remedy: None,
        }
    }

    /// Adds the line `try: ...`; `None` leaves it out.
    pub(crate) fn with_remedy(mut self, remedy: Option<impl Display>) -> Self {
        self.remedy = remedy.map(|text| text.to_string());
        self
    }

    /// The error that was wrapped, if it is of this type.
    pub(crate) fn cause<T: Error + 'static>(&self) -> Option<&T> {
        self.source.downcast_ref()
    }

    pub(crate) fn source(&self) -> &(dyn Error + 'static) {
        &*self.source
    }

    pub(crate) fn remedy(&self) -> Option<&str> {
        self.remedy.as_deref()
    }

    /// The process's exit code.
    pub(crate) fn exit_code(&self) -> ExitCode {
        ExitCode::from(self.exit as u8)
    }

    /// Prints `error:`, `caused by:` and `try:` lines to standard error, wrapped to 80 columns on a terminal.
    pub(crate) fn print(&self) {
        print_error(&self.source.to_string());
        let mut printed = self.source.to_string();
        let mut cause = self.source.source();
        while let Some(error) = cause {
            let text = error.to_string();
            // A transparent wrapper repeats its source, so skip the duplicate.
            if text != printed {
                console::print_complaint("caused by: ", &text);
            }
            printed = text;
            cause = error.source();
        }
        if let Some(remedy) = &self.remedy {
            console::print_complaint("try: ", remedy);
        }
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
pub(crate) fn finish(result: CliResult) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            error.print();
            error.exit_code()
        }
    }
}

/// The same for a tool whose output may be piped. If the reader goes away, as `head` does, the tool fails silently.
///
/// `println!` panics when it cannot write, so unfinished work is undone as after any panic. A full disk is reported as
/// an error.
pub(crate) fn finish_for_a_reader(run: impl FnOnce() -> CliResult) -> ExitCode {
    let tell = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        if unwritten(info.payload()).is_none() {
            tell(info);
        }
    }));
    match panic::catch_unwind(AssertUnwindSafe(run)) {
        Ok(result) => finish(result),
        Err(payload) => match unwritten(&*payload) {
            Some(error) if error == io_error(Errno::PIPE) => ExitCode::from(Exit::Failed as u8),
            Some(error) => {
                let what = format!("cannot write to standard output: {error}");
                let remedy = "check what the command already did before repeating it, and send its output to a \
                 terminal or a disk with free space";
                finish(Err(
                    CliError::new(Exit::Failed, what).with_remedy(Some(remedy))
                ))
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

/// Prints a value as one line of JSON on standard output, for `--json`.
pub(crate) fn print_json(value: &impl serde::Serialize) -> CliResult {
    let text = serde_json::to_string(value).map_err(|error| CliError::new(Exit::Failed, error))?;
    println!("{text}");
    Ok(())
}

/// Exit code 1.
pub(crate) fn failed(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> CliError {
    CliError::new(Exit::Failed, error)
}
