//! A real D-TA for a test, with its own SoftHSM2 token, ceremony and processes, on free ports.
#![allow(dead_code, reason = "the tests and the benchmarks use different parts")]

pub mod arguments;
pub mod clock;
pub mod consent;
pub mod customer;
pub mod evil_proxy;
pub mod faulty_hsm;
pub mod fingerprints;
pub mod golden;
pub mod group;
pub mod h2;
pub mod http;
pub mod login_instance;
pub mod login_machine;
pub mod long_log;
pub mod monitored_dta;
pub mod page_driver;
pub mod phone;
mod pid_namespace;
pub mod pki;
pub mod portal_client;
pub mod process;
pub mod proxy;
pub mod pty;
mod replay;
pub mod rollback;
pub mod sample;
pub mod secret_search;
pub mod shell_commands;

use std::collections::BTreeSet;
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Mutex, OnceLock};

use arguments::IntoArguments;
use ceremony::keys::passphrase::Passphrase;
use ceremony::keys::{HolderSecrets, key_path};
use clock::FakeClock;
use hsm::harness::SoftHsm;
use process::{CommandOutput, ServerProcess, dta};
use sql::harness::{copy_with_modes, create_from_template};
pub use test_support::copy_directory;

/// The passphrase of every test holder.
pub const PASSPHRASE: &str = "a horse that counts to seven";

/// The exit code of a command whose entry could not be written.
const AUDIT_BLOCKED: i32 = 7;

/// One D-TA and all its parts. Processes end and files vanish on drop.
pub struct Dta {
    pub name: String,
    pub hsm: SoftHsm,
    pub authority: Option<ServerProcess>,
    pub proxy: Option<ServerProcess>,
    pub port: u16,
    pub ca_pem: String,
    /// The fake clock for its processes, if any.
    pub clock: Option<FakeClock>,
    /// The log level of its processes: `debug`, so a failing test shows why.
    pub log_level: &'static str,
    /// The `dta` binary that runs it.
    pub program: PathBuf,
    /// Whether each server that starts from now on gets a PID namespace of its own. List such a test in `tests/needs.sh`.
    pub has_own_pid_namespaces: bool,
    directory: tempfile::TempDir,
    authority_id: OnceLock<String>,
}

impl Dta {
    /// Initialises a D-TA with a quorum of `m` of `n` and starts nothing yet.
    #[track_caller]
    pub fn initialise(name: &str, m: u8, n: u8) -> Self {
        Self::from_template(name, &format!("{m}-of-{n}"), || {
            let dta = Self::before_the_ceremony(name, m, n);
            dta.run_ceremony().ok();
            // Each test decides which copy of a share its holders have, so only the one in `out` stays.
            for number in 1..=n {
                let share = dta.share(number);
                let own = dta.path("holders").join(share.file_name().unwrap());
                std::fs::remove_file(own).expect("a copy beside the holder's key");
            }
            dta
        })
    }

    /// A copy of the D-TA that `initialise` has made for an earlier test of this run, with the same name and `kind`.
    /// Two D-TAs of one test never come from the same template, so they never have the same keys.
    pub fn from_template(name: &str, kind: &str, initialise: impl FnOnce() -> Self) -> Self {
        static TAKEN: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
        let template = format!("dta-{name}-{kind}");
        if !TAKEN.lock().unwrap().insert(template.clone()) {
            return initialise();
        }

        let [directory, token] = ["dta-test-", "dta-softhsm-"]
            .map(|prefix| tempfile::TempDir::with_prefix(prefix).expect("a directory"));
        create_from_template(&template, &[directory.path(), token.path()], || {
            let original = initialise();
            copy_with_modes(original.directory.path(), directory.path());
            copy_with_modes(original.hsm.directory(), token.path());
            std::fs::remove_file(token.path().join("softhsm2.conf")).expect("a configuration");
        });

        let hsm = SoftHsm::from_copy(token).expect("a token");
        let ca_pem = std::fs::read_to_string(directory.path().join("ca.pem")).expect("a CA");
        let dta = Self::new(name, hsm, directory, ca_pem);
        dta.write_configuration();
        dta
    }

