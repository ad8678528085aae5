//! Interrupts a restore by losing the HSM at any call, or filling the disk at any write. It leaves a complete D-TA or
//! none. Its inputs are unchanged, and it can be repeated.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use test_support::full_disk::{FullDisk, NEVER};

use crate::common::Dta;
use crate::common::customer::{TestCustomer, new_identity};
use crate::common::faulty_hsm::{FaultyHsm, InjectedHsmFault};
use crate::common::process::CommandOutput;
use crate::reshares::reshare_faults::{failure_points, is_long_run};
use crate::storage::backup::{backup, lose_the_disk, restore_arguments};

/// A D-TA of one holder whose disk is lost.
struct RestoreFixture {
    dta: Dta,
    hsm: FaultyHsm,
    customer: TestCustomer,
    identity: String,
    issued: serde_json::Value,
    arguments: Vec<String>,
    /// Every file that a restore reads and never changes.
    sources: BTreeMap<PathBuf, Vec<u8>>,
}

impl RestoreFixture {
    fn new(name: &str, log_survives: bool) -> Self {
        let mut dta = Dta::initialise(name, 1, 1);
        dta.start();
        dta.unlock(&[1]);
        let customer = TestCustomer::register(&[&dta], "acme");
        let identity = new_identity();
        let issued = customer.client_share(&dta, &identity).json()["share"].clone();
        backup(&dta, "one.backup").ok();
        lose_the_disk(&mut dta);
        let saved = dta.arg("saved");
        let log: &[&str] = match log_survives {
            true => &["--audit", &saved],
            false => &["--log-is-lost"],
        };
        Self {
            hsm: FaultyHsm::in_front_of(&dta.hsm),
            arguments: restore_arguments(&dta, "one.backup", log),
            sources: sources(&dta),
            customer,
            identity,
            issued,
            dta,
        }
    }

    fn restore(&self, fault: InjectedHsmFault, environment: &[(&str, &str)]) -> CommandOutput {
        self.hsm.run(fault, &self.arguments, environment)
    }

    /// Checks the state after an interrupted restore, and returns whether it completed. If not, repeats it.
    fn aftermath(&self, output: &CommandOutput, what: &str) -> bool {
        let now = sources(&self.dta);
        let changed = now
            .iter()
            .filter(|(path, bytes)| self.sources.get(*path) != Some(*bytes));
        let changed: Vec<_> = changed.map(|(path, _)| path).collect();
        assert!(
            changed.is_empty(),
            "{what}: {changed:?} changed: {output:?}"
        );
        assert_eq!(now.len(), self.sources.len(), "{what}: {output:?}");
        let done = output.code == 0;
        if !done {
            assert!(output.stderr.contains("error: "), "{what}: {output:?}");
            assert!(output.stderr.contains("try: "), "{what}: {output:?}");
            assert!(!output.stderr.contains("left: "), "{what}: {output:?}");
            assert!(!self.dta.path("state").exists(), "{what}: {output:?}");
            self.restore(InjectedHsmFault::None, &[]).ok();
        }
        let state = state::StateDir::open(&self.dta.path("state")).unwrap();
        assert_eq!(state.generation().unwrap(), 1, "{what}");
        drop(state);
        let last = self.dta.audit_entries().pop().unwrap();
        assert_eq!(last["event"], "restored", "{what}");
        self.dta.audit_verify().ok();
        done
    }

    fn remove(&self) {
        std::fs::remove_dir_all(self.dta.path("state")).unwrap();
    }

    /// The last restored D-TA issues the same shares as the lost one.
    fn opens(mut self) {
        self.dta.start_authority();
        let key = self.dta.holder_key(1).display().to_string();
        let forgotten = self.dta.dta(&format!(
            "holder forget-log --authority {:?} --holder-key {key:?}",
            self.dta.authority_id()
        ));
        assert!([0, 4].contains(&forgotten.code), "{forgotten:?}");
        self.dta.unlock(&[1]);
        let answer = self.customer.client_share(&self.dta, &self.identity);
        assert_eq!(answer.json()["share"], self.issued);
    }
}

fn sources(dta: &Dta) -> BTreeMap<PathBuf, Vec<u8>> {
    fn read(path: &Path, files: &mut BTreeMap<PathBuf, Vec<u8>>) {
        match std::fs::read_dir(path) {
            Ok(entries) => entries.for_each(|entry| read(&entry.unwrap().path(), files)),
            Err(_) => drop(files.insert(path.to_owned(), std::fs::read(path).unwrap())),
        }
    }
    let mut files = BTreeMap::new();
    let token = dta.hsm.token_directory();
    for path in [
        dta.path("saved"),
        dta.path("anchor"),
        dta.path("one.backup"),
        token,
    ] {
        read(&path, &mut files);
    }
    // Compare the token's objects, ignoring the files that SoftHSM2 updates at each login.
    let noted = ["generation", "token.object", "token.lock"];
    files.retain(|path, _| !noted.iter().any(|name| path.ends_with(name)));
    files
}

fn lose_the_hsm_at_any_call(lost: RestoreFixture) {
    lost.restore(InjectedHsmFault::None, &[]).ok();
    let calls = lost.hsm.calls();
    assert!(calls > 20, "{calls} calls were seen");
    let mut done = 0;
    let moments = failure_points(calls);
    for at in &moments {
        lost.remove();
        let output = lost.restore(InjectedHsmFault::LostAt(*at), &[]);
        done += usize::from(lost.aftermath(&output, &format!("call {at} of {calls}")));
    }
    println!(
        "{calls} calls: {} times lost, {done} times done all the same",
        moments.len()
    );
    assert!(done < moments.len());
    lost.opens();
}

#[test]
fn the_hsm_lost_at_any_call_of_a_restore_leaves_no_d_ta_or_a_whole_one() {
    lose_the_hsm_at_any_call(RestoreFixture::new("bereft", true));
}

#[test]
fn the_hsm_lost_at_any_call_of_a_restore_without_the_log_leaves_no_d_ta_or_a_whole_one() {
    lose_the_hsm_at_any_call(RestoreFixture::new("logless", false));
}

fn fill_the_disk_at_any_write(lost: RestoreFixture) {
    let disk = FullDisk::new();
    let state = lost.dta.arg("state");
    let full = |at: usize| {
        disk.fill_at(at);
        lost.restore(InjectedHsmFault::None, &disk.environment(&state))
    };

    full(NEVER).ok();
    let writes = disk.writes();
    assert!(writes > 10, "{writes} writes were seen");
    let mut done = 0;
    // Most of the writes only fill the log's reserve space, and are all alike.
    let last = if is_long_run() {
        writes
    } else {
        writes.min(45)
    };
    let moments: Vec<_> = failure_points(last)
        .into_iter()
        .map(|at| writes - last + at)
        .collect();
    for at in &moments {
        lost.remove();
        let output = full(*at);
        done += usize::from(lost.aftermath(&output, &format!("write {at} of {writes}")));
    }
    println!(
        "{writes} writes: {} times full, {done} times done all the same",
        moments.len()
    );
    assert!(done < moments.len());
    lost.opens();
}

#[test]
fn a_disk_full_at_any_write_of_a_restore_leaves_no_d_ta_or_a_whole_one() {
    fill_the_disk_at_any_write(RestoreFixture::new("bursting", true));
}

#[test]
fn a_disk_full_at_any_write_of_a_restore_without_the_log_leaves_no_d_ta_or_a_whole_one() {
    fill_the_disk_at_any_write(RestoreFixture::new("logfull", false));
}
