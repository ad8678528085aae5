//! Gives up on a mount that has stopped answering.
//!
//! A system call on a stalled mount may outlast even SIGKILL, and a process cannot end before all its threads have. So
//! a child process does the work, and reports on a pipe: an empty line for progress, and at last its outcome as JSON.

use std::io::{self, BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use base::error::{error_chain, failed};
use base::{Error, ExitKind, Result};
use cli_support::terminal_io::print_stderr;
use rustix::process::{Signal, set_parent_process_death_signal};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// How long a copy may make no progress. A disk has to spin up, and an automounter to connect.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// An error has its exit code, its message and its remedy.
type ChildOutcome<T> = Result<T, (ExitKind, String, Option<String>)>;

/// Lets the child show that it is still advancing.
pub(super) fn report_progress() -> io::Result<()> {
    io::stderr().write_all(b"\n")
}

/// Runs a child that calls [`serve`], and abandons it if it reports no progress on `mount` for `timeout`.
pub(super) fn watch<T: DeserializeOwned>(
    mount: &Path,
    timeout: Duration,
    mut command: Command,
) -> Result<T> {
    // A child that hangs must hold none of our streams, or whoever reads them would wait for it.
    command.stdin(Stdio::null()).stdout(Stdio::null());
    let mut child = command.stderr(Stdio::piped()).spawn().map_err(failed)?;

    let pipe = BufReader::new(child.stderr.take().expect("it is piped"));
    let (sender, lines) = mpsc::channel();
    std::thread::spawn(move || {
        let mut read = pipe.lines().map_while(Result::ok);
        read.try_for_each(|line| sender.send(line))
    });

    let mut outcome: Option<ChildOutcome<T>> = None;
    loop {
        match lines.recv_timeout(timeout) {
            Ok(line) if line.is_empty() => {}
            Ok(line) => match serde_json::from_str(&line) {
                Ok(reported) => outcome = Some(reported),
                Err(_) => print_stderr(&(line + "\n")),
            },
            Err(RecvTimeoutError::Disconnected) => break,
            Err(RecvTimeoutError::Timeout) => {
                child.kill().map_err(failed)?;
                return Err(failed(format!("{} is not responding", mount.display()))
                    .remedy_is("check the machine that serves it, and mount it again"));
            }
        }
    }

    let status = child.wait().map_err(failed)?;
    let mount = mount.display();
    outcome
        .ok_or_else(|| failed(format!("the process that uses {mount} has died ({status})")))?
        .map_err(|(exit, message, remedy)| Error::new(exit, message).with_remedy(remedy))
}

/// The child's side of [`watch`].
pub(super) fn serve<T: Serialize>(work: impl FnOnce() -> Result<T>) -> Result {
    // The parent holds the lock that keeps other copies out.
    set_parent_process_death_signal(Some(Signal::KILL)).map_err(failed)?;

    let outcome: ChildOutcome<T> = work().map_err(|error| {
        let remedy = error.remedy().map(str::to_owned);
        (error.exit(), error_chain(&error), remedy)
    });
    print_stderr(&(serde_json::to_string(&outcome).map_err(failed)? + "\n"));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::assert_refused;

    fn watch_script(timeout: Duration, script: &str) -> Result<u8> {
        let mut shell = Command::new("sh");
        shell.args(["-c", script]);
        watch(Path::new("/mnt"), timeout, shell)
    }

    #[test]
    fn a_child_that_hangs_is_abandoned() {
        let watched = watch_script(Duration::ZERO, "kill -STOP $$");
        assert_refused(watched, "/mnt is not responding");
    }

    #[test]
    fn a_child_without_an_outcome_has_failed() {
        assert_refused(watch_script(STALL_TIMEOUT, "echo >&2"), "has died");
    }
}