    fn new(name: &str, hsm: SoftHsm, directory: tempfile::TempDir, ca_pem: String) -> Self {
        Self {
            name: name.to_owned(),
            hsm,
            authority: None,
            proxy: None,
            port: process::free_port(),
            ca_pem,
            clock: None,
            log_level: "debug",
            program: dta().to_owned(),
            has_own_pid_namespaces: false,
            directory,
            authority_id: OnceLock::new(),
        }
    }

    /// A 2-of-3 D-TA, initialised, started and unlocked.
    #[track_caller]
    pub fn unlocked(name: &str) -> Self {
        let mut dta = Self::initialise(name, 2, 3);
        dta.start();
        dta.unlock(&[1, 2]);
        dta
    }

    /// An unlocked D-TA with the settings of an installation, for benchmarks: logging costs CPU and disk time.
    #[track_caller]
    pub fn unlocked_as_installed(name: &str, program: &Path) -> Self {
        let mut dta = Self::before_the_ceremony(name, 2, 3);
        dta.program = program.to_owned();
        dta.run_ceremony().ok();
        dta.log_level = "info";
        dta.start();
        dta.unlock(&[1, 2]);
        dta
    }

    /// Holders, token, plan and configuration, but no ceremony yet.
    #[track_caller]
    pub fn before_the_ceremony(name: &str, m: u8, n: u8) -> Self {
        let directory = tempfile::Builder::new()
            .prefix("dta-test-")
            .tempdir()
            .expect("a directory");
        let hsm = SoftHsm::new().expect("SoftHSM2 is installed");
        let (ca_pem, cert_pem, key_pem) = pki::certificates();
        let dta = Self::new(name, hsm, directory, ca_pem);
        for part in ["holders", "anchor"] {
            std::fs::create_dir(dta.path(part)).expect("an empty directory");
        }
        write_private(&dta.path("passphrase"), PASSPHRASE);
        write_private(&dta.path("tls.pem"), &cert_pem);
        write_private(&dta.path("tls.key"), &key_pem);
        write_private(&dta.path("ca.pem"), &dta.ca_pem);
        let passphrase = Passphrase::from_file(&dta.path("passphrase")).expect("a passphrase");
        for number in 1..=n {
            let name = dta.holder(number).parse().expect("a holder's name");
            let secrets = HolderSecrets::generate(&name).expect("a generator");
            write_holder(&secrets, &dta.path("holders"), &passphrase);
        }
        dta.write_configuration();
        dta.write_plan(m, n);
        dta
    }

    /// A path in its directory.
    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// A path in its directory, as an argument.
    pub fn arg(&self, name: &str) -> String {
        self.path(name).display().to_string()
    }

    /// The name of holder `number`, from 1.
    pub fn holder(&self, number: u8) -> String {
        format!("{}-holder-{number}", self.name)
    }

    /// The key file of holder `number`.
    pub fn holder_key(&self, number: u8) -> PathBuf {
        let name = self.holder(number).parse().expect("a holder's name");
        key_path(&self.path("holders"), &name)
    }

    /// The flags that open the keys of these holders.
    pub fn key_flags(&self, numbers: impl IntoIterator<Item = u8>) -> String {
        let passphrase = self.path("passphrase");
        let keys = numbers.into_iter().map(|number| self.holder_key(number));
        let flags =
            keys.map(|key| format!("--holder-key {key:?} --passphrase-file {passphrase:?}"));
        Vec::from_iter(flags).join(" ")
    }

    /// The share file of holder `number`.
    pub fn share(&self, number: u8) -> PathBuf {
        self.path(&self.ceremony_file(&format!("-{number}-1.share")))
    }

