//! Interrupts a reshare at any moment, repeatedly. Afterwards the old set or the new one opens the same secrets, and
//! each token has one seal key left. If the reshare also deals a recovery quorum, the current recovery quorum opens a backup.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use ceremony::keys::HolderSecrets;
use ceremony::keys::passphrase::Passphrase;
use hsm::HsmClient;
use hsm::harness::SoftHsm;
use quorum::ManifestChain;
use test_support::full_disk::FullDisk;
use test_support::kills::{KillSchedule, MAX_KILLS_PER_DTA};

use crate::common::customer::{TestCustomer, new_identity};
use crate::common::faulty_hsm::{kill_between_calls, watch_calls};
use crate::common::process::{self, CommandOutput};
use crate::common::shell_commands::assert_contains;
use crate::common::{Dta, seal_key_count, write_holder};
use crate::reshares::reshare_two_hsms::{configure_hsm_sockets, started_hsm};

/// A D-TA with one holder, reshared to that same holder again and again, so every reshare is short.
pub(crate) struct SingleHolderDta {
    pub(crate) dta: Dta,
    /// A second HSM of the D-TA.
    second: Option<SoftHsm>,
    /// The holder's key for each new recovery quorum, if reshares deal one.
    domain: Option<PathBuf>,
    pub(crate) customer: TestCustomer,
    pub(crate) identity: String,
    /// What the D-TA must issue, whatever happens.
    pub(crate) issued: serde_json::Value,
    attempts: usize,
    environment: Vec<(String, String)>,
}

impl SingleHolderDta {
    pub(crate) fn new(name: &str, environment: &[(&str, &str)]) -> Self {
        Self::with(name, environment, None)
    }

    /// Each reshare also deals a new recovery quorum. The first one already exists.
    fn with_domain(name: &str, environment: &[(&str, &str)]) -> Self {
        let mut solo = Self::new(name, environment);
        let passphrase = Passphrase::from_file(&solo.dta.path("passphrase")).unwrap();
        let dora = HolderSecrets::generate(&"dora".parse().unwrap()).unwrap();
        write_holder(&dora, &solo.dta.path("."), &passphrase);
        let mut arguments = ["ceremony", "plan", "--authority", name, "--m", "1"]
            .map(String::from)
            .to_vec();
        let hsm = solo.dta.hsm.config_path().display().to_string();
        let public = solo.dta.holder_key(1).with_extension("holder.pub");
        for (flag, value) in [
            ("--hsm-config", hsm),
            ("--holder-pub", public.display().to_string()),
            ("--domain-m", "1".to_owned()),
            ("--domain-pub", solo.dta.arg("dora.holder.pub")),
        ] {
            arguments.extend([flag.to_owned(), value]);
        }
        let plan = solo.dta.dta(&arguments).ok();
        std::fs::write(solo.dta.path("plan.toml"), plan).unwrap();
        solo.domain = Some(solo.dta.path("dora.holder"));
        CommandOutput::from(solo.reshare().output().unwrap()).ok();
        solo.check("before anything is broken");
        solo
    }

    /// With a second HSM, which the authority reaches.
    fn with_two_hsms(name: &str, environment: &[(&str, &str)]) -> Self {
        let second = started_hsm();
        let socket = second.socket();
        let solo = Self::with(name, environment, Some(second));
        solo.dta.add_hsm(&socket, "hsm2", &[1]).ok();
        solo
    }

    fn with(name: &str, environment: &[(&str, &str)], second: Option<SoftHsm>) -> Self {
        let mut dta = Dta::initialise(name, 1, 1);
        dta.hsm.start_with(process::dta()).unwrap();
        if let Some(second) = &second {
            configure_hsm_sockets(&dta, &[&second.socket()]);
        }
        let mut solo = Self {
            second,
            domain: None,
            customer: TestCustomer::register(&[], "acme"),
            identity: new_identity(),
            issued: serde_json::Value::Null,
            attempts: 0,
            environment: environment
                .iter()
                .map(|&(name, value)| (name.into(), value.into()))
                .collect(),
            dta,
        };
        solo.start();
        solo.unlock();
        solo.dta.start_proxy();
        solo.customer = TestCustomer::register(&[&solo.dta], "acme");
        solo.issued = solo.issue();
        solo
    }

