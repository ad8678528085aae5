//! A login service as `dta setup` creates it, in front of two D-TAs. With `DTA_TEST_DATABASE=postgres`, it is on PostgreSQL.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::Value;
use sql::harness::{self, TestPostgresCluster};

use super::clock::{FakeClock, MonotonicMode};
use super::customer::{TestCustomer, now};
use super::process::{CommandOutput, ServerProcess, dta, free_port, wait_for};
use super::{Dta, write_private};

pub const PIN: &str = "904711";
pub const ETC: &str = "etc/dta/login";
pub const DATABASE: &str = "var/lib/dta-login/login/login.db";

pub struct LoginInstance {
    pub verifier: Option<ServerProcess>,
    pub portal: Option<ServerProcess>,
    pub issuer: String,
    pub port: u16,
    /// The clock of the verifier and its database, if it differs from the machine's.
    pub clock: Option<FakeClock>,
    /// Its database is called `login`.
    pub postgres: Option<TestPostgresCluster>,
    /// What runs as verifier and portal, and with which further variables.
    pub program: PathBuf,
    pub environment: Vec<(String, String)>,
    /// What runs the commands.
    pub commands: PathBuf,
    pub dtas: [Dta; 2],
    pub customer: TestCustomer,
    monitors: [u16; 2],
}

impl LoginInstance {
    pub fn start() -> Self {
        Self::prepare("https").running()
    }

    /// Everything but the service itself.
    pub fn prepare(scheme: &str) -> Self {
        Self::prepare_by(dta(), scheme)
    }

    /// The same, with `program` for every command and process.
    pub fn prepare_by(program: &Path, scheme: &str) -> Self {
        let dtas = ["one", "two"].map(|name| Self::unlocked_dta_by(program, name));
        let customer = TestCustomer::register(&[&dtas[0], &dtas[1]], "login");
        let port = free_port();
        let instance = Self {
            verifier: None,
            portal: None,
            issuer: format!("{scheme}://localhost:{port}"),
            port,
            clock: None,
            postgres: None,
            program: program.to_owned(),
            environment: Vec::new(),
            commands: program.to_owned(),
            dtas,
            customer,
            monitors: [free_port(), free_port()],
        };
        instance.write("pin", PIN);
        instance.write("wrong-pin", "117409");
        instance.with_postgres(harness::is_postgres_run())
    }

    pub fn with_postgres(mut self, is_wanted: bool) -> Self {
        let made = || {
            let cluster = TestPostgresCluster::create(5432);
            cluster.configure("fsync = off");
            cluster
        };
        self.postgres = is_wanted.then(|| self.postgres.take().unwrap_or_else(made));
        self
    }

    /// Gives the verifier a clock that the test sets, and lets it fetch a week's permits.
    pub fn with_clock(mut self) -> Self {
        self.clock = Some(FakeClock::new(&self.path("clock"), MonotonicMode::Stays));
        for dta in &self.dtas {
            set_policy(dta, "permit_window_days = 7");
        }
        self
    }

    /// Call it before the clock moves. A verifier whose clock is ahead cannot ask the D-TAs, and even two skipped
    /// minutes may include midnight.
    pub fn wait_for_a_weeks_permits(&self) {
        let in_six_days = now() + 6 * 86_400;
        wait_for("a week's permits", || {
            self.json("status")["covered_until"].as_u64() > Some(in_six_days)
        });
    }

    pub fn cluster(&self) -> &TestPostgresCluster {
        self.postgres.as_ref().unwrap()
    }

    /// Empties the PostgreSQL database, as a restore requires. Does nothing on SQLite.
    pub fn empty_postgres(&self) {
        if let Some(cluster) = &self.postgres {
            cluster.sql("postgres", "DROP DATABASE IF EXISTS login WITH (FORCE)");
            cluster.sql("postgres", "CREATE DATABASE login OWNER dta");
        }
    }

    /// An unlocked D-TA that allows the suite of MIRACL's client too.
    pub fn unlocked_dta(name: &str) -> Dta {
        Self::unlocked_dta_by(dta(), name)
    }

    fn unlocked_dta_by(program: &Path, name: &str) -> Dta {
        let initialise = || Self::initialised_dta_by(program, name);
        let mut member = match program == dta() {
            true => Dta::from_template(name, "for-a-login", initialise),
            false => initialise(),
        };
        member.start();
        member.unlock(&[1]);
        member
    }

    fn initialised_dta_by(program: &Path, name: &str) -> Dta {
        let mut dta = Dta::before_the_ceremony(name, 1, 1);
        dta.program = program.to_owned();
        let plan = fs::read_to_string(dta.path("plan.toml")).unwrap();
        fs::write(
            dta.path("plan.toml"),
            plan.replace("\"NU\"]", "\"MILAGRO\"]"),
        )
        .unwrap();
        dta.run_ceremony().ok();
        dta
    }

