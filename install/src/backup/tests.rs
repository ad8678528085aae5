use std::fs;

use cli_support::instance_files::entries;

use super::testing::add_login_set;
use super::*;
use crate::testing::{TestDta, TestMachine};

/// What an unencrypted backup of the D-TA `east` would hold.
fn captured_text(machine: &TestMachine) -> String {
    let captured = ConfigBackup::capture(&machine.instance("east"), InstanceKind::Dta);
    String::from_utf8(captured.unwrap().to_json().to_vec()).unwrap()
}

#[test]
fn a_d_tas_backup_has_no_secret_even_if_the_operator_lists_it() {
    let machine = TestMachine::with_dta_files("");
    let files = [
        ("notes", "a plain note"),
        ("pin", "the user's PIN"),
        ("so-pin", "the officer's PIN"),
        ("outbound.password", "the proxy's password"),
        ("vendor.pem", "BEGIN PRIVATE KEY"),
        ("kept.txt", "AGE-SECRET-KEY-1"),
        ("tls.key", "a key that the configuration names"),
    ];
    for (name, text) in files {
        machine.write(format!("etc/dta/east/{name}"), text);
    }
    machine.write(
        "etc/dta/east/backup-files",
        files.map(|(name, _)| name).join("\n"),
    );

    let captured = captured_text(&machine);
    let held = Vec::from_iter(files.iter().filter(|(_, text)| captured.contains(text)));
    assert_eq!(held, [&files[0]]);
}

#[test]
fn a_login_service_without_a_recovery_key_begins_no_copy() {
    let machine = TestMachine::with_login_files();
    let args = InstanceArgs {
        name: None,
        root: machine.root.clone(),
    };
    let error = machine.assert_refuses("everybody's name", || {
        run_backup(&args, None, Some(&machine.path("mnt")))
    });
    assert!(error.remedy().unwrap().contains("--recovery-key"));

    // Nor does one to a destination that an earlier release has set.
    let (instance, kind) = super::find_instance_with_folder(&args).unwrap();
    let target = super::copy_target::CopyTarget::Directory(machine.path("mnt"));
    machine.assert_refuses("everybody's name", || {
        target.copy(&instance, kind).map(drop)
    });
}

#[test]
fn a_private_key_is_left_out_in_any_encoding() {
    let machine = TestMachine::with_dta_files("");
    machine.write("etc/dta/east/backup-files", "kept.txt");
    let key = "AGE-SECRET-KEY-1";
    for saved in [
        [b"# Schl\xfcssel\n", key.as_bytes()].concat(),
        Vec::from_iter(key.encode_utf16().flat_map(u16::to_le_bytes)),
    ] {
        machine.write("etc/dta/east/kept.txt", &saved);
        let captured = captured_text(&machine);
        assert!(!captured.contains(&hex::encode(&saved)) && !captured.contains(r"A\u0000G"));
    }
}

#[test]
fn a_backup_fails_with_a_configuration_that_is_not_utf_8() {
    let machine = TestMachine::with_dta_files("");
    machine.write("etc/dta/east/proxy.toml", b"\n# Z\xfcrich\n");
    machine.assert_refuses("proxy.toml: line 2 is not valid UTF-8", || {
        ConfigBackup::capture(&machine.instance("east"), InstanceKind::Dta)
    });
}

#[test]
fn a_d_tas_backup_has_no_unknown_or_private_file_and_none_from_outside_its_directory() {
    let machine = TestMachine::with_dta_files("");
    machine.write("etc/dta/east/backup-files", "../west/notes");
    for path in [
        "etc/dta/east/notes",
        "etc/dta/east/hsm.env",
        "etc/dta/west/notes",
        "etc/systemd/system/dta-hsm@east.service.d/vendor.conf",
    ] {
        machine.write(path, "PASSWORD=swordfish");
        assert!(!captured_text(&machine).contains("swordfish"), "{path}");
    }
}

#[test]
fn a_backup_fails_without_a_file_that_a_restore_needs() {
    let machine = TestMachine::with_dta_files("");
    machine.edit(
        "etc/dta/east/hsm.toml",
        "socket =",
        "# PRIVATE KEY\nsocket =",
    );
    machine.assert_refuses("hsm.toml, which a restore needs", || {
        ConfigBackup::capture(&machine.instance("east"), InstanceKind::Dta)
    });
}

