//! Most of these tests run the whole command without `--yes`, so a restore that no check refuses ends at its question.

use base::files::{self, FileVisibility};
use ceremony::cli::backup::read_backup;
use cli_support::instance_files::entries;
use state::testing::TestKeyMaterial;

use super::dta::DtaRestore;
use super::*;
use crate::backup::recovery_key;
use crate::backup::testing::{add_login_set, edit_configuration};
use crate::testing::{ASKS_FOR_CONSENT, TestDta, TestMachine, assert_refused};

/// Asserts how `dta restore PATH FLAGS` ends on this machine, and that it changes nothing.
#[track_caller]
fn assert_ends(machine: &TestMachine, path: &Path, flags: &str, reason: &str) {
    let args = machine.args(&format!("{} {flags}", path.display()));
    machine.assert_refuses(reason, || restore(&args));
}

/// The same for a D-TA's own machine and folder.
#[track_caller]
fn assert_ends_in_place(dta: &TestDta, flags: &str, reason: &str) {
    assert_ends(&dta.machine, &dta.folder(), flags, reason);
}

fn backed_up_dta() -> TestDta {
    let dta = TestDta::new();
    dta.back_up();
    dta
}

/// Copies a directory with all that it holds.
pub(super) fn copy_tree(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for source in entries(from).unwrap() {
        let copy = to.join(source.file_name().unwrap());
        if source.is_dir() {
            copy_tree(&source, &copy);
        } else {
            fs::copy(source, copy).unwrap();
        }
    }
}

#[test]
fn a_usable_state_is_replaced_only_with_the_flag_and_consent() {
    let dta = backed_up_dta();
    assert_ends_in_place(&dta, "", "is on this machine already, with its state");
    assert_ends_in_place(&dta, "--replace", ASKS_FOR_CONSENT);
}

#[test]
fn a_recovery_does_not_discard_a_state_from_after_a_reshare() {
    let mut dta = TestDta::create("", TestKeyMaterial::with_domain());
    dta.back_up();
    assert_ends_in_place(&dta, "--new-hsm --without-pins", ASKS_FOR_CONSENT);

    dta.reshare();
    assert_ends_in_place(
        &dta,
        "--new-hsm --without-pins",
        "the state on this machine is newer",
    );
}

#[test]
fn a_recovery_needs_a_recovery_quorum_and_a_decision_about_pins() {
    assert_ends_in_place(
        &backed_up_dta(),
        "--new-hsm --without-pins",
        "has no recovery quorum",
    );

    let dta = TestDta::create("", TestKeyMaterial::with_domain());
    dta.back_up();
    assert_ends_in_place(&dta, "--new-hsm", "pass --pins");
}

#[test]
fn another_d_ta_is_never_replaced_whether_its_state_or_only_its_anchor_is_left() {
    let other = backed_up_dta();
    let refusal = "is not the D-TA in this backup";

    let without_anchor = TestDta::new();
    fs::remove_dir_all(without_anchor.anchor_dir()).unwrap();
    assert_ends(
        &without_anchor.machine,
        &other.folder(),
        "--replace",
        refusal,
    );

    let without_state = TestDta::new();
    fs::remove_dir_all(without_state.state_dir()).unwrap();
    assert_ends(
        &without_state.machine,
        &other.folder(),
        "--replace",
        refusal,
    );
}

#[test]
fn a_running_authority_is_not_replaced() {
    for (must_keep_running, remedy) in [
        (false, "authority is running"),
        (true, "repair the HSM first"),
    ] {
        let dta = backed_up_dta();
        dta.start_authority(must_keep_running);
        assert_ends_in_place(&dta, "--replace", remedy);
    }
}

#[test]
fn a_state_that_cannot_be_opened_is_replaced_only_if_it_is_damaged() {
    let dta = backed_up_dta();
    let in_use = state::StateDir::open(&dta.state_dir()).unwrap();
    assert_ends_in_place(&dta, "--replace", "is on this machine already");

    drop(in_use);
    dta.machine
        .write(dta.state_dir().join("state.db"), [7; 4_096]);
    assert_ends_in_place(&dta, "", ASKS_FOR_CONSENT);
}

#[test]
fn changes_after_the_backup_are_lost_only_if_the_operator_accepts_that() {
    let dta = backed_up_dta();
    dta.log_change(9);
    assert_ends_in_place(&dta, "--replace", "these later changes would be lost");
    assert_ends_in_place(&dta, "--replace --accept-older", ASKS_FOR_CONSENT);
}

