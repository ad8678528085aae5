//! A failing disk. A preloaded shim, compiled with `cc`, makes the journal's writes and syncs fail in a child process.
//! The child is this same test program, running only [`child`].
#![allow(clippy::print_stdout)]

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use audit::{AuditLog, Clock, ClockReading, LogOptions, SystemClock, Timestamp};
use auditor::{LogVerifyOptions, verify};

use crate::common::*;

/// The environment variable that makes [`child`] run. It holds the log's directory.
const CHILD: &str = "DTA_TEST_AUDIT_FAULTS";

/// The environment variable with the child's anchor directory, if any.
const ANCHOR: &str = "DTA_TEST_AUDIT_ANCHOR";

/// The environment variable that makes [`child`] only clear the latch.
const UNBLOCK: &str = "DTA_TEST_AUDIT_UNBLOCK";

/// Appends events on command and prints each result.
#[test]
#[ignore = "another test runs it as a child process"]
fn child() {
    let directory = std::env::var_os(CHILD).unwrap();
    // Long enough for a busy disk. One test waits for the whole timeout.
    let max_wait = Duration::from_secs(3);
    let clock = Arc::new(JumpingClock::default());
    let options = LogOptions {
        reserve_bytes: 4096,
        max_wait,
        clock: Arc::clone(&clock) as Arc<dyn Clock>,
        anchor_dir: std::env::var_os(ANCHOR).map(PathBuf::from),
        ..LogOptions::default()
    };
    let directory = Path::new(&directory);
    let key = SoftwareNodeKey::new(7).key;
    if std::env::var_os(UNBLOCK).is_some() {
        let cleared = AuditLog::unblock(directory, &key, options, 0.into()).unwrap();
        return println!("> cleared: {}", cleared.is_some());
    }
    let log = match AuditLog::open(directory, &key, options) {
        Ok((log, _)) => log,
        Err(error) => return println!("> cannot open: {}", error_chain(&error)),
    };
    println!("> open");
    for (number, line) in std::io::stdin().lines().enumerate() {
        let event = match line.unwrap().as_str() {
            "issue" => client_share(number as u64),
            "lock" => locked(),
            "patient" => {
                let handed = log.enqueue(&locked()).unwrap();
                let late = handed.wait().unwrap_err();
                assert!(
                    matches!(late, audit::AppendError::TimedOut { .. }),
                    "{late}"
                );
                println!("> {}", log.state().as_str());
                let receipt = handed.wait().unwrap();
                println!("> {} {}", receipt.index, log.state().as_str());
                continue;
            }
            "unmarked" => {
                let is_set = || log.is_failure_unmarked();
                test_support::wait_for("the failure of the latch", is_set);
                println!("> unmarked");
                continue;
            }
            "jump" => {
                clock.0.store(true, Ordering::SeqCst);
                locked()
            }
            "add" => audit::AuditEvent::CustomerAdded(customer_change("acme", 1)),
            other => panic!("unknown command {other}"),
        };
        match log.append_blocking(event) {
            Ok(receipt) => println!("> {} {}", receipt.index, log.state().as_str()),
            Err(error) => println!(
                "> {}; {}; try: {}",
                log.state().as_str(),
                error_chain(&error),
                error.remedy().unwrap_or("nothing")
            ),
        }
    }
}

/// The system clock, except that the wall clock is an hour behind after the jump.
#[derive(Default)]
struct JumpingClock(AtomicBool);

impl Clock for JumpingClock {
    fn now(&self) -> ClockReading {
        let ClockReading {
            wall,
            monotonic_millis,
        } = SystemClock.now();
        let late = 3_600_000 * u64::from(self.0.load(Ordering::SeqCst));
        ClockReading {
            wall: Timestamp::from_unix_millis(wall.unix_millis() - late),
            monotonic_millis,
        }
    }
}

/// A child process whose disk can be made to fail.
struct FaultyDiskProcess {
    child: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
    control: PathBuf,
}

impl FaultyDiskProcess {
    fn start(fixture: &LogFixture) -> Self {
        let mut faulty = Self::start_on(fixture, "-");
        assert_eq!(faulty.answer(), "open");
        faulty
    }

