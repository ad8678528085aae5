//! Live progress of an unlock session: one line per share, until the session unlocks or ends.
//!
//! It only polls, once a second, so interrupting it does not affect the session. It prints plain lines, which also suit
//! a serial console or a log file.

use std::io::IsTerminal;
use std::time::Duration;

use base::{Error, ExitKind, Result};
use cli_support::operator_client::OperatorSocketArgs;
use cli_support::terminal_io;
use operator_protocol::operator::{AuthorityState, OperatorOp, StatusReport};
use operator_protocol::session::SessionRequest;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Seconds between reminders while a session is quiet.
const REMINDER_INTERVAL: u64 = 60;

/// `--wait` and `--no-wait`.
#[derive(Debug, clap::Args)]
pub(crate) struct UnlockWaitArgs {
    /// Show all holders' shares as they arrive, until the authority is unlocked or the session ends.
    ///
    /// The default on a terminal. Ctrl-C ends only the display.
    #[arg(long)]
    wait: bool,
    /// Do not wait for the others.
    #[arg(long, conflicts_with = "wait")]
    no_wait: bool,
}

impl UnlockWaitArgs {
    /// Whether to wait for the other holders' shares.
    pub(crate) fn should_wait(&self) -> bool {
        self.wait || (!self.no_wait && std::io::stdout().is_terminal())
    }

    /// Whether `--wait` was passed explicitly.
    pub(crate) fn is_explicit(&self) -> bool {
        self.wait
    }
}

/// The names of the holders who may answer.
pub(crate) fn roster(request: &SessionRequest) -> Vec<String> {
    let roster = request.chain.current().unlock.roster().iter();
    roster.map(|holder| holder.name.to_string()).collect()
}

/// Shows a session's progress until it ends. `already_shown` is the index of a share that the caller has reported.
///
/// # Errors
/// `sealed` when the session ended and nothing was unlocked.
pub(crate) fn watch(
    socket: &OperatorSocketArgs,
    request: &SessionRequest,
    already_shown: Option<u8>,
) -> Result {
    let id = request.session.session.session.to_string();
    let roster = roster(request);
    let mut progress = UnlockProgressTracker::new(&id, &roster);
    progress.shown.extend(already_shown);
    print_line("Waiting for the other holders. Ctrl-C ends only this display.")?;

    loop {
        let report: StatusReport = socket.call(OperatorOp::Status {})?;
        let (lines, end) = progress.update(&report);
        for line in lines
            .iter()
            .flat_map(|line| terminal_io::wrap_lines("", line))
        {
            print_line(&line)?;
        }

        match end {
            Some(UnlockSessionEnd::Unlocked) => return Ok(()),
            Some(UnlockSessionEnd::Closed) => {
                return Err(Error::new(
                    ExitKind::Sealed,
                    "the session ended without unlocking; its shares were wiped",
                )
                .remedy_is("begin again with `dta unlock`"));
            }
            None => std::thread::sleep(POLL_INTERVAL),
        }
    }
}

/// Prints a line. The display ends once nobody can see it.
fn print_line(line: &str) -> Result {
    println!("{line}");
    cli_support::output::check_written()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum UnlockSessionEnd {
    Unlocked,
    Closed,
}

/// The progress shown so far.
struct UnlockProgressTracker<'a> {
    id: &'a str,
    roster: &'a [String],
    shown: Vec<u8>,
    /// The seconds that were left at the last output.
    left_at_last_output: Option<u64>,
}

impl<'a> UnlockProgressTracker<'a> {
    fn new(id: &'a str, roster: &'a [String]) -> Self {
        Self {
            id,
            roster,
            shown: Vec::new(),
            left_at_last_output: None,
        }
    }

