//! Backups, and restoring them after the disk is lost.

use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};
use std::time::Duration;

use test_support::kills::{KillSchedule, kill_after};

use crate::ceremonies::init_ceremony::run_in_dir;
use crate::common::arguments::{IntoArguments, to_line};
use crate::common::customer::{TestCustomer, new_identity};
use crate::common::golden::assert_golden;
use crate::common::process::CommandOutput;
use crate::common::pty::assert_plain;
use crate::common::{Dta, copy_directory};

pub(crate) fn backup(dta: &Dta, name: &str) -> CommandOutput {
    dta.operator(&format!("backup --out {:?}", dta.arg(name)))
}

/// The arguments of `dta ceremony restore` into `state`.
pub(crate) fn restore_arguments(dta: &Dta, backup: &str, more: impl IntoArguments) -> Vec<String> {
    let [backup, state, anchor] = [backup, "state", "anchor"].map(|name| dta.path(name));
    let hsm = dta.hsm.config_path();
    let more = to_line(more);
    format!(
        "ceremony restore --backup {backup:?} --state-dir {state:?} --hsm-config {hsm:?} \
         --anchor-dir {anchor:?} {more}"
    )
    .into_arguments()
}

pub(crate) fn restore(dta: &Dta, backup: &str, more: impl IntoArguments) -> CommandOutput {
    dta.dta(&restore_arguments(dta, backup, more))
}

/// Simulates losing the disk. Only the log in `saved` remains.
pub(crate) fn lose_the_disk(dta: &mut Dta) {
    dta.authority.as_mut().unwrap().terminate();
    copy_directory(&dta.path("state/audit"), &dta.path("saved"));
    std::fs::remove_dir_all(dta.path("state")).unwrap();
}

/// Masks times, and sizes that vary between runs.
fn without_sizes(printed: &str) -> String {
    let mut text = String::new();
    for line in printed.lines() {
        let words: Vec<_> = line.split(' ').collect();
        let mask = |(at, word): (usize, &&str)| match words.get(at + 1) {
            _ if word.len() == 20 && word.ends_with('Z') => "TIME".to_owned(),
            // A hash spelled in words can contain the word "good".
            Some(&("bytes" | "good")) if word.parse::<u64>().is_ok() => "#".to_owned(),
            _ => (*word).to_owned(),
        };
        let masked: Vec<_> = words.iter().enumerate().map(mask).collect();
        text.push_str(&masked.join(" "));
        text.push('\n');
    }
    text
}

fn events(dta: &Dta, name: &str) -> Vec<serde_json::Value> {
    let entries = dta.audit_entries().into_iter();
    entries.filter(|entry| entry["event"] == name).collect()
}

#[test]
fn a_backup_is_one_private_file_that_says_what_it_is_and_is_logged() {
    let dta = Dta::unlocked("saver");
    let _acme = TestCustomer::register(&[&dta], "acme");
    let printed = backup(&dta, "one.backup").ok();
    for wanted in [
        "backup of saver",
        dta.authority_id(),
        "2 of 3 holders",
        "1, 0 of them suspended",
        "1 served, 0 retired",
    ] {
        assert!(printed.contains(wanted), "{wanted}: {printed}");
    }
    let mode = std::fs::metadata(dta.path("one.backup"))
        .unwrap()
        .permissions()
        .mode();
    assert_eq!(mode & 0o777, 0o600);
    let printed = backup(&dta, "one.backup").failed(6);
    assert!(printed.contains("exists"), "{printed}");

    let file = dta.arg("one.backup");
    let shown = dta.dta(&format!("backup inspect {file:?}")).ok();
    assert!(shown.contains("acme (active) k1"), "{shown}");
    let shown = dta.dta(&format!("backup inspect {file:?} --json")).ok();
    let shown: serde_json::Value = serde_json::from_str(&shown).unwrap();
    assert_eq!(shown["authority_id"], dta.authority_id());
    assert_eq!(shown["customers"][0]["name"], "acme");
    assert_eq!(shown["customers"][0]["keys"][0]["key"], "k1");
    let logged = events(&dta, "backup-made");
    assert_eq!(logged.len(), 1, "a refused one is not logged");
    assert_eq!(logged[0]["backup"], shown["sha256"]);

    let mut bytes = std::fs::read(&file).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(dta.path("bad.backup"), &bytes).unwrap();
    let printed = dta
        .dta(&format!("backup inspect {:?}", dta.arg("bad.backup")))
        .failed(4);
    assert!(printed.contains("it is damaged"), "{printed}");

    dta.operator("lock").ok();
    backup(&dta, "sealed.backup").failed(3);
    assert!(!dta.path("sealed.backup").exists());
}

