//! The processes of `dta dev`, none of which may outlive it.
//!
//! The process that the user starts only runs a second one, the supervisor, and passes signals on. However the first
//! process dies, the kernel sends the supervisor SIGTERM, so even a SIGKILL is followed by the clean-up. The supervisor
//! adopts every orphan below it, so it also finds a daemon that the user's command has left.

use std::collections::{HashMap, HashSet};
use std::os::unix::process::{CommandExt, ExitStatusExt, parent_id};
use std::path::Path;
use std::process::{self, ChildStdin, Command, ExitStatus};
use std::time::{Duration, Instant};
use std::{env, fs, io, thread};

use base::error::failed;
use base::{Error, Result};
use cli_support::instance_files::entries;
use rustix::process::{
    Pid, Signal, WaitOptions, getpid, kill_process, set_child_subreaper,
    set_parent_process_death_signal, wait, waitpid,
};
use signal_hook::consts::{SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM};
use signal_hook::iterator::SignalsInfo;
use signal_hook::iterator::exfiltrator::WithRawSiginfo;

/// Marks the supervisor, and holds the id of the process that has started it.
const PARENT_VARIABLE: &str = "DTA_DEV_PARENT";
/// How long a process may take to end after a signal, before it is killed.
const GRACE_PERIOD: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Why the work ends early.
pub(super) enum StopReason {
    Signal(i32),
    Failure(Error),
}

impl<E: Into<Error>> From<E> for StopReason {
    fn from(error: E) -> Self {
        Self::Failure(error.into())
    }
}

/// Runs this command line again as the supervisor, and returns its exit code.
pub(super) fn run_supervisor() -> Result<u8> {
    let mut signals = catch_signals()?;
    signals.add_signal(SIGCHLD).map_err(failed)?;

    let mut supervisor = Command::new(env::current_exe().map_err(failed)?)
        .args(env::args_os().skip(1))
        .env(PARENT_VARIABLE, process::id().to_string())
        .spawn()
        .map_err(failed)?;

    loop {
        if let Some(status) = supervisor.try_wait().map_err(failed)? {
            return Ok(exit_code(status));
        }
        for signal in signals.wait() {
            if signal.si_signo != SIGCHLD && !is_from_terminal(signal.si_signo, signal.si_code) {
                send_signal(Pid::from_child(&supervisor), signal.si_signo);
            }
        }
    }
}

/// The supervisor's children. A drop stops them all, and waits for that.
pub(super) struct ChildProcesses {
    signals: SignalsInfo<WithRawSiginfo>,
    /// Each child that was started here, with its status once it has ended.
    started: HashMap<Pid, Option<ExitStatus>>,
    /// The children that belong to the D-TA, with the pipes to their standard input.
    dta_children: Vec<(Pid, Option<ChildStdin>)>,
}

impl ChildProcesses {
    /// `None` unless this process is the supervisor.
    pub(super) fn for_supervisor() -> Result<Option<Self>> {
        let Ok(parent) = env::var(PARENT_VARIABLE) else {
            return Ok(None);
        };

        let signals = catch_signals()?;
        set_child_subreaper(Some(getpid())).map_err(failed)?;
        set_parent_process_death_signal(Some(Signal::TERM)).map_err(failed)?;
        if parent != parent_id().to_string() {
            return Err(failed("`dta dev` was killed while it started"));
        }

        Ok(Some(Self {
            signals,
            started: HashMap::new(),
            dta_children: Vec::new(),
        }))
    }

    /// Starts the user's command. It stays in this process group, so that it can use the terminal.
    pub(super) fn spawn(&mut self, command: &mut Command) -> io::Result<Pid> {
        let id = Pid::from_child(&command.env_remove(PARENT_VARIABLE).spawn()?);
        self.started.insert(id, None);
        Ok(id)
    }

    /// Starts a process of the D-TA. Ctrl-C does not reach it, because the user's tests may need it for their teardown.
    pub(super) fn spawn_dta(&mut self, command: &mut Command) -> Result<Pid> {
        let child = command.process_group(0).spawn().map_err(failed)?;
        let id = Pid::from_child(&child);
        self.started.insert(id, None);
        self.dta_children.push((id, child.stdin));
        Ok(id)
    }

    /// `None` if that child was still running when the last wait ended.
    pub(super) fn status(&self, id: Pid) -> Option<ExitStatus> {
        self.started.get(&id).copied().flatten()
    }