    /// Starts the child on a disk that is already failing.
    fn start_on(fixture: &LogFixture, fault: &str) -> Self {
        Self::start_with(fixture, fault, &[])
    }

    fn start_with(fixture: &LogFixture, fault: &str, environment: &[(&str, &str)]) -> Self {
        let control = fixture.root.path().join("fault");
        fs::write(&control, fault).unwrap();
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "--ignored", "faults::child", "--nocapture"])
            .env(CHILD, fixture.dir())
            .env("DTA_FAULT", &control)
            .env("LD_PRELOAD", shim())
            .envs(environment.iter().copied())
            .envs(
                fixture
                    .options
                    .anchor_dir
                    .iter()
                    .map(|anchor| (ANCHOR, anchor)),
            )
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let input = child.stdin.take().unwrap();
        let output = BufReader::new(child.stdout.take().unwrap());
        Self {
            child,
            input,
            output,
            control,
        }
    }

    /// Sets which operations fail from now on. See shim.c.
    fn fail(&self, fault: &str) {
        fs::write(&self.control, fault).unwrap();
    }

    fn ask(&mut self, command: &str) -> String {
        writeln!(self.input, "{command}").unwrap();
        self.answer()
    }

    fn answer(&mut self) -> String {
        loop {
            let mut line = String::new();
            assert_ne!(
                self.output.read_line(&mut line).unwrap(),
                0,
                "the child ended"
            );
            if let Some((_, answer)) = line.split_once("> ") {
                return answer.trim_end().to_owned();
            }
        }
    }

    fn stop(mut self) {
        self.fail("-");
        drop(self.input);
        assert!(self.child.wait().unwrap().success());
    }
}

fn shim() -> &'static Path {
    static SHIM: OnceLock<PathBuf> = OnceLock::new();
    SHIM.get_or_init(|| {
        test_support::shims::compile("crates/audit/tests/faults/shim.c", &["-Wall", "-Werror"])
    })
}

fn created() -> LogFixture {
    let fixture = LogFixture::new();
    drop(fixture.create());
    fixture
}

const RESTART: &str = "try: fix the audit log's disk, run `dta audit verify`, then `dta audit unblock`, and restart the authority";

#[test]
fn the_first_failed_sync_blocks_the_log_until_a_person_clears_it() {
    let fixture = created();
    let mut faulty = FaultyDiskProcess::start(&fixture);
    assert_eq!(faulty.ask("issue"), "0 good");
    faulty.fail("s");
    let message = format!(
        "failed; the audit log is blocked: syncing entry 1 failed: Input/output error (os error 5); \
         {RESTART}"
    );
    assert_eq!(faulty.ask("issue"), message);
    faulty.fail("-");
    for command in ["issue", "add", "lock", "jump"] {
        assert_eq!(
            faulty.ask(command),
            message,
            "latched, although the disk is well again"
        );
    }
    faulty.stop();

    assert_eq!(
        event_names(&fixture.dir()),
        ["client-share"],
        "what was not durable is not there"
    );
    let error = fixture.open().unwrap_err();
    assert!(
        error
            .to_string()
            .contains("/blocked reports: syncing entry 1 failed at 20"),
        "{error}"
    );
    assert!(
        error
            .to_string()
            .ends_with("Input/output error (os error 5)"),
        "{error}"
    );
    let unblock = || {
        AuditLog::unblock(
            &fixture.dir(),
            &fixture.node.key,
            fixture.options.clone(),
            1000.into(),
        )
    };
    assert_eq!(unblock().unwrap().unwrap().entry, 1);
    assert_eq!(unblock().unwrap(), None, "it is done once");
    let (log, recovered) = fixture.open().unwrap();
    assert_eq!((recovered.size, recovered.repaired), (2, None));
    assert_eq!(log.append_blocking(client_share(1)).unwrap().index, 2);
    drop(log);
    assert_eq!(
        event_names(&fixture.dir()),
        ["client-share", "log-unblocked", "client-share"]
    );
}