    pub(crate) fn issue(&self) -> serde_json::Value {
        let reply = self.customer.client_share(&self.dta, &self.identity);
        reply.json()["share"].clone()
    }

    pub(crate) fn start(&mut self) {
        let pairs: Vec<_> = self
            .environment
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()))
            .collect();
        let mut authority = self.dta.spawn_authority(&pairs);
        let socket = self.dta.path("operator.sock");
        authority.wait_until("listening", || {
            std::os::unix::net::UnixStream::connect(&socket).is_ok()
        });
        self.dta.authority = Some(authority);
    }

    /// Kills it and starts it again.
    pub(crate) fn restart(&mut self) {
        self.dta.authority.as_mut().unwrap().kill();
        self.start();
    }

    /// The only share of the current set.
    fn share(&self) -> PathBuf {
        self.share_of(self.dta.status()["set"]["id"].as_str().unwrap())
    }

    /// The one share of a set, wherever it was written.
    fn share_of(&self, set: &str) -> PathBuf {
        let directories = std::fs::read_dir(self.dta.path(".")).unwrap();
        directories
            .filter_map(|directory| std::fs::read_dir(directory.unwrap().path()).ok())
            .flatten()
            .map(|file| file.unwrap().path())
            .find(|path| path.to_string_lossy().contains(set) && path.extension().is_some())
            .unwrap_or_else(|| panic!("no share of set {set}: {}", self.dta.authority_log()))
    }

    #[track_caller]
    pub(crate) fn unlock(&self) {
        let output = self.dta.enter_share(1, &self.share());
        assert_eq!(output.code, 0, "{output:?}\n{}", self.dta.authority_log());
        assert_eq!(self.dta.status()["state"], "unlocked");
        self.dta.wait_for_the_proxy();
    }

    /// The command for a reshare to the existing holder.
    fn reshare(&mut self) -> Command {
        self.attempts += 1;
        let dta = &self.dta;
        let hash = dta.operator("ceremony reshare --hash").ok();
        let text = std::fs::read_to_string(dta.path("plan.toml")).unwrap();
        let succeeds = format!("plan = 1\nsucceeds = \"{}\"\n", hash.trim());
        std::fs::write(
            dta.path("again.toml"),
            text.replacen("plan = 1\n", &succeeds, 1),
        )
        .unwrap();
        let mut command = Command::new(process::dta());
        command.args(["ceremony", "reshare", &dta.arg("again.toml")]);
        command.args(["--out", &dta.arg(&format!("attempt-{}", self.attempts))]);
        command.args(["--socket", &dta.arg("operator.sock"), "--share"]);
        command.arg(self.share()).arg("--holder-key");
        command.arg(dta.holder_key(1));
        command.args(["--passphrase-file", &dta.arg("passphrase")]);
        if let Some(key) = &self.domain {
            command.arg("--holder-key").arg(key);
            command.args(["--passphrase-file", &dta.arg("passphrase")]);
        }
        command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        command
    }

    /// Starts a reshare, and waits until the authority logs `step`.
    fn reshare_until(&mut self, step: &str) -> Child {
        let seen = self.dta.authority_log().len();
        let child = self.reshare().spawn().unwrap();
        let started = Instant::now();
        while !self.dta.authority_log()[seen..].contains(step) {
            assert!(
                started.elapsed() < Duration::from_secs(30),
                "{step}: {}",
                self.dta.authority_log()
            );
            std::thread::sleep(Duration::from_micros(200));
        }
        child
    }

    fn epoch(&self) -> u64 {
        self.dta.status()["set"]["epoch"].as_u64().unwrap()
    }

    /// Checks that the secrets are unchanged, and that each token has only the current set's seal key.
    fn check(&self, what: &str) {
        assert_eq!(self.issue(), self.issued, "{what}");
        let started = Instant::now();
        for hsm in std::iter::once(&self.dta.hsm).chain(&self.second) {
            while seal_key_count(hsm) != 1 {
                assert!(
                    started.elapsed() < Duration::from_secs(60),
                    "{what}: {} on {}\n{}",
                    seal_key_count(hsm),
                    hsm.label(),
                    self.dta.authority_log()
                );
                std::thread::sleep(Duration::from_millis(200));
            }
            let client = HsmClient::connect(&hsm.socket()).unwrap();
            let chain = self.chain();
            let serial = client.token_info().unwrap().serial;
            let mut keys = chain.current().hsm_keys.iter();
            let key = keys.find(|key| key.hsm.as_str() == serial).unwrap();
            assert!(
                client.seal_key_exists(key.key_label.as_str()).unwrap(),
                "{what}"
            );
        }
        assert_eq!(self.dta.status()["owed"], serde_json::Value::Null, "{what}");
        if let Some(key) = &self.domain {
            self.open_a_backup_without_the_hsm(key, what);
        }
    }

    /// Only the current manifest's recovery quorum opens the current state.
    fn open_a_backup_without_the_hsm(&self, key: &Path, what: &str) {
        let backup = self.dta.path("now.backup");
        let _ = std::fs::remove_file(&backup);
        let backup = backup.display().to_string();
        self.dta.operator(&format!("backup --out {backup:?}")).ok();
        let chain = self.chain();
        let domain = &chain.current().domain.as_ref().unwrap().set;
        let share = self.share_of(&domain.set_id().to_string());
        let share = share.display().to_string();
        let key = key.display().to_string();
        let passphrase = self.dta.arg("passphrase");
        let output = self.dta.dta(&format!(
            "ceremony drill --own-copy --domain --backup {backup:?} --json --share {share:?} \
             --holder-key {key:?} --passphrase-file {passphrase:?}"
        ));
        assert_eq!(output.code, 0, "{what}: {output:?}");
        let report: serde_json::Value = serde_json::from_str(&output.stdout).unwrap();
        let keys = report["report"]["keys"].as_array().map(Vec::len);
        assert_eq!(keys, Some(1), "{what}: {output:?}");
    }

    fn hsm(&mut self, which: LostHsm) -> &mut SoftHsm {
        match which {
            LostHsm::InUse => &mut self.dta.hsm,
            LostHsm::Second => self.second.as_mut().unwrap(),
        }
    }

    fn chain(&self) -> ManifestChain {
        use std::io::{BufRead, BufReader, Write};
        let mut stream =
            std::os::unix::net::UnixStream::connect(self.dta.path("operator.sock")).unwrap();
        writeln!(stream, r#"{{"v":1,"id":1,"op":"manifest-chain"}}"#).unwrap();
        let mut line = String::new();
        BufReader::new(stream).read_line(&mut line).unwrap();
        let reply: serde_json::Value = serde_json::from_str(&line).unwrap();
        ManifestChain::from_json(reply["ok"]["chain"].to_string().as_bytes()).unwrap()
    }
}

