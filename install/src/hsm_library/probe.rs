//! Runs a `dta hsm` that only looks for its token: as the service's user, and under systemd in the service's sandbox.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use base::Result;
use base::error::failed;
use base::files::{self, FileVisibility, low_level};
use ceremony::cli::SERVICE_USER;
use cli_support::instance_files::create_error;
use cli_support::{Instance, ServerRole};
use hsm::HsmError;
use rustix::process::{DumpableBehavior, set_dumpable_behavior};
use tempfile::TempDir;

use super::denials::{self, Denial};
use crate::writing::write_private;

/// If this variable is set, `dta hsm` is a probe.
const PROBE_VARIABLE: &str = "DTA_HSM_PROBE";
/// Begins the line with a probe's result. The library writes to the same stream.
const RESULT_PREFIX: &str = "dta-hsm-probe: ";
const TIMEOUT_SECONDS: &str = "60";
const MAX_OUTPUT_LEN: u64 = 16 << 20;

/// Whether this `dta hsm` was started as a probe.
pub fn is_library_probe() -> bool {
    std::env::var_os(PROBE_VARIABLE).is_some()
}

/// The probe's side. It never reads the PIN.
pub fn serve_library_probe(config: &Path) -> Result {
    // Otherwise strace cannot read the names of the files. The limit on core files stays at 0.
    set_dumpable_behavior(DumpableBehavior::Dumpable).map_err(failed)?;

    let result = hsm::open_token(&hsm::Config::read(config)?);
    let json = serde_json::to_string(&result).map_err(failed)?;
    println!("\n{RESULT_PREFIX}{json}");
    Ok(())
}

pub(super) struct ProbeReport {
    /// `None` if the process has crashed, hung or not started.
    pub(super) result: Option<std::result::Result<(), HsmError>>,
    /// How the process has ended.
    pub(super) ending: String,
    /// The lines that the library has printed.
    pub(super) output: Vec<String>,
    /// `None` if strace is missing.
    pub(super) denials: Option<Vec<Denial>>,
}

pub(super) struct LibraryProbe<'a> {
    instance: &'a Instance,
    /// The caller's. The service's user can read `hsm.toml` there, and write to `trace`.
    directory: TempDir,
}

impl<'a> LibraryProbe<'a> {
    pub(super) fn new(instance: &'a Instance, module: &Path, token_label: &str) -> Result<Self> {
        // The sandbox has a /tmp of its own, and root's TMPDIR may be closed to others.
        let parent = match (instance.has_systemd(), instance.is_system) {
            (true, _) => PathBuf::from("/run"),
            (false, true) => PathBuf::from("/tmp"),
            (false, false) => std::env::temp_dir(),
        };
        let directory = tempfile::Builder::new()
            .prefix("dta-hsm-probe-")
            .tempdir_in(&parent)
            .map_err(create_error(&parent))?;
        fs::set_permissions(&directory, Permissions::from_mode(0o711)).map_err(failed)?;

        let module = module.display().to_string();
        let config = toml::toml! {
            module = module
            token_label = token_label
            pin_file = "none"
            socket = "none"
        };
        let probe = Self {
            instance,
            directory,
        };
        probe.write("hsm.toml", &config.to_string())?;
        Ok(probe)
    }

    pub(super) fn run(&self) -> Result<ProbeReport> {
        let ending = self.launch(false)?;
        let printed = self.read("output");
        let mut lines = printed.lines();
        let result =
            lines.find_map(|line| serde_json::from_str(line.strip_prefix(RESULT_PREFIX)?).ok());

        let output = printed.lines().map(str::trim);
        let output = output.filter(|line| !line.is_empty() && !line.starts_with(RESULT_PREFIX));
        Ok(ProbeReport {
            result,
            ending,
            output: output.map(str::to_owned).collect(),
            denials: self.trace()?,
        })
    }

    /// Runs the probe again under strace, because few libraries say which file they could not open. The verdict comes
    /// from the first run, since a kernel may forbid tracing.
    fn trace(&self) -> Result<Option<Vec<Denial>>> {
        if Command::new("strace").arg("-V").output().is_err() {
            return Ok(None);
        }

        self.write("trace", "")?;
        self.launch(true)?;
        let mut denials = denials::parse(&self.read("trace"));
        denials.retain(Denial::is_obstacle);
        Ok(Some(denials))
    }