#[test]
fn a_log_that_ends_before_the_anchor_is_not_continued() {
    let dta = backed_up_dta();
    copy_tree(&dta.log_dir(), &dta.machine.path("earlier"));
    dta.log_change(0);
    assert_ends_in_place(&dta, "--replace --audit ~/earlier", "name the newest copy");

    fs::remove_dir_all(dta.log_dir()).unwrap();
    fs::rename(dta.machine.path("earlier"), dta.log_dir()).unwrap();
    assert_ends_in_place(&dta, "--replace", "name the newest copy");
    assert_ends_in_place(&dta, "--replace --log-is-lost", ASKS_FOR_CONSENT);
}

#[test]
fn the_folders_log_is_not_continued_without_an_anchor() {
    let dta = backed_up_dta();
    copy_tree(&dta.log_dir(), &dta.folder().join("log"));
    let flags = format!("--audit {}/log", dta.folder().display());
    assert_ends(
        &TestMachine::new(),
        &dta.folder(),
        &flags,
        "ends at the time of the backup",
    );
}

#[test]
fn a_practice_restore_leaves_the_live_d_tas_anchor_alone() {
    let dta = TestDta::create("--anchor-dir ~/disk", TestKeyMaterial::new());
    dta.back_up();
    let practice = TestMachine::new();
    assert_ends(
        &practice,
        &dta.folder(),
        "",
        "still has its state on this machine",
    );
    assert_ends(
        &practice,
        &dta.folder(),
        "--anchor-dir ~/own",
        ASKS_FOR_CONSENT,
    );

    dta.start_authority(false);
    assert_ends(&practice, &dta.folder(), "", "still runs on this machine");
}

#[test]
fn a_restore_in_place_cannot_move_the_anchor_or_rename_the_instance() {
    let dta = backed_up_dta();
    assert_ends_in_place(
        &dta,
        "--replace --anchor-dir ~/new",
        "--anchor-dir can no longer be applied",
    );
    assert_ends_in_place(&dta, "--replace --instance west", "cannot be renamed");
}

#[test]
fn an_off_site_backup_is_not_taken_silently_over_a_later_one_with_other_keys() {
    let mut dta = TestDta::new();
    let earlier = dta.back_up().state_file();
    let copy = dta.machine.path("copy");
    copy_tree(&dta.folder(), &copy);
    dta.reshare();
    dta.back_up();

    assert_ends(&dta.machine, &copy, "--replace", "has a later backup");
    let flags = format!("--replace --backup {}", backup::file_name(&earlier));
    assert_ends(&dta.machine, &copy, &flags, ASKS_FOR_CONSENT);
}

#[test]
fn a_check_refuses_a_backup_from_before_a_reshare() {
    let mut dta = TestDta::new();
    let earlier = dta.back_up().state_file();
    dta.reshare();
    dta.back_up();

    assert_ends(
        &dta.machine,
        &earlier,
        "--check",
        "was made before a reshare",
    );
    restore(
        &dta.machine
            .args("~/var/backups/dta/east --check --without-hsm"),
    )
    .unwrap();
}

#[test]
fn a_backup_that_has_not_fully_arrived_does_not_hide_the_last_one() {
    let dta = TestDta::new();
    let set = dta.back_up();
    let newest = || BackupSource::locate(&dta.folder(), None).map(|source| source.state);
    let later = dta.folder().join("nightly-2999-01-01T000000");
    for ending in ["config", "backup", "index"] {
        dta.machine
            .write(later.with_extension(ending), "dta backup");
        assert_eq!(newest().unwrap(), set.state_file());
    }

    // Release 0.10.0 wrote no index, and copied the configuration first.
    fs::remove_file(set.index_file()).unwrap();
    fs::remove_file(later.with_extension("config")).unwrap();
    assert_refused(newest(), "000000.config is missing");
    fs::rename(
        later.with_extension("backup"),
        later.with_extension("config"),
    )
    .unwrap();
    assert_eq!(newest().unwrap(), set.state_file());
}

