//! Standard output of the audit commands. A failed write fails the command, but an error in the log takes priority.
#![allow(clippy::print_stdout)]

use std::fmt::Arguments;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use base::{Error, Exit, Result};
use serde::Serialize;

/// The first error in writing to standard output.
static FAILED: OnceLock<io::Error> = OnceLock::new();

/// Like `println`, but does not panic on a failed write: [`finish`] reports it.
macro_rules! say {
    ($($text:tt)*) => {
        $crate::audit_cli::out::line(format_args!($($text)*))
    };
}
pub(super) use say;

pub(super) fn line(text: Arguments<'_>) {
    if FAILED.get().is_none()
        && let Err(error) = writeln!(io::stdout().lock(), "{text}")
    {
        let _ = FAILED.set(error);
    }
}

/// Prints a value as one line of JSON, for `--json`.
pub(super) fn print_json(value: &impl Serialize) -> Result {
    let text = serde_json::to_string(value).map_err(|error| Error::new(Exit::Failed, error))?;
    say!("{text}");
    Ok(())
}

/// A command's final result, after all its output.
pub(super) fn finish(outcome: Result) -> Result {
    match (outcome, FAILED.get()) {
        (Ok(()), Some(error)) if error.kind() == io::ErrorKind::BrokenPipe => {
            // This panic ends the tool silently, as is usual when the reader closes the pipe.
            println!();
            Ok(())
        }
        (Ok(()), Some(error)) => Err(not_written(error)),
        (outcome, _) => outcome,
    }
}

/// The error for a failed write to standard output.
pub(super) fn not_written(error: &io::Error) -> Error {
    let what = format!("cannot write to standard output: {error}");
    let remedy = "the command did its work, but could not report it: send the output to a terminal, or to a disk with free space";
    Error::new(Exit::Failed, what).remedy_is(remedy)
}

/// A path for JSON, with invalid text replaced.
pub(super) fn as_text(path: &Path) -> PathBuf {
    path.display().to_string().into()
}

#[cfg(test)]
mod tests {
    use std::ffi::OsStr;
    use std::os::unix::ffi::OsStrExt;

    use super::*;

    #[test]
    fn a_path_that_is_no_text_can_be_said_in_json() {
        let path = as_text(Path::new(OsStr::from_bytes(b"a\xff/b")));
        assert_eq!(serde_json::json!(path), "a\u{fffd}/b");
    }
}
