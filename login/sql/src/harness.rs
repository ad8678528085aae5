//! PostgreSQL clusters in temporary directories, for tests and benchmarks. Everything here panics when it fails.
#![allow(clippy::unwrap_used, reason = "only tests use it")]

use std::cell::Cell;
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::{PermissionsExt, chown, symlink};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant, SystemTime};

use crate::PostgresConnectOptions;

/// A script that stops the server when the script's standard input closes. So no server outlives its test, however the
/// test ends.
const SUPERVISOR: &str = r#""$1" -D data >>log 2>&1 </dev/null & read -r keep; kill -QUIT $! 2>/dev/null; wait; [ -n "$keep" ] || rm -rf "$PWD""#;

const SHARED_SETTINGS: &str = "fsync = off\nmax_connections = 500";

/// Whether this run of the login's tests is the one on PostgreSQL.
pub fn is_postgres_run() -> bool {
    std::env::var("DTA_TEST_DATABASE").is_ok_and(|kind| kind == "postgres")
}

/// Has `make` fill `directories`, unless an earlier test of this run has made the template `name`. Then it copies that.
///
/// `packaging/scripts/test.sh` gives each run an empty directory for templates, so none is older than the program under
/// test. Without that directory, `make` runs each time.
pub fn create_from_template(name: &str, directories: &[&Path], make: impl FnOnce()) {
    let Some(templates) = std::env::var_os("DTA_TEST_TEMPLATES") else {
        return make();
    };

    let template = Path::new(&templates).join(name);
    let lock = File::create(template.with_extension("lock")).unwrap();
    lock.lock().unwrap();

    if template.exists() {
        drop(lock);
        for (at, directory) in directories.iter().enumerate() {
            copy_with_modes(&template.join(at.to_string()), directory);
        }
        return;
    }

    make();
    let new = tempfile::tempdir_in(templates).unwrap().keep();
    for (at, directory) in directories.iter().enumerate() {
        copy_with_modes(directory, &new.join(at.to_string()));
    }
    fs::rename(new, template).unwrap();
}

/// Copies the contents of a directory, with their owners, modes and times.
pub fn copy_with_modes(from: &Path, to: &Path) {
    output_of(Command::new("cp").arg("-aT").args([from, to])).unwrap();
}

/// What one thread has sent to PostgreSQL. Connecting and preparing a statement do not count, because a connection does
/// each only once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PostgresTraffic {
    pub transactions: usize,
    pub round_trips: usize,
    pub statements: usize,
}

thread_local! {
    static TRAFFIC: Cell<PostgresTraffic> = Cell::default();
    static SQLITE_STEPS: Cell<i64> = const { Cell::new(0) };
}

/// How many steps SQLite's virtual machine has taken for this thread's statements.
pub fn sqlite_steps() -> i64 {
    SQLITE_STEPS.get()
}

pub(crate) fn count_sqlite_steps(statement: &rusqlite::Statement<'_>) {
    let steps = statement.reset_status(rusqlite::StatementStatus::VmStep);
    SQLITE_STEPS.set(SQLITE_STEPS.get() + i64::from(steps));
}

impl PostgresTraffic {
    /// Runs `work`, and adds what it sends.
    pub fn record<T>(&mut self, work: impl FnOnce() -> T) -> T {
        TRAFFIC.set(*self);
        let done = work();
        *self = TRAFFIC.get();
        done
    }

    pub(crate) fn count_transaction() {
        let mut traffic = TRAFFIC.get();
        traffic.transactions += 1;
        TRAFFIC.set(traffic);
    }

    pub(crate) fn count_round_trip(statements: usize) {
        let mut traffic = TRAFFIC.get();
        traffic.round_trips += 1;
        traffic.statements += statements;
        TRAFFIC.set(traffic);
    }
}

/// A PostgreSQL cluster that has the role `dta`, and listens on a Unix socket in its directory.
pub struct TestPostgresCluster {
    directory: PathBuf,
    port: u16,
    supervisor: Option<Child>,
}

