//! A file in a backup folder never changes, so a backup or a copy that is cut short harms nothing.

use super::off_site::{assert_copied, copying_dta};
use super::*;

const FOLDER: &str = "var/backups/dta/east";
const COPY: &str = "../away/east";
const ADD_CUSTOMER: &str =
    "dta request new-key --out acme.key >/dev/null; dta customer add acme --key acme.pub";

/// Kills `command` at the first such system call, then at the second, and so on. Runs `after` after each kill.
fn kill_at_each(east: &DeployedMachine, call: &str, before: &str, command: &str, after: &str) {
    for kills in 0..40 {
        let script = format!(
            r#"{before}; strace -f -o /dev/null -e inject={call}:signal=KILL:when={} "$0" {command} || exit $?"#,
            kills + 1
        );
        if east.sh(&script).code == 0 {
            return assert!(kills > 0, "{call}");
        }
        east.sh(after).ok();
    }
    panic!("{command} never ends");
}

#[test]
fn a_change_only_adds_files_even_if_it_is_killed_and_an_auditor_gets_the_whole_log() {
    let world = TestDeployment::new();
    let east = world.dta("east");
    east.sh(ADD_CUSTOMER).ok();

    let check =
        format!("sha256sum --quiet --check before; dta restore {FOLDER} --check --without-hsm");
    let before =
        format!("find {FOLDER} -type f ! -name 'last-*' ! -name '.*' | xargs sha256sum >before");
    kill_at_each(&east, "/rename", &before, "backup", &check);

    east.sh("dta customer suspend acme").ok();
    let unpack = format!("dta audit archive --log {FOLDER} --out unpacked");
    let shown = east.sh(&format!(
        "{check}; {unpack}; dta audit verify --log unpacked/log --vkey etc/dta/east/authority.vkey
         dta audit show --log unpacked/log"
    ));
    assert_output_contains(shown.ok(), "customer-suspended");
    assert_output_contains(east.sh(&unpack).failed(6), "already exists");
    assert_output_contains(
        east.sh(&format!("{unpack} --remove")).failed(2),
        "only unpacked",
    );
}

#[test]
fn a_change_is_backed_up_and_reported_if_the_log_cannot_be() {
    let world = TestDeployment::new();
    let east = world.dta("east");
    east.sh(ADD_CUSTOMER).ok();

    let hidden = format!("mv {FOLDER}/pieces .; touch {FOLDER}/pieces; dta customer suspend acme");
    assert_output_contains(east.sh(&hidden).stderr, "the last change is not backed up");
    east.sh(&format!("rm {FOLDER}/pieces; mv pieces {FOLDER}"))
        .ok();
    let check = format!("dta restore {FOLDER} --check");
    assert_output_contains(east.sh(&check).failed(4), "does not verify");

    // The state digest is that of the last complete backup again, but a restore would take the suspension.
    east.sh(&format!("dta customer resume acme; {check}")).ok();
    assert_eq!(east.upkeep()[0], "ok");

    east.sh(&format!("touch {FOLDER}/nightly-2999-01-01T000000.backup"))
        .ok();
    assert_output_contains(
        east.findings("backup"),
        "warn: the last backup is incomplete",
    );
    let under_way = fs::File::open(east.root.join(FOLDER)).unwrap();
    under_way.lock().unwrap();
    assert_eq!(east.upkeep()[0], "ok");
}

#[test]
fn a_copy_needs_no_rename_and_no_deletion_and_can_be_restored_wherever_it_is_killed() {
    let world = TestDeployment::new();
    let east = copying_dta(&world);
    east.sh(&format!(
        "cp -a {COPY} before; mv etc/dta/east/backup.toml .
                      {ADD_CUSTOMER}; mv backup.toml etc/dta/east"
    ))
    .ok();

    let reset = format!("rm -r {COPY}; cp -a before {COPY}");
    let check = format!("dta restore {COPY} --check --without-hsm");
    kill_at_each(
        &east,
        "fdatasync",
        &reset,
        "backup copy-folder --root .",
        &check,
    );

    east.sh(&format!(
        r#"{reset}; strace -f -o /dev/null -e inject=/rename,/unlink,/^link:error=EPERM "$0" backup copy-folder --root .
           dta backup"#
    ))
    .ok();
    assert_copied(&east);
}