    /// `out/NAME`, for the ceremony file whose name ends with `end`.
    pub fn ceremony_file(&self, end: &str) -> String {
        let files = std::fs::read_dir(self.path("out")).expect("the ceremony's output");
        files
            .map(|file| {
                format!(
                    "out/{}",
                    file.expect("a readable directory").file_name().display()
                )
            })
            .find(|path| path.ends_with(end))
            .unwrap_or_else(|| panic!("no share file ...{end}"))
    }

    /// How many holders the plan names.
    pub fn holder_count(&self) -> u8 {
        let files = std::fs::read_dir(self.path("holders")).expect("the holders' directory");
        let keys = files.filter(|file| {
            let path = file.as_ref().expect("a readable directory").path();
            path.extension()
                .is_some_and(|extension| extension == "holder")
        });
        u8::try_from(keys.count()).expect("at most 16 holders")
    }

    /// The authority id, 64 hex digits.
    pub fn authority_id(&self) -> &str {
        self.authority_id.get_or_init(|| {
            let manifest = std::fs::read(self.path("out/manifest.json")).expect("a manifest");
            let signed = serde_json::from_slice(&manifest).expect("a manifest is JSON");
            let chain = quorum::ManifestChain::verify(vec![signed]).expect("a signed genesis");
            chain.authority_id().to_string()
        })
    }

    /// Runs `dta` with this token in the environment.
    pub fn dta(&self, arguments: impl IntoArguments) -> CommandOutput {
        let (name, value) = self.hsm.environment();
        let pair = (name.to_string_lossy(), value.to_string_lossy());
        let clock = self.clock_environment();
        let clock = clock.iter().map(|(name, value)| (&**name, &**value));
        let environment: Vec<_> = clock.chain([(&*pair.0, &*pair.1)]).collect();

        let arguments = arguments.into_arguments();
        let output = process::run_program(&self.program, &arguments, &environment);

        replay::assert_page_refuses_too(self, &arguments, &output);
        output
    }

    /// A `dta` command in the D-TA's own directory, where relative paths look the same on every machine.
    pub fn command(&self, arguments: impl IntoArguments) -> Command {
        let mut command = Command::new(dta());
        command
            .args(arguments.into_arguments())
            .current_dir(self.path("."))
            .envs([self.hsm.environment()])
            .stdin(Stdio::null());
        command
    }

    /// Runs an operator's command: `--socket` is added.
    pub fn operator(&self, arguments: impl IntoArguments) -> CommandOutput {
        let mut all = arguments.into_arguments();
        all.extend(["--socket".to_owned(), self.arg("operator.sock")]);

        // `dta status` gives up on the authority after 3 seconds, and on the HSM after 2. A busy machine may need
        // longer.
        let was_late = |output: &CommandOutput| {
            all[0] == "status"
                && (output.stderr.contains("did not answer in time")
                    || output.stdout.contains("did not answer within 2 s"))
        };
        (0..3)
            .map(|_| self.dta(&all))
            .find(|output| !was_late(output))
            .unwrap_or_else(|| self.dta(&all))
    }

    /// `dta status --json`, whatever its exit code.
    pub fn status(&self) -> serde_json::Value {
        let output = self.operator("status --json");
        serde_json::from_str(&output.stdout).unwrap_or_else(|e| panic!("{e}: {output:?}"))
    }

    /// `dta ceremony run` with all holders present.
    pub fn run_ceremony(&self) -> CommandOutput {
        self.dta(&self.ceremony_arguments())
    }

    /// The arguments of [`Dta::run_ceremony`].
    pub fn ceremony_arguments(&self) -> Vec<String> {
        let [plan, state, out] = ["plan.toml", "state", "out"].map(|name| self.path(name));
        let hsm = self.hsm.config_path();
        let keys = self.key_flags(1..=self.holder_count());

        format!(
            "ceremony run {plan:?} --state-dir {state:?} --hsm-config {hsm:?} \
             --out {out:?} {keys}"
        )
        .into_arguments()
    }