/// Which HSM is lost.
#[derive(Clone, Copy)]
enum LostHsm {
    InUse,
    Second,
}

/// Numbers that look random, from a seed that is printed.
pub(crate) struct SeededRng(u64);

impl SeededRng {
    pub(crate) fn new() -> Self {
        let seed = std::env::var("DTA_TEST_SEED").ok();
        // The gate throws the same numbers every time. The long run looks for new ones.
        let fresh = || {
            SystemTime::now()
                .duration_since(UNIX_EPOCH)
                .unwrap()
                .as_nanos() as u64
                | 1
        };
        let usual = if is_long_run() {
            fresh()
        } else {
            0x9e37_79b9_7f4a_7c15
        };
        let seed = seed.and_then(|seed| seed.parse().ok()).unwrap_or(usual);
        println!("DTA_TEST_SEED={seed}");
        Self(seed)
    }

    /// The multiplication sets neighbouring seeds far apart.
    pub(crate) fn from_seed(seed: u64) -> Self {
        Self(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1)
    }

    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % bound
    }
}

pub(crate) fn is_long_run() -> bool {
    std::env::var_os("DTA_TEST_LONG").is_some()
}

/// Picks the points to fail at: one from each eighth of `many`, or all of them in long mode.
pub(crate) fn failure_points(many: usize) -> Vec<usize> {
    let many = u64::try_from(many).unwrap();
    let mut rng = SeededRng::new();
    let moment = |part: u64| {
        let from = part * many / 8;
        let to = (part + 1) * many / 8;
        1 + from + rng.below((to - from).max(1))
    };
    let moments: Vec<u64> = match is_long_run() {
        true => (1..=many).collect(),
        false => (0..8).map(moment).collect(),
    };
    moments
        .into_iter()
        .map(|at| usize::try_from(at).unwrap())
        .collect()
}

