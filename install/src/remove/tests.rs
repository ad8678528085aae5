use std::os::unix::fs::symlink;

use cli_support::{InstanceKind, ServerRole};

use super::leftovers::{SetupCommand, ensure_none};
use super::*;
use crate::backup::recovery_key;
use crate::testing::{ASKS_FOR_CONSENT, TestDta, TestMachine, assert_refused};

/// A machine with the smallest D-TA, `east`.
fn machine_with_east() -> TestMachine {
    let machine = TestMachine::new();
    machine.write("etc/dta/east/authority.toml", "");
    machine.write("var/lib/dta/east/state.db", "the keys");
    machine
}

fn remove_east(machine: &TestMachine) -> Result {
    remove(&machine.args("east --yes east"))
}

#[test]
fn a_record_has_only_plain_absolute_paths() {
    let record = |path: &str| format!(r#"{{"v":1,"moved":["{path}"],"remains":[]}}"#);
    let good = record("/etc/dta/east");
    assert!(RemovalRecord::parse(good.as_bytes()).is_some());

    let bad_paths = ["", "/", "etc/dta/east", "/etc/../home"].map(record);
    let bad_texts = [good.replace(":1", ":2"), good[..20].to_owned()];
    for text in bad_paths.iter().chain(&bad_texts) {
        assert!(RemovalRecord::parse(text.as_bytes()).is_none(), "{text}");
    }
}

#[test]
fn an_instance_is_removed_only_with_its_name_repeated_and_its_files_are_kept() {
    let machine = machine_with_east();
    machine.assert_refuses(ASKS_FOR_CONSENT, || remove(&machine.args("east")));
    machine.assert_refuses("but --yes names west", || {
        remove(&machine.args("east --yes west"))
    });

    remove_east(&machine).unwrap();
    let folder = finished_folders(&machine.instance("east"))
        .unwrap()
        .remove(0);
    assert_eq!(
        machine.read(folder.join("var/lib/dta/east/state.db")),
        "the keys"
    );
    assert!(!machine.path("var/lib/dta/east").exists());
}

#[test]
fn a_file_that_another_instance_names_does_not_move_even_through_a_link() {
    let machine = machine_with_east();
    machine.write("etc/dta/east/tls.key", "");
    machine.write("shared/tls.key", "");
    symlink(machine.path("shared"), machine.path("etc/dta/east/shared")).unwrap();
    symlink(machine.path("etc/dta/east"), machine.path("link")).unwrap();

    for path in [
        "etc/dta/east/tls.key",
        "link/tls.key",
        "etc/dta/east/shared/tls.key",
    ] {
        let setting = format!("tls_key = '{}'", machine.path(path).display());
        machine.write("etc/dta/west/proxy.toml", setting);
        machine.assert_refuses("which would move with east", || remove_east(&machine));
    }
}

#[test]
fn an_instance_that_listens_is_not_removed_and_nobody_is_asked() {
    let machine = machine_with_east();
    fs::create_dir_all(machine.path("run/dta/east")).unwrap();
    let _listener =
        std::os::unix::net::UnixListener::bind(machine.path("run/dta/east/hsm.sock")).unwrap();
    machine.assert_refuses("a process listens on", || remove(&machine.args("east")));

    // The process may have started while the question was open.
    let mut record = RemovalRecord::read(&machine.root).unwrap();
    machine.assert_refuses("a process listens on", || {
        carry_out(&machine.instance("east"), &mut record)
    });
}

#[test]
fn a_mount_point_is_refused_among_the_paths_to_move() {
    let machine = TestMachine::new();
    let mut record = RemovalRecord::read(&machine.root).unwrap();
    // Every machine has this mount. Adding paths moves nothing.
    record.moved.push("/proc".into());
    assert_refused(
        record.add_current_paths(&machine.instance("east")),
        "a file system is mounted at /proc",
    );
}

#[test]
fn a_removal_does_not_go_on_beside_another_or_with_a_damaged_record() {
    let machine = machine_with_east();
    let unfinished = unfinished_folder(&machine.instance("east"));
    let lock = create_and_lock(&unfinished).unwrap();
    machine.assert_refuses("another process is still moving", || remove_east(&machine));

    drop(lock);
    machine.write(unfinished.join(RECORD_FILE), "{");
    machine.assert_refuses("removal.json is damaged", || remove_east(&machine));
}

#[test]
fn a_state_that_may_be_another_instances_stays() {
    let elsewhere = TestMachine::new();
    let machine = machine_with_east();
    let shared = format!("state_dir = '{}'", machine.path("shared").display());
    machine.write("etc/dta/west/authority.toml", shared);

    for state_dir in [machine.path("shared"), elsewhere.path("state")] {
        let state = machine.write(state_dir.join("state.db"), "");
        machine.write(
            "etc/dta/east/authority.toml",
            format!("state_dir = '{}'", state_dir.display()),
        );

        let found = Inventory::take(&machine.instance("east")).unwrap();
        assert!(!found.paths.contains(&state), "{state:?}");
        assert!(
            found
                .remains
                .concat()
                .contains("may belong to another instance")
        );
    }
}

#[test]
fn only_the_instances_own_entries_leave_a_shared_directory() {
    let dta = TestDta::create(
        "--anchor-dir ~/disk",
        state::testing::TestKeyMaterial::new(),
    );
    let machine = &dta.machine;
    fs::rename(dta.state_dir(), machine.path("data")).unwrap();
    machine.edit("etc/dta/east/authority.toml", "var/lib/dta/east", "data");
    fs::remove_dir(dta.folder()).unwrap();
    let others = ["backups/photos", "data/photos", "disk/dta-other.checkpoint"]
        .map(|it| machine.write(it, ""));
    symlink(machine.path("backups"), dta.folder()).unwrap();

    remove_east(machine).unwrap();
    let left = ["backups", "data", "disk"].map(|it| entries(&machine.path(it)).unwrap());
    assert_eq!(left.concat(), others);
}

#[test]
fn a_move_keeps_both_versions_of_a_file_that_has_changed_since_its_copy() {
    let machine = TestMachine::new();
    let lock = File::open(&machine.root).unwrap();
    for (copied, version) in [("old", "same-length"), ("new, and more", "longer")] {
        machine.write("source/key", "new");
        machine.write(format!("{version}/key"), copied);

        relocate::move_tree(&machine.path("source"), &machine.path(version), &lock).unwrap();
        assert_eq!(machine.read(format!("{version}/key")), copied);
        assert_eq!(machine.read(format!("{version}.2/key")), "new");
    }
}

#[test]
fn an_original_is_deleted_only_if_the_copy_has_an_entry_of_its_kind() {
    let machine = TestMachine::new();
    let lock = File::open(&machine.root).unwrap();
    let source = machine.path("source");
    let move_to = |copy| relocate::move_tree(&source, &machine.path(copy), &lock).unwrap();

    // The link reads like the original, until the original is gone.
    let key = machine.write("source/key", "the keys");
    fs::create_dir(machine.path("linked")).unwrap();
    symlink(key, machine.path("linked/key")).unwrap();
    move_to("linked");
    assert_eq!(machine.read("linked.2/key"), "the keys");

    fs::create_dir_all(source.join("tokens")).unwrap();
    machine.write("plain/tokens", "");
    move_to("plain");
    assert!(machine.path("plain.2/tokens").is_dir());
}

#[test]
fn only_files_that_are_this_instances_alone_leave_the_working_directory() {
    let machine = TestMachine::new();
    let [login, other] = ["login", "other"].map(|name| machine.instance(name));
    for instance in [&login, &other] {
        machine.write(instance.config_file(ServerRole::Verifier), "");
    }
    machine.write("work/login-ceremony/manifest.json", "");
    let key = machine.path("work/login.recovery-key");
    recovery_key::configure(&other, &key).unwrap();
    let found = || working_files::find(&login, &machine.root, &machine.path("work"));
    assert_eq!(found(), [] as [PathBuf; 0]);

    recovery_key::configure(&login, &key).unwrap();
    assert_eq!(found(), [] as [PathBuf; 0]);

    fs::remove_dir_all(other.config_dir()).unwrap();
    assert_eq!(found(), std::slice::from_ref(&key));

    recovery_key::configure(&login, &machine.path("elsewhere.key")).unwrap();
    assert_eq!(found(), [] as [PathBuf; 0]);
}

#[test]
fn nothing_is_set_up_on_the_files_of_an_earlier_instance() {
    for (file, command) in [
        ("var/lib/dta/east/state.db", SetupCommand::PlainDta),
        (
            "etc/systemd/system/dta-proxy@east.socket.d/10-setup.conf",
            SetupCommand::PlainDta,
        ),
        (
            "var/lib/dta-anchor/east/checkpoint",
            SetupCommand::GuidedDta,
        ),
        ("var/backups/dta/east/last-backup", SetupCommand::GuidedDta),
        (
            "var/lib/dta-login/east/login.db",
            SetupCommand::LoginRequest,
        ),
        (
            "var/backups/dta-login/east/last-backup",
            SetupCommand::Login,
        ),
    ] {
        let machine = TestMachine::new();
        machine.write(file, "");
        machine.assert_refuses("has left files here", || {
            ensure_none(&machine.instance("east"), command)
        });
    }
}

#[test]
fn a_machine_is_prepared_for_a_restore_beside_backups_but_not_during_a_removal() {
    let machine = TestMachine::new();
    let east = machine.instance("east");
    machine.write(
        east.backup_folder(InstanceKind::Dta).join("last-backup"),
        "",
    );
    ensure_none(&east, SetupCommand::PlainDta).unwrap();

    fs::create_dir_all(unfinished_folder(&east)).unwrap();
    machine.assert_refuses("the removal of east is not finished", || {
        ensure_none(&east, SetupCommand::PlainDta)
    });
}

#[test]
fn only_the_instances_own_entries_leave_a_directory_behind_a_link() {
    let dta = TestDta::new();
    dta.back_up();
    let machine = &dta.machine;

    let mut others = Vec::new();
    for (directory, share) in [
        (dta.folder(), "a"),
        (dta.state_dir(), "b"),
        (dta.instance.config_dir(), "c"),
    ] {
        let target = machine.path(share).join("east");
        fs::create_dir(machine.path(share)).unwrap();
        fs::rename(&directory, &target).unwrap();
        symlink(&target, &directory).unwrap();
        others.push(machine.write(target.join("payroll.tar"), ""));
    }
    machine.write("b/east/key-names.json", "");

    remove_east(machine).unwrap();
    let left = ["a/east", "b/east", "c/east"].map(|it| entries(&machine.path(it)).unwrap());
    assert_eq!(left.concat(), others);
}

#[test]
fn a_link_to_a_directory_of_another_name_is_removed_without_its_files() {
    let machine = machine_with_east();
    let state = machine.path("var/lib/dta/east");
    fs::rename(&state, machine.path("shared")).unwrap();
    symlink(machine.path("shared"), &state).unwrap();

    remove_east(&machine).unwrap();
    assert!(!state.is_symlink());
    assert_eq!(machine.read("shared/state.db"), "the keys");

    let folder = finished_folders(&machine.instance("east"))
        .unwrap()
        .remove(0);
    let remains = RemovalRecord::read(&folder).unwrap().remains.concat();
    assert!(remains.contains("It may hold files of others"), "{remains}");
}

#[test]
fn every_file_of_a_login_services_state_leaves_a_shared_directory() {
    let machine = TestMachine::new();
    let setting = format!("state_dir = '{}'", machine.path("data").display());
    machine.write("etc/dta/east/verifier.toml", setting);
    for ending in [
        "db",
        "db-wal",
        "replaced-1.db",
        "replaced-2.db-wal",
        "refunds",
        "upgraded",
    ] {
        machine.write(format!("data/login.{ending}"), "");
    }
    let other = machine.write("data/login.html", "");

    remove_east(&machine).unwrap();
    assert_eq!(entries(&machine.path("data")).unwrap(), [other]);
}

#[test]
fn a_guard_that_cannot_look_refuses() {
    let machine = machine_with_east();
    assert_refused(
        inventory::mount_points(&machine.path("mounts")),
        "cannot inspect",
    );

    let neighbour = machine.write(
        "etc/dta/west/proxy.toml",
        " ".repeat(MAX_FILE_LEN as usize + 1),
    );
    machine.assert_refuses("proxy.toml, so the removal may not be safe", || {
        remove_east(&machine)
    });

    fs::remove_file(&neighbour).unwrap();
    symlink("proxy.toml", &neighbour).unwrap();
    assert_refused(
        remove_east(&machine),
        "proxy.toml, so the removal may not be safe",
    );

    fs::remove_file(neighbour).unwrap();
    symlink("north", machine.path("etc/dta/north")).unwrap();
    assert_refused(
        remove_east(&machine),
        "north, so the removal may not be safe",
    );
}

#[test]
fn a_removal_refuses_if_it_cannot_list_the_units() {
    let machine = machine_with_east();
    fs::create_dir_all(machine.path("etc/systemd")).unwrap();
    symlink("system", machine.path("etc/systemd/system")).unwrap();
    machine.assert_refuses("system, so the removal may not be safe", || {
        remove_east(&machine)
    });
}

#[test]
fn an_instance_with_damaged_files_is_removed_and_each_file_is_named() {
    let machine = machine_with_east();
    let files =
        ["authority", "hsm"].map(|it| machine.write(format!("etc/dta/east/{it}.toml"), "= ["));
    remove_east(&machine).unwrap();

    let folder = finished_folders(&machine.instance("east"))
        .unwrap()
        .remove(0);
    let remains = RemovalRecord::read(&folder).unwrap().remains.concat();
    for file in files {
        assert!(!file.exists());
        assert!(
            remains.contains(&format!("Whatever {} names", file.display())),
            "{remains}"
        );
    }
}

#[test]
fn a_set_up_refuses_a_state_directory_that_it_cannot_list() {
    let machine = TestMachine::new();
    fs::create_dir_all(machine.path("var/lib/dta")).unwrap();
    symlink("east", machine.path("var/lib/dta/east")).unwrap();
    machine.assert_refuses("cannot read", || {
        ensure_none(&machine.instance("east"), SetupCommand::PlainDta)
    });
}
