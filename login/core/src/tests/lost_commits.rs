//! Generated histories of restrictions, losses, restores and restarts, on one machine and on two.
//!
//! Nobody who was shut out signs in before an acknowledgement, and a harmless loss with a witness is no outage.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed, TestRunner};
use sql::harness::TestPostgresCluster;

use super::fixture::LoginFixture;
use crate::cluster_members::VerifierDetails;
use crate::users::UserUpdate;
use crate::{BackupTrust, DatabaseLocation, LoginContext, LoginDatabase, StateDirHistory, User};

const NAMES: [&str; 2] = ["one", "two"];
const USERS: usize = 6;

/// The numbers name machines. A step that is impossible at its time is left out.
#[derive(Clone, Copy, Debug)]
enum Step {
    Restrict(usize),
    /// Commits that take nothing away.
    Work(usize),
    Start(usize),
    Stop(usize),
    Kill(usize),
    LoseAnchor(usize),
    /// The server recovers, and has lost nothing.
    Crash,
    /// Copies the database's files, or takes a backup.
    Copy(CopyKind),
    PutBack,
    /// The operator repeats all restrictions first.
    Acknowledge,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum CopyKind {
    Files,
    Backup,
    /// `login.db` is lost before the restore.
    BackupOnly,
}

struct DatabaseCopy {
    kind: CopyKind,
    bytes: Vec<u8>,
    /// [`History::restrictions`] at its time.
    restrictions: u32,
    running: BTreeSet<usize>,
    /// Whether a machine that was not running then has run since. No other machine can know what that one did.
    is_outgrown: bool,
}

struct History {
    fixture: LoginFixture,
    verifiers: Vec<Option<LoginDatabase>>,
    second_directory: tempfile::TempDir,
    users: Vec<User>,
    /// So many of the users are shut out.
    shut_out: usize,
    /// Counts the restrictions. A halt and a restore are restrictions too.
    restrictions: u32,
    copy: Option<DatabaseCopy>,
    without_anchor: BTreeSet<usize>,
    /// Commits may have been lost while no verifier was running, and not all have started since.
    may_await_witness: bool,
    /// A restriction was lost, or its only witness.
    may_halt: bool,
    is_unacknowledged_halt: bool,
    /// What the histories have covered.
    outcomes: BTreeSet<&'static str>,
}

#[test]
fn on_one_machine_no_history_lets_anybody_back_in_or_halts_without_a_reason() {
    run_histories(1, &["a halt", "a harmless loss"]);
}

#[test]
fn on_postgres_no_history_lets_anybody_back_in_or_halts_without_a_reason() {
    run_histories(2, &["a halt", "a harmless loss", "a witness ends a halt"]);
}

/// Runs a few histories, and more until each of the `wanted` outcomes has occurred.
fn run_histories(machines: usize, wanted: &[&str]) {
    let is_long = std::env::var_os("DTA_TEST_LONG").is_some();
    let least = if is_long { 100 } else { 4 / machines as u64 };
    let outcomes = RefCell::new(BTreeSet::new());

    for seed in 1..=200 {
        let mut runner = TestRunner::new(Config {
            cases: 1,
            rng_seed: RngSeed::Fixed(seed),
            failure_persistence: None,
            max_shrink_time: 30_000,
            ..Config::default()
        });
        let run = runner.run(&histories(machines), |steps| {
            let mut history = History::new(machines);
            steps.into_iter().for_each(|step| history.take(step));
            outcomes.borrow_mut().extend(history.outcomes);
            Ok(())
        });
        assert!(run.is_ok(), "seed {seed}: {run:?}");

        if seed >= least && wanted.iter().all(|one| outcomes.borrow().contains(one)) {
            return;
        }
    }
    panic!("the histories have only reached {outcomes:?}");
}

/// Two incidents. Each has a copy, some life, some failures, a loss, and a return of the machines in any order.
fn histories(machines: usize) -> impl Strategy<Value = Vec<Step>> {
    use proptest::collection::vec;
    use proptest::sample::select;

    let on_any = move |steps: &[fn(usize) -> Step]| {
        (select(steps.to_vec()), 0..machines).prop_map(|(step, machine)| step(machine))
    };
    let incident = move || {
        let kinds = [CopyKind::Files, CopyKind::Backup, CopyKind::BackupOnly];
        let life = [Step::Restrict, Step::Work, Step::Start, Step::Kill];
        let failures = [Step::Kill, Step::Kill, Step::Stop, Step::LoseAnchor];
        let parts = (
            proptest::option::weighted(0.3, Just(Step::Stop(1))),
            prop_oneof![Just(CopyKind::Files), select(kinds.to_vec())],
            vec(on_any(&life), 0..4),
            vec(on_any(&failures), 0..5),
            select(vec![Step::PutBack, Step::PutBack, Step::Crash]),
            vec(on_any(&[Step::Start, Step::Start, Step::Kill]), 0..3),
            proptest::option::of(Just(Step::Acknowledge)),
        );
        parts.prop_map(move |(first, kind, life, failures, loss, returns, last)| {
            let mut steps = Vec::from_iter(first);
            steps.extend([vec![Step::Copy(kind)], life, failures, vec![loss], returns].concat());
            steps.extend((0..machines).map(Step::Start).chain(last));
            steps
        })
    };
    (incident(), incident()).prop_map(|(first, second)| [first, second].concat())
}

impl History {
    fn new(machines: usize) -> Self {
        let mut fixture = match machines {
            1 => LoginFixture::on_sqlite(),
            _ => LoginFixture::on_postgres(),
        };
        let user = |number| {
            let user = fixture.user(&format!("user{number}"));
            fixture.set_groups(user.id, &["admins"]);
            user
        };
        let users = (0..USERS).map(user).collect();
        fixture.store = None;

        let mut history = Self {
            fixture,
            verifiers: (0..machines).map(|_| None).collect(),
            second_directory: tempfile::tempdir().unwrap(),
            users,
            shut_out: 0,
            restrictions: 0,
            copy: None,
            without_anchor: BTreeSet::new(),
            may_await_witness: false,
            may_halt: false,
            is_unacknowledged_halt: false,
            outcomes: BTreeSet::new(),
        };
        (0..machines).for_each(|machine| history.take(Step::Start(machine)));
        history
    }