    /// Runs the probe to its end. Returns how it has ended.
    fn launch(&self, is_traced: bool) -> Result<String> {
        let mut words = Vec::new();
        if is_traced {
            words.extend(denials::STRACE.split(' ').map(PathBuf::from));
            words.push(self.file("trace"));
        }
        words.push(std::env::current_exe().map_err(failed)?);
        words.extend(["hsm".into(), "--config".into(), self.file("hsm.toml")]);

        let output = self.file("output");
        let output = File::create(&output).map_err(create_error(&output))?;
        match self.instance.has_systemd() {
            true => self.launch_unit(&words, is_traced),
            false => self.launch_process(&words, output),
        }
    }

    fn launch_process(&self, words: &[PathBuf], output: File) -> Result<String> {
        let status = hsm::command_as_service(
            Path::new("timeout"),
            self.instance.account(SERVICE_USER)?,
            &self.instance.config_file(ServerRole::Hsm),
        )
        .args(["--signal=KILL", TIMEOUT_SECONDS])
        .args(words)
        .env(PROBE_VARIABLE, "1")
        .stdin(Stdio::null())
        .stderr(output.try_clone().map_err(failed)?)
        .stdout(output)
        .status();
        Ok(status.map_err(failed)?.to_string())
    }

    /// Starts a copy of the service's unit with all its drop-ins, so that the sandbox is the very same.
    fn launch_unit(&self, words: &[PathBuf], is_traced: bool) -> Result<String> {
        let service = self.instance.unit(ServerRole::Hsm);
        let cat = Command::new("systemctl").args(["cat", &service]).output();
        let cat = cat.map_err(failed)?;
        if !cat.status.success() {
            return Err(failed(format!("systemd has no unit {service}"))
                .remedy_is("install the package, which `make package` builds"));
        }

        // A new name each time, so that systemd reads the file without a reload.
        let serial = getrandom::u32().map_err(|error| failed(error.to_string()))?;
        let unit = format!("dta-hsm-probe-{serial:08x}@{}.service", self.instance.name);
        let file = Path::new("/run/systemd/system").join(&unit);
        let text = [
            cat.stdout,
            self.unit_overrides(words, is_traced).into_bytes(),
        ]
        .concat();
        // A drop-in may be private because it has a password.
        files::create(&file, &text, FileVisibility::Secret)?;

        let started = Command::new("systemctl").args(["start", &unit]).output();
        low_level::remove_if_exists(&file).map_err(failed)?;
        started.map_err(failed)?;
        Ok(format!("see `journalctl -u {unit}`"))
    }

    fn unit_overrides(&self, words: &[PathBuf], is_traced: bool) -> String {
        let command = Vec::from_iter(words.iter().map(|word| format!("{word:?}"))).join(" ");
        let command = command.replace('%', "%%");
        let directory = self.directory.path().display();
        let tracing = if is_traced {
            "SystemCallFilter=ptrace process_vm_readv\n"
        } else {
            ""
        };
        format!(
            "\n[Unit]\nDescription=D-TA %i: test of the HSM's library\nCollectMode=inactive-or-failed\n\
             [Service]\nType=oneshot\nRestart=no\nTimeoutStartSec={TIMEOUT_SECONDS}\n\
             ExecStartPre=\nExecStartPost=\nExecStop=\nExecStopPost=\nExecStart=\nExecStart={command}\n\
             SetCredential=pin:none\nEnvironment={PROBE_VARIABLE}=1\nReadWritePaths={directory}\n\
             StandardOutput=append:{directory}/output\nStandardError=inherit\n{tracing}"
        )
    }

    fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn write(&self, name: &str, text: &str) -> Result {
        write_private(
            self.instance,
            &self.file(name),
            text.as_bytes(),
            SERVICE_USER,
        )
    }

    /// Empty if the probe has written nothing that can be read.
    fn read(&self, name: &str) -> String {
        let bytes = low_level::read_regular(&self.file(name), MAX_OUTPUT_LEN).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }
}
