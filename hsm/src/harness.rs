//! Private SoftHSM2 tokens with a `dta hsm` process in front of each: for tests, rehearsals and the
//! demo. Cargo feature `harness`.
//!
//! ```ignore
//! hsm::enable_test_server!();          // once per test binary, at its root or in any test module
//!
//! #[test]
//! fn something_is_sealed() {
//!     let hsm = hsm::harness::SoftHsm::start();
//!     let client = hsm.client();
//! }
//! ```
//!
//! SoftHSM2 finds its tokens through `SOFTHSM2_CONF`, which has one value per process. So each token gets its own
//! process, as in production. That process is the test binary itself, running only the test that
//! [`crate::enable_test_server!`] declares. Any number can run in parallel. A program that has the real executable uses
//! [`SoftHsm::new`] and [`SoftHsm::start_with`].

use std::ffi::OsString;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use crate::child_process;
use crate::config::Config;
use crate::pin::{HsmPin, HsmPinSource};
use crate::security_officer::SecurityOfficer;
use hsm_client::HsmClient;
use hsm_client::HsmError;
use hsm_client::types::{HsmTokenId, LastPinAttemptPolicy, random};

/// The test that [`crate::enable_test_server!`] declares.
const SERVER_TEST: &str = "dta_hsm_test_server";
const CONFIG_VARIABLE: &str = "DTA_HSM_TEST_SERVER_CONFIG";
const MODULES: [&str; 4] = [
    "/usr/lib/softhsm/libsofthsm2.so",
    "/usr/lib/x86_64-linux-gnu/softhsm/libsofthsm2.so",
    "/usr/lib/aarch64-linux-gnu/softhsm/libsofthsm2.so",
    "/usr/lib64/pkcs11/libsofthsm2.so",
];

/// Lets [`SoftHsm::start`] run the server from this test binary.
#[macro_export]
macro_rules! enable_test_server {
    () => {
        #[test]
        #[ignore = "`hsm::harness` runs it as the `dta hsm` process"]
        fn dta_hsm_test_server() {
            $crate::harness::serve();
        }
    };
}

/// A `dta hsm` process, run from this test binary or the real executable. Stopped on drop.
#[derive(Debug)]
pub struct HsmTestServer {
    process: Child,
    client: HsmClient,
}

impl HsmTestServer {
    /// Serves the token of any `hsm.toml` from this test binary, with `environment` added.
    pub fn start(config: &Path, environment: &[(OsString, OsString)]) -> Result<Self, HsmError> {
        Self::launch(server_command(config)?, config, environment)
    }

    /// Runs `exe hsm --config FILE`: the real binary.
    pub fn start_with(
        exe: &Path,
        config: &Path,
        environment: &[(OsString, OsString)],
    ) -> Result<Self, HsmError> {
        let mut command = Command::new(exe);
        command.arg("hsm").arg("--config").arg(config);
        Self::launch(command, config, environment)
    }

    pub fn client(&self) -> HsmClient {
        self.client.clone()
    }

    pub fn id(&self) -> u32 {
        self.process.id()
    }

    /// Kills the process, to simulate a crash in the vendor's library.
    pub fn kill(mut self) {
        self.process.kill().expect("our own child can be killed");
        self.process
            .wait()
            .expect("our own child can be waited for");
    }

    fn launch(
        mut command: Command,
        config: &Path,
        environment: &[(OsString, OsString)],
    ) -> Result<Self, HsmError> {
        let socket = Config::read(config)?.socket;
        command.envs(environment.iter().map(|(name, value)| (name, value)));
        let (process, client) = child_process::start(command, &socket)?;
        Ok(Self { process, client })
    }
}

impl Drop for HsmTestServer {
    fn drop(&mut self) {
        child_process::stop(&mut self.process);
    }
}

/// A private token directory, and optionally the process that serves it. Removed on drop.
#[derive(Debug)]
pub struct SoftHsm {
    // Declared before the directory, so the process stops before its files are removed.
    server: Option<HsmTestServer>,
    label: String,
    directory: tempfile::TempDir,
}

impl SoftHsm {
    /// A fresh token with a running `dta hsm` process.
    ///
    /// # Panics
    /// When SoftHSM2 is not installed or the test binary lacks [`crate::enable_test_server!`]; the
    /// message says what to do.
    pub fn start() -> Self {
        let mut hsm = Self::new().unwrap_or_else(|e| panic!("{}", explain(&e)));
        hsm.restart();
        hsm
    }

