//! The step log: a file that takes a guided command's steps off the screen.
//!
//! A *step* is a line that reports work which has succeeded, and that nobody must read, compare or act on. Warnings,
//! errors and what a holder signs are never steps. Without a step log, steps are printed like any other line.

use std::fs::File;
use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use rustix::fs::{Mode, OFlags};

use crate::output::is_json;
use crate::terminal_io;

/// Names the step log for the commands that a guided command runs.
pub const STEP_LOG_VARIABLE: &str = "DTA_STEP_LOG";

static STEP_LOG: OnceLock<Option<StepLog>> = OnceLock::new();

/// Appends the steps to `path` from now on. Call it before the first step.
///
/// It does nothing unless a person reads standard output, since a script may look for a step there. If the file cannot
/// be written, the steps stay on the screen.
pub fn begin(path: &Path, heading: &str) {
    if io::stdout().is_terminal() && !is_json() {
        STEP_LOG.get_or_init(|| StepLog::open(path).filter(|log| log.append(heading)));
    }
}

/// The step log, if steps go to one.
#[must_use]
pub fn path() -> Option<&'static Path> {
    current().map(|log| log.path.as_path())
}

#[must_use]
pub fn is_active() -> bool {
    current().is_some()
}

/// Appends a line to the step log. Returns false if there is none, or if the write has failed.
pub fn record(line: &str) -> bool {
    current().is_some_and(|log| log.append(line))
}

/// Records a step, or else prints it as [`terminal_io::print_wrapped`] does.
pub fn print_step(head: &str, text: &str) {
    if !record(&format!("{head}{text}")) {
        terminal_io::print_wrapped(head, text);
    }
}

/// Records a step, or else prints it as one line.
pub fn print_step_line(line: &str) {
    print_step(line, "");
}

fn current() -> Option<&'static StepLog> {
    let inherited = || StepLog::open(Path::new(&std::env::var_os(STEP_LOG_VARIABLE)?));
    STEP_LOG.get_or_init(inherited).as_ref()
}

struct StepLog {
    path: PathBuf,
    file: File,
}

impl StepLog {
    fn open(path: &Path) -> Option<Self> {
        // Root may run the command in a shared directory, where another user can plant a link or a pipe.
        let flags = OFlags::WRONLY
            | OFlags::APPEND
            | OFlags::CREATE
            | OFlags::NOFOLLOW
            | OFlags::NONBLOCK
            | OFlags::CLOEXEC;
        let file = rustix::fs::open(path, flags, Mode::from_raw_mode(0o644)).ok()?;

        let stat = rustix::fs::fstat(&file).ok()?;
        let is_own = stat.st_uid == rustix::process::geteuid().as_raw() && stat.st_nlink == 1;
        let file = File::from(file);
        (is_own && file.metadata().ok()?.is_file()).then(|| Self {
            path: path.to_owned(),
            file,
        })
    }

    fn append(&self, line: &str) -> bool {
        let line = format!("{line}\n");
        (&self.file).write_all(line.as_bytes()).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_second_run_appends_to_the_log() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("log");
        for line in ["one", "two"] {
            assert!(StepLog::open(&path).unwrap().append(line));
        }
        assert_eq!(fs::read_to_string(path).unwrap(), "one\ntwo\n");
    }

    #[test]
    fn a_link_to_another_file_is_not_taken_as_the_log() {
        let directory = tempfile::tempdir().unwrap();
        let [other, soft, hard] = ["other", "soft", "hard"].map(|it| directory.path().join(it));
        fs::write(&other, "").unwrap();

        std::os::unix::fs::symlink(&other, &soft).unwrap();
        assert!(StepLog::open(&soft).is_none());
        fs::hard_link(&other, &hard).unwrap();
        assert!(StepLog::open(&hard).is_none());
    }
}
