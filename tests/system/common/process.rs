//! Runs the real binary, either to completion or as a server that stops on drop.

use std::fs::File;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use super::arguments::IntoArguments;

pub use test_support::wait_for;

/// How long a process may take to start or stop on a slow, busy machine.
const PROCESS_TIMEOUT: Duration = Duration::from_secs(60);

/// The binary under test.
pub fn dta() -> &'static Path {
    Path::new(env!("CARGO_BIN_EXE_dta"))
}

/// The folder in which `packaging/scripts/last-release.sh` builds the release before this one.
pub const LAST_RELEASE_DIR: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/target/release-0.10.0");

/// That release's `dta`.
pub fn last_release() -> PathBuf {
    Path::new(LAST_RELEASE_DIR).join("release/dta")
}

/// The program that runs the authority for `program`. `test.sh` names `dta-authority`, since Cargo builds it only for a
/// whole workspace. Otherwise, and for an earlier release, it is `program` itself.
pub fn authority_for(program: &Path) -> PathBuf {
    let own = std::env::var_os("DTA_TEST_AUTHORITY").filter(|_| program == dta());
    own.map_or_else(|| program.to_owned(), PathBuf::from)
}

/// A real browser. The headless shell is Chromium without its windows, and needs half the CPU. `make test-long` takes
/// the whole browser.
pub fn chromium() -> &'static str {
    find_chromium().expect("no Chromium here; packaging/scripts/prerequisites.sh tests installs it")
}

pub fn find_chromium() -> Option<&'static str> {
    let is_quick = std::env::var_os("DTA_TEST_LONG").is_none();
    let shell = is_quick.then_some("chromium-headless-shell");
    let mut names = shell
        .into_iter()
        .chain(["chromium", "chromium-browser", "google-chrome"]);

    let path = std::env::var_os("PATH")?;
    names.find(|name| std::env::split_paths(&path).any(|folder| folder.join(name).exists()))
}

/// The library that fakes the clock of a process that preloads it. The command `faketime` could name it, but fails
/// if a killed process with the same number has left its semaphore behind.
pub fn faketime_library() -> String {
    let debians = std::fs::read_dir("/usr/lib").expect("Linux").flatten();
    let others = ["/usr/lib64", "/usr/lib", "/usr/local/lib"].map(PathBuf::from);
    let folders = debians.map(|one| one.path()).chain(others);

    let mut libraries = folders.map(|one| one.join("faketime/libfaketimeMT.so.1"));
    let library = libraries.find(|library| library.exists());
    let library = library.expect("packaging/scripts/prerequisites.sh tests installs faketime");
    library.display().to_string()
}

/// The result of a finished command.
#[derive(Debug)]
pub struct CommandOutput {
    pub code: i32,
    pub stdout: String,
    pub stderr: String,
}

impl CommandOutput {
    /// The output of a command that must have succeeded.
    #[track_caller]
    pub fn ok(self) -> String {
        assert_eq!(
            self.code, 0,
            "stdout: {}\nstderr: {}",
            self.stdout, self.stderr
        );
        self.stdout
    }

    /// The error output of a command that must have failed with this code.
    #[track_caller]
    pub fn failed(self, code: i32) -> String {
        assert_eq!(
            self.code, code,
            "stdout: {}\nstderr: {}",
            self.stdout, self.stderr
        );
        self.stderr
    }
}

impl From<Output> for CommandOutput {
    fn from(output: Output) -> Self {
        Self {
            code: output.status.code().unwrap_or(-1),
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }
}

/// Runs `dta` with these arguments and no standard input.
pub fn run(arguments: impl IntoArguments, environment: &[(&str, &str)]) -> CommandOutput {
    run_program(dta(), &arguments.into_arguments(), environment)
}

pub fn run_program<S: AsRef<std::ffi::OsStr>>(
    program: &Path,
    arguments: &[S],
    environment: &[(&str, &str)],
) -> CommandOutput {
    Command::new(program)
        .args(arguments)
        .envs(environment.iter().copied())
        .stdin(Stdio::null())
        .output()
        .expect("the binary under test can be run")
        .into()
}

/// A running server process. Its log goes to a file.
#[derive(Debug)]
pub struct ServerProcess {
    child: Child,
    log: PathBuf,
}

impl ServerProcess {
    /// Starts `command`, and appends its output to `log`.
    pub fn start(mut command: Command, log: &Path) -> Self {
        let file = File::options()
            .create(true)
            .append(true)
            .open(log)
            .expect("a log file");
        let child = command
            .stdin(Stdio::null())
            .stdout(file.try_clone().expect("an open file"))
            .stderr(file)
            .spawn()
            .expect("the binary under test can be run");
        Self {
            child,
            log: log.to_owned(),
        }
    }