impl TestPostgresCluster {
    /// The cluster for all tests that leave the server alone: those of one run of `test.sh`, or else of this process.
    pub fn shared() -> &'static Self {
        static SHARED: LazyLock<TestPostgresCluster> =
            LazyLock::new(|| match std::env::var_os("DTA_TEST_TEMPLATES") {
                Some(run) => TestPostgresCluster::of_the_run(Path::new(&run)),
                None => TestPostgresCluster::start_new(SHARED_SETTINGS),
            });
        &SHARED
    }

    /// The first test starts the server, which stops when the run's directory is removed or `test.sh` has ended.
    fn of_the_run(run: &Path) -> Self {
        assert_is_allowed();
        let lock = File::create(run.join("shared-postgres.lock")).unwrap();
        lock.lock().unwrap();

        let link = run.join("shared-postgres");
        if !link.exists() {
            let mut cluster = Self::start_new(SHARED_SETTINGS);
            let lifeline = cluster.supervisor.take().unwrap().stdin.unwrap();

            // It holds the supervisor's input open. The end of a test's process group must not reach it.
            #[expect(clippy::zombie_processes, reason = "it outlives this process")]
            Command::new("/bin/sh")
                .args([
                    "-c",
                    r#"while [ -d "$0" ] && kill -0 "$DTA_TEST_RUN_PID"; do sleep 1; done"#,
                ])
                .arg(run)
                .stdin(Stdio::null())
                .stdout(lifeline)
                .stderr(Stdio::null())
                .process_group(0)
                .spawn()
                .unwrap();
            symlink(&cluster.directory, &link).unwrap();
            std::mem::forget(cluster);
        }

        Self {
            directory: fs::read_link(link).unwrap(),
            port: 5432,
            supervisor: None,
        }
    }

    /// `settings` are lines of `postgresql.conf`.
    pub fn start_new(settings: &str) -> Self {
        let mut cluster = Self::create(5432);
        cluster.configure(settings);
        cluster.start(&[]);
        cluster
    }

    /// Creates a cluster without starting it. Over TCP, the cluster asks for TLS and a password.
    pub fn create(port: u16) -> Self {
        let cluster = Self::empty(port);
        create_from_template("postgres", &[&cluster.path("data")], || {
            let flags = "-D data -U postgres -E UTF8 --no-locale --no-sync -A trust";
            cluster.run_tool("initdb", flags);
        });

        cluster.write_private_file(
            "data/pg_hba.conf",
            "local all all trust\nlocal replication all trust\nhostssl all all 127.0.0.1/32 scram-sha-256\n",
        );
        cluster.configure("listen_addresses = ''\nshared_buffers = 32MB");
        cluster
    }

    /// Creates a standby, which follows this cluster once it is started. The primary knows it by the name "standby".
    pub fn create_standby(&self, port: u16) -> Self {
        let standby = Self::empty(port);
        let host = self.directory.display();
        let port = self.port;
        standby.run_tool(
            "pg_basebackup",
            &format!("-D data -U postgres -h {host} -p {port} -R -c fast --no-sync"),
        );
        standby.configure("cluster_name = 'standby'");
        standby
    }

    /// Adds lines to `postgresql.conf`. They take effect at the next start.
    pub fn configure(&self, settings: &str) {
        let path = self.path("data/postgresql.conf");
        let host = self.directory.display();
        let port = self.port;
        let mut file = File::options().append(true).open(path).unwrap();
        writeln!(
            file,
            "unix_socket_directories = '{host}'\nport = {port}\n{settings}"
        )
        .unwrap();
    }

    /// Writes a file that only the server can read.
    pub fn write_private_file(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).unwrap();
        chown_to_server(&self.path(name), 0o600);
    }

    /// Starts the server. If the server is running, this first stops it as a crash would.
    pub fn start(&mut self, environment: &[(String, String)]) {
        self.stop();

        let mut command = self.command("/bin/sh");
        command
            .args(["-c", SUPERVISOR, "sh"])
            .arg(program("postgres"))
            .envs(environment.iter().cloned())
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0);
        self.supervisor = Some(command.spawn().unwrap());

        let began = Instant::now();
        while self.try_sql("postgres", "SELECT").is_err() {
            let log = fs::read_to_string(self.path("log")).unwrap_or_default();
            assert!(began.elapsed() < Duration::from_secs(60), "{log}");
            std::thread::sleep(Duration::from_millis(20));
        }

        #[expect(
            clippy::let_underscore_must_use,
            reason = "a standby has the role already, and so has a cluster that ran before"
        )]
        let _ = self.try_sql("postgres", "CREATE ROLE dta LOGIN");
    }

    pub fn stop(&mut self) {
        if let Some(mut supervisor) = self.supervisor.take() {
            #[expect(
                clippy::let_underscore_must_use,
                reason = "the supervisor may have ended"
            )]
            let _ = writeln!(supervisor.stdin.take().unwrap(), "keep");
            supervisor.wait().unwrap();
        }
    }

    /// The id of the process whose children serve the connections.
    pub fn postmaster(&self) -> u32 {
        let file = fs::read_to_string(self.path("data/postmaster.pid")).unwrap();
        file.lines().next().unwrap().parse().unwrap()
    }

    /// Returns the name of a new, empty database that belongs to `dta`.
    pub fn create_database(&self) -> String {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        // Other processes share the cluster, and a later one may get this one's id.
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs();
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let name = format!("login_{now}_{}_{number}", std::process::id());
        self.sql("postgres", &format!("CREATE DATABASE {name} OWNER dta"));
        name
    }

    pub fn url(&self, database: &str) -> String {
        let host = self.directory.display();
        let port = self.port;
        format!("postgres://dta@/{database}?host={host}&port={port}")
    }

    pub fn server(&self, database: &str) -> PostgresConnectOptions {
        PostgresConnectOptions::new(&self.url(database).parse().unwrap(), None, None, 16).unwrap()
    }

    /// Runs statements as the superuser, and returns what they print.
    #[track_caller]
    pub fn sql(&self, database: &str, sql: &str) -> String {
        self.try_sql(database, sql).unwrap()
    }

    pub fn try_sql(&self, database: &str, sql: &str) -> Result<String, String> {
        let mut psql = self.client("psql");
        output_of(psql.args(["-XqAt", "-d", database, "-c", sql]))
    }

    /// One of PostgreSQL's programs, as the superuser of this cluster.
    pub fn client(&self, name: &str) -> Command {
        let mut command = Command::new(program(name));
        command
            .env("PGHOST", &self.directory)
            .env("PGPORT", self.port.to_string())
            .env("PGUSER", "postgres");
        command
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    fn empty(port: u16) -> Self {
        assert_is_allowed();

        // A socket's path must be short. Where `test.sh` keeps files in memory, it is, and a cluster has a thousand files.
        let parent = Some(std::env::temp_dir()).filter(|path| path.starts_with("/dev/shm"));
        let parent = parent.unwrap_or_else(|| "/tmp".into());
        let directory = tempfile::TempDir::with_prefix_in("dta-postgres-", parent).unwrap();
        chown_to_server(directory.path(), 0o755);

        Self {
            directory: directory.keep(),
            port,
            supervisor: None,
        }
    }

    fn run_tool(&self, name: &str, arguments: &str) {
        output_of(self.command(program(name)).args(arguments.split(' '))).unwrap();
    }

    fn command(&self, program: impl AsRef<std::ffi::OsStr>) -> Command {
        let mut command = Command::new(program);
        command.current_dir(&self.directory);
        if let Some((uid, gid)) = unprivileged_user() {
            command.uid(uid).gid(gid);
        }
        command
    }
}

