//! Kills a renewal at random moments. The SO PIN must belong to the old set or the new one, and the tool must be able
//! to finish.
//!
//! This test binary starts itself again with only the test [`renewal`], and sends it SIGKILL after a random delay. The
//! officer's process is not killed: by design it exits after its current call. SoftHSM2 rewrites its PIN file in place,
//! so a kill during `C_SetPIN` would destroy the token, unlike on a real HSM.

use std::io::{BufRead, BufReader, Lines, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

use audit::{AuditLog, LogOptions, VerifierKey};
use ceremony::admin::{AdminAction, AdminHsm, AdminInputs, perform, read_so_pin_status};
use ceremony::keys::{HolderSecrets, Passphrase};
use ceremony::terminal::ScriptedPrompter;
use ceremony::terminal::screens::wall_clock;
use hsm::LastPinAttemptPolicy;
use operator_protocol::log_names::AUDIT_DIR;
use rustix::process::{Pid, test_kill_process};
use state::StateDir;
use test_support::kills::{KillSchedule, MAX_KILLS_PER_DTA, kill_after};

use crate::admin_fixture::{AdminSetFixture, share_files};

const DIRECTORY: &str = "DTA_ADMIN_TEST_DIRECTORY";
const PASSPHRASE: &str = "a passphrase for tests";

/// The child process that the parent kills.
#[test]
#[ignore = "another test runs it as a child process"]
fn renewal() {
    let directory = PathBuf::from(std::env::var_os(DIRECTORY).unwrap());
    let read = |name: &str| std::fs::read_to_string(directory.join(name)).unwrap();
    let from = read("from");
    let out = read("out");
    let passphrase = Passphrase::existing(PASSPHRASE.into()).unwrap();
    let keys: Vec<_> = ["ann", "bea"]
        .map(|name| directory.join(format!("keys/{name}.holder")))
        .iter()
        .map(|path| HolderSecrets::open(path, &passphrase).unwrap())
        .collect();
    let mut state = StateDir::open(&directory.join("dta-state")).unwrap();
    let serial = state.chain().current().hsm_keys[0].hsm.to_string();
    let config = PathBuf::from(read("config"));
    let label = state.chain().current().hsm_keys[0].token_label.to_string();
    let token = hsm::HsmTokenId { label, serial };
    let officer = hsm::harness::officer(&config, &token, &[]).unwrap();
    print_flushed(&format!("officer {}", officer.id()));
    let key: VerifierKey = read("dta/authority.vkey").trim().parse().unwrap();
    let log = directory.join("dta-state").join(AUDIT_DIR);
    let mut prompter = ScriptedPrompter::new(keys, wall_clock, |_, _| {});
    for share in share_files(&directory.join(from)) {
        // No key opens an absent holder's share.
        let _ = prompter.add_share(&share, None);
    }
    let inputs = AdminInputs {
        state: &mut state,
        log: &AuditLog::open(&log, &key, LogOptions::default()).unwrap().0,
        hsms: &mut [AdminHsm::new(officer)],
        check_owner: &|_, _| Ok(()),
        left_behind: &[],
        action: AdminAction::Renew,
        planned: None,
        copies: 1,
        out_dir: &directory.join(out),
        last_attempt: LastPinAttemptPolicy::Spare,
    };
    perform(inputs, &mut prompter).unwrap();
}

struct RenewalProcess {
    child: Child,
    officer: Pid,
    /// Kept open so that the child's writes do not fail.
    _stdout: Lines<BufReader<ChildStdout>>,
}

impl RenewalProcess {
    fn start(fixture: &AdminSetFixture, from: &str, out: &str) -> Self {
        let hsm = &fixture.machine.hsm;
        let write = |name: &str, text: &str| std::fs::write(fixture.path(name), text).unwrap();
        write("from", from);
        write("out", out);
        write("config", hsm.config_path().to_str().unwrap());
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args([
                "admin_kills::renewal",
                "--exact",
                "--ignored",
                "--nocapture",
            ])
            .arg("--test-threads=1")
            .envs([hsm.environment()])
            .env(DIRECTORY, fixture.path(""))
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let id = lines.find_map(|line| {
            let line = line.unwrap();
            line.split_once("officer ")?.1.trim().parse().ok()
        });
        Self {
            child,
            officer: Pid::from_raw(id.expect("it names its officer")).unwrap(),
            _stdout: lines,
        }
    }

    /// Kills the child unless it finishes first, then waits for the officer's process to exit too.
    fn kill_after(mut self, delay: Duration) {
        kill_after(&mut self.child, delay);
        while test_kill_process(self.officer).is_ok() && !is_zombie(self.officer) {
            std::thread::sleep(Duration::from_millis(1));
        }
    }
}

/// Nothing here reaps an orphan, so it may remain a zombie.
fn is_zombie(process: Pid) -> bool {
    let path = format!("/proc/{}/stat", process.as_raw_nonzero());
    let facts = std::fs::read_to_string(Path::new(&path)).unwrap_or_default();
    facts
        .rsplit_once(") ")
        .is_none_or(|(_, state)| state.starts_with('Z'))
}

fn write_keys(fixture: &AdminSetFixture) {
    let directory = fixture.path("keys");
    std::fs::create_dir(&directory).unwrap();
    let passphrase = Passphrase::existing(PASSPHRASE.into()).unwrap();
    for name in ["ann", "bea"] {
        fixture
            .machine
            .key(name)
            .write_with_cheap_kdf(&directory, &passphrase)
            .unwrap();
    }
}

fn print_flushed(line: &str) {
    let mut out = std::io::stdout().lock();
    writeln!(out, "\n{line}").unwrap();
    out.flush().unwrap();
}

mod slow {
    use super::*;

    #[test]
    fn a_renewal_killed_at_any_moment_is_not_done_or_can_be_finished() {
        let found = || {
            let fixture = AdminSetFixture::new();
            write_keys(&fixture);
            (fixture, "dta".to_owned())
        };
        let (mut fixture, mut newest) = found();
        let mut kills = KillSchedule::within(Duration::from_millis(300));
        for round in 0.. {
            let Some(delay) = kills.next() else { break };
            if round > 0 && round % MAX_KILLS_PER_DTA == 0 {
                (fixture, newest) = found();
            }

            let before = fixture.current_set_number();
            let out = format!("round-{round}");
            std::fs::create_dir_all(fixture.path(&out)).unwrap();
            RenewalProcess::start(&fixture, &newest, &out).kill_after(delay);

            let seen = format!("round {round}, killed after {delay:?}");
            let (chain, standings) =
                read_so_pin_status(&fixture.state(), &mut [fixture.admin_hsm()]).unwrap();
            if standings[0].is_settled() {
                assert!(chain.number() - before <= 1, "{seen}: several new sets");
            } else {
                assert_eq!(chain.number(), before + 1, "{seen}");
                let shares = [out.as_str(), &newest];
                let settled = fixture.finish(&["ann", "bea"], &shares);
                settled.unwrap_or_else(|e| panic!("{seen}: {e} ({:?})", standings[0]));
            }

            let is_renewed = fixture.current_set_number() == before + 1;
            kills.record_outcome(is_renewed);
            if is_renewed {
                newest = out;
                fixture.set_newest_dir(&newest);
            }
            let mut officer = fixture.machine.hsm.officer();
            drop(
                officer
                    .log_in(&fixture.so_pin(), LastPinAttemptPolicy::Spare)
                    .unwrap(),
            );
        }
    }
}