    /// A fresh token without a process: a directory with `softhsm2.conf`, `tokens/`, `pin`, `so-pin`
    /// and `hsm.toml`.
    ///
    /// # Errors
    /// [`HsmError::CannotStart`] when SoftHSM2 is missing.
    pub fn new() -> Result<Self, HsmError> {
        let directory = tempfile::Builder::new()
            .prefix("dta-softhsm-")
            .tempdir()
            .map_err(|e| io_error(&std::env::temp_dir(), &e))?;
        let label = format!("test-{}", &random_hex()?[..12]);
        create_token(directory.path(), &label)?;

        Ok(Self {
            server: None,
            label,
            directory,
        })
    }

    /// Takes over a copy of another token's [`directory`](Self::directory).
    pub fn from_copy(directory: tempfile::TempDir) -> Result<Self, HsmError> {
        write_softhsm_conf(directory.path())?;
        let config = Config::read(&directory.path().join("hsm.toml"))?;

        Ok(Self {
            server: None,
            label: config.token_label,
            directory,
        })
    }

    /// Creates the same token and files as [`SoftHsm::new`], in a directory that the caller keeps.
    ///
    /// # Errors
    /// As [`SoftHsm::new`]; a directory that already holds a token is refused.
    pub fn provision(directory: &Path, label: &str) -> Result<(), HsmError> {
        create_token(directory, label)
    }

    /// A client of the running process.
    ///
    /// # Panics
    /// If no process was started.
    pub fn client(&self) -> HsmClient {
        self.server().client()
    }

    /// The running process.
    ///
    /// # Panics
    /// If no process was started.
    pub fn server(&self) -> &HsmTestServer {
        self.server
            .as_ref()
            .expect("start(), restart() or start_with() was called")
    }

    /// The directory that holds the token and its configuration.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// The path of `hsm.toml`.
    pub fn config_path(&self) -> PathBuf {
        self.directory().join("hsm.toml")
    }

    /// Where the process listens.
    pub fn socket(&self) -> PathBuf {
        self.directory().join("hsm.sock")
    }

    /// The file with the user PIN.
    pub fn pin_file(&self) -> PathBuf {
        self.directory().join("pin")
    }

    /// The directory in which SoftHSM2 keeps the token; move it away to unplug the token.
    pub fn token_directory(&self) -> PathBuf {
        self.directory().join("tokens")
    }

    pub fn label(&self) -> &str {
        &self.label
    }

    /// What a process needs in its environment to see this token: `SOFTHSM2_CONF`.
    pub fn environment(&self) -> (OsString, OsString) {
        (
            "SOFTHSM2_CONF".into(),
            self.directory().join("softhsm2.conf").into(),
        )
    }

    /// Serves the token with the real binary: `exe hsm --config hsm.toml`.
    ///
    /// # Errors
    /// [`HsmError::CannotStart`] with what it wrote to standard error.
    pub fn start_with(&mut self, exe: &Path) -> Result<(), HsmError> {
        self.stop();
        let environment = [self.environment()];
        self.server = Some(HsmTestServer::start_with(
            exe,
            &self.config_path(),
            &environment,
        )?);
        Ok(())
    }

    /// Stops the process if it is running, and starts it again from the test binary.
    ///
    /// # Panics
    /// As [`SoftHsm::start`].
    pub fn restart(&mut self) {
        self.stop();
        let server = HsmTestServer::start(&self.config_path(), &[self.environment()]);
        self.server = Some(server.unwrap_or_else(|e| panic!("{}", explain(&e))));
    }

    /// Starts the token's security officer from the test binary. The server must be running.
    ///
    /// # Panics
    /// As [`SoftHsm::start`].
    pub fn officer(&self) -> SecurityOfficer {
        let token = self.client().token_info().map(|info| info.id());
        let officer =
            token.and_then(|token| officer(&self.config_path(), &token, &[self.environment()]));
        officer.unwrap_or_else(|e| panic!("{}", explain(&e)))
    }

    /// The token's initial SO PIN.
    ///
    /// # Panics
    /// If the SO PIN file is missing.
    pub fn so_pin(&self) -> HsmPin {
        let file = HsmPinSource::File(self.so_pin_path());
        file.read().unwrap_or_else(|e| panic!("{}", explain(&e)))
    }

    pub fn so_pin_path(&self) -> PathBuf {
        self.directory().join("so-pin")
    }

    /// Kills the process, to simulate a crash in the vendor's library. The token remains.
    pub fn kill(&mut self) {
        if let Some(server) = self.server.take() {
            server.kill();
        }
    }

    /// Stops the process cleanly. The token remains.
    pub fn stop(&mut self) {
        drop(self.server.take());
    }
}

/// Starts the security officer for any `hsm.toml` from the test binary, with `environment` added.
pub fn officer(
    config: &Path,
    token: &HsmTokenId,
    environment: &[(OsString, OsString)],
) -> Result<SecurityOfficer, HsmError> {
    let mut command = server_command(config)?;
    command.envs(environment.iter().map(|(name, value)| (name, value)));
    SecurityOfficer::launch(command, token)
}

