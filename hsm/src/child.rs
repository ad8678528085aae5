//! A private `dta hsm` process for an offline ceremony.
//!
//! It listens on a socket in a directory that only the caller's user can enter, and lives exactly as long as its
//! [`HsmChild`]. Its standard input is a pipe from the parent, and it exits when that pipe closes. So it exits even if
//! the parent is killed.

use std::ffi::OsString;
use std::fs;
use std::io::Read;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use crate::PinSource;
use crate::config::Config;
use hsm_client::HsmClient;
use hsm_client::HsmError;
use hsm_client::types::LastTry;

/// If this variable is `stdin`, `dta hsm` exits when its standard input is closed.
pub(crate) const LIFETIME_VARIABLE: &str = "DTA_HSM_LIFETIME";

const READY_WITHIN: Duration = Duration::from_secs(15);
const STOPPED_WITHIN: Duration = Duration::from_secs(5);

/// A running private process; stopped on drop.
#[derive(Debug)]
pub struct HsmChild {
    process: Child,
    socket: PathBuf,
    client: HsmClient,
    _directory: tempfile::TempDir,
}

impl HsmChild {
    /// Starts `exe hsm --config FILE` on a private socket, with the module, token and PIN file from `config`, and waits
    /// until it answers. It inherits the environment (SoftHSM2 needs `SOFTHSM2_CONF`).
    ///
    /// # Errors
    /// [`HsmError::Config`]; [`HsmError::CannotStart`] with what the process wrote to standard error.
    pub fn spawn(exe: &Path, config: &Path) -> Result<Self, HsmError> {
        Self::spawn_with(exe, config, &[])
    }

    /// As [`HsmChild::spawn`], with variables added to the environment. Never put a secret there.
    pub fn spawn_with(
        exe: &Path,
        config: &Path,
        environment: &[(OsString, OsString)],
    ) -> Result<Self, HsmError> {
        Self::spawn_in(
            &std::env::temp_dir(),
            exe,
            config,
            environment,
            LastTry::Spare,
        )
    }

    /// As [`HsmChild::spawn_with`], but creates the socket's directory inside `place`.
    pub fn spawn_in(
        place: &Path,
        exe: &Path,
        config: &Path,
        environment: &[(OsString, OsString)],
        last_try: LastTry,
    ) -> Result<Self, HsmError> {
        let mut command = like_the_service(exe, config)?;
        let config = Config::read(config)?;
        let directory = private_directory(place)?;
        let socket = directory.path().join("hsm.sock");
        let file = directory.path().join("hsm.toml");
        fs::write(&file, config.to_private_toml(&socket)).map_err(|e| io_error(&file, &e))?;
        if let Some((uid, gid)) = service_user(&config) {
            for path in [&file, directory.path()] {
                std::os::unix::fs::chown(path, Some(uid), Some(gid))
                    .map_err(|e| io_error(path, &e))?;
            }
        }
        command.arg(&file);
        if last_try == LastTry::Spend {
            command.arg("--spend-last-try");
        }
        // Only the parent should get Ctrl-C and terminal hang-ups. It still needs the HSM to undo its work.
        command.process_group(0);
        command.envs(environment.iter().map(|(name, value)| (name, value)));
        let (process, client) = start(command, &socket)?;
        Ok(Self {
            process,
            socket,
            client,
            _directory: directory,
        })
    }

    /// A client connected to the process.
    pub fn client(&self) -> HsmClient {
        self.client.clone()
    }

    pub fn socket(&self) -> &Path {
        &self.socket
    }
}

impl Drop for HsmChild {
    fn drop(&mut self) {
        stop(&mut self.process);
    }
}