#[test]
fn a_configuration_is_installed_only_with_the_signature_of_a_confirmed_d_ta_or_with_the_flag() {
    let dta = TestDta::new();
    let set = dta.back_up();
    let new = TestMachine::new();
    let ends = |flags: &str, reason| assert_ends(&new, &dta.folder(), flags, reason);
    let id = read_backup(&set.state_file())
        .unwrap()
        .chain()
        .authority_id();
    let named = format!("--authority-id {id}");

    ends("--yes", "pass --authority-id");
    ends("--yes --unsigned-config", "pass --authority-id");
    ends(&named, "Restore it?");
    ends(
        &format!("--check --authority-id {}", "07".repeat(32)),
        "not of the one that you named",
    );

    // Somebody changes the configuration, then the index too, and then removes the signature or the whole index.
    let signed = dta.machine.read(set.index_file());
    dta.machine
        .edit(set.config_file(), "module.so", "module.xx");
    ends(
        "--yes --unsigned-config",
        ".config is truncated or modified",
    );

    edit_configuration(&set, "module.xx", "module.so\\n#", false);
    let unsigned = dta.machine.read(set.index_file());
    let signature = signed.rsplit_once(' ').unwrap().1;
    dta.machine.write(
        set.index_file(),
        format!("{} {signature}", unsigned.trim_end()),
    );
    ends("--yes --unsigned-config", "is not signed by the D-TA");

    dta.machine.write(set.index_file(), unsigned);
    edit_configuration(&set, "module.so\\n#", "other.so", false);
    ends(&format!("--yes {named}"), "pass --unsigned-config");
    fs::remove_file(set.index_file()).unwrap();
    ends(&format!("--yes {named}"), "pass --unsigned-config");
    ends("--unsigned-config", "Restore it?");
}

#[test]
fn the_records_come_back_and_each_content_is_stored_once() {
    let dta = TestDta::new();
    let names = ["records/1/plan.toml", "records/2/plan.toml"];
    for name in names {
        dta.machine.write(dta.state_dir().join(name), "a plan");
        dta.back_up();
    }
    let pieces = entries(&dta.folder().join("pieces")).unwrap();
    let is_record = |piece: &&PathBuf| backup::file_name(piece).starts_with("record");
    assert_eq!(pieces.iter().filter(is_record).count(), 1);

    let new = TestMachine::new();
    new.write(names[1], "its own");
    let source = BackupSource::locate(&dta.folder(), None).unwrap();
    source
        .restore_records(&new.instance("east"), &new.root)
        .unwrap();
    assert_eq!(names.map(|name| new.read(name)), ["a plan", "its own"]);
}

#[test]
fn a_check_refuses_a_backup_from_before_a_change_of_hsms() {
    let dta = TestDta::new();
    let earlier = dta.back_up().state_file();
    dta.add_hsm();
    dta.back_up();
    assert_ends(
        &dta.machine,
        &earlier,
        "--check",
        "was made before a change of HSMs",
    );
}

#[test]
fn a_check_refuses_a_folder_whose_log_or_settings_are_damaged() {
    let dta = TestDta::new();
    let set = dta.back_up();
    dta.machine
        .write(&entries(&dta.folder().join("pieces")).unwrap()[0], "");
    assert_ends_in_place(&dta, "--check", "copy of the audit log does not verify");

    edit_configuration(&set, "tls_key =", "tls_key", true);
    assert_ends_in_place(&dta, "--check", "proxy.toml is damaged");
    assert_ends(
        &TestMachine::new(),
        &dta.folder(),
        "",
        "proxy.toml is damaged",
    );
}

#[test]
fn an_incomplete_or_changed_newest_backup_is_refused_and_not_skipped() {
    let dta = TestDta::new();
    let earlier = dta.back_up();
    dta.log_change(0);
    let newest = dta.back_up();

    fs::copy(earlier.state_file(), newest.state_file()).unwrap();
    assert_ends_in_place(&dta, "--replace", "is truncated or modified");

    fs::remove_file(newest.config_file()).unwrap();
    assert_ends_in_place(&dta, "--replace", ".config is missing");

    // Now only the stamp names the newest backup.
    fs::remove_file(newest.state_file()).unwrap();
    fs::remove_file(newest.index_file()).unwrap();
    assert_ends_in_place(&dta, "--replace", ".backup is missing");
}

#[test]
fn a_chosen_backup_must_be_in_the_folder() {
    let dta = TestDta::new();
    let name = backup::file_name(&dta.back_up().state_file());
    assert_ends_in_place(
        &dta,
        &format!("--replace --backup ~/{name}"),
        "is not a backup in",
    );
}

#[test]
fn neither_an_authoritys_database_nor_a_recovery_key_is_taken_for_a_backup() {
    let dta = TestDta::new();
    assert_ends(
        &dta.machine,
        &dta.state_dir().join("state.db"),
        "",
        "is not a backup of a D-TA",
    );
    assert_ends(
        &dta.machine,
        Path::new("AGE-SECRET-KEY-1Q"),
        "",
        "the recovery key itself",
    );
}

#[test]
fn a_restore_waits_for_an_unfinished_removal_and_for_another_restore() {
    let dta = backed_up_dta();
    let _other = record_restore(&dta.instance, "earlier");
    assert_ends_in_place(&dta, "--replace", "is under way in another process");

    dta.machine
        .write("var/lib/dta-removed/east.unfinished/removal.json", "");
    assert_ends_in_place(&dta, "--replace", "the removal of east is not finished");
}

