//! The backup after a change, and its off-site copy, add only what is new.

use super::off_site::{assert_copied, copying_dta};
use super::*;

const FOLDER: &str = "var/backups/dta/east";
const COPY: &str = "../away/east";
const ADD_CUSTOMER: &str =
    "dta request new-key --out acme.key >/dev/null; dta customer add acme --key acme.pub";
const UNCOPIED_CHANGE: &str =
    "mv etc/dta/east/backup.toml .; dta request new-key --out acme.key >/dev/null
    dta customer add acme --key acme.pub; mv backup.toml etc/dta/east";

/// A journal that was copied anew is another file.
fn journal_inode(east: &DeployedMachine, folder: &str) -> u64 {
    let journal = east.root.join(folder).join("log/journal");
    journal.metadata().unwrap().ino()
}

fn stamp(east: &DeployedMachine, name: &str) -> Value {
    json(east.sh(&format!("cat {FOLDER}/{name}")))
}

/// Does what the package's unit does.
fn copy_as_the_unit(east: &DeployedMachine) {
    east.sh("dta backup copy-folder --root . --out began-with")
        .ok();
    east.end_copy();
}

#[test]
fn a_change_extends_the_folders_log_without_a_link_or_a_sleep() {
    let world = TestDeployment::new();
    let east = world.dta("east");
    let full = stamp(&east, "last-backup");
    let inode = journal_inode(&east, FOLDER);

    east.sh(ADD_CUSTOMER).ok();
    let trace = east.sh(r#"for verb in suspend resume suspend; do
             strace -f -qq -A -o trace -e trace=/link,/nanosleep "$0" customer $verb acme >&2
           done; cat trace"#);
    let trace = trace.ok();
    let is_wasted =
        |call: &&str| call.contains("sleep") || call.contains(" link") && call.contains("/log");
    assert_eq!(trace.lines().find(is_wasted), None);
    assert_eq!(journal_inode(&east, FOLDER), inode);
    assert_eq!(stamp(&east, "last-backup")["base"], full["backup"]);

    let shown = east.sh(&format!(
        "dta restore {FOLDER} --check; dta audit show --log {FOLDER}/log"
    ));
    assert_eq!(shown.ok().matches("customer-suspended").count(), 2);

    // Only the full backup reads the old entries again.
    east.sh("printf X | dd of=var/lib/dta/east/audit/journal bs=1 seek=200 conv=notrunc; dta customer resume acme")
        .ok();
    assert_output_contains(east.sh("dta backup").failed(6), "but the audit log is not");
    east.sh(&format!("dta restore {FOLDER} --check")).ok();
}

#[test]
fn a_change_makes_a_full_backup_if_the_nightly_one_has_stopped() {
    let world = TestDeployment::new();
    let east = world.dta("east");
    east.sh(&format!(
        "sed -i s/nightly-2/nightly-1/ {FOLDER}/last-backup; {ADD_CUSTOMER}"
    ))
    .ok();

    assert_eq!(stamp(&east, "last-backup")["base"], Value::Null);
    assert_eq!(east.upkeep()[0], "ok");
}

#[test]
fn a_change_that_is_killed_while_it_extends_the_log_leaves_a_log_that_verifies() {
    let world = TestDeployment::new();
    let east = world.dta("east");
    east.sh(ADD_CUSTOMER).ok();
    let verify = format!("dta audit verify --log {FOLDER}/log --vkey {FOLDER}/authority.vkey");
    let inode = journal_inode(&east, FOLDER);

    for call in ["pwrite64", "/rename"] {
        let mut kills = 0;
        loop {
            let script = format!(
                r#"strace -o /dev/null -e inject={call}:signal=KILL:when={} "$0" customer rotate acme || exit $?"#,
                kills + 1
            );
            if east.sh(&script).code == 0 {
                break;
            }
            kills += 1;
            assert!(kills < 30, "{call}");
            east.sh(&verify).ok();
        }
        assert!(kills > 0, "{call}");
    }

    east.sh(&format!("dta restore {FOLDER} --check")).ok();
    assert_eq!(journal_inode(&east, FOLDER), inode);
}

#[test]
fn a_change_that_undoes_one_with_an_unfinished_backup_is_backed_up() {
    let world = TestDeployment::new();
    let east = world.dta("east");
    east.sh(ADD_CUSTOMER).ok();

    // The suspension's backup stops after the state, and before the log and the stamp.
    east.sh(&format!(
        "cp -a {FOLDER} before; dta customer suspend acme
         rm -r {FOLDER}/log; cp -a before/log before/last-backup {FOLDER}"
    ))
    .ok();
    let check = format!("dta restore {FOLDER} --check");
    assert_output_contains(east.sh(&check).failed(4), "does not verify");

    east.sh(&format!("dta customer resume acme; {check}")).ok();
}

#[test]
fn the_doctor_reports_a_full_backup_that_has_stopped_before_the_log() {
    let world = TestDeployment::new();
    let east = world.dta("east");
    assert_eq!(east.upkeep()[0], "ok");

    let blocked = east.sh(&format!("touch {FOLDER}/log.new; dta backup"));
    assert_output_contains(blocked.failed(1), "log.new");
    assert_output_contains(
        east.findings("backup"),
        "warn: the last backup is incomplete",
    );

    let under_way = fs::File::open(east.root.join(FOLDER)).unwrap();
    under_way.lock().unwrap();
    assert_eq!(east.upkeep()[0], "ok");
    drop(under_way);

    east.sh(&format!("rm {FOLDER}/log.new; dta backup")).ok();
    assert_eq!(east.upkeep()[0], "ok");
}

#[test]
fn a_copy_that_is_killed_at_any_rename_can_be_restored_with_its_log() {
    let world = TestDeployment::new();
    let east = copying_dta(&world);
    east.sh(&format!("{UNCOPIED_CHANGE}; cp -a {COPY} before"))
        .ok();

    // Without a destination, the copy is incremental.
    for destination in ["", "--to ../away"] {
        let mut kills = 0;
        loop {
            let script = format!(
                r#"rm -r {COPY}; cp -a before {COPY}
                   strace -f -o /dev/null -e inject=/rename:signal=KILL:when={} "$0" backup copy-folder --root . {destination} || exit $?"#,
                kills + 1
            );
            if east.sh(&script).code == 0 {
                break;
            }
            kills += 1;
            assert!(kills < 30, "{destination}");
            east.sh(&format!("dta restore {COPY} --check")).ok();
        }
        assert!(kills > 0, "{destination}");
    }
}

#[test]
fn the_copy_after_a_change_reads_only_what_is_new_and_any_other_copy_reads_everything() {
    let world = TestDeployment::new();
    let east = copying_dta(&world);
    let inode = journal_inode(&east, COPY);
    let check = format!("dta restore {COPY} --check");

    east.sh(UNCOPIED_CHANGE).ok();
    copy_as_the_unit(&east);
    assert_eq!(stamp(&east, "last-copy")["incremental"], true);
    assert_eq!(journal_inode(&east, COPY), inode);
    east.sh(&format!("diff -r -x last-copy {FOLDER} {COPY}; {check}"))
        .ok();
    assert_copied(&east);

    let damage = format!("printf X | dd of={COPY}/log/journal bs=1 seek=200 conv=notrunc");
    east.sh(&format!("{damage}; dta customer suspend acme"))
        .ok();
    copy_as_the_unit(&east);
    assert_output_contains(east.sh(&check).failed(4), "does not verify");
    copy_as_the_unit(&east);
    assert_copied(&east);

    east.sh(&format!(
        "{damage}; dta backup; dta customer resume acme; {damage}; dta backup"
    ))
    .ok();
    assert_copied(&east);

    // A power cut has left other bytes than were appended.
    east.sh(&format!(
        "head -c 50 /dev/zero >>{COPY}/log/journal; dta customer suspend acme"
    ))
    .ok();
    copy_as_the_unit(&east);
    assert_copied(&east);
}

#[test]
fn an_increment_is_added_only_to_the_recorded_copy_of_its_full_backup() {
    let world = TestDeployment::new();
    let east = copying_dta(&world);
    let assert_full_copy = || {
        copy_as_the_unit(&east);
        assert_eq!(stamp(&east, "last-copy")["incremental"], Value::Null);
    };

    // Another disk of a rotation is mounted, which has an earlier copy.
    east.sh(&format!(
        "cp -a {COPY} earlier; dta backup; rm -r {COPY}; cp -a earlier {COPY}; {UNCOPIED_CHANGE}"
    ))
    .ok();
    assert_full_copy();

    // The last full backup has not been copied.
    east.sh("mv etc/dta/east/backup.toml .; dta backup; mv backup.toml etc/dta/east; dta customer suspend acme").ok();
    assert_full_copy();

    let linked = east.sh(&format!(
        "mv {COPY}/log/journal .; ln -s $PWD/journal {COPY}/log; dta customer resume acme
         dta backup copy-folder --root ."
    ));
    assert_output_contains(linked.failed(4), "journal is a link");
}
