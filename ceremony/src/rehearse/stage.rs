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
use base::files::{self, Privacy};
use cli_support::console::{REHEARSAL_VARIABLE, print_wrapped};
use cli_support::socket::SocketArgs;
use hsm::HsmChild;
use rustix::process::{Pid, Signal, kill_process};
use server_support::process::LIFETIME_VARIABLE;

use super::token::Token;
use crate::cli::again;
use crate::cli::spawn::this_program;
use crate::terminal::interrupt::Interrupt;

/// How long the authority may take to start or stop.
const PATIENCE: Duration = Duration::from_secs(20);
/// The delay before a signal is forwarded to the command on screen. Ctrl-C already reaches it directly.
const COURTESY: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(20);

/// Runs `dta` commands in the rehearsal's directory, and stops on a signal.
pub(super) struct Stage<'a> {
    pub(super) directory: &'a Path,
    pub(super) interrupt: &'a Interrupt,
    /// Whether to show screens.
    pub(super) shows: bool,
}

/// A running authority and its HSM process. Both end on drop, and neither outlives its parent.
pub(super) struct Server {
    process: Child,
    _hsm: HsmChild,
}

impl Stage<'_> {
    /// Prints a remark that the real ceremony does not show.
    pub(super) fn say(&self, text: &str) {
        if self.shows {
            print_wrapped("REHEARSAL: ", text);
        }
    }

    /// The authority's operator socket.
    pub(super) fn socket(&self) -> SocketArgs {
        let socket = self.directory.join("operator.sock");
        SocketArgs::at(socket)
    }

    /// Runs a setup command, and returns its output.
    pub(super) fn prepare(&self, token: &Token, words: &[String]) -> Result<String> {
        self.interrupt.check()?;
        let mut command = self.command(token, words)?;
        let output = command.stdin(Stdio::null()).output();
        let output = output.map_err(failed)?;
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }

        self.interrupt.check()?;
        let said = String::from_utf8_lossy(&output.stderr);
        let message = format!("cannot prepare the rehearsal: {}", said.trim());
        Err(failed(message))
    }

    /// Runs a real ceremony command on screen, and returns whether it succeeded. The arguments in `more` are not shown.
    pub(super) fn show(&self, token: &Token, words: &[String], more: &[String]) -> Result<bool> {
        self.interrupt.check()?;
        if self.shows {
            println!();
            again::print(words);
        }

        let mut command = self.command(token, words)?;
        command.args(more).env(REHEARSAL_VARIABLE, "1");
        if !self.shows {
            command.stdout(Stdio::null());
        }

        let status = self.wait(command.spawn().map_err(failed)?)?;
        self.interrupt.check()?;
        Ok(status.success())
    }

    /// Starts the authority on this state directory, and waits until operators can connect.
    pub(super) fn serve(&self, token: &Token, state: &str) -> Result<Server> {
        self.interrupt.check()?;
        let hsm = token.serve()?;
        let path = |name: &str| self.directory.join(name);

        // Always the same name, since holders would be warned of a changed configuration.
        let hsm_socket = path("hsm.sock");
        let _ = std::fs::remove_file(&hsm_socket);
        symlink(hsm.socket(), &hsm_socket).map_err(failed)?;

        let anchor = path(&format!("{state}-anchor"));
        files::make_directories(&anchor)?;
        let config = format!(
            "state_dir = {:?}\nhsm_socket = {hsm_socket:?}\noperator_socket = {:?}\nproxy_socket = {:?}\nanchor_dir = {anchor:?}\n\
             public_authority = \"rehearsal.invalid\"\n",
            path(state),
            self.socket().path()?,
            path("proxy.sock"),
        );
        files::replace(&path("authority.toml"), config.as_bytes(), Privacy::Secret)?;

        let log = path("authority.log");
        let words = ["authority", "--config", "authority.toml"].map(String::from);
        let mut command = self.command(token, &words)?;
        command
            .env(LIFETIME_VARIABLE, "stdin")
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(File::create(&log).map_err(failed)?)
            // Ctrl-C must reach only the command on screen, which needs the authority to undo its work.
            .process_group(0);
        let process = command.spawn().map_err(failed)?;
        let mut server = Server { process, _hsm: hsm };

        let deadline = Instant::now() + PATIENCE;
        while UnixStream::connect(self.socket().path()?).is_err() {
            let ended = server.process.try_wait().map_err(failed)?.is_some();
            if ended || Instant::now() > deadline {
                let said = std::fs::read_to_string(&log).unwrap_or_default();
                let last = said.lines().last().unwrap_or("it printed nothing");
                let message = format!("the throw-away authority did not start: {last}");
                return Err(failed(message));
            }
            std::thread::sleep(PAUSE);
        }
        Ok(server)
    }

    /// Runs this program in the rehearsal's directory, so that its temporary files are removed too.
    fn command(&self, token: &Token, words: &[String]) -> Result<Command> {
        let mut command = Command::new(this_program().map_err(failed)?);
        command
            .args(words)
            .current_dir(self.directory)
            .envs([token.environment()])
            .env("TMPDIR", self.directory)
            .env("DTA_SOCKET", self.socket().path()?);
        Ok(command)
    }

    fn wait(&self, mut process: Child) -> Result<ExitStatus> {
        let mut given = None;
        loop {
            if let Some(status) = process.try_wait().map_err(failed)? {
                return Ok(status);
            }

            if self.interrupt.check().is_err() {
                let since: &mut Instant = given.get_or_insert_with(Instant::now);
                if since.elapsed() > COURTESY {
                    // It may have ended by now.
                    let _ = kill_process(Pid::from_child(&process), Signal::TERM);
                    *since = Instant::now();
                }
            }
            std::thread::sleep(PAUSE);
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        drop(self.process.stdin.take());
        let deadline = Instant::now() + PATIENCE;
        while Instant::now() < deadline {
            match self.process.try_wait() {
                Ok(None) => std::thread::sleep(PAUSE),
                Ok(Some(_)) | Err(_) => return,
            }
        }

        // Best effort: a process that is gone cannot be killed, and that is fine.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// A path inside the rehearsal's directory, as seen by a command that runs there.
pub(super) fn within(stage: &Path, path: &Path) -> String {
    let inside: PathBuf = path.strip_prefix(stage).unwrap_or(path).to_owned();
    inside.display().to_string()
}
