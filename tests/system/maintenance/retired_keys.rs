//! A seal key is destroyed only when the state that does without it is off-site.

use holder::key_fingerprint::ClaimedKeyOwner;
use operator_protocol::armour::ArmourKind;
use operator_protocol::change::ManifestChangeRequest;
use operator_protocol::holder::HolderPublicKeys;

use super::*;
use crate::common::pty::{Pty, PtyOptions};

const WAIVER: &str = "--without-off-site-backup";
const FOLDER: &str = "var/backups/dta/east";
/// The exit code of a reshare that waits for people.
const UNANSWERED: i32 = 6;

/// A D-TA whose program copies to `../copy`. That program fails while `../broken-at` matches the D-TA's status.
fn copying_dta(world: &TestDeployment) -> DeployedMachine {
    let east = world.dta("east");
    let program = format!(
        "#!/bin/sh\ncd {:?}\n! {:?} status --root . --json | grep -qFf ../broken-at || exit 1\n\
         rm -rf ../copy; cp -r \"$1\" ../copy\n",
        east.root,
        dta()
    );
    fs::write(east.root.join("etc/dta/east/copy-backup"), program).unwrap();
    east.sh("chmod +x etc/dta/east/copy-backup; : >../broken-at; dta holder new heir --passphrase-file ../pass; dta backup")
        .ok();
    east
}

fn break_copy_at(east: &DeployedMachine, epoch: u32) {
    east.sh(&format!("echo '\"epoch\":{epoch},' >../broken-at"))
        .ok();
}

/// Replaces the only holder with `heir`.
fn reshare(east: &DeployedMachine) -> CommandOutput {
    let public = fs::read(east.root.join("heir.holder.pub")).unwrap();
    let [heir, _] = ClaimedKeyOwner::roles_of(&HolderPublicKeys::parse(&public).unwrap());
    east.sh(&format!(
        "dta reshare --root . --yes --remove east --add heir.holder.pub --share ../east-shares/*.share {} \
           --holder-key heir.holder --passphrase-file ../pass --fingerprint \"heir={}\"",
        east.holder(),
        heir.fingerprint()
    ))
}

fn status(east: &DeployedMachine) -> Value {
    json(east.sh("dta status --json || true"))
}

#[track_caller]
fn assert_epoch_and_old_keys(east: &DeployedMachine, epoch: u32, old_keys: usize) {
    let status = status(east);
    let owed = status["owed"].as_array().map_or(0, Vec::len);
    assert_eq!(
        (&status["set"]["epoch"], owed),
        (&epoch.into(), old_keys),
        "{status}"
    );
}

fn restart(east: &mut DeployedMachine) {
    east.servers.clear();
    east.start();
    east.sh("dta unlock --share east-reshare-2/*.share --holder-key heir.holder --passphrase-file ../pass")
        .ok();
}

/// Loses the machine, and returns an empty one with the HSM, and the command that restores the off-site copy there.
fn lose(world: &TestDeployment, east: DeployedMachine) -> (DeployedMachine, String) {
    east.lose();
    let (machine, restore) = restoring::replacement(world, "east2", "east");
    (machine, restore.replace("../east-kept/folder", "../copy"))
}

#[test]
fn the_old_key_is_destroyed_after_the_new_backup_is_off_site() {
    let world = TestDeployment::new();
    let east = copying_dta(&world);

    assert_output_contains(reshare(&east).ok(), "the old shares no longer work");
    assert_epoch_and_old_keys(&east, 2, 0);

    // The copy has the reshare, and was made while the old key still existed.
    let copied = east.sh("dta audit show --log ../copy/log").ok();
    assert!(
        copied.contains("reshared") && !copied.contains("seal-key-destroyed"),
        "{copied}"
    );
}

#[test]
fn a_failing_copy_stops_the_commit() {
    let world = TestDeployment::new();
    let east = copying_dta(&world);

    break_copy_at(&east, 1);
    let refused = reshare(&east).failed(1);
    assert_output_contains(&refused, "nothing was committed");
    assert_output_contains(&refused, WAIVER);
    assert_epoch_and_old_keys(&east, 1, 0);

    // The answers still count.
    east.sh(": >../broken-at; dta reshare --root . --yes").ok();
    assert_epoch_and_old_keys(&east, 2, 0);
}

#[test]
fn a_copy_by_hand_must_be_current_and_fresh() {
    let world = TestDeployment::new();
    let east = world.dta("east");
    east.sh("dta holder new heir --passphrase-file ../pass; dta backup copied --root .")
        .ok();
    let commit = "dta reshare --root . --yes";

    east.sh(&format!("touch -d '20 minutes ago' {FOLDER}/last-copy"))
        .ok();
    assert_output_contains(reshare(&east).failed(6), "the last copy is too old");

    east.sh("dta backup copied --root .; dta request new-key --out acme.key; dta customer add acme --key acme.pub")
        .ok();
    assert_output_contains(
        east.sh(commit).failed(6),
        "does not include the latest change",
    );

    east.sh("dta backup copied --root .").ok();
    assert_output_contains(east.sh(commit).failed(6), "the reshare is committed");
    assert_epoch_and_old_keys(&east, 2, 1);
    east.sh("dta backup copied --root .").ok();
    assert_epoch_and_old_keys(&east, 2, 0);
}