    fn take(&mut self, step: Step) {
        self.fixture.advance_clock(1);
        let running = self.running();
        match step {
            Step::Restrict(machine) if running.contains(&machine) && self.shut_out < USERS => {
                self.shut_out += 1;
                self.restrict(machine);
            }
            Step::Work(machine) if running.contains(&machine) => {
                let name = format!("newcomer{}", self.fixture.now.get());
                let login = self.login(machine);
                login.save_user(&UserUpdate::named(&name)).unwrap();
            }
            Step::Start(machine) if !running.contains(&machine) => self.start(machine),
            Step::Stop(machine) if running.contains(&machine) => {
                let login = self.login(machine);
                login.deregister_verifier(NAMES[machine]).unwrap();
                drop(login);
                self.kill(machine);
            }
            Step::Kill(machine) => self.kill(machine),
            Step::LoseAnchor(machine) if !self.without_anchor.contains(&machine) => {
                self.without_anchor.insert(machine);
                self.kill(machine);
                fs::remove_file(self.directory(machine).join("login.anchor")).unwrap();
                // `login.db` has no other witness.
                self.may_halt |= self.verifiers.len() == 1;
            }
            Step::Crash => self.recover(),
            Step::Copy(kind) if running.contains(&0) => self.copy(kind),
            Step::PutBack => self.put_back(),
            Step::Acknowledge if running.len() == self.verifiers.len() => {
                self.restrict(0);
                let login = self.login(0);
                if let Some(alarm) = login.statistics().unwrap().rollback {
                    login.acknowledge_rollback(alarm).unwrap();
                }
                drop(login);
                self.may_halt = false;
                self.is_unacknowledged_halt = false;
            }
            _ => return,
        }
        self.check(matches!(step, Step::Work(_) | Step::Crash | Step::PutBack));
    }

    /// Checks both properties at each running verifier, after its round of the minute if that `is_due`.
    fn check(&mut self, is_due: bool) {
        let running = self.running();
        for database in self.verifiers.iter().flatten().filter(|_| is_due) {
            database.check(&self.fixture.settings).unwrap();
        }

        self.may_halt |= self.may_await_witness && !self.without_anchor.is_empty();
        self.may_await_witness &= running.len() < self.verifiers.len();
        self.without_anchor.retain(|one| !running.contains(one));

        for machine in running {
            let login = self.login(machine);
            let is_halted = login.halting_alarm().unwrap().is_some();
            let has_alarm = login.statistics().unwrap().rollback.is_some();
            let back = (0..self.shut_out).find(|number| self.is_in(&login, *number));
            drop(login);

            if is_halted {
                assert!(self.may_halt || self.may_await_witness, "a needless halt");
                self.restrictions += 1;
                self.is_unacknowledged_halt = true;
                self.outcomes.insert("a halt");
                continue;
            }
            assert_eq!(back, None, "a user is back at {}", NAMES[machine]);
            self.outcomes.extend(has_alarm.then_some("a harmless loss"));
            if std::mem::take(&mut self.is_unacknowledged_halt) {
                self.outcomes.insert("a witness ends a halt");
            }
        }
    }