mod smoke {
    use super::*;

    #[test]
    fn a_lost_disk_is_restored_with_the_surviving_log() {
        let mut dta = Dta::unlocked("phoenix");
        let acme = TestCustomer::register(&[&dta], "acme");
        let identity = new_identity();
        let before = acme.client_share(&dta, &identity).json()["share"].clone();
        let socket = dta.arg("operator.sock");
        let made = run_in_dir(
            &dta,
            &format!("backup --out one.backup --socket {socket:?}"),
        );
        let mut printed = format!("$ dta backup --out one.backup\n{}\n", made.ok());
        lose_the_disk(&mut dta);

        let audit = dta.arg("saved");
        let hsm = dta.hsm.config_path().display().to_string();
        let words = format!(
            "ceremony restore --backup one.backup --state-dir state --hsm-config {hsm:?} \
             --audit saved --anchor-dir anchor"
        );
        let restored = run_in_dir(&dta, &words).ok();
        assert_plain(&restored);
        let words = words.into_arguments().join(" ").replace(&hsm, "hsm.toml");
        printed.push_str(&format!("$ dta {words}\n{restored}"));
        assert_golden("restore.txt", &without_sizes(&printed));
        let printed = restore(&dta, "one.backup", &format!("--audit {audit:?}")).failed(6);
        assert!(printed.contains("is not empty"), "{printed}");
        dta.start_authority();
        assert_eq!(dta.status()["state"], "sealed");
        dta.unlock(&[1, 3]);
        assert_eq!(acme.client_share(&dta, &identity).json()["share"], before);
        assert_eq!(events(&dta, "restored").len(), 1);
        assert!(!events(&dta, "ceremony-init").is_empty(), "the log goes on");
        let _next = TestCustomer::register(&[&dta], "next");
        dta.authority.as_mut().unwrap().terminate();
        dta.audit_verify().ok();
        dta.start_authority();
        dta.unlock(&[1, 2]);
    }
}

#[test]
fn changes_after_the_backup_are_named_and_given_up_only_when_told() {
    let mut dta = Dta::unlocked("later");
    let acme = TestCustomer::register(&[&dta], "acme");
    backup(&dta, "one.backup").ok();
    let later = TestCustomer::register(&[&dta], "latecomer");
    lose_the_disk(&mut dta);
    let audit = dta.arg("saved");
    let printed = restore(&dta, "one.backup", &format!("--audit {audit:?}")).failed(6);
    for wanted in [
        "customer-added latecomer",
        "master-key-created latecomer k1",
        "--accept-older",
        "removed: ",
    ] {
        assert!(printed.contains(wanted), "{wanted}: {printed}");
    }
    assert!(!dta.path("state").exists(), "nothing is left");
    let accepted = format!("--audit {audit:?} --accept-older");
    let printed = restore(&dta, "one.backup", &accepted).ok();
    assert!(printed.contains("customer-added latecomer"), "{printed}");
    dta.start_authority();
    dta.unlock(&[1, 2]);
    assert_eq!(acme.client_share(&dta, &new_identity()).status, 200);
    let answer = later.client_share(&dta, &new_identity());
    assert_eq!(answer.json()["type"], "/problems/unknown-key");
    let restored = &events(&dta, "restored")[0];
    assert_eq!(
        (&restored["generation"], &restored["lost"]),
        (&1.into(), &2.into())
    );
}

