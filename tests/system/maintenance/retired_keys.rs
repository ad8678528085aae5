//! A commit destroys the retired seal key whatever becomes of the off-site copy, because the holders have the key history.

use holder::key_fingerprint::ClaimedKeyOwner;
use operator_protocol::change::KeyHistoryFile;
use operator_protocol::holder::HolderPublicKeys;

use super::restoring::{fetch_shares, replacement};
use super::*;

/// The exit code of a reshare that waits for people.
const UNANSWERED: i32 = 6;
const HEIR: &str = "--holder-key stick/heir.holder --passphrase-file ../pass";

/// A D-TA whose off-site copy always fails.
fn dta_without_copy(world: &TestDeployment) -> DeployedMachine {
    let east = world.dta("east");
    east.sh("printf '#!/bin/sh\\nexit 1\\n' >etc/dta/east/copy-backup; chmod +x etc/dta/east/copy-backup
             mkdir stick; cd stick; dta holder new heir --passphrase-file ../../pass")
        .ok();
    east
}

/// Replaces the only holder with `heir`.
fn reshare(east: &DeployedMachine) -> CommandOutput {
    let public = fs::read(east.root.join("stick/heir.holder.pub")).unwrap();
    let [heir, _] = ClaimedKeyOwner::roles_of(&HolderPublicKeys::parse(&public).unwrap());
    east.sh(&format!(
        "dta reshare --root . --yes --remove east --add stick/heir.holder.pub --share ../east-shares/*.share {} \
           {HEIR} --fingerprint \"heir={}\"",
        east.holder(),
        heir.fingerprint()
    ))
}

#[track_caller]
fn assert_epoch_without_old_keys(east: &DeployedMachine, epoch: u32) {
    let status = json(east.sh("dta status --json || true"));
    assert!(
        status["set"]["epoch"] == epoch && status["owed"].is_null(),
        "{status}"
    );
}

/// The first epoch of the one key history that matches `pattern`.
fn covered_since(east: &DeployedMachine, pattern: &str) -> u32 {
    let text = east.sh(&format!("cat \"$(ls {pattern})\"")).ok();
    let file = KeyHistoryFile::from_armour(text.as_bytes()).unwrap();
    file.history().earlier_keys.since.number()
}

#[test]
fn each_reshare_extends_the_holders_history_until_a_plan_forgets_it() {
    let world = TestDeployment::new();
    let east = dta_without_copy(&world);
    let renew = |epoch: u32| {
        east.sh(&format!(
            "dta reshare --root . --yes --share stick/*-{epoch}-1-1.share {HEIR}"
        ))
    };

    east.sh("dta backup --out ../first.backup").ok();
    assert_output_contains(reshare(&east).ok(), "the old shares no longer work");
    assert_epoch_without_old_keys(&east, 2);
    renew(2).ok();
    assert_eq!(covered_since(&east, "stick/east-3-*.history"), 1);

    // The plan remembers the flag, and tells everybody who reads it.
    let notice = "NO BACKUP from before epoch 3 can be restored";
    let opened = east.sh("dta reshare --root . --yes --forget-earlier-backups");
    assert_output_contains(format!("{}{}", opened.stdout, opened.stderr), notice);
    opened.failed(UNANSWERED);
    east.sh("dta ceremony reshare --abort").ok();
    let forgotten = renew(3);
    assert_output_contains(&forgotten.stderr, notice);
    forgotten.ok();
    assert_eq!(covered_since(&east, "stick/east-4-*.history"), 3);
    let check =
        east.sh("dta restore ../first.backup --root . --check --history stick/east-4-*.history");
    assert_output_contains(
        check.failed(4),
        "does not reach back to this backup's epoch 1",
    );
    east.sh("dta audit show --log var/lib/dta/east/audit --json | grep '\"backups_since\":3'")
        .ok();

    // Neither the next plan nor a copy of that one forgets again.
    let copied = east.sh(
        "sed \"s/^succeeds.*/succeeds = '$(dta ceremony reshare --hash)'/\" east-reshare-4.toml >copied.toml
         dta ceremony reshare copied.toml --open",
    );
    assert_output_contains(
        copied.stderr,
        "`forget_backups_before` in the plan is not the current epoch",
    );
    renew(4).ok();
    assert_eq!(covered_since(&east, "stick/east-5-*.history"), 3);
}

#[test]
fn a_copy_from_before_a_reshare_is_restored_with_the_heirs_history_and_share() {
    let world = TestDeployment::new();
    let east = world.dta("east");
    east.sh("mkdir stick; cd stick; dta holder new heir --passphrase-file ../../pass")
        .ok();
    fetch_shares(&east).ok();
    let shares = fetch_shares(&east).ok();
    east.sh("dta backup --root .; cp -a var/backups/dta/east ../stale")
        .ok();
    reshare(&east).ok();

    let check = "dta restore ../stale --root . --check";
    let ask = "ask any of today's holders for the file east-";
    assert_output_contains(east.sh(check).failed(4), ask);
    let checked = east.sh(&format!("{check} --history stick/*.history"));
    assert_output_contains(checked.ok(), "can be restored");

    east.sh("cp -a stick ..").ok();
    east.lose();
    let (mut east, restore) = replacement(&world, "east2", "east");
    let restore = restore
        .replace("../east-kept/folder", "../stale")
        .replace("../east-shares", "../stick")
        .replace(&east.holder(), &HEIR.replace("stick", "../stick"));
    assert_output_contains(east.sh(&restore).failed(4), &format!("{ask}2-*.history"));

    let without_history = restore;
    let restore = format!("{without_history} --history ../stick/*.history");
    east.sh(&restore).failed(WAITING);
    assert_output_contains(east.sh(&without_history).failed(6), "To begin again");
    east.start();
    assert_output_contains(east.sh(&restore).ok(), "is restored and unlocked");
    assert_epoch_without_old_keys(&east, 2);
    east.sh("cd ../acme; dta request accept-log --dta east --yes")
        .ok();
    assert_eq!(fetch_shares(&east).ok(), shares);
    east.sh("dta backup --root .; dta restore var/backups/dta/east --root . --check")
        .ok();
}

#[test]
fn a_run_after_a_killed_one_finishes_that_reshare_and_no_other() {
    let world = TestDeployment::new();
    let east = dta_without_copy(&world);
    east.sh("dta reshare --root . --yes --remove east --add stick/heir.holder.pub")
        .failed(UNANSWERED);
    east.sh("cp east-reshare-2-request.txt ..").ok();
    reshare(&east).ok();

    // A run that is killed after its commit leaves the request.
    let cancel = east.sh("cp ../east-reshare-2-request.txt .; dta reshare --root . --cancel");
    assert_output_contains(cancel.failed(6), "already committed");

    let next = "dta reshare --root . --yes --remove heir --add ../east.holder.pub";
    assert_output_contains(
        east.sh(next).failed(6),
        "the change that these flags name has not begun",
    );
    assert_output_contains(
        east.sh(next).failed(UNANSWERED),
        "not enough holders have answered",
    );
}

#[test]
fn whoever_signs_a_removal_saves_the_history() {
    let world = TestDeployment::new();
    let east = dta_without_copy(&world);
    let mut spare = world.machine("spare", "spare");
    spare
        .sh("dta setup spare --root . --public-authority localhost:8444 --softhsm --self-signed")
        .ok();
    spare.servers = vec![scenarios::serve(&spare, "hsm")];

    let socket = "--hsm-socket $(realpath ../spare/run/dta/spare/hsm.sock)";
    let holder = east.holder();
    east.sh(&format!(
        "dta hsm plan --add {socket} >add.toml; dta hsm add add.toml {socket} --out added {holder}
         dta hsm plan --remove $(grep ^token_serial add.toml | cut -d'\"' -f2) >remove.toml
         dta hsm remove remove.toml {socket} --open; dta hsm remove --request --out request.txt
         dta answer request.txt --purpose hsm-remove --plan remove.toml {holder} --dir chosen --out unsent
         dta hsm remove remove.toml --out removed {holder}
         cmp chosen/*.history ../east-1-*.history"
    ))
    .ok();
    assert_epoch_without_old_keys(&east, 1);
    assert_eq!(covered_since(&east, "../*.history"), 1);
}

#[test]
fn a_reshare_that_replaces_a_lost_seal_key_has_a_history() {
    let world = TestDeployment::new();
    let east = dta_without_copy(&world);
    east.sh(
        "key=$(dta hsm list --json | jq -r '.hsms[0].key'); cd etc/dta/east; set -a; . ./hsm.env
         pkcs11-tool --module $(grep ^module hsm.toml | cut -d'\"' -f2) --token-label dta-east --login --pin $(cat pin) \
           --delete-object --type secrkey --label $key",
    )
    .ok();

    reshare(&east).ok();
    assert_eq!(covered_since(&east, "stick/*.history"), 1);
}