#[test]
fn the_old_key_outlives_a_failed_copy_and_a_restart_until_the_next_good_copy() {
    let world = TestDeployment::new();
    let mut east = copying_dta(&world);

    break_copy_at(&east, 2);
    let failed = reshare(&east).failed(1);
    assert_output_contains(&failed, "the old seal key is pending destruction");
    assert_output_contains(&failed, "keep both their old and their new shares");

    // A folder without its stamp proves nothing either.
    east.sh(&format!("rm {FOLDER}/last-copy")).ok();
    restart(&mut east);
    assert_epoch_and_old_keys(&east, 2, 1);
    assert_eq!(
        status(&east)["degraded"][0]["condition"],
        "seal-key-awaits-backup"
    );
    assert_output_contains(
        east.sh("dta reshare --root . --cancel").failed(6),
        "already committed",
    );

    east.sh(": >../broken-at; dta backup").ok();
    assert_epoch_and_old_keys(&east, 2, 0);
    assert!(status(&east)["degraded"].is_null());
    assert_output_contains(
        east.sh("dta reshare --root .").ok(),
        "the old shares no longer work",
    );
}

#[test]
fn the_earlier_copy_is_restored_by_a_logged_decision_while_its_key_is_kept() {
    let world = TestDeployment::new();
    let east = copying_dta(&world);
    break_copy_at(&east, 2);
    reshare(&east).failed(1);

    let (mut east, restore) = lose(&world, east);
    assert_output_contains(
        east.sh(&restore).failed(4),
        "pass `--accept-older`, which undoes the reshare",
    );

    let restore = format!("{restore} --accept-older");
    let undone = east.sh(&restore).failed(WAITING);
    assert_output_contains(undone, "the reshare to epoch 2 is undone");
    east.start();
    east.sh(&format!("rm -f ../east.holder.seen*; {restore}"))
        .ok();
    assert_epoch_and_old_keys(&east, 1, 0);

    // The undone reshare's key would open the lost disk for ever.
    let log = "--log var/lib/dta/east/audit";
    assert_output_contains(
        east.sh(&format!("dta audit show {log}")).ok(),
        "uncommitted",
    );
    let report = east.sh(&format!(
        "dta audit report {log} --vkey etc/dta/east/authority.vkey >/dev/null; cat audit-report-*.html"
    ));
    assert_output_contains(report.stdout, "which undid the reshare to epoch 2");
}

#[test]
fn a_continued_log_records_the_approvers_again_after_an_undone_reshare() {
    let world = TestDeployment::new();
    let mut east = copying_dta(&world);
    break_copy_at(&east, 2);
    reshare(&east).failed(1);
    east.servers.clear();

    // The backups on this machine are lost, but its log is not.
    let undone = east.sh(&format!(
        "rm -r {FOLDER}/*; dta restore ../copy --root . --replace --accept-older --yes"
    ));
    assert_output_contains(undone.failed(WAITING), "the reshare to epoch 2 is undone");
    let restored =
        json(east.sh("dta audit show --log var/lib/dta/east/audit --json | grep undone_epoch"));
    assert_ne!(restored["index"], 0, "{restored}");
    assert_eq!(restored["powers"]["approvers"]["m"], 0, "{restored}");
}

#[test]
fn no_flag_restores_the_earlier_copy_after_a_success() {
    let world = TestDeployment::new();
    let east = copying_dta(&world);
    east.sh("cp -r ../copy ../earlier").ok();
    reshare(&east).ok();
    east.sh("rm -r ../copy; mv ../earlier ../copy").ok();

    let (east, restore) = lose(&world, east);
    let refused = east.sh(&format!("{restore} --accept-older")).failed(4);
    assert_output_contains(refused, "its seal key has been destroyed");
}

#[test]
fn the_waiver_destroys_the_key_at_once_before_or_after_the_commit() {
    for broken_epoch in [1, 2] {
        let world = TestDeployment::new();
        let east = copying_dta(&world);
        break_copy_at(&east, broken_epoch);
        reshare(&east).failed(1);

        let done = east
            .sh(&format!("dta reshare --root . --yes {WAIVER}"))
            .ok();
        assert_output_contains(done, "losing its disk can destroy every master secret");
        assert_epoch_and_old_keys(&east, 2, 0);
    }
}

#[test]
fn no_waiver_of_an_earlier_attempt_or_another_change_destroys_the_key() {
    let world = TestDeployment::new();
    let mut east = copying_dta(&world);
    let waiver = east
        .root
        .join("var/lib/dta/east")
        .join(authority::WAIVER_FILE);
    break_copy_at(&east, 1);
    reshare(&east).failed(1);

    // A commit that fails after it has stored its waiver leaves this file.
    let request = fs::read(east.root.join("east-reshare-2-request.txt")).unwrap();
    let request = ManifestChangeRequest::from_armour(ArmourKind::ReshareRequest, &request).unwrap();
    write_private(
        &waiver,
        &request.proposal.proposal.manifest.hash().to_string(),
    );
    break_copy_at(&east, 2);
    let failed = east.sh("dta reshare --root . --yes").failed(1);
    assert_output_contains(failed, "the old seal key is pending destruction");
    assert_epoch_and_old_keys(&east, 2, 1);

    write_private(&waiver, &request.chain.current().hash().to_string());
    restart(&mut east);
    assert_epoch_and_old_keys(&east, 2, 1);
}