    /// Waits until `look` finds something, or a signal arrives.
    pub(super) fn wait_for<T>(
        &mut self,
        look: impl Fn(&Self) -> Option<T>,
    ) -> Result<T, StopReason> {
        loop {
            self.reap();
            if let Some(signal) = self.signals.pending().next() {
                return Err(StopReason::Signal(signal.si_signo));
            }
            if let Some(found) = look(self) {
                return Ok(found);
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Waits for the user's command, and returns its exit code.
    ///
    /// Ctrl-C is left to the command, which may be a debugger. Any other signal is passed on, but only the first, since
    /// both of our processes may have got it.
    pub(super) fn wait_for_command(&mut self, command: Pid) -> u8 {
        let mut deadline = None;
        loop {
            self.reap();
            if let Some(status) = self.status(command) {
                return exit_code(status);
            }

            for signal in self.signals.pending() {
                if deadline.is_none() && !is_from_terminal(signal.si_signo, signal.si_code) {
                    send_signal(command, signal.si_signo);
                    deadline = Some(Instant::now() + GRACE_PERIOD);
                }
            }
            if deadline.is_some_and(|deadline| Instant::now() > deadline) {
                let _ = kill_process(command, Signal::KILL);
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Collects the children that have ended, adopted ones too. Returns whether any child is left.
    fn reap(&mut self) -> bool {
        loop {
            match wait(WaitOptions::NOHANG) {
                Ok(Some((id, status))) => {
                    if let Some(slot) = self.started.get_mut(&id) {
                        slot.get_or_insert(ExitStatus::from_raw(status.as_raw()));
                    }
                }
                Ok(None) => return true,
                Err(_) => return false,
            }
        }
    }
}

impl Drop for ChildProcesses {
    fn drop(&mut self) {
        // The D-TA has nothing to save.
        for (id, _) in &self.dta_children {
            if self.status(*id).is_none() {
                let _ = kill_process(*id, Signal::KILL);
            }
        }

        // When a child ends, its children become ours, and the next round finds them. The loop gives up on a process
        // that this user cannot kill.
        let began = Instant::now();
        let mut asked = HashSet::new();
        while self.reap() && began.elapsed() < 2 * GRACE_PERIOD {
            for child in running_children() {
                if began.elapsed() > GRACE_PERIOD {
                    let _ = kill_process(child, Signal::KILL);
                } else if asked.insert(child) {
                    let _ = kill_process(child, Signal::TERM);
                }
            }
            thread::sleep(POLL_INTERVAL);
        }
    }
}

/// This process's running children. Only a parent can wait for a process, and the id stays reserved until it does, so
/// no unrelated process gets our signal.
fn running_children() -> impl Iterator<Item = Pid> {
    entries(Path::new("/proc"))
        .unwrap_or_default()
        .into_iter()
        .filter_map(|path| Pid::from_raw(path.file_name()?.to_str()?.parse().ok()?))
        .filter(|id| matches!(waitpid(Some(*id), WaitOptions::NOHANG), Ok(None)))
}

fn catch_signals() -> Result<SignalsInfo<WithRawSiginfo>> {
    let mut signals = vec![SIGINT, SIGQUIT, SIGTERM];
    if !is_under_nohup() {
        signals.push(SIGHUP);
    }
    SignalsInfo::new(signals).map_err(failed)
}

fn is_under_nohup() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    ignored.is_some_and(|ignored| ignored & (1 << (SIGHUP - 1)) != 0)
}

/// Whether the terminal has sent this signal, in which case the whole process group has it already. Only the kernel
/// uses a positive `si_code`.
fn is_from_terminal(signal: i32, si_code: i32) -> bool {
    [SIGINT, SIGQUIT].contains(&signal) && si_code > 0
}

fn send_signal(child: Pid, signal: i32) {
    if let Some(signal) = Signal::from_named_raw(signal) {
        // The child may be ending already.
        let _ = kill_process(child, signal);
    }
}

fn exit_code(status: ExitStatus) -> u8 {
    match status.signal() {
        Some(signal) => signal_exit_code(signal),
        None => status.code().unwrap_or(1) as u8,
    }
}

/// The exit code that a shell reports for a process that this signal has killed.
pub(super) fn signal_exit_code(signal: i32) -> u8 {
    128 + signal as u8
}
