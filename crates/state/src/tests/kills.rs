//! A process killed at any moment leaves the old content or the new.
//!
//! The child is this test binary, running only the test [`child`]. It gets SIGKILL after a random delay: at least once
//! before it has done any work, and at least once after.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use test_support::kills::{KillSchedule, kill_after};

use crate::testing::{TestKeyMaterial, customer, now, signing_key};
use crate::{
    CustomerId, CustomerRegistry, ManifestSuccession, MasterKeyLifecycle, MasterKeyVersion,
    RevocationRecord, StateDir, StateError,
};

const CHILD_JOB: &str = "DTA_STATE_TEST_CHILD";
const CHILD_DIRECTORY: &str = "DTA_STATE_TEST_DIRECTORY";

/// The process that the parent kills. It prints its progress to standard output.
#[test]
#[ignore = "another test runs it as a child process"]
fn child() {
    let job = std::env::var_os(CHILD_JOB).unwrap();
    let directory = PathBuf::from(std::env::var_os(CHILD_DIRECTORY).unwrap());
    let read = |name: &str| -> TestKeyMaterial {
        serde_json::from_slice(&fs::read(directory.join(name)).unwrap()).unwrap()
    };
    let world = read("world.json");
    let path = directory.join("dta");
    print_flushed("start");
    let open = || StateDir::open(&path).unwrap();
    match job.to_str().unwrap() {
        "genesis" => {
            world.create(&path).unwrap();
            done(0);
        }
        "reshare" => done(
            world
                .reshare(&mut open(), &read("next.json"))
                .unwrap()
                .generation,
        ),
        "rotate" => rotate(&mut open(), &world),
        "revoke" => revoke(&mut open(), &world),
        "hsms" => change_hsms(&mut open(), &world),
        "change" => add_signing_keys(&mut open(), &world),
        other => panic!("there is no job {other}"),
    }
}

/// Each even generation adds a key, and each odd one removes one.
fn rotate(state: &mut StateDir, world: &TestKeyMaterial) {
    let key = world.key();
    let bank = bank();
    for generation in state.generation().unwrap()..u64::MAX {
        let made = if generation % 2 == 1 {
            let made = state.rotate_master_key(&key, &bank, None, now());
            made.unwrap().generation
        } else {
            let oldest = key_version(generation / 2);
            let made = state.retire_master_key(&key, &bank, oldest, now());
            made.unwrap().generation
        };
        done(made);
    }
}

/// Each even generation adds a revocation, and each odd one removes one.
fn revoke(state: &mut StateDir, world: &TestKeyMaterial) {
    let key = world.key();
    let bank = bank();
    let mut held = state.revocations(&key).unwrap();
    for generation in state.generation().unwrap()..u64::MAX {
        let after = (generation % 2 == 1).then_some(RevocationRecord {
            requested: None,
            from: 20_000,
            at: generation,
            points: [[1; 16], [2; 16], [3; 16]],
        });
        let step = held.step(&bank, [7; 32], after);
        let made = state.change_revocation(&key, &step).unwrap();
        held.apply(&step);
        held.adopt_hash(&made);
        done(made.generation);
    }
}

/// Each even generation adds an HSM, and each odd one removes one.
fn change_hsms(state: &mut StateDir, world: &TestKeyMaterial) {
    let key = world.key();
    loop {
        let current = state.chain().current().clone();
        let comes = current.hsm_keys.len() == 1;
        let (manifest, wraps) = world.hsm_change(&current, comes.then_some("8a4b1c2d"));
        let change = ManifestSuccession {
            manifest,
            wraps,
            key: &key,
            next_key: None,
            transcript: "{}",
            earlier_keys: None,
        };
        done(state.advance_manifest(change).unwrap().generation);
    }
}

/// Each generation adds a signing key.
fn add_signing_keys(state: &mut StateDir, world: &TestKeyMaterial) {
    let key = world.key();
    let bank = bank();
    for number in state.generation().unwrap()..u64::MAX {
        let new = signing_key(u32::try_from(number).unwrap());
        let made = state.add_signing_key(&key, &bank, new, now());
        done(made.unwrap().generation);
    }
}

/// Tells the parent that this generation is committed.
fn done(generation: u64) {
    print_flushed(&format!("generation {generation}"));
}

fn bank() -> CustomerId {
    "bank".parse().unwrap()
}

fn key_version(number: u64) -> MasterKeyVersion {
    format!("k{number}").parse().unwrap()
}