/// Records a restore of this backup. The result holds the lock.
fn record_restore(instance: &Instance, backup: &str) -> IntentRecord {
    let record = IntentRecord::of(instance);
    let intent = RestoreIntent {
        backup: backup.to_owned(),
        hash: None,
        was_set_up: false,
    };
    record.begin(Intent::Restore(intent)).unwrap();
    record
}

/// A D-TA whose restore was interrupted after the ceremony had written the new state beside the old one.
fn interrupted_restore() -> TestDta {
    let dta = TestDta::new();
    let file = dta.back_up().state_file();
    let backup = read_backup(&file).unwrap();
    state::StateDir::restore(
        &dta.state_dir().join("incoming"),
        &backup,
        &backup.manifest_keys(),
    )
    .unwrap();
    record_restore(&dta.instance, &backup::file_name(&file));
    dta
}

#[test]
fn the_old_state_is_not_moved_from_under_an_authority_that_has_started_meanwhile() {
    let dta = interrupted_restore();
    dta.start_authority(false);
    assert_ends_in_place(&dta, "", "an authority has started with the old state");
}

#[test]
fn a_resumed_restore_takes_no_other_token_pin_or_log() {
    let dta = interrupted_restore();
    dta.machine.write("other-pin", "4321");
    assert_ends_in_place(
        &dta,
        "--token-label two",
        "--token-label can no longer be applied",
    );
    assert_ends_in_place(
        &dta,
        "--pin-file ~/other-pin",
        "--pin-file can no longer be applied",
    );
    assert_ends_in_place(&dta, "--log-is-lost", "the state is restored already");
}