    /// Makes every restriction so far, each user's in one of three ways.
    fn restrict(&mut self, machine: usize) {
        let login = self.login(machine);
        let pending = Vec::from_iter((0..self.shut_out).filter(|one| self.is_in(&login, *one)));
        for number in &pending {
            let user = &self.users[*number];
            let mut update = UserUpdate::named(&user.name);
            match number % 3 {
                0 => login.disable_user(user.id).unwrap(),
                1 => update.groups = Some(Vec::new()),
                _ => update.email = Some(format!("{}@new.example", user.name)),
            }
            login.update_user(user.id, &update).unwrap();
        }
        // Another verifier learns of a restriction with its next decision.
        login.store.wait_for_head_caches();
        drop(login);
        self.restrictions += u32::from(!pending.is_empty());
    }

    fn is_in(&self, login: &LoginContext<'_>, number: usize) -> bool {
        let user = login.store.user(self.users[number].id).unwrap();
        !user.is_disabled() && user.is_in("admins") && user.email == self.users[number].email
    }

    fn start(&mut self, machine: usize) {
        let location = DatabaseLocation {
            directory: &self.directory(machine),
            ..self.fixture.database_location()
        };
        let settings = &self.fixture.settings;
        let now = self.fixture.now.get();
        let opened = LoginDatabase::open(
            location,
            settings,
            now,
            StateDirHistory::Used,
            NAMES[machine],
        );
        self.verifiers[machine] = Some(opened.unwrap().0);
        let details = VerifierDetails::default();
        (self.login(machine))
            .record_heartbeat(NAMES[machine], "1.0.0", &details)
            .unwrap();

        if let Some(copy) = &mut self.copy {
            copy.is_outgrown |= !copy.running.contains(&machine);
        }
    }

    fn kill(&mut self, machine: usize) {
        // SQLite would replay its log over an older file, and lose nothing.
        if let Some(database) = self.verifiers[machine].take() {
            database.truncate_wal().unwrap();
        }
    }

    fn copy(&mut self, kind: CopyKind) {
        self.fixture.store = self.verifiers[0].take();
        let bytes = match kind {
            CopyKind::Files => self.fixture.dump(),
            _ => self.fixture.backup(),
        };
        self.verifiers[0] = self.fixture.store.take();

        self.copy = Some(DatabaseCopy {
            kind,
            bytes,
            restrictions: self.restrictions,
            running: self.running(),
            is_outgrown: false,
        });
    }

    fn put_back(&mut self) {
        // The threat model has this limit.
        let Some(copy) = self.copy.take().filter(|copy| !copy.is_outgrown) else {
            return;
        };
        let is_shared = self.verifiers.len() > 1;
        let has_lost_restriction = copy.restrictions < self.restrictions;

        if copy.kind == CopyKind::Files {
            if !is_shared {
                self.kill(0);
            }
            self.fixture.load_dump(&copy.bytes);
            self.may_halt |= has_lost_restriction;
            return self.recover();
        }

        (0..self.verifiers.len()).for_each(|machine| self.kill(machine));
        if copy.kind == CopyKind::BackupOnly && !is_shared {
            fs::remove_file(self.fixture.path("login.db")).unwrap();
        }
        (self.fixture.restore(&copy.bytes, BackupTrust::Macs)).unwrap();

        // The replaced `login.db` gives its restrictions to the backup.
        let is_carried_over = copy.kind == CopyKind::Backup && !is_shared;
        self.may_halt |= (has_lost_restriction && !is_carried_over)
            || copy.running.len() > 1
            || self.without_anchor.contains(&0);
        self.without_anchor.remove(&0);
        self.restrictions += 1;
    }

    /// Makes the database look as after a replay of the server's log, whose rows are no copies.
    fn recover(&mut self) {
        let Some(database) = &self.fixture.postgres else {
            return;
        };
        let statements = "REVOKE EXECUTE ON FUNCTION pg_last_wal_replay_lsn FROM PUBLIC;
            UPDATE meta SET era = DEFAULT; DELETE FROM site WHERE name = 'origin'";
        TestPostgresCluster::shared().sql(&database.name, statements);
        self.may_await_witness |= self.running().is_empty();
    }

    fn running(&self) -> BTreeSet<usize> {
        let machines = 0..self.verifiers.len();
        machines
            .filter(|one| self.verifiers[*one].is_some())
            .collect()
    }

    fn directory(&self, machine: usize) -> PathBuf {
        [&self.fixture.directory, &self.second_directory][machine]
            .path()
            .to_owned()
    }

    fn login(&self, machine: usize) -> LoginContext<'_> {
        let database = self.verifiers[machine].as_ref().unwrap();
        let mut login = LoginContext::new(database, &self.fixture.settings, "").unwrap();
        login.now = self.fixture.now.get();
        login
    }
}