    /// Returns the new lines for a status report, and whether the session has ended.
    fn update(&mut self, report: &StatusReport) -> (Vec<String>, Option<UnlockSessionEnd>) {
        let session = match (&report.state, &report.session) {
            (AuthorityState::Unlocked, _) => {
                return (
                    vec!["unlocked".to_owned()],
                    Some(UnlockSessionEnd::Unlocked),
                );
            }
            (AuthorityState::Unlocking, Some(session)) if session.id == self.id => session,
            _ => return (Vec::new(), Some(UnlockSessionEnd::Closed)),
        };

        let mut lines = Vec::new();
        for share in &report.accepted {
            if !self.shown.contains(&share.index) {
                self.shown.push(share.index);
                lines.push(format!(
                    "share {} of {} is accepted",
                    share.index, share.holder
                ));
            }
        }

        let due = |last: u64| session.left + REMINDER_INTERVAL <= last;
        if !lines.is_empty() || self.left_at_last_output.is_none_or(due) {
            self.left_at_last_output = Some(session.left);
            lines.push(self.summary(report, session.left));
        }
        (lines, None)
    }

    fn summary(&self, report: &StatusReport, left: u64) -> String {
        let there = |name: &&String| report.accepted.iter().any(|share| share.holder == **name);
        let missing: Vec<_> = self
            .roster
            .iter()
            .filter(|name| !there(name))
            .cloned()
            .collect();

        let have = report.accepted.len();
        let m = report.set.m;
        let time = format!("{}:{:02} left", left / 60, left % 60);
        if have >= usize::from(m) {
            return format!("sealed, {have} of {m}, {time}; enough shares: see `dta status`");
        }
        format!(
            "sealed, {have} of {m}, {time}; waiting for: {}",
            missing.join(", ")
        )
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn report(state: &str, accepted: &[(u8, &str)], left: u64) -> StatusReport {
        let accepted: Vec<_> = accepted
            .iter()
            .map(|(index, holder)| json!({"index": index, "holder": holder}))
            .collect();
        let mut report = json!({
            "state": state,
            "set": {"id": "5eed", "epoch": 1, "m": 2, "n": 3},
            "accepted": accepted,
            "hsm": "ready",
            "hsm_checkpoint": {"state": "ready"},
            "audit": {"size": 7, "state": "ready"},
            "version": "0.1.0",
        });
        if state == "unlocking" {
            report["session"] = json!({"id": "abcd", "expires": 0, "left": left});
        }
        serde_json::from_value(report).unwrap()
    }

    #[test]
    fn every_share_is_a_line_and_silence_is_broken_once_a_minute() {
        let roster = ["alice", "bob", "carol"].map(String::from);
        let mut progress = UnlockProgressTracker::new("abcd", &roster);
        assert_eq!(
            progress.update(&report("unlocking", &[(1, "alice")], 600)),
            (
                vec![
                    "share 1 of alice is accepted".to_owned(),
                    "sealed, 1 of 2, 10:00 left; waiting for: bob, carol".to_owned()
                ],
                None
            )
        );
        for left in (541..600).rev() {
            let (lines, end) = progress.update(&report("unlocking", &[(1, "alice")], left));
            assert!(lines.is_empty() && end.is_none(), "{left}: {lines:?}");
        }
        let (lines, _) = progress.update(&report("unlocking", &[(1, "alice")], 540));
        assert_eq!(
            lines,
            ["sealed, 1 of 2, 9:00 left; waiting for: bob, carol"]
        );
        let (lines, end) = progress.update(&report("unlocked", &[], 0));
        assert_eq!(
            (lines.join("; "), end),
            ("unlocked".into(), Some(UnlockSessionEnd::Unlocked))
        );
    }

    #[test]
    fn the_end_of_the_session_is_noticed_also_when_another_follows_it() {
        let mut progress = UnlockProgressTracker::new("abcd", &[]);
        assert_eq!(
            progress.update(&report("sealed", &[], 0)),
            (vec![], Some(UnlockSessionEnd::Closed))
        );
        let mut progress = UnlockProgressTracker::new("other", &[]);
        let (_, end) = progress.update(&report("unlocking", &[], 600));
        assert_eq!(end, Some(UnlockSessionEnd::Closed));
    }
}