#[test]
fn a_sync_that_fails_at_a_start_blocks_the_log_too_as_the_kernel_tells_it_once() {
    let fixture = created();
    let mut faulty = FaultyDiskProcess::start_on(&fixture, "s");
    let message = faulty.answer();
    assert!(message.starts_with("cannot open: "), "{message}");
    assert!(
        message.ends_with("Input/output error (os error 5)"),
        "{message}"
    );
    faulty.stop();
    let error = fixture.open().unwrap_err();
    assert!(
        matches!(error, audit::OpenLogError::Latched { .. }),
        "{error}"
    );
    AuditLog::unblock(
        &fixture.dir(),
        &fixture.node.key,
        fixture.options.clone(),
        0.into(),
    )
    .unwrap();
    assert!(fixture.open().is_ok());
}

#[test]
fn clearing_the_latch_writes_the_last_batch_once_more_as_the_disk_may_lack_it() {
    let fixture = created();
    let length = || fs::metadata(fixture.path("journal")).unwrap().len();
    let (log, _) = fixture.open().unwrap();
    log.append_blocking(client_share(0)).unwrap();
    let last = length();
    log.append_blocking(client_share(1)).unwrap();
    let end = length();
    drop(log);
    let mut faulty = FaultyDiskProcess::start_on(&fixture, "s");
    assert!(faulty.answer().starts_with("cannot open: "));
    faulty.stop();

    let mut faulty = FaultyDiskProcess::start_with(&fixture, "o", &[(UNBLOCK, "1")]);
    assert_eq!(faulty.answer(), "cleared: true");
    faulty.stop();
    let written = fs::read_to_string(fixture.root.path().join("fault.written")).unwrap();
    assert_eq!(written, format!("{last}\n{end}\n"));
    let expected = ["client-share", "client-share", "log-unblocked"];
    assert_eq!(event_names(&fixture.dir()), expected);
}

#[test]
fn an_event_that_was_handed_over_is_waited_for_again_and_written_once() {
    let fixture = created();
    let mut faulty = FaultyDiskProcess::start(&fixture);
    faulty.fail("h");
    assert_eq!(faulty.ask("patient"), "stalled");
    faulty.fail("-");
    assert_eq!(faulty.answer(), "0 good");
    faulty.stop();
    assert_eq!(event_names(&fixture.dir()), ["locked"]);
}

#[test]
fn a_sync_that_finds_the_disk_full_blocks_the_log_until_a_person_clears_it() {
    let fixture = created();
    let mut faulty = FaultyDiskProcess::start(&fixture);
    faulty.fail("S");
    let message = faulty.ask("issue");
    assert!(
        message
            .starts_with("failed; the audit log is blocked: syncing entry 0 failed: No space left"),
        "{message}"
    );
    assert!(message.ends_with(RESTART), "{message}");
    faulty.stop();
    let error = fixture.open().unwrap_err();
    assert!(
        matches!(error, audit::OpenLogError::Latched { .. }),
        "{error}"
    );
}

#[test]
fn a_failure_that_no_disk_can_record_is_reported() {
    let fixture = created();
    let mut faulty = FaultyDiskProcess::start(&fixture);
    faulty.fail("r");
    assert!(faulty.ask("issue").starts_with("failed; "));
    assert_eq!(faulty.ask("unmarked"), "unmarked");
    faulty.stop();

    let (log, _) = fixture.open().unwrap();
    assert!(!log.is_failure_unmarked());
}

#[test]
fn a_disk_that_is_read_only_from_now_on_blocks_the_log_by_the_latch_in_the_anchor_directory() {
    let fixture = LogFixture::with_anchor();
    drop(fixture.create());
    let mut faulty = FaultyDiskProcess::start(&fixture);
    assert_eq!(faulty.ask("issue"), "1 good");
    faulty.fail("r");
    let message = faulty.ask("issue");
    assert!(
        message.starts_with(
            "failed; the audit log is blocked: writing entry 2 failed: Read-only file system"
        ),
        "{message}"
    );
    faulty.stop();
    assert!(
        !fixture.path("blocked").exists(),
        "its own disk took nothing"
    );
    let error = fixture.open().unwrap_err();
    let audit::OpenLogError::Latched { path, .. } = &error else {
        panic!("{error}");
    };
    assert!(
        path.starts_with(fixture.root.path().join("anchor")),
        "{error}"
    );
    let cleared = AuditLog::unblock(
        &fixture.dir(),
        &fixture.node.key,
        fixture.options.clone(),
        0.into(),
    )
    .unwrap();
    assert_eq!(cleared.unwrap().entry, 2);
    drop(fixture.open().unwrap());
    let last = event_names(&fixture.dir()).pop().unwrap();
    assert_eq!(last, "log-unblocked");
}