/// Gives `test` the restore of the newest backup of `dta` on `machine`, before its first step.
fn with_restore(dta: &TestDta, machine: &TestMachine, test: impl FnOnce(&DtaRestore<'_>)) {
    with_restore_flags(dta, machine, "", test);
}

pub(super) fn with_restore_flags<T>(
    dta: &TestDta,
    machine: &TestMachine,
    flags: &str,
    test: impl FnOnce(&DtaRestore<'_>) -> T,
) -> T {
    let args: RestoreArgs = machine.args(&format!("{} {flags}", dta.folder().display()));
    let source = BackupSource::locate(&args.path, None).unwrap();
    let configuration = source.read_configuration(None).unwrap().unwrap();
    let backup = read_backup(&source.state).unwrap();

    let restore = InstanceRestore::new(&args, source, configuration).unwrap();
    test(&DtaRestore::new(&restore, backup, Vec::new()).unwrap())
}

#[test]
fn the_folders_log_goes_on_only_if_nothing_was_signed_after_it() {
    for is_complete in [true, false] {
        let dta = backed_up_dta();
        if !is_complete {
            dta.log_change(0);
        }
        fs::remove_dir_all(dta.state_dir()).unwrap();

        with_restore(&dta, &dta.machine, |restore| {
            assert_eq!(restore.surviving_log().unwrap().is_some(), is_complete);
        });
    }
}

#[test]
fn a_practice_restore_may_not_write_the_live_d_tas_pin_file() {
    let dta = backed_up_dta();
    let practice = TestMachine::new();
    with_restore(&dta, &practice, |restore| {
        assert!(restore.owns_pin_file(&practice.path("pin")));
        assert!(!restore.owns_pin_file(&dta.instance.etc("pin")));
    });
}

#[test]
fn a_second_attempt_keeps_the_original_of_a_replaced_file() {
    let dta = backed_up_dta();
    let pin = dta.instance.etc("pin");
    with_restore(&dta, &dta.machine, |restore| {
        for attempt in ["first", "second"] {
            restore.save_original(&pin).unwrap();
            files::replace(&pin, attempt.as_bytes(), FileVisibility::Secret).unwrap();
        }
    });
    assert_eq!(dta.machine.read(dta.instance.etc("pin.1.old")), "1234");
}

#[test]
fn a_new_node_key_is_not_adopted_without_the_recoverys_records() {
    let dta = backed_up_dta();
    with_restore(&dta, &dta.machine, |restore| {
        dta.machine
            .assert_refuses("records are not verified yet", || restore.adopt_new_node());
    });
}

/// A login service with one backup, and the flag for its recovery key.
pub(super) fn backed_up_login() -> (TestMachine, PathBuf, String) {
    let machine = TestMachine::with_login_files();
    let login = machine.instance("login");
    let key = machine.path("login.recovery-key");
    recovery_key::configure(&login, &key).unwrap();
    add_login_set(&login);

    let folder = login.backup_folder(InstanceKind::Login);
    (machine, folder, format!("--recovery-key {}", key.display()))
}

#[test]
fn the_next_restore_removes_what_an_interrupted_one_has_decrypted() {
    let machine = TestMachine::new();
    let running = private_temp_dir(&machine.root).unwrap();
    let left = machine.write(format!("{TEMP_PREFIX}killed/nightly.db"), "people");

    private_temp_dir(&machine.root).unwrap();
    assert!(!left.exists() && running.path().exists());
}

#[test]
fn a_login_service_with_a_database_or_only_its_anchor_is_not_replaced() {
    let (machine, folder, key) = backed_up_login();
    for name in ["login.db", "login.anchor"] {
        let file = machine.write(format!("var/lib/dta-login/login/{name}"), "5");
        assert_ends(&machine, &folder, &key, "is on this machine already");
        fs::remove_file(file).unwrap();
    }
}

#[test]
fn a_login_service_is_not_restored_over_the_key_of_a_new_one() {
    let (_old, folder, key) = backed_up_login();
    let new = TestMachine::new();
    new.write("etc/dta/login/customer.key", "a new key");
    assert_ends(
        &new,
        &folder,
        &key,
        "customer.key does not belong to this login service",
    );
}

#[test]
fn a_restore_that_has_written_its_state_resumes_only_with_the_same_backup() {
    let (_old, folder, key) = backed_up_login();
    let new = TestMachine::new();
    record_restore(&new.instance("login"), "nightly-earlier.db");
    new.write("var/lib/dta-login/login/login.db", "");
    assert_ends(
        &new,
        &folder,
        &key,
        "a restore from nightly-earlier.db is under way",
    );
}

#[test]
fn a_folder_without_secrets_replaces_the_database_only_after_a_question() {
    let machine = TestMachine::with_login_files();
    machine.write("copy/nightly-2027-03-02T091407.db", "");
    let copy = machine.path("copy");
    assert_ends(&machine, &copy, "", ASKS_FOR_CONSENT);
    assert_ends(&machine, &copy, "--self-signed", "is only a database");
    assert_ends(&TestMachine::new(), &copy, "", "no login service is set up");
}

#[test]
fn a_backups_file_never_replaces_one_that_the_machine_has() {
    let dta = backed_up_dta();
    let source = BackupSource::locate(&dta.folder(), None).unwrap();
    let configuration = source.read_configuration(None).unwrap().unwrap();

    let new = TestMachine::new();
    let own = new.write("etc/dta/east/hsm.toml", "# the operator's own");
    let rewrites = configuration.rewrites_for_root(&new.root);
    config_files::write(
        &new.instance("east"),
        InstanceKind::Dta,
        &configuration.files,
        &new.root,
        &rewrites,
    )
    .unwrap();
    assert_eq!(new.read(own), "# the operator's own");
    assert!(new.instance("east").has_role(ServerRole::Authority));
}

#[test]
fn the_flags_for_the_other_kind_of_instance_are_not_ignored() {
    assert_ends_in_place(&backed_up_dta(), "--unverified", "this is a D-TA's backup");

    let (machine, folder, _) = backed_up_login();
    assert_ends(
        &machine,
        &folder,
        "--replace",
        "this is a login service's backup",
    );
}

#[test]
fn only_a_damaged_configuration_gives_way_to_the_backups() {
    let dta = backed_up_dta();
    let damaged = dta
        .machine
        .write(dta.instance.config_file(ServerRole::Authority), "= [");
    dta.machine.write(
        dta.instance.config_file(ServerRole::Proxy),
        "# the operator's own",
    );
    assert_ends_in_place(&dta, "", "is on this machine already, with its state");
    assert_ends_in_place(&dta, "--replace", ASKS_FOR_CONSENT);

    let args = dta.machine.args(&dta.folder().display().to_string());
    let source = BackupSource::locate(&dta.folder(), None).unwrap();
    let configuration = source.read_configuration(None).unwrap().unwrap();
    let restore = InstanceRestore::new(&args, source, configuration).unwrap();
    assert_eq!(restore.displaced_files(), [damaged]);
}

#[test]
fn a_log_that_cannot_be_listed_does_not_count_as_lost() {
    let dta = backed_up_dta();
    let log = dta.state_dir().join("audit");
    fs::remove_dir_all(&log).unwrap();
    std::os::unix::fs::symlink("audit", &log).unwrap();
    assert_ends_in_place(&dta, "--replace", &format!("cannot read {}", log.display()));
}