impl Drop for TestPostgresCluster {
    fn drop(&mut self) {
        self.stop();
        let removed = fs::remove_dir_all(&self.directory);
        assert!(removed.is_ok() || std::thread::panicking(), "{removed:?}");
    }
}

/// PgBouncer in transaction mode, in front of one database of a cluster.
pub struct TestPgBouncer {
    directory: tempfile::TempDir,
    supervisor: Child,
    /// Whether this PgBouncer is recent enough to carry prepared statements.
    pub carries_prepared_statements: bool,
}

impl TestPgBouncer {
    /// Starts Debian's PgBouncer, unless `DTA_TEST_PGBOUNCER` names another. The pooler has at most `connections`
    /// connections to the server.
    pub fn start(cluster: &TestPostgresCluster, database: &str, connections: usize) -> Self {
        let debians = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../target/pgbouncer/usr/sbin/pgbouncer"
        );
        let program = std::env::var("DTA_TEST_PGBOUNCER").unwrap_or(debians.to_owned());
        let version = output_of(Command::new(&program).arg("--version")).unwrap();
        let minor: u32 = version.split('.').nth(1).unwrap().parse().unwrap();

        let directory = tempfile::TempDir::with_prefix_in("dta-pooler-", "/tmp").unwrap();
        chown_to_server(directory.path(), 0o755);
        let here = directory.path().display();
        let there = cluster.directory.display();