#[test]
fn a_failed_write_blocks_the_log_too() {
    let fixture = created();
    let mut faulty = FaultyDiskProcess::start(&fixture);
    faulty.fail("w");
    let message = faulty.ask("issue");
    assert!(
        message.starts_with("failed; the audit log is blocked: writing entry 0 failed: "),
        "{message}"
    );
    faulty.fail("-");
    assert_eq!(faulty.ask("lock"), message);
    faulty.stop();
    fs::write(fixture.path("blocked"), "not what was written").unwrap();
    let error = fixture.open().unwrap_err();
    assert!(
        matches!(error, audit::OpenLogError::Latched { .. }),
        "{error}"
    );
    assert!(
        error
            .remedy()
            .unwrap()
            .ends_with("then `dta audit unblock`")
    );
    AuditLog::unblock(
        &fixture.dir(),
        &fixture.node.key,
        fixture.options.clone(),
        0.into(),
    )
    .unwrap();
    assert!(fixture.open().is_ok());
}

#[test]
fn a_full_disk_stops_issuing_and_still_takes_the_lock_event() {
    let fixture = created();
    let mut faulty = FaultyDiskProcess::start(&fixture);
    assert_eq!(faulty.ask("issue"), "0 good");
    faulty.fail("n");
    let message = "disk-full; the audit log is blocked: writing entry 1 failed: No space left on \
                device (os error 28); try: free up space on the audit log's disk; the log then \
                resumes automatically";
    assert_eq!(faulty.ask("issue"), message);
    assert!(
        !fixture.path("reserve").exists(),
        "its space was given back"
    );
    assert_eq!(faulty.ask("lock"), "1 disk-full");
    assert_eq!(faulty.ask("add"), message);
    assert_eq!(faulty.ask("lock"), "2 disk-full");
    faulty.fail("N");
    let message = faulty.ask("lock");
    assert!(
        message.starts_with("disk-full; the audit log is blocked: writing entry 3 failed: No"),
        "{message}"
    );
    faulty.stop();

    assert_eq!(
        event_names(&fixture.dir()),
        ["client-share", "locked", "locked"]
    );
    let report = verify(
        &fixture.dir(),
        &fixture.node.key,
        LogVerifyOptions::default(),
    )
    .unwrap();
    assert_eq!(
        (report.size, report.torn_bytes),
        (3, 0),
        "the half-written entry was cut off"
    );
    let (log, _) = fixture.open().unwrap();
    assert!(fixture.path("reserve").exists(), "there is a reserve again");
    assert_eq!(log.append_blocking(client_share(1)).unwrap().index, 3);
}

#[test]
fn a_lock_event_on_a_disk_that_is_full_already_opens_the_reserve_itself() {
    let fixture = created();
    let mut faulty = FaultyDiskProcess::start(&fixture);
    faulty.fail("n");
    assert_eq!(faulty.ask("lock"), "0 disk-full");
    assert!(
        faulty
            .ask("issue")
            .starts_with("disk-full; the audit log is blocked")
    );
    faulty.stop();
    assert_eq!(event_names(&fixture.dir()), ["locked"]);
}

#[test]
fn a_disk_that_hangs_is_waited_for_in_bounded_time() {
    let fixture = created();
    let mut faulty = FaultyDiskProcess::start(&fixture);
    faulty.fail("h");
    let began = std::time::Instant::now();
    assert_eq!(
        faulty.ask("issue"),
        "stalled; the audit entry did not reach the disk within 3000 ms; try: check the load and \
         health of the audit log's disk"
    );
    assert!(began.elapsed() < Duration::from_secs(60));
    faulty.fail("-");
    assert!(faulty.ask("issue").ends_with(" good"));
    faulty.stop();
    assert_eq!(
        event_names(&fixture.dir()),
        ["client-share", "client-share"]
    );
}
