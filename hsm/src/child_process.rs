//! A private `dta hsm` process for an offline ceremony.
//!
//! It listens on a socket in a directory that only the caller's user can enter, and lives exactly as long as its
//! [`HsmChildProcess`]. Its standard input is a pipe from the parent, and it exits when that pipe closes. So it exits even if
//! the parent is killed.

use std::ffi::OsString;
use std::fs;
use std::io::Read;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use crate::HsmPinSource;
use crate::config::Config;
use hsm_client::HsmClient;
use hsm_client::HsmError;
use hsm_client::types::LastPinAttemptPolicy;

/// If this variable is `stdin`, `dta hsm` exits when its standard input is closed.
pub const LIFETIME_VARIABLE: &str = "DTA_HSM_LIFETIME";

const SOCKET: &str = "hsm.sock";
/// A socket's path has at most 107 bytes, and the private directory and [`SOCKET`] take 24.
const MAX_PARENT_DIR_LEN: usize = 83;

const START_TIMEOUT: Duration = Duration::from_secs(15);
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// A running private process; stopped on drop.
#[derive(Debug)]
pub struct HsmChildProcess {
    process: Child,
    socket: PathBuf,
    client: HsmClient,
    _directory: tempfile::TempDir,
}

impl HsmChildProcess {
    /// Starts `exe hsm --config FILE` on a private socket, with the module, token and PIN file from `config`, and waits
    /// until it answers. It inherits the environment (SoftHSM2 needs `SOFTHSM2_CONF`).
    ///
    /// # Errors
    /// [`HsmError::Config`]; [`HsmError::CannotStart`] with what the process wrote to standard error.
    pub fn spawn(exe: &Path, config: &Path) -> Result<Self, HsmError> {
        Self::spawn_with(exe, config, &[])
    }

    /// As [`HsmChildProcess::spawn`], with variables added to the environment. Never put a secret there.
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
            LastPinAttemptPolicy::Spare,
        )
    }

    /// As [`HsmChildProcess::spawn_with`], but creates the socket's directory inside `parent`, if that can hold it.
    pub fn spawn_in(
        parent: &Path,
        exe: &Path,
        config: &Path,
        environment: &[(OsString, OsString)],
        last_attempt: LastPinAttemptPolicy,
    ) -> Result<Self, HsmError> {
        let (mut command, directory) = service_command(parent, exe, config)?;
        let socket = directory.path().join(SOCKET);
        if last_attempt == LastPinAttemptPolicy::Spend {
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

impl Drop for HsmChildProcess {
    fn drop(&mut self) {
        stop(&mut self.process);
    }
}

/// Builds `exe hsm --config FILE` to run as the service's user, with the variables from the `hsm.env` beside `config`.
///
/// That user may be unable to reach `config`, so `FILE` is a copy in a private directory, which must outlive the start.
pub(crate) fn service_command(
    parent: &Path,
    exe: &Path,
    config: &Path,
) -> Result<(Command, tempfile::TempDir), HsmError> {
    let mut settings = Config::read(config)?;
    let user = service_user(&settings);
    if user.is_some()
        && let HsmPinSource::File(pin) = &mut settings.pin_file
        && let Ok(real) = base::files::low_level::parent_directory(pin).canonicalize()
    {
        // A path such as `/root/../etc/pin` leads through a directory that is closed to that user.
        *pin = real.join(pin.file_name().unwrap_or_default());
    }

    let directory = private_directory(&usable_parent(parent, user.is_some()))?;
    let file = directory.path().join("hsm.toml");
    let text = settings.to_private_toml(&directory.path().join(SOCKET));
    fs::write(&file, text).map_err(|e| io_error(&file, &e))?;

    if let Some((uid, gid)) = user {
        for path in [&file, directory.path()] {
            std::os::unix::fs::chown(path, Some(uid), Some(gid)).map_err(|e| io_error(path, &e))?;
        }
    }

    let mut command = command_as_service(exe, user, config);
    command.args(["hsm", "--config"]).arg(file);
    Ok((command, directory))
}

/// Runs `program` with this user and group id, if any, and with the variables from the `hsm.env` beside `config`.
pub fn command_as_service(program: &Path, user: Option<(u32, u32)>, config: &Path) -> Command {
    let mut command = match user {
        Some((uid, gid)) => as_user(program, uid, gid),
        None => Command::new(program),
    };

    // The caller's supervisor does not supervise the child.
    command.env_remove("NOTIFY_SOCKET");
    crate::environment::apply_to(&mut command, config);
    command
}

/// Runs `exe` as another user. The variables that name root or root's private directories would mislead a vendor's
/// library, so they are set as systemd sets them for the service.
fn as_user(exe: &Path, uid: u32, gid: u32) -> Command {
    let mut command = Command::new("/usr/bin/setpriv");
    command.args([format!("--reuid={uid}"), format!("--regid={gid}")]);

    let personal = [
        "HOME", "USER", "LOGNAME", "TMPDIR", "TMP", "TEMPDIR", "TEMP",
    ];
    for (name, _) in std::env::vars_os() {
        if name
            .to_str()
            .is_some_and(|name| personal.contains(&name) || name.starts_with("XDG_"))
        {
            command.env_remove(name);
        }
    }

    // A vendor's library often needs a group of its own. `Command::uid` would drop all groups.
    match base::UnixAccount::by_uid(uid).unwrap_or_default() {
        Some(base::UnixAccount { name, home, .. }) => command
            .envs([("USER", &name), ("LOGNAME", &name), ("HOME", &home)])
            .arg("--init-groups"),
        None => command.arg("--clear-groups"),
    };

    command.arg("--").arg(exe);
    command
}

/// Returns `parent`, or `/tmp` if `parent` is missing, too long for a socket, or closed to the process's user. With
/// `libpam-tmpdir`, only root can enter root's `TMPDIR`.
fn usable_parent(parent: &Path, is_for_another_user: bool) -> PathBuf {
    let is_open = |path: &Path| path.metadata().is_ok_and(|found| found.mode() & 0o001 != 0);
    let is_usable = |real: &PathBuf| {
        real.as_os_str().len() <= MAX_PARENT_DIR_LEN
            && (!is_for_another_user || real.ancestors().all(is_open))
    };

    parent
        .canonicalize()
        .ok()
        .filter(is_usable)
        .unwrap_or_else(|| "/tmp".into())
}

/// When run by root, load the module as the PIN file's owner. A software token keeps its keys in files, which the
/// service must be able to read.
fn service_user(config: &Config) -> Option<(u32, u32)> {
    let HsmPinSource::File(pin) = &config.pin_file else {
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

    let deadline = Instant::now() + START_TIMEOUT;
    let problem = loop {
        match HsmClient::connect(socket) {
            Ok(client) => {
                forward_stderr(&mut process);
                return Ok((process, client));
            }
            Err(HsmError::NotRunning { .. } | HsmError::ConnectionLost { .. }) => {}
            Err(refused) => break refused.to_string(),
        }

        match process.try_wait() {
            Ok(Some(status)) => break format!("{status}: {}", read_stderr(&mut process)),
            Ok(None) if Instant::now() < deadline => std::thread::sleep(Duration::from_millis(10)),
            Ok(None) => break format!("it did not answer within {} s", START_TIMEOUT.as_secs()),
            Err(e) => break e.to_string(),
        }
    };

    stop(&mut process);
    Err(cannot(problem))
}

/// Asks the process to exit by closing its standard input, and kills it if it does not.
pub(crate) fn stop(process: &mut Child) {
    drop(process.stdin.take());
    let deadline = Instant::now() + STOP_TIMEOUT;
    while Instant::now() < deadline {
        match process.try_wait() {
            Ok(None) => std::thread::sleep(Duration::from_millis(5)),
            Ok(Some(_)) | Err(_) => return,
        }
    }

    #[expect(
        clippy::let_underscore_must_use,
        reason = "the process may have exited already"
    )]
    let _ = process.kill();
    #[expect(
        clippy::let_underscore_must_use,
        reason = "the process may have been reaped already"
    )]
    let _ = process.wait();
}