    /// For a process whose standard streams the test sets itself.
    pub fn spawn(command: &mut Command, log: &Path) -> Self {
        Self {
            child: command.spawn().expect("the binary under test can be run"),
            log: log.to_owned(),
        }
    }

    pub fn signal(&self, signal: rustix::process::Signal) {
        rustix::process::kill_process(rustix::process::Pid::from_child(&self.child), signal)
            .expect("our own child");
    }

    /// Sends SIGHUP, and waits until the log says that exactly these keys need a restart.
    #[track_caller]
    pub fn reload_expecting_restart_for(&self, keys: &str) {
        let line = format!("need a restart keys=\"{keys}\"");
        let count = || self.log().matches(&line).count();
        let before = count();
        self.signal(rustix::process::Signal::HUP);
        wait_for(&line, || count() > before);
    }

    /// Waits until its `log` thread has nothing left to write.
    pub fn flush_log(&self) {
        let is_writing = |task: std::fs::DirEntry| {
            let stat = std::fs::read_to_string(task.path().join("stat")).unwrap_or_default();
            stat.contains("(log) R") || stat.contains("(log) D")
        };
        let tasks = || {
            std::fs::read_dir(format!("/proc/{}/task", self.id()))
                .into_iter()
                .flatten()
                .flatten()
        };
        wait_for("the end of the log", || !tasks().any(is_writing));
    }

    /// Its process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// What it has logged so far.
    pub fn log(&self) -> String {
        self.flush_log();
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// Waits until `ready` returns true. Fails with the log if the process exits first or takes a minute.
    #[track_caller]
    pub fn wait_until(&mut self, what: &str, ready: impl Fn() -> bool) {
        let started = Instant::now();
        while !test_support::poll(&ready) {
            if let Some(status) = self.child.try_wait().expect("our own child") {
                panic!("ended with {status} before it was {what}:\n{}", self.log());
            }
            assert!(
                started.elapsed() < PROCESS_TIMEOUT,
                "not {what}:\n{}",
                self.log()
            );
        }
    }

    /// Whether it has neither ended nor been stopped.
    pub fn is_running(&self) -> bool {
        Path::new(&format!("/proc/{}", self.child.id())).exists()
    }

    pub fn has_ended(&mut self) -> bool {
        self.child.try_wait().expect("our own child").is_some()
    }

    /// SIGKILL, as a crash would.
    pub fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Sends SIGTERM, waits, and returns the exit code.
    pub fn terminate(&mut self) -> i32 {
        let id = rustix::process::Pid::from_child(&self.child);
        let _ = rustix::process::kill_process(id, rustix::process::Signal::TERM);
        self.child
            .wait()
            .expect("our own child")
            .code()
            .unwrap_or(-1)
    }

    /// Waits for the process to exit by itself, and returns the exit code.
    #[track_caller]
    pub fn wait_for_end(&mut self) -> i32 {
        let started = Instant::now();
        loop {
            if let Some(status) = self.child.try_wait().expect("our own child") {
                return status.code().unwrap_or(-1);
            }
            assert!(
                started.elapsed() < PROCESS_TIMEOUT,
                "still runs:\n{}",
                self.log()
            );
            std::thread::sleep(Duration::from_millis(10));
        }
    }
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        self.kill();
    }
}

/// The running children of `parent`.
pub fn children_of(parent: u32) -> Vec<u32> {
    let processes = std::fs::read_dir("/proc").expect("Linux");
    let ids = processes.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
    let is_child = |id: &u32| {
        let status = std::fs::read_to_string(format!("/proc/{id}/status")).unwrap_or_default();
        status.contains(&format!("\nPPid:\t{parent}\n"))
    };
    ids.filter(is_child).collect()
}

/// An unused port below the kernel's ephemeral range. Within that range, another test's connection could take it during
/// a restart.
pub fn free_port() -> u16 {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    loop {
        let next = std::process::id() * 131 % 14_000 + NEXT.fetch_add(1, Ordering::Relaxed);
        // Browsers refuse 10080, and the ports of the fixtures in `tests/compat` begin at 24441.
        let port = u16::try_from(10_100 + next % 14_000).unwrap();
        // Tests in other processes choose ports too. A socket's name reserves this one until the process ends.
        let name = SocketAddr::from_abstract_name(format!("dta-test-port-{port}")).unwrap();
        if let Ok(reserved) = UnixListener::bind_addr(&name)
            && std::net::TcpListener::bind(("127.0.0.1", port)).is_ok()
        {
            std::mem::forget(reserved);
            return port;
        }
    }
}

/// Waits for the next second, and returns it as a command takes it. All that has happened so far is earlier.
pub fn next_second() -> String {
    let next = base::time::unix_seconds() + 1;
    wait_for("the next second", || base::time::unix_seconds() >= next);
    base::time::Timestamp::from_unix_millis(next * 1_000).to_string()
}