/// Builds `exe hsm --config` to run as the service's user, with the variables from the `hsm.env` beside `config`.
pub(crate) fn like_the_service(exe: &Path, config: &Path) -> Result<Command, HsmError> {
    let mut command = Command::new(exe);
    if let Some((uid, gid)) = service_user(&Config::read(config)?) {
        // A vendor's library often needs a group of its own. `Command::uid` would drop all groups.
        let user = base::User::try_from(uid.to_string()).ok();
        let groups = match user.and_then(|user| user.account()) {
            Some(_) => "--init-groups",
            None => "--clear-groups",
        };
        command = Command::new("/usr/bin/setpriv");
        let ids = [format!("--reuid={uid}"), format!("--regid={gid}")];
        command.args(ids).args([groups, "--"]).arg(exe);
    }
    command.args(["hsm", "--config"]);
    let variables = fs::read_to_string(config.with_file_name("hsm.env")).unwrap_or_default();
    let lines = variables
        .lines()
        .map(str::trim)
        .filter(|line| !line.starts_with(['#', ';']));
    for (name, value) in lines.filter_map(|line| line.split_once('=')) {
        command.env(name.trim(), value.trim().trim_matches(['"', '\'']));
    }
    Ok(command)
}

/// When run by root, load the module as the PIN file's owner. A software token keeps its keys in files, which the
/// service must be able to read.
fn service_user(config: &Config) -> Option<(u32, u32)> {
    let PinSource::File(pin) = &config.pin_file else {
        return None;
    };
    let found = fs::metadata(pin).ok()?;
    (rustix::process::geteuid().is_root() && found.uid() != 0).then(|| (found.uid(), found.gid()))
}

/// Starts `command` as a process that exits when its standard input closes, and waits for its greeting on `socket`.
pub(crate) fn start(mut command: Command, socket: &Path) -> Result<(Child, HsmClient), HsmError> {
    let program = PathBuf::from(command.get_program());
    let cannot = |problem: String| HsmError::CannotStart {
        program: program.clone(),
        problem,
    };
    command.env(LIFETIME_VARIABLE, "stdin");
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped());
    let mut process = command.spawn().map_err(|e| cannot(e.to_string()))?;
    let deadline = Instant::now() + READY_WITHIN;
    let problem = loop {
        match HsmClient::connect(socket) {
            Ok(client) => {
                drain_errors(&mut process);
                return Ok((process, client));
            }
            Err(HsmError::NotRunning { .. } | HsmError::ConnectionLost { .. }) => {}
            Err(refused) => break refused.to_string(),
        }
        match process.try_wait() {
            Ok(Some(status)) => break format!("{status}: {}", errors_of(&mut process)),
            Ok(None) if Instant::now() < deadline => std::thread::sleep(Duration::from_millis(10)),
            Ok(None) => break format!("it did not answer within {} s", READY_WITHIN.as_secs()),
            Err(e) => break e.to_string(),
        }
    };
    stop(&mut process);
    Err(cannot(problem))
}

/// Asks the process to exit by closing its standard input, and kills it if it does not.
pub(crate) fn stop(process: &mut Child) {
    drop(process.stdin.take());
    let deadline = Instant::now() + STOPPED_WITHIN;
    while Instant::now() < deadline {
        match process.try_wait() {
            Ok(None) => std::thread::sleep(Duration::from_millis(5)),
            Ok(Some(_)) | Err(_) => return,
        }
    }
    // Best effort: the process may have exited already.
    let _ = process.kill();
    let _ = process.wait();
}

/// Copies the process's log to our standard error, so that it never blocks on a full pipe.
pub(crate) fn drain_errors(process: &mut Child) {
    if let Some(mut errors) = process.stderr.take() {
        std::thread::spawn(move || std::io::copy(&mut errors, &mut std::io::stderr()));
    }
}

pub(crate) fn errors_of(process: &mut Child) -> String {
    let mut text = String::new();
    if let Some(errors) = process.stderr.take() {
        // Ignore read errors: the message already has the exit status.
        let _ = errors.take(4_096).read_to_string(&mut text);
    }
    text.trim_end().to_owned()
}

fn private_directory(place: &Path) -> Result<tempfile::TempDir, HsmError> {
    tempfile::Builder::new()
        .prefix("dta-hsm-")
        .permissions(fs::Permissions::from_mode(0o700))
        .tempdir_in(place)
        .map_err(|e| io_error(place, &e))
}

fn io_error(path: &Path, error: &std::io::Error) -> HsmError {
    HsmError::Io {
        path: path.to_path_buf(),
        problem: error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nobody_else_enters_the_directory_of_a_private_process() {
        let directory = private_directory(&std::env::temp_dir()).unwrap();
        let mode = fs::metadata(directory.path()).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o700);
    }
}