    /// Starts the HSM process, the authority and the proxy, and waits until they answer.
    #[track_caller]
    pub fn start(&mut self) {
        self.hsm
            .start_with(&self.hsm_program())
            .expect("the HSM process starts");
        self.start_authority();
        self.start_proxy();
    }

    /// The program for [`SoftHsm::start_with`], for its own HSM or a spare.
    pub fn hsm_program(&self) -> PathBuf {
        if !self.has_own_pid_namespaces {
            return self.program.clone();
        }
        let wrapper = self.path("dta-in-pid-namespace");
        pid_namespace::write_wrapper(&wrapper, &self.program);
        wrapper
    }

    /// Starts the authority and waits for its operator socket.
    #[track_caller]
    pub fn start_authority(&mut self) {
        let mut authority = self.spawn_authority(&[]);
        let socket = self.path("operator.sock");
        authority.wait_until("listening", || UnixStream::connect(&socket).is_ok());
        self.authority = Some(authority);
    }

    /// Starts the authority with extra environment variables, without waiting for it.
    pub fn spawn_authority(&self, environment: &[(&str, &str)]) -> ServerProcess {
        let mut command = Command::new(process::authority_for(&self.program));
        command.args((command.get_program() == self.program).then_some("authority"));
        command.args(["--config", &self.arg("authority.toml")]);
        command
            .env("DTA_LOG", self.log_level)
            .envs(self.clock_environment())
            .envs(environment.iter().copied());
        self.start_server(command, "authority.log")
    }

    /// Starts the proxy and waits for its port.
    #[track_caller]
    pub fn start_proxy(&mut self) {
        let mut command = Command::new(&self.program);
        command
            .args(["proxy", "--config", &self.arg("proxy.toml")])
            .envs(self.clock_environment())
            .env("DTA_LOG", self.log_level);
        let mut proxy = self.start_server(command, "proxy.log");
        let port = self.port;
        proxy.wait_until("listening", || {
            std::net::TcpStream::connect(("127.0.0.1", port)).is_ok()
        });
        self.proxy = Some(proxy);
    }

    /// `dta unlock` for one holder with a given share file.
    pub fn enter_share(&self, number: u8, share: &Path) -> CommandOutput {
        let key = self.key_flags([number]);
        self.operator(&format!("unlock --yes --share {share:?} {key}"))
    }

    /// Unlocks with the shares of these holders.
    #[track_caller]
    pub fn unlock(&self, numbers: &[u8]) {
        for number in numbers {
            let mut printed = self.enter_share(*number, &self.share(*number));
            // On a busy disk, the log times out after 2 seconds and asks for a retry.
            for _ in 0..10 {
                if printed.code != AUDIT_BLOCKED {
                    break;
                }
                printed = self.enter_share(*number, &self.share(*number));
            }
            assert_eq!(printed.code, 0, "{printed:?}\n{}", self.authority_log());
        }
        assert_eq!(
            self.status()["state"],
            "unlocked",
            "{}",
            self.authority_log()
        );
        self.wait_for_the_proxy();
    }

    /// The authority's log so far.
    pub fn authority_log(&self) -> String {
        self.authority.iter().for_each(ServerProcess::flush_log);
        std::fs::read_to_string(self.path("authority.log")).unwrap_or_default()
    }

    /// All audit entries, oldest first.
    pub fn audit_entries(&self) -> Vec<serde_json::Value> {
        let log = self.arg("state/audit");
        let shown = self.dta(&format!("audit show --log {log:?} --json")).ok();
        let parse = |line| serde_json::from_str(line).expect("an entry is JSON");
        shown.lines().map(parse).collect()
    }

    pub fn audit_verify(&self) -> CommandOutput {
        self.audit_verify_with("out/authority.vkey")
    }

    /// Verifies the audit log with the given verifier key.
    pub fn audit_verify_with(&self, vkey: &str) -> CommandOutput {
        let log = self.arg("state/audit");
        let key = self.arg(vkey);
        self.dta(&format!("audit verify --log {log:?} --vkey {key:?}"))
    }