        let mut settings = format!(
            "[databases]\npooled = host={there} port={} dbname={database} user=dta\n[pgbouncer]\nunix_socket_dir = {here}\n\
             listen_port = 5432\nauth_type = any\npool_mode = transaction\nserver_round_robin = 1\ndefault_pool_size = {connections}\n",
            cluster.port
        );
        settings.extend((minor >= 21).then_some("max_prepared_statements = 200\n"));
        settings.extend(unprivileged_user().map(|_| "user = nobody\n"));
        fs::write(directory.path().join("settings"), settings).unwrap();

        let script = r#""$0" settings >log 2>&1 </dev/null & read -r _; kill -KILL $!"#;
        let mut command = Command::new("/bin/sh");
        command
            .args(["-c", script, &program])
            .current_dir(&directory);
        let supervisor = command.stdin(Stdio::piped()).spawn().unwrap();
        let began = Instant::now();

        while UnixStream::connect(directory.path().join(".s.PGSQL.5432")).is_err() {
            let log = fs::read_to_string(directory.path().join("log")).unwrap_or_default();
            assert!(began.elapsed() < Duration::from_secs(60), "{log}");
            std::thread::sleep(Duration::from_millis(20));
        }

        Self {
            directory,
            supervisor,
            carries_prepared_statements: minor >= 21,
        }
    }

    pub fn url(&self) -> String {
        format!(
            "postgres://dta@/pooled?host={}",
            self.directory.path().display()
        )
    }
}

impl Drop for TestPgBouncer {
    fn drop(&mut self) {
        // Waiting closes its standard input.
        self.supervisor.wait().unwrap();
    }
}

fn assert_is_allowed() {
    assert!(
        std::env::var("DTA_TEST_DATABASE").as_deref() != Ok("none"),
        "this test needs PostgreSQL, so list it in tests/needs.sh"
    );
}

/// The user and the group for the server if the tests run as root, because the server refuses to run as root.
fn unprivileged_user() -> Option<(u32, u32)> {
    rustix::process::geteuid().is_root().then(|| {
        let user = base::UnixAccount::by_name("nobody").unwrap().unwrap();
        (user.uid, user.gid)
    })
}

fn chown_to_server(path: &Path, mode: u32) {
    let (uid, gid) = unprivileged_user().unzip();
    chown(path, uid, gid).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
}

/// Debian keeps these programs out of the search path.
fn program(name: &str) -> PathBuf {
    let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten();
    versions
        .flatten()
        .map(|version| version.path().join("bin").join(name))
        .filter(|path| path.exists())
        .max()
        .unwrap_or_else(|| name.into())
}

fn output_of(command: &mut Command) -> Result<String, String> {
    let output = command
        .output()
        .expect("packaging/scripts/prerequisites.sh tests installs PostgreSQL");
    let text = |bytes| String::from_utf8_lossy(bytes).trim().to_owned();
    match output.status.success() {
        true => Ok(text(&output.stdout)),
        false => Err(text(&output.stderr)),
    }
}