#[test]
fn flags_for_another_change_do_not_succeed_by_finishing_the_earlier_one() {
    let world = TestDeployment::new();
    let east = copying_dta(&world);
    break_copy_at(&east, 2);
    reshare(&east).failed(1);

    let next = "dta reshare --root . --yes --remove heir --add ../east.holder.pub";
    let refused = east.sh(&format!(": >../broken-at; {next}")).failed(6);
    assert_output_contains(refused, "the change that these flags name has not begun");
    assert_epoch_and_old_keys(&east, 2, 0);
    assert_output_contains(
        east.sh(next).failed(UNANSWERED),
        "not enough holders have answered",
    );
}

#[test]
fn a_removed_hsm_keeps_its_key_until_the_removal_is_off_site() {
    let world = TestDeployment::new();
    let east = copying_dta(&world);
    let mut spare = world.machine("spare", "spare");
    spare
        .sh("dta setup spare --root . --public-authority localhost:8444 --softhsm --self-signed")
        .ok();
    spare.servers = vec![scenarios::serve(&spare, "hsm")];

    let socket = "--hsm-socket $(realpath ../spare/run/dta/spare/hsm.sock)";
    let holder = east.holder();
    east.sh(&format!(
        "dta hsm plan --add {socket} >add.toml; dta hsm add add.toml {socket} --out added {holder}
         dta hsm plan --remove $(grep ^token_serial add.toml | cut -d'\"' -f2) >remove.toml"
    ))
    .ok();
    let remove = format!("dta hsm remove remove.toml {socket} --out removed {holder}");

    break_copy_at(&east, 1);
    assert_output_contains(east.sh(&remove).failed(1), "nothing was committed");

    // At a terminal, the failure comes before any holder's turn.
    east.sh("dta hsm remove --abort || true").ok();
    let place = PtyOptions {
        directory: &east.root,
        environment: &[],
        term: "dumb",
    };
    let unasked = Pty::start(place, "hsm remove remove.toml --out removed --root .").end();
    assert_eq!(unasked.code, 1, "{unasked:?}");
    assert_output_contains(unasked.stdout, "nothing was committed");

    let refused = east
        .sh(&format!("echo '\"owed\"' >../broken-at; {remove}"))
        .failed(1);
    assert_output_contains(refused, "the old seal key is pending destruction");
    assert_epoch_and_old_keys(&east, 1, 1);

    east.sh(": >../broken-at; dta backup").ok();
    assert_epoch_and_old_keys(&east, 1, 0);
}

#[test]
fn a_program_that_would_miss_a_missing_mount_stops_the_commit() {
    let world = TestDeployment::new();
    let east = copying_dta(&world);
    east.sh(
        "printf '#!/bin/sh\\nexec rsync -a \"$1\" %s\\n' $PWD/unmounted >etc/dta/east/copy-backup",
    )
    .ok();

    assert_output_contains(
        reshare(&east).failed(4),
        "copies to a local path without checking it",
    );
    assert_epoch_and_old_keys(&east, 1, 0);
}

#[test]
fn a_cancel_that_has_dealt_nothing_has_no_share_destroyed() {
    let world = TestDeployment::new();
    let east = copying_dta(&world);
    break_copy_at(&east, 2);
    reshare(&east).failed(1);

    let elsewhere = "mkdir -p desk; cd desk; dta reshare --root ..";
    let refused = east.sh(&format!("{elsewhere} --yes")).failed(6);
    assert_output_contains(refused, "the last change is not off-site yet");
    let cancelled = east.sh(&format!("{elsewhere} --cancel")).ok();
    assert_output_contains(&cancelled, "the shares of epoch 2 stay valid");
    assert!(!cancelled.contains("destroy"), "{cancelled}");
}

#[test]
fn a_reshare_that_replaces_a_lost_seal_key_succeeds_only_off_site() {
    let world = TestDeployment::new();
    let east = copying_dta(&world);
    east.sh(
        "key=$(dta hsm list --json | jq -r '.hsms[0].key'); cd etc/dta/east; set -a; . ./hsm.env
         pkcs11-tool --module $(grep ^module hsm.toml | cut -d'\"' -f2) --token-label dta-east --login --pin $(cat pin) \
           --delete-object --type secrkey --label $key",
    )
    .ok();

    break_copy_at(&east, 2);
    assert_output_contains(
        reshare(&east).failed(1),
        "only this machine has the new state",
    );
    east.sh(": >../broken-at; dta reshare --root .").ok();
    assert_output_contains(east.sh("dta audit show --log ../copy/log").ok(), "reshared");
}