    /// `host:port` as clients write it.
    pub fn public_authority(&self) -> String {
        format!("localhost:{}", self.port)
    }

    fn start_server(&self, command: Command, log: &str) -> ServerProcess {
        match self.has_own_pid_namespaces {
            true => pid_namespace::start(command, &self.path(log)),
            false => ServerProcess::start(command, &self.path(log)),
        }
    }

    fn clock_environment(&self) -> Vec<(String, String)> {
        self.clock
            .as_ref()
            .map(FakeClock::environment)
            .unwrap_or_default()
    }

    fn write_configuration(&self) {
        let authority = format!(
            "state_dir = {:?}\nhsm_socket = {:?}\noperator_socket = {:?}\nproxy_socket = {:?}\n\
             anchor_dir = {:?}\npublic_authority = {:?}\n",
            self.path("state"),
            self.hsm.socket(),
            self.path("operator.sock"),
            self.path("proxy.sock"),
            self.path("anchor"),
            self.public_authority(),
        );
        let proxy = format!(
            "listen = \"127.0.0.1:{}\"\npublic_authority = {:?}\ntls_cert = {:?}\ntls_key = {:?}\n\
             authority_socket = {:?}\n",
            self.port,
            self.public_authority(),
            self.path("tls.pem"),
            self.path("tls.key"),
            self.path("proxy.sock"),
        );
        write_private(&self.path("authority.toml"), &authority);
        write_private(&self.path("proxy.toml"), &proxy);
    }

    fn write_plan(&self, m: u8, n: u8) {
        let name = &self.name;
        let hsm = self.hsm.config_path();
        let mut line = format!("ceremony plan --authority {name:?} --m {m} --hsm-config {hsm:?}");
        for number in 1..=n {
            let public = self.holder_key(number).with_extension("holder.pub");
            line += &format!(" --holder-pub {public:?}");
        }

        let plan = self.dta(&line).ok();
        std::fs::write(self.path("plan.toml"), plan).expect("a writable directory");
    }
}

/// The number of seal keys on a token, under any label. SoftHSM2 stores each object in a file, with its class in the
/// clear.
pub fn seal_key_count(hsm: &SoftHsm) -> usize {
    let tokens = std::fs::read_dir(hsm.token_directory()).expect("a token directory");
    let objects = tokens.flat_map(|token| {
        let path = token.expect("a readable directory").path();
        std::fs::read_dir(path).expect("a token's directory")
    });
    // A generation comes first. Then CKA_CLASS, the mark of a number, and CKO_SECRET_KEY follow, in 8 bytes each.
    let secret_key = [0, 2, 4].map(u64::to_be_bytes).concat();
    let is_seal_key =
        |path: &PathBuf| std::fs::read(path).is_ok_and(|file| file.get(8..32) == Some(&secret_key));
    objects
        .map(|object| object.expect("a readable directory").path())
        .filter(|path| path.extension().is_some_and(|end| end == "object"))
        .filter(is_seal_key)
        .count()
}

/// Writes a holder's key file with a low passphrase work factor, which only debug builds allow.
#[cfg(debug_assertions)]
pub fn write_holder(holder: &HolderSecrets, directory: &Path, passphrase: &Passphrase) {
    holder
        .write_with_cheap_kdf(directory, passphrase)
        .expect("a writable directory");
}

/// Writes a holder's key file as `dta holder new` does: the benchmarks run release builds.
#[cfg(not(debug_assertions))]
pub fn write_holder(holder: &HolderSecrets, directory: &Path, passphrase: &Passphrase) {
    holder
        .write(directory, passphrase)
        .expect("a writable directory");
}

/// Writes a file that only its owner can read.
pub fn write_private(path: &Path, text: &str) {
    use std::io::Write;
    let mut file = std::fs::File::options()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(path)
        .unwrap_or_else(|e| panic!("{}: {e}", path.display()));
    file.write_all(text.as_bytes())
        .expect("a writable directory");
}