fn print_flushed(line: &str) {
    let mut out = std::io::stdout().lock();
    writeln!(out, "{line}").unwrap();
    out.flush().unwrap();
}

fn start(job: &str, directory: &Path) -> (Child, BufReader<std::process::ChildStdout>) {
    let mut child = Command::new(std::env::current_exe().unwrap())
        .args([
            "tests::kills::child",
            "--exact",
            "--ignored",
            "--nocapture",
            "--test-threads=1",
        ])
        .env(CHILD_JOB, job)
        .env(CHILD_DIRECTORY, directory)
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap());
    let mut line = String::new();
    while !line.ends_with("start\n") {
        line.clear();
        assert!(
            lines.read_line(&mut line).unwrap() > 0,
            "the child never started"
        );
    }
    (child, lines)
}

/// Kills `job` after `delay`, and returns the last generation that it reported.
fn killed(job: &str, directory: &Path, delay: Duration) -> Option<u64> {
    let (mut child, lines) = start(job, directory);
    kill_after(&mut child, delay);
    let reported = lines.lines().map_while(Result::ok);
    // A truncated line has no digits after the word.
    reported
        .filter_map(|line| line.strip_prefix("generation ")?.parse().ok())
        .last()
}

fn directory_with(world: &TestKeyMaterial) -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    fs::write(
        directory.path().join("world.json"),
        serde_json::to_vec(world).unwrap(),
    )
    .unwrap();
    directory
}

#[test]
fn a_genesis_killed_at_any_moment_is_not_done_or_done() {
    let world = TestKeyMaterial::new();
    let mut kills = KillSchedule::within(Duration::from_millis(50));
    while let Some(delay) = kills.next() {
        let directory = directory_with(&world);
        let reported = killed("genesis", directory.path(), delay);
        let path = directory.path().join("dta");
        match StateDir::open(&path) {
            Ok(state) => {
                kills.record_outcome(true);
                let registry = state.unlock(&world.key()).unwrap();
                assert_eq!(registry.generation(), 0, "killed after {delay:?}");
                state.log_key(&world.key()).unwrap();
            }
            Err(StateError::Missing { .. }) => {
                kills.record_outcome(false);
                assert_eq!(reported, None, "after {delay:?}: it was done and is gone");
                let state = world.create(&path).unwrap();
                state.unlock(&world.key()).unwrap();
            }
            Err(error) => panic!("killed after {delay:?}: {error}"),
        }
    }
}

/// A state directory with the customer `bank`, changed by a child that is killed repeatedly.
struct KillFixture {
    world: TestKeyMaterial,
    directory: tempfile::TempDir,
    path: PathBuf,
    /// The generation that the last round left.
    before: u64,
    kills: KillSchedule,
}

impl KillFixture {
    /// The directory at generation 1, before the first round.
    fn founded() -> Self {
        let world = TestKeyMaterial::new();
        let directory = directory_with(&world);
        let path = directory.path().join("dta");
        let mut state = world.create(&path).unwrap();
        let added = state.add_customer(&world.key(), customer("bank")).unwrap();
        Self {
            world,
            directory,
            path,
            before: added.generation,
            kills: KillSchedule::within(Duration::from_millis(40)),
        }
    }

    /// Runs one round of `job`, which leaves the last reported generation or the next. Returns `None` once enough
    /// rounds were killed, some before any work and some later.
    #[track_caller]
    fn round(&mut self, job: &str) -> Option<KillOutcome> {
        let delay = self.kills.next()?;
        let reported = killed(job, self.directory.path(), delay).unwrap_or(self.before);
        let state = StateDir::open(&self.path).unwrap();
        let registry = state.unlock(&self.world.key()).unwrap();
        let found = registry.generation();
        assert!(
            found == reported || found == reported + 1,
            "generation {reported} was reported, {found} found"
        );
        self.kills.record_outcome(found > self.before);
        self.before = found;
        Some(KillOutcome {
            state,
            registry,
            found,
        })
    }
}

/// The result of one round.
struct KillOutcome {
    state: StateDir,
    registry: CustomerRegistry,
    found: u64,
}

#[test]
fn a_change_killed_at_any_moment_is_not_done_or_done_and_none_that_returned_is_lost() {
    let mut killed = KillFixture::founded();
    let first = killed.before;
    while let Some(round) = killed.round("change") {
        let signing_keys = round.registry.signing_keys().count() as u64;
        assert_eq!(signing_keys + first, round.found);
    }
}

