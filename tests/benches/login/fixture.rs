//! A login service with many devices, and the means to see what it uses.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::{Duration, Instant};

use sql::harness::TestPostgresCluster;

use crate::Args;
use crate::common::faulty_hsm::compile;
use crate::common::login_instance::{DATABASE, LoginInstance};
use crate::common::login_machine::LoginMachine;
use crate::common::phone::SimulatedPhone;
use crate::common::portal_client::TestPortalClient;
use crate::common::process::{CommandOutput, ServerProcess, children_of, free_port, wait_for};
use crate::common::write_private;

pub const PHONES: usize = 32;
/// No fewer than the D-TAs allow, so that none is fetched.
const PERMIT_DAYS: usize = 7;
const PASSWORD: &str = "made up";

pub struct LoginBench {
    others: Vec<LoginMachine>,
    counts_statements: bool,
    pub instance: LoginInstance,
    pub phones: Vec<SimulatedPhone>,
    pub secret: String,
    /// How long the verifier took until it answered.
    pub start: Duration,
}

/// CPU in microseconds, with kernel time.
#[derive(Clone, Copy)]
pub struct ResourceUsage {
    pub verifier: f64,
    pub portal: f64,
    pub database: f64,
    pub syncs: f64,
}

impl LoginBench {
    /// `against` is an earlier program, which serves in place of this one.
    pub fn new(against: Option<&Path>, database: &str, devices: usize, args: &Args) -> Self {
        let on_postgres = database != "sqlite";
        let tls_port = (database == "postgres-tls").then(free_port);
        let mut instance = LoginInstance::prepare("https").with_postgres(on_postgres);
        if let Some(port) = tls_port {
            instance.postgres = Some(cluster_with_tls(&instance, port));
        }
        let library = instance.path("syncs.so");
        let count = instance.path("syncs");
        compile("tests/benches/login/syncs.c", &library);
        fs::write(&count, [0; 8]).unwrap();
        fs::set_permissions(&count, fs::Permissions::from_mode(0o666)).unwrap();
        instance.environment = [("LD_PRELOAD", library), ("DTA_SYNCS", count)]
            .map(|(name, path)| (name.to_owned(), path.display().to_string()))
            .into();
        instance.environment.push(("DTA_LOG".into(), "info".into()));
        if let Some(cluster) = &instance.postgres {
            cluster.configure("fsync = on\nshared_buffers = 1GB");
            if args.statements {
                cluster.configure("shared_preload_libraries = pg_stat_statements");
            }
        }
        let mut instance = instance.running();
        let secret = instance.add_app("app --redirect https://app.example/cb");
        instance.configure("portal", "requests_per_minute = 10000000");
        instance.add_enrolled_user("sample");
        instance.run("backup --out sample.db").ok();
        instance.verifier = None;
        if let Some(port) = tls_port {
            instance
                .cluster()
                .sql("postgres", &format!("ALTER ROLE dta PASSWORD '{PASSWORD}'"));
            let password = instance.path("db.password");
            let ca = instance.path("db.crt");
            write_private(&password, PASSWORD);
            let url = format!("postgres://dta@localhost:{port}/login");
            instance.configure(
                "verifier",
                &format!(
                    "database = {{ url = '{url}', password_file = {password:?}, ca_file = {ca:?} }}"
                ),
            );
        }
        fill(&instance, devices - PHONES, args.events);
        if let Some(program) = against {
            program.clone_into(&mut instance.program);
        }
        instance.empty_postgres();
        let restore = instance
            .command(&instance.program, "restore many.db")
            .output();
        CommandOutput::from(restore.unwrap()).ok();
        fs::remove_file(instance.path("many.db")).unwrap();
        if let Some(cluster) = &instance.postgres {
            cluster.sql("login", "VACUUM ANALYZE");
            cluster.sql("login", "CHECKPOINT");
        }
        rustix::fs::sync();
        let began = Instant::now();
        instance.start_verifier();
        let start = began.elapsed();
        instance.start_portal();
        wait_for("the lists", || {
            // After a restore into an empty database, sign-ins wait for an operator.
            instance.run("login acknowledge --yes");
            instance.run("status").code == 0
        });
        let phones = (0..PHONES).map(|number| {
            let invitation = instance.run(&format!("user add phone{number}")).ok();
            SimulatedPhone::enrol(&instance, &format!("phone{number}"), &invitation)
        });
        let phones = phones.collect();
        let others = (1..args.verifiers).filter(|_| on_postgres);
        Self {
            others: others
                .map(|at| LoginMachine::join(&instance, &format!("other{at}")))
                .collect(),
            counts_statements: args.statements && on_postgres,
            phones,
            instance,
            secret,
            start,
        }
    }

    /// The browser of the caller with this number.
    pub fn visitor(&self, number: usize) -> TestPortalClient {
        let other = self.others.get(number % (self.others.len() + 1));
        TestPortalClient::at(
            &self.instance,
            other.map_or(self.instance.port, |other| other.port),
        )
    }