#[test]
fn killed_at_random_moments_a_reshare_is_not_done_or_done_and_its_set_opens() {
    kill_at_random_moments(|| SingleHolderDta::with_domain("random", &[]));
}

#[test]
fn killed_at_random_moments_a_reshare_with_two_hsms_is_not_done_or_done_on_both() {
    kill_at_random_moments(|| SingleHolderDta::with_two_hsms("random2", &[]));
}

fn kill_at_random_moments(found: impl Fn() -> SingleHolderDta) {
    let mut solo = found();
    let mut kills = KillSchedule::within(Duration::from_millis(500));
    let mut number = 0;
    while let Some(delay) = kills.next() {
        if number > 0 && number % MAX_KILLS_PER_DTA == 0 {
            solo.dta.audit_verify().ok();
            solo = found();
        }
        let before = solo.epoch();
        let mut child = solo.reshare().spawn().unwrap();
        std::thread::sleep(delay);
        solo.restart();
        child.wait().unwrap();
        solo.unlock();
        let epochs = solo.epoch() - before;
        assert!(epochs <= 1, "{epochs} epochs at once");
        kills.record_outcome(epochs == 1);
        number += 1;
        if number % 10 == 0 {
            solo.check(&format!("kill {number}"));
        }
    }
    solo.dta.audit_verify().ok();
}

/// The steps that the authority logs. The test loses the HSM at each.
const STEPS: [&str; 8] = [
    "reshare: the new seal key is noted",
    "reshare: the new seal key is made",
    "reshare: opened",
    "event=\"reshare-consent\"",
    "event=\"reshare-confirmed\"",
    "reshare: committing",
    "reshare: committed",
    "reshare: the token's anchor is at the new epoch",
];

#[test]
fn an_hsm_lost_at_any_step_leaves_the_old_set_or_the_new_one() {
    lose_an_hsm_at_any_step(SingleHolderDta::with_domain("gone", &[]), LostHsm::InUse);
}

#[test]
fn the_second_hsm_lost_at_any_step_leaves_the_old_set_or_the_new_one_on_both() {
    lose_an_hsm_at_any_step(
        SingleHolderDta::with_two_hsms("gone2", &[]),
        LostHsm::Second,
    );
}

fn lose_an_hsm_at_any_step(mut solo: SingleHolderDta, lost: LostHsm) {
    watch_calls(solo.hsm(lost));
    for step in STEPS {
        let mut child = solo.reshare_until(step);
        kill_between_calls(solo.hsm(lost));
        child.wait().unwrap();
        solo.hsm(lost).start_with(process::dta()).unwrap();
        // Both the same process and a restarted one keep working.
        solo.dta.operator("lock").ok();
        solo.unlock();
        solo.restart();
        solo.unlock();
        solo.check(step);
    }
    solo.dta.audit_verify().ok();
}