#[test]
fn a_revocation_killed_at_any_moment_is_not_made_or_made_and_none_that_returned_is_lost() {
    let mut killed = KillFixture::founded();
    while let Some(KillOutcome { state, found, .. }) = killed.round("revoke") {
        let held = state.revocations(&killed.world.key()).unwrap();
        let revoked = held.get(&bank(), &[7; 32]).is_some();
        assert_eq!(revoked, found.is_multiple_of(2), "generation {found}");
    }
}

#[test]
fn a_rotation_killed_at_any_moment_leaves_the_old_keys_or_the_new_and_all_that_are_served_open() {
    let mut killed = KillFixture::founded();
    let key = killed.world.key();
    let bank = bank();
    let mut state = StateDir::open(&killed.path).unwrap();
    state.rotate_master_key(&key, &bank, None, now()).unwrap();
    let retired = state.retire_master_key(&key, &bank, key_version(1), now());
    killed.before = retired.unwrap().generation;
    drop(state);
    while let Some(KillOutcome {
        registry, found, ..
    }) = killed.round("rotate")
    {
        let served: Vec<_> = registry.served_keys_of(&bank).collect();
        let mut expected = vec![key_version(found / 2 + 1)];
        if found.is_multiple_of(2) {
            expected.insert(0, key_version(found / 2));
        }
        let versions: Vec<_> = served.iter().map(|master| master.version).collect();
        assert_eq!(versions, expected, "generation {found}");
        for master in registry.master_keys_of(&bank) {
            let what = format!("generation {found}: {}", master.version);
            assert_eq!(
                key.open_master(master).is_ok(),
                master.is_served(),
                "{what}"
            );
            let live = master.version == key_version(found / 2 + 1);
            assert_eq!(master.state == MasterKeyLifecycle::Live, live, "{what}");
        }
    }
}

#[test]
fn a_change_of_hsms_killed_at_any_moment_leaves_the_old_manifest_with_its_wraps_or_the_new() {
    let mut killed = KillFixture::founded();
    let first = killed.before;
    // Opening the directory checks that the wraps match the manifest.
    while let Some(KillOutcome {
        state,
        registry,
        found,
    }) = killed.round("hsms")
    {
        let manifests = state.chain().manifests().len() as u64;
        assert_eq!(manifests, found - first + 1);
        let hsms = state.chain().current().hsm_keys.len() as u64;
        assert_eq!(hsms, 2 - found % 2, "generation {found}");
        assert_eq!(state.wrap_for("8a4b1c2d").is_some(), hsms == 2);
        let kept = state.transcript_of(found).unwrap();
        assert_eq!(kept.is_some(), found > first, "generation {found}");
        for master in registry.master_keys() {
            killed.world.key().open_master(master).unwrap();
        }
        // Start afresh. A long chain opens slowly, which delays the kills, which lets the chain grow faster still.
        if manifests > 50 {
            killed = KillFixture {
                kills: killed.kills,
                ..KillFixture::founded()
            };
        }
    }
}

#[test]
fn a_reshare_killed_at_any_moment_is_not_done_or_done_and_one_epoch_always_opens() {
    let world = TestKeyMaterial::new();
    let mut kills = KillSchedule::within(Duration::from_millis(50));
    while let Some(delay) = kills.next() {
        let directory = directory_with(&world);
        let path = directory.path().join("dta");
        let mut state = world.create(&path).unwrap();
        for name in ["bank", "shop"] {
            state.add_customer(&world.key(), customer(name)).unwrap();
        }
        drop(state);
        let next = world.next();
        let json = serde_json::to_vec(&next).unwrap();
        fs::write(directory.path().join("next.json"), json).unwrap();
        let reported = killed("reshare", directory.path(), delay);

        let state = StateDir::open(&path).unwrap();
        let epoch = state.chain().current().unlock.epoch().number();
        let done = epoch > 1;
        let (opens, closed) = match done {
            false => (world.key(), world.key_of(&next)),
            true => (world.key_of(&next), world.key()),
        };
        let registry = state.unlock(&opens).unwrap();
        assert_eq!(registry.master_keys().count(), 2, "after {delay:?}");
        for master in registry.master_keys() {
            opens.open_master(master).unwrap();
            closed.open_master(master).unwrap_err();
        }
        state.log_key(&opens).unwrap();
        assert!(state.unlock(&closed).is_err(), "killed after {delay:?}");
        assert!(done || reported.is_none(), "it was done and is gone");
        kills.record_outcome(done);
    }
}