/// Copies the process's log to our standard error, so that it never blocks on a full pipe.
pub(crate) fn forward_stderr(process: &mut Child) {
    if let Some(mut errors) = process.stderr.take() {
        std::thread::spawn(move || std::io::copy(&mut errors, &mut std::io::stderr()));
    }
}

pub(crate) fn read_stderr(process: &mut Child) -> String {
    let mut text = String::new();
    if let Some(errors) = process.stderr.take() {
        #[expect(
            clippy::let_underscore_must_use,
            reason = "the message already has the exit status"
        )]
        let _ = errors.take(4_096).read_to_string(&mut text);
    }
    text.trim_end().to_owned()
}

fn private_directory(parent: &Path) -> Result<tempfile::TempDir, HsmError> {
    tempfile::Builder::new()
        .prefix("dta-hsm-")
        .permissions(fs::Permissions::from_mode(0o700))
        .tempdir_in(parent)
        .map_err(|e| io_error(parent, &e))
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
    fn a_place_that_is_closed_missing_or_too_long_gives_way_to_tmp() {
        let closed = private_directory(Path::new("/tmp")).unwrap();
        let inner = closed.path().canonicalize().unwrap().join("inner");
        let long = inner.join("x".repeat(MAX_PARENT_DIR_LEN));
        fs::create_dir_all(&long).unwrap();

        assert_eq!(usable_parent(&inner, false), inner);
        assert_eq!(usable_parent(Path::new("/usr"), true), Path::new("/usr"));
        assert_eq!(usable_parent(&inner, true), Path::new("/tmp"));
        assert_eq!(usable_parent(&long, false), Path::new("/tmp"));
        assert_eq!(usable_parent(&inner.join("none"), false), Path::new("/tmp"));
    }

    #[test]
    fn nobody_else_enters_the_directory_of_a_private_process() {
        let directory = private_directory(&std::env::temp_dir()).unwrap();
        let mode = fs::metadata(directory.path()).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o700);
    }
}