#[test]
fn a_lost_log_is_begun_anew_and_its_first_entry_commits_to_the_lost_one() {
    let mut dta = Dta::unlocked("ashes");
    let acme = TestCustomer::register(&[&dta], "acme");
    backup(&dta, "one.backup").ok();
    acme.client_share(&dta, &new_identity());
    lose_the_disk(&mut dta);
    let anchored = std::fs::read_dir(dta.path("anchor")).unwrap().next();
    let anchored = std::fs::read_to_string(anchored.unwrap().unwrap().path()).unwrap();
    let printed = restore(&dta, "one.backup", "--log-is-lost").ok();
    assert!(printed.contains("started a new audit log"), "{printed}");
    dta.start_authority();
    // The operators have told the holders that the log they were shown is lost.
    for number in [1, 2] {
        let key = dta.holder_key(number).display().to_string();
        let forget = ["holder", "forget-log", "--authority"];
        let id = dta.authority_id();
        dta.dta(&[&forget[..], &[id, "--holder-key", &key]].concat())
            .ok();
    }
    dta.unlock(&[1, 2]);
    assert_eq!(acme.client_share(&dta, &new_identity()).status, 200);
    let entries = dta.audit_entries();
    assert_eq!(entries[0]["event"], "restored");
    let powers = crate::auditing::audit_report::reported_powers(&dta, "out/authority.vkey");
    assert_eq!(powers["holders"]["people"][0], dta.holder(1), "{powers}");
    assert_eq!(powers["holders"]["changes"][0]["index"], 0, "{powers}");
    assert_eq!(powers["approvers"]["recorded"], false, "{powers}");
    assert_eq!(
        entries[0]["before"], anchored,
        "the anchor's, not the backup's"
    );
    dta.authority.as_mut().unwrap().terminate();
    dta.audit_verify().ok();
    dta.start_authority();
    dta.unlock(&[1, 2]);
}

#[test]
fn without_log_or_word_of_it_or_with_anothers_nothing_is_restored() {
    let mut dta = Dta::unlocked("strict");
    backup(&dta, "one.backup").ok();
    lose_the_disk(&mut dta);
    restore(&dta, "one.backup", "").failed(2);
    let other = Dta::unlocked("other");
    let audit = other.arg("state/audit");
    let printed = restore(&dta, "one.backup", &format!("--audit {audit:?}")).failed(6);
    assert!(printed.contains("in use"), "{printed}");
    copy_directory(&other.path("state/audit"), &dta.path("foreign"));
    let audit = dta.arg("foreign");
    let printed = restore(&dta, "one.backup", &format!("--audit {audit:?}")).failed(4);
    assert!(
        printed.contains("the audit log does not verify"),
        "{printed}"
    );
    let hsm = other.hsm.config_path().display().to_string();
    let (name, value) = other.hsm.environment();
    let mut arguments = restore_arguments(&dta, "one.backup", "--log-is-lost");
    let at = arguments.iter().position(|word| word == "--hsm-config");
    arguments[at.unwrap() + 1] = hsm;
    let pair = (name.to_str().unwrap(), value.to_str().unwrap());
    let printed = crate::common::process::run(&arguments, &[pair]).failed(4);
    assert!(
        printed.contains("is not listed in the backup's manifest"),
        "{printed}"
    );
    assert!(!dta.path("state").exists());
}

#[test]
fn a_restore_killed_at_any_moment_leaves_no_d_ta_or_a_whole_one() {
    let mut dta = Dta::initialise("slain", 1, 1);
    dta.start();
    dta.unlock(&[1]);
    let acme = TestCustomer::register(&[&dta], "acme");
    backup(&dta, "one.backup").ok();
    lose_the_disk(&mut dta);
    let audit = dta.arg("saved");
    let arguments = restore_arguments(&dta, "one.backup", &format!("--audit {audit:?}"));
    let mut kills = KillSchedule::within(Duration::from_millis(400));
    while let Some(delay) = kills.next() {
        let (name, value) = dta.hsm.environment();
        let mut child = Command::new(crate::common::process::dta())
            .args(&arguments)
            .env(name, value)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .stdin(Stdio::null())
            .spawn()
            .unwrap();
        kill_after(&mut child, delay);
        let restored = dta.path("state/state.db").exists();
        if restored {
            let found = state::StateDir::open(&dta.path("state")).unwrap();
            assert_eq!(found.generation().unwrap(), 1, "after {delay:?}");
            let last = dta.audit_entries().pop().unwrap();
            assert_eq!(last["event"], "restored", "after {delay:?}");
        }
        kills.record_outcome(restored);
        let _ = std::fs::remove_dir_all(dta.path("state"));
    }
    dta.dta(&arguments).ok();
    dta.start_authority();
    dta.unlock(&[1]);
    assert_eq!(acme.client_share(&dta, &new_identity()).status, 200);
    dta.authority.as_mut().unwrap().terminate();
    dta.audit_verify().ok();
}