    pub fn running(mut self) -> Self {
        let environment = self.environment();
        let directory = self.path(".");
        let mut flags = String::new();
        if let Some(cluster) = &mut self.postgres {
            // The server may run as another user, and reads the clock here.
            fs::set_permissions(directory, fs::Permissions::from_mode(0o755)).unwrap();
            cluster.start(&environment);
            flags = format!("--database {}", cluster.url("login"));
        }
        self.empty_postgres();
        self.set_up(&flags).ok();
        self.started()
    }

    pub fn set_up(&self, flags: &str) -> CommandOutput {
        let certificate = if self.issuer.starts_with("https") {
            "--self-signed"
        } else {
            ""
        };
        self.run(&format!(
            "setup login --root . {certificate} --customer customer.toml --issuer {} {flags}",
            self.issuer
        ))
    }

    pub fn started(mut self) -> Self {
        for (role, port) in ["verifier", "portal"].into_iter().zip(self.monitors) {
            self.configure(role, &format!("monitor_listen = '127.0.0.1:{port}'"));
        }
        self.start_verifier();
        self.start_portal();
        self
    }

    /// Sets these configuration keys. They take effect at the next start.
    pub fn configure(&self, role: &str, keys: &str) {
        self.configure_file(&format!("{ETC}/{role}.toml"), keys);
    }

    pub fn configure_file(&self, file: &str, keys: &str) {
        let mut table: toml::Table = self.read(file).parse().unwrap();
        table.extend(keys.parse::<toml::Table>().unwrap());
        self.write(file, &table.to_string());
    }

    /// Kills any running verifier first.
    pub fn start_verifier(&mut self) {
        self.verifier = None;
        let mut verifier = self.spawn("verifier");
        verifier.wait_until("answering", || self.run("user events --last 1").code == 0);
        self.verifier = Some(verifier);
    }

    pub fn start_portal(&mut self) {
        self.portal = None;
        let mut portal = self.spawn("portal");
        portal.wait_until("listening", || {
            TcpStream::connect(("127.0.0.1", self.port)).is_ok()
        });
        self.portal = Some(portal);
    }

    fn spawn(&self, role: &str) -> ServerProcess {
        let mut command =
            self.command(&self.program, &format!("{role} --config {ETC}/{role}.toml"));
        command.env("DTA_LOG", "debug").envs(self.environment());
        ServerProcess::start(command, &self.path(&format!("{role}.log")))
    }

    fn environment(&self) -> Vec<(String, String)> {
        let clock = self.clock.iter().flat_map(FakeClock::environment);
        clock.chain(self.environment.clone()).collect()
    }

    pub fn command(&self, program: impl AsRef<std::ffi::OsStr>, line: &str) -> Command {
        let mut command = Command::new(program);
        command
            .args(line.split_whitespace())
            .current_dir(self.path("."))
            .env("DTA_LOGIN_CONFIG", self.path(ETC).join("verifier.toml"))
            .stdin(Stdio::null());
        command
    }

    pub fn run(&self, line: &str) -> CommandOutput {
        self.command(&self.commands, line).output().unwrap().into()
    }

    #[track_caller]
    pub fn json(&self, line: &str) -> Value {
        self.run(&format!("{line} --json")).ok().parse().unwrap()
    }

    /// Returns the application's secret.
    #[track_caller]
    pub fn add_app(&self, line: &str) -> String {
        self.json(&format!("app add {line}"))["client_secret"]
            .as_str()
            .unwrap_or_default()
            .to_owned()
    }

    /// A new user with the device `NAME.device`.
    #[track_caller]
    pub fn add_enrolled_user(&self, name: &str) {
        self.enrol(
            name,
            &self
                .run(&format!(
                    "user add {name} --email {name}@example.com --group staff --no-mail"
                ))
                .ok(),
        )
        .ok();
    }

    pub fn enrol(&self, device: &str, invitation: &str) -> CommandOutput {
        self.write("invitation", invitation);
        self.run(&format!("device enroll --invitation invitation --device {device}.device --pin-file pin --ca-file {ETC}/ca.pem"))
    }

    pub fn log_in(&self, device: &str, pin_file: &str) -> CommandOutput {
        self.run(&format!(
            "device login --device {device}.device --pin-file {pin_file}"
        ))
    }

    /// The whole replies of verifier and portal.
    pub fn monitor_replies(&self, path: &str) -> [String; 2] {
        self.monitors.map(|port| {
            let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
            let mut reply = String::new();
            write!(stream, "GET {path} HTTP/1.1\r\n\r\n").unwrap();
            stream.read_to_string(&mut reply).unwrap();
            reply
        })
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.customer.path(name)
    }

    pub fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    pub fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).unwrap();
    }
}

/// Sets the policy of the login service's customer at one D-TA.
pub fn set_policy(dta: &Dta, policy: &str) {
    let file = dta.path("policy.toml");
    write_private(&file, policy);
    dta.operator(&format!("customer policy set login --file {file:?}"))
        .ok();
}