/// This test binary, with the arguments that make it call [`serve`].
fn server_command(config: &Path) -> Result<Command, HsmError> {
    let this = std::env::current_exe().map_err(|e| io_error(Path::new("/proc/self/exe"), &e))?;
    let mut command = Command::new(this);
    command.args([SERVER_TEST, "--ignored", "--nocapture", "--test-threads=1"]);
    command.env(CONFIG_VARIABLE, config);
    Ok(command)
}

/// Runs as `dta hsm`, in a test binary that the harness has started for that purpose.
pub fn serve() {
    let config = std::env::var_os(CONFIG_VARIABLE).expect("the harness names a configuration");

    let code = match crate::server::run_process(Path::new(&config), LastPinAttemptPolicy::Spare) {
        Ok(()) => 0,
        Err(e) => {
            // This process has no other way to report to the test that started it.
            #[expect(
                clippy::let_underscore_must_use,
                reason = "the exit code reports the failure too"
            )]
            let _ = writeln!(std::io::stderr(), "{e}");
            1
        }
    };
    std::process::exit(code);
}

/// The SoftHSM2 library of this machine.
///
/// # Errors
/// [`HsmError::CannotStart`] when it is not installed.
pub fn softhsm_module() -> Result<PathBuf, HsmError> {
    MODULES
        .iter()
        .map(PathBuf::from)
        .find(|path| path.exists())
        .ok_or_else(|| HsmError::CannotStart {
            program: "libsofthsm2.so".into(),
            problem: "SoftHSM2 is not installed".to_owned(),
        })
}

fn create_token(directory: &Path, label: &str) -> Result<(), HsmError> {
    let module = softhsm_module()?;
    let path = |name: &str| directory.join(name);
    fs::create_dir(path("tokens")).map_err(|e| io_error(&path("tokens"), &e))?;

    let pin = random_hex()?;
    let so_pin = random_hex()?;
    write_private(&path("pin"), &pin)?;
    write_private(&path("so-pin"), &so_pin)?;

    write_softhsm_conf(directory)?;

    let config = format!(
        "module = {module:?}\ntoken_label = {label:?}\npin_file = \"pin\"\nsocket = \"hsm.sock\"\n"
    );
    write_private(&path("hsm.toml"), &config)?;

    initialise(&path("softhsm2.conf"), label, (&pin, &so_pin))
}

fn write_softhsm_conf(directory: &Path) -> Result<(), HsmError> {
    let conf = format!(
        "directories.tokendir = {}\nobjectstore.backend = file\nlog.level = ERROR\nslots.removable = false\n",
        directory.join("tokens").display()
    );
    write_private(&directory.join("softhsm2.conf"), &conf)
}

/// softhsm2-util accepts PINs only on its command line. That is acceptable here, since they protect only a throw-away
/// token.
fn initialise(conf: &Path, label: &str, (pin, so_pin): (&str, &str)) -> Result<(), HsmError> {
    let program = PathBuf::from("softhsm2-util");
    let cannot = |problem| HsmError::CannotStart {
        program: program.clone(),
        problem,
    };

    let output = Command::new(&program)
        .args([
            "--init-token",
            "--free",
            "--label",
            label,
            "--pin",
            pin,
            "--so-pin",
            so_pin,
        ])
        .env("SOFTHSM2_CONF", conf)
        .output()
        .map_err(|e| cannot(e.to_string()))?;

    if output.status.success() {
        return Ok(());
    }
    Err(cannot(
        String::from_utf8_lossy(&output.stderr)
            .trim_end()
            .to_owned(),
    ))
}

fn write_private(path: &Path, text: &str) -> Result<(), HsmError> {
    base::files::low_level::create_private(path)
        .and_then(|mut file| file.write_all(text.as_bytes()))
        .map_err(|e| io_error(path, &e))
}

/// 16 random bytes as hex.
fn random_hex() -> Result<String, HsmError> {
    random::<16>().map(hex::encode)
}

fn explain(error: &HsmError) -> String {
    let hint = "does this test binary have `hsm::enable_test_server!();`?";
    match (error, error.remedy()) {
        (HsmError::CannotStart { program, .. }, _) if program.is_absolute() => {
            format!("{error}\n{hint}")
        }
        (_, Some(remedy)) => format!("{error}\ntry: {remedy}"),
        (_, None) => error.to_string(),
    }
}

fn io_error(path: &Path, error: &std::io::Error) -> HsmError {
    HsmError::Io {
        path: path.to_path_buf(),
        problem: error.to_string(),
    }
}