    /// `load` returns how many code flows it has run.
    pub fn show_statements(&self, load: impl FnOnce() -> usize) {
        if !self.counts_statements {
            return;
        }
        // The login would refuse an extension in its own database.
        let ask = |sql: &str| self.instance.cluster().sql("postgres", sql);
        ask("CREATE EXTENSION pg_stat_statements; SELECT pg_stat_statements_reset()");
        let count = load();
        let table = ask(&format!(
            "SELECT round(calls / {count}.0, 2), round(total_exec_time * 1000 / {count}), left(regexp_replace(query, '\\s+', ' ', 'g'), 110)
             FROM pg_stat_statements WHERE calls * 10 > {count} ORDER BY total_exec_time DESC"
        ));
        println!("\nfor each code flow: calls|us of execution|statement\n{table}");
    }

    pub fn resource_usage(&self) -> ResourceUsage {
        let instance = &self.instance;
        let postmaster = instance
            .postgres
            .iter()
            .map(TestPostgresCluster::postmaster);
        let database = postmaster.flat_map(|id| children_of(id).into_iter().chain([id]));
        let syncs = fs::read(instance.path("syncs"))
            .unwrap()
            .try_into()
            .unwrap();
        let of_role = |first: &Option<ServerProcess>, at: usize| {
            let all = self
                .others
                .iter()
                .map(|other| &other.servers[at])
                .chain([first]);
            all.flatten().map(|server| cpu_of(server.id())).sum()
        };
        ResourceUsage {
            verifier: of_role(&instance.verifier, 0),
            portal: of_role(&instance.portal, 1),
            database: database.map(cpu_of).fold(0.0, |sum, one| sum + one),
            syncs: u64::from_ne_bytes(syncs) as f64,
        }
    }

    pub fn database_mib(&self) -> f64 {
        let bytes: u64 = match &self.instance.postgres {
            Some(cluster) => cluster
                .sql("login", "SELECT pg_database_size('login')")
                .parse()
                .unwrap(),
            None => fs::metadata(self.instance.path(DATABASE)).unwrap().len(),
        };
        bytes as f64 / f64::from(1 << 20)
    }

    /// The most that the verifier has had since the last call, in MiB.
    pub fn peak_memory(&self) -> f64 {
        let process = format!("/proc/{}", self.instance.verifier.as_ref().unwrap().id());
        let status = fs::read_to_string(format!("{process}/status")).unwrap();
        fs::write(format!("{process}/clear_refs"), "5").unwrap();
        let peak = status
            .split_once("VmHWM:")
            .unwrap()
            .1
            .split_whitespace()
            .next();
        peak.unwrap().parse::<f64>().unwrap() / 1_024.0
    }
}

/// Linux counts in hundredths of a second.
fn cpu_of(process: u32) -> f64 {
    let stat = fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default();
    let ticks = stat.split(' ').skip(13).take(4);
    ticks.map(|ticks| ticks.parse::<f64>().unwrap() * 1e4).sum()
}

/// Writes `many.db` in version 1, which every release opens: users with one device and its permits, and
/// `events` for each device. They are spread over 90 days, so the oldest expire during the run.
fn fill(instance: &LoginInstance, devices: usize, events: usize) {
    let all = devices * events;
    let numbers = |count| {
        format!("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {count})")
    };
    let script = format!(
        "PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF; PRAGMA cache_size = -1000000; {}
         PRAGMA application_id = 0x4454414c; PRAGMA user_version = 1; ATTACH {:?} AS sample;
         {} INSERT INTO main.user SELECT lower(hex(randomblob(16))), 'user' || i, 'user' || i, 'user' || i || '@example.com', '[\"staff\"]', NULL, NULL FROM n;
         INSERT INTO main.device SELECT lower(hex(randomblob(32))), id, 'phone', (SELECT master FROM sample.device), 'operator',
             unixepoch() - 8000000, unixepoch(), 0, 'active', 0 FROM main.user;
         {} INSERT INTO main.permit SELECT identity, unixepoch() / 86400 + i - 1, randomblob(48) FROM main.device, n ORDER BY 1, 2;
         {} INSERT INTO main.event SELECT unixepoch() - 7776000 + 7776000 * i / {all}, 'login', user, identity, NULL, '192.0.2.1'
             FROM n CROSS JOIN main.device ON device.rowid = 1 + i * 7919 % {devices}",
        include_str!("../../../login/core/src/store/schema_1.sql"),
        instance.path("sample.db"),
        numbers(devices),
        numbers(PERMIT_DAYS),
        numbers(all),
    );
    let file = rusqlite::Connection::open(instance.path("many.db")).unwrap();
    file.execute_batch(&script).unwrap();
}

fn cluster_with_tls(instance: &LoginInstance, port: u16) -> TestPostgresCluster {
    let make = "openssl ecparam -name prime256v1 -genkey -out db.key; openssl req -x509 -key db.key -subj /CN=localhost -out db.crt";
    CommandOutput::from(instance.command("sh", "-ec").arg(make).output().unwrap()).ok();
    let cluster = TestPostgresCluster::create(port);
    cluster.configure("listen_addresses = '127.0.0.1'\nssl = on");
    cluster.write_private_file("data/server.key", &instance.read("db.key"));
    cluster.write_private_file("data/server.crt", &instance.read("db.crt"));
    cluster
}