#[test]
fn a_backup_follows_no_link_that_the_verifier_could_have_made() {
    let machine = TestMachine::new();
    let checkpoint = machine.write("state/seen/east", "a checkpoint");
    let secret = machine.write("only-for-root", "swordfish");
    std::os::unix::fs::symlink(secret, checkpoint.with_file_name("west")).unwrap();

    let mut captured = ConfigBackup::without_files("login".to_owned(), 0, Hex([0; 32]));
    captured
        .add_dta_checkpoints(&machine.path("state"))
        .unwrap();
    let paths = Vec::from_iter(captured.seen.iter().map(|it| it.path.to_str().unwrap()));
    assert_eq!(paths, ["seen", "seen/east"]);
}

#[test]
fn the_pieces_of_another_log_are_kept_and_not_overwritten() {
    let [earlier, dta] = [TestDta::new(), TestDta::new()];
    earlier.back_up();
    fs::rename(earlier.folder(), dta.folder()).unwrap();
    let logs = || logs_at(&dta.folder()).unwrap().unwrap().1;
    let ended = logs();

    dta.back_up();
    dta.log_change(0);
    let index = dta.back_up().read_index().unwrap().unwrap().index;
    assert_eq!((logs().len(), &logs()[..1]), (2, &ended[..]));
    index.check_pieces(&dta.folder()).unwrap();
}

#[test]
fn the_log_of_an_earlier_release_is_removed_only_if_the_live_one_continues_it() {
    let [other, dta] = [TestDta::new(), TestDta::new()];
    for (source, kept) in [(&dta, 0), (&other, 1)] {
        let checkpoint = dta.machine.read(source.log_dir().join("checkpoint"));
        dta.machine
            .write(dta.folder().join("log/checkpoint"), &checkpoint);
        dta.log_change(0);
        dta.back_up();

        assert_eq!(
            entries(&dta.folder().join("log")).unwrap(),
            [""; 0].map(PathBuf::from)
        );
        let old = entries(&dta.folder().join(OLD_LOGS_DIR)).unwrap();
        let old = old
            .iter()
            .map(|it| dta.machine.read(it.join("log/checkpoint")));
        assert_eq!(Vec::from_iter(old), vec![checkpoint; kept]);
    }
}

#[test]
fn a_failed_backup_removes_no_earlier_one() {
    let machine = TestMachine::with_dta_files("");
    let east = machine.instance("east");
    let folder = east.backup_folder(InstanceKind::Dta);
    // So many backups of one day are due to be thinned.
    for _ in 0..110 {
        machine.write(
            BackupSet::next(&folder, InstanceKind::Dta)
                .unwrap()
                .state_file(),
            "",
        );
    }

    machine.assert_refuses("operator.sock", || create(&east, InstanceKind::Dta));
}

#[test]
fn a_new_recovery_key_outdates_the_backup_and_its_off_site_copy() {
    let machine = TestMachine::with_login_files();
    let login = machine.instance("login");
    recovery_key::configure(&login, &machine.path("first.key")).unwrap();
    add_login_set(&login);
    run_copied(&machine.args("--instance login")).unwrap();
    let freshness = || {
        (
            is_current(&login, InstanceKind::Login),
            are_keys_off_site(&login),
        )
    };
    assert_eq!(freshness(), (true, Some(true)));

    recovery_key::configure(&login, &machine.path("second.key")).unwrap();
    assert_eq!(freshness(), (false, Some(false)));
}

#[test]
fn a_copy_is_recorded_only_for_a_file_that_names_a_backup() {
    let machine = TestMachine::with_dta_files("");
    machine.write("not-a-stamp", "{}");
    machine.assert_refuses("does not name a backup", || {
        run_copied(&machine.args("--began-with ~/not-a-stamp"))
    });
}

#[test]
fn no_item_is_recorded_as_kept_beside_one_that_is_not_on_the_list() {
    let dta = TestDta::new();
    dta.back_up();
    dta.machine
        .assert_refuses("\"pim\" is not on the list", || {
            run_copied(&dta.machine.args("--kept pin --kept pim"))
        });
}

#[test]
fn a_state_file_that_reads_back_differently_is_not_stamped() {
    let dta = TestDta::new();
    let state = std::fs::read(dta.back_up().state_file()).unwrap();
    let backup = StateBackup::parse(&state).unwrap();
    let set = BackupSet::next(&dta.folder(), InstanceKind::Dta).unwrap();
    dta.machine.write(set.state_file(), &state[1..]);

    dta.machine.assert_refuses("differs from the original", || {
        let configuration = ConfigBackup::capture(&dta.instance, InstanceKind::Dta);
        complete_dta_set(&set, &backup, configuration, &dta.state_dir(), |_| None)
    });
}