#[test]
fn killed_at_any_step_a_reshare_with_two_hsms_is_not_done_or_done_on_both() {
    let mut solo = SingleHolderDta::with_two_hsms("steps2", &[]);
    let second = HsmClient::connect(&solo.second.as_ref().unwrap().socket()).unwrap();
    let serial = second.token_info().unwrap().serial;
    // Steps that run on one HSM and then the other are also interrupted in between.
    let later = [
        "reshare: the new seal key is noted",
        "reshare: the new seal key is made",
        "destroyed a seal key",
    ];
    let later = later.map(|step| format!("{step} hsm={serial}"));
    let first = STEPS.iter().map(|step| (*step).to_owned());
    for step in first.chain(later).chain(["reshare: done".to_owned()]) {
        let before = solo.epoch();
        let mut child = solo.reshare_until(&step);
        solo.restart();
        child.wait().unwrap();
        solo.unlock();
        assert!(solo.epoch() - before <= 1, "{step}");
        solo.check(&step);
    }
    solo.dta.audit_verify().ok();
}

#[test]
fn a_commit_that_is_written_and_not_synced_costs_no_seal_key() {
    let disk = FullDisk::new();
    let mut solo = SingleHolderDta::new("unsynced", &disk.authority_environment());
    // The disk recovers, or the process ends before it does and the next one finds what the log has.
    for restarts_unsynced in [false, true] {
        let before = solo.epoch();
        let mut command = solo.reshare();
        disk.fail_syncs();
        let output = CommandOutput::from(command.output().unwrap());
        assert_ne!(output.code, 0, "{output:?}");
        let printed = output
            .stderr
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" ");
        assert!(printed.contains("only a restart will show"), "{printed}");

        // Nobody may be told that the old shares are valid, even once the reshare is no longer open.
        let assert_no_cancel = |dta: &Dta| {
            let refused = dta.sh("dta reshare --cancel").failed(6);
            assert_contains(
                refused.split_whitespace().collect::<Vec<_>>().join(" "),
                "keep both their old and their new shares",
            );
        };
        assert_no_cancel(&solo.dta);
        if restarts_unsynced {
            solo.dta.operator("lock");
            assert_no_cancel(&solo.dta);

            solo.dta.authority.as_mut().unwrap().kill();
            disk.allow_syncs();
            solo.start();
            solo.unlock();
            // Whichever epoch the log recorded, the D-TA opens.
            assert!(solo.epoch() - before <= 1);
        } else {
            disk.allow_syncs();
            CommandOutput::from(solo.reshare().output().unwrap()).ok();
            assert_eq!(solo.epoch(), before + 1, "the first one was not done");
        }
        solo.check("not synced");
    }
    solo.dta.audit_verify().ok();
}

#[test]
fn a_disk_that_is_full_at_any_write_leaves_the_old_set_or_the_new_one() {
    let disk = FullDisk::new();
    let mut solo = SingleHolderDta::with_domain("full", &disk.authority_environment());
    let stride = if is_long_run() { 1 } else { 4 };
    let mut failed = 0;
    let mut limit = 1;
    loop {
        let before = solo.epoch();
        let mut command = solo.reshare();
        disk.fill_at(limit);
        let output = CommandOutput::from(command.output().unwrap());
        disk.make_room();
        solo.restart();
        solo.unlock();
        let after = solo.epoch();
        assert!(after - before <= 1);
        if output.code == 0 {
            assert_eq!(after, before + 1, "{output:?}");
        }
        failed += usize::from(after == before);
        solo.check(&format!("write {limit}"));
        // Far beyond the last write of a reshare nothing fails any more.
        if output.code == 0 && !output.stdout.contains("some steps are incomplete") {
            break;
        }
        limit += stride;
        assert!(limit < 400, "{output:?}");
    }
    println!("{failed} reshares were not done, up to write {limit}");
    assert!(failed > 2, "{failed} failed");
    solo.dta.audit_verify().ok();
}
