//! Rehearses changes to an existing D-TA with the real commands and processes, in a temporary directory.

use std::fs::File;
use std::os::unix::fs::symlink;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use base::Result;
use base::error::failed;
use base::files::{self, FileVisibility};
use cli_support::operator_client::OperatorSocketArgs;
use cli_support::terminal_io::{REHEARSAL_VARIABLE, print_wrapped};
use hsm::HsmChildProcess;
use rustix::process::{Pid, Signal, kill_process};
use server_support::process::LIFETIME_VARIABLE;

use super::token::RehearsalToken;
use crate::cli::resume;
use crate::cli::spawn_hsm::this_program;
use crate::terminal::interrupt::InterruptFlag;

/// How long the authority may take to start or stop.
const START_STOP_TIMEOUT: Duration = Duration::from_secs(20);
/// The delay before a signal is forwarded to the command on screen. Ctrl-C already reaches it directly.
const SIGNAL_GRACE_PERIOD: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Runs `dta` commands in the rehearsal's directory, and stops on a signal.
pub(super) struct RehearsalRunner<'a> {
    pub(super) directory: &'a Path,
    pub(super) interrupt: &'a InterruptFlag,
    /// Whether to show screens.
    pub(super) shows_screens: bool,
}

/// A running authority and its HSM process. Both end on drop, and neither outlives its parent.
pub(super) struct RehearsalAuthority {
    process: Child,
    _hsm: HsmChildProcess,
}

impl RehearsalRunner<'_> {
    /// Prints a remark that the real ceremony does not show.
    pub(super) fn print_remark(&self, text: &str) {
        if self.shows_screens {
            print_wrapped("REHEARSAL: ", text);
        }
    }

    /// The authority's operator socket.
    pub(super) fn socket(&self) -> OperatorSocketArgs {
        let socket = self.directory.join("operator.sock");
        OperatorSocketArgs::from_path(socket)
    }

    /// Runs a setup command, and returns its output.
    pub(super) fn run_setup(&self, token: &RehearsalToken, args: &[String]) -> Result<String> {
        self.interrupt.check()?;
        let mut command = self.command(token, args)?;
        let output = command.stdin(Stdio::null()).output();
        let output = output.map_err(failed)?;
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }

        self.interrupt.check()?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        let message = format!("cannot prepare the rehearsal: {}", stderr.trim());
        Err(failed(message))
    }

    /// Runs a real ceremony command on screen, and returns whether it succeeded. The arguments in `more` are not shown.
    pub(super) fn run_on_screen(
        &self,
        token: &RehearsalToken,
        args: &[String],
        more: &[String],
    ) -> Result<bool> {
        self.interrupt.check()?;
        if self.shows_screens {
            println!();
            resume::print_command(args);
        }

        let mut command = self.command(token, args)?;
        command.args(more).env(REHEARSAL_VARIABLE, "1");
        if !self.shows_screens {
            command.stdout(Stdio::null());
        }

        let status = self.wait(command.spawn().map_err(failed)?)?;
        self.interrupt.check()?;
        Ok(status.success())
    }

    /// Starts the authority on this state directory, and waits until operators can connect.
    pub(super) fn start_authority(
        &self,
        token: &RehearsalToken,
        state: &str,
    ) -> Result<RehearsalAuthority> {
        self.interrupt.check()?;
        let hsm = token.serve()?;
        let path = |name: &str| self.directory.join(name);

        // Always the same name, since holders would be warned of a changed configuration.
        let hsm_socket = path("hsm.sock");
        let _ = std::fs::remove_file(&hsm_socket);
        symlink(hsm.socket(), &hsm_socket).map_err(failed)?;

        let anchor = path(&format!("{state}-anchor"));
        files::create_directories(&anchor)?;
        let config = format!(
            "state_dir = {:?}\nhsm_socket = {hsm_socket:?}\noperator_socket = {:?}\nproxy_socket = {:?}\nanchor_dir = {anchor:?}\n\
             public_authority = \"rehearsal.invalid\"\n",
            path(state),
            self.socket().path()?,
            path("proxy.sock"),
        );
        files::replace(
            &path("authority.toml"),
            config.as_bytes(),
            FileVisibility::Secret,
        )?;

        let log = path("authority.log");
        let args = ["authority", "--config", "authority.toml"].map(String::from);
        let mut command = self.command(token, &args)?;
        command
            .env(LIFETIME_VARIABLE, "stdin")
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(File::create(&log).map_err(failed)?)
            // Ctrl-C must reach only the command on screen, which needs the authority to undo its work.
            .process_group(0);
        let process = command.spawn().map_err(failed)?;
        let mut server = RehearsalAuthority { process, _hsm: hsm };

        let deadline = Instant::now() + START_STOP_TIMEOUT;
        while UnixStream::connect(self.socket().path()?).is_err() {
            let ended = server.process.try_wait().map_err(failed)?.is_some();
            if ended || Instant::now() > deadline {
                let stderr = std::fs::read_to_string(&log).unwrap_or_default();
                let last = stderr.lines().last().unwrap_or("it printed nothing");
                let message = format!("the throw-away authority did not start: {last}");
                return Err(failed(message));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(server)
    }

    /// Runs this program in the rehearsal's directory, so that its temporary files are removed too.
    fn command(&self, token: &RehearsalToken, args: &[String]) -> Result<Command> {
        let mut command = Command::new(this_program().map_err(failed)?);
        command
            .args(args)
            .current_dir(self.directory)
            .envs([token.environment()])
            .env("TMPDIR", self.directory)
            .env("DTA_SOCKET", self.socket().path()?);
        Ok(command)
    }

    fn wait(&self, mut process: Child) -> Result<ExitStatus> {
        let mut interrupted_at = None;
        loop {
            if let Some(status) = process.try_wait().map_err(failed)? {
                return Ok(status);
            }

            if self.interrupt.check().is_err() {
                let since: &mut Instant = interrupted_at.get_or_insert_with(Instant::now);
                if since.elapsed() > SIGNAL_GRACE_PERIOD {
                    // It may have ended by now.
                    let _ = kill_process(Pid::from_child(&process), Signal::TERM);
                    *since = Instant::now();
                }
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

impl Drop for RehearsalAuthority {
    fn drop(&mut self) {
        drop(self.process.stdin.take());
        let deadline = Instant::now() + START_STOP_TIMEOUT;
        while Instant::now() < deadline {
            match self.process.try_wait() {
                Ok(None) => std::thread::sleep(POLL_INTERVAL),
                Ok(Some(_)) | Err(_) => return,
            }
        }

        // Best effort: a process that is gone cannot be killed, and that is fine.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// A path inside the rehearsal's directory, as seen by a command that runs there.
pub(super) fn relative_to(directory: &Path, path: &Path) -> String {
    let inside: PathBuf = path.strip_prefix(directory).unwrap_or(path).to_owned();
    inside.display().to_string()
}
