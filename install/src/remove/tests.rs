use std::fs;
use std::os::unix::fs::symlink;

use base::text::MAX_FILE_LEN;
use cli_support::InstanceKind;

use super::leftovers::{SetupCommand, ensure_none};
use super::moved_instance::unfinished_folder;
use super::*;
use crate::testing::{ASKS_FOR_CONSENT, TestMachine, assert_refused};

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

/// What the latest removal of `east` has printed.
fn outcome(machine: &TestMachine) -> RemovalOutcome {
    let east = machine.instance("east");
    let (suffix, _) = Inventory::take(&east).unwrap().removals.pop_last().unwrap();
    describe_removal(&east, &suffix).unwrap()
}

fn put_back(outcome: &RemovalOutcome) {
    let mut shell = Command::new("sh");
    assert!(
        shell
            .arg("-ec")
            .arg(outcome.put_back.join("\n"))
            .status()
            .unwrap()
            .success()
    );
}

#[test]
fn an_instance_is_removed_only_with_its_name_repeated_and_its_files_are_kept() {
    let machine = machine_with_east();
    machine.assert_refuses(ASKS_FOR_CONSENT, || remove(&machine.args("east")));
    machine.assert_refuses("but --yes names west", || {
        remove(&machine.args("east --yes west"))
    });

    remove_east(&machine).unwrap();
    let first = outcome(&machine);
    assert_eq!(machine.read(first.renamed[1].join("state.db")), "the keys");
    assert!(Instance::all(&machine.root).unwrap().is_empty());

    // A successor gets a suffix of its own, even within the same second.
    machine.write("etc/dta/east/authority.toml", "");
    machine.write("var/lib/dta/east/state.db", "other keys");
    remove_east(&machine).unwrap();
    assert_ne!(outcome(&machine).renamed, first.renamed);
    put_back(&first);
    assert_eq!(machine.read("var/lib/dta/east/state.db"), "the keys");
}

#[test]
fn a_file_that_another_instance_names_keeps_its_name_even_through_a_link() {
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
        machine.assert_refuses("which would be renamed with east", || remove_east(&machine));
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
    machine.assert_refuses("a process listens on", || {
        stop_and_rename(&machine.instance("east"))
    });
}

#[test]
fn a_directory_that_is_not_at_its_default_path_stays_and_is_listed() {
    let machine = machine_with_east();
    let setting = format!("anchor_dir = '{}'", machine.path("anchors").display());
    machine.write("etc/dta/east/authority.toml", setting);
    let others = ["anchors/checkpoint", "share/photos"].map(|it| machine.write(it, "theirs"));
    fs::create_dir_all(machine.path("var/backups/dta")).unwrap();
    symlink(machine.path("share"), machine.path("var/backups/dta/east")).unwrap();

    remove_east(&machine).unwrap();
    let remains = outcome(&machine).remains.concat();
    for file in others {
        assert_eq!(machine.read(&file), "theirs");
        let listed = format!("{}, which others", file.parent().unwrap().display());
        assert!(remains.contains(&listed), "{remains}");
    }
}

/// Writes the folder in which 0.10.0 has put the state of `east`.
fn write_moved_state(machine: &TestMachine, folder: &str) {
    let folder = machine.path("var/lib/dta-removed").join(folder);
    let record =
        r#"{"v":1,"moved":["/var/lib/dta/east"],"remains":["The keys in the HSM token vault."]}"#;
    machine.write(folder.join("removal.json"), record);
    machine.write(folder.join("var/lib/dta/east/state.db"), "the keys");
}

#[test]
fn an_instance_that_an_earlier_release_has_moved_can_be_put_back() {
    let machine = TestMachine::new();
    write_moved_state(&machine, "east.2027-01-04T172439Z");
    write_moved_state(&machine, "east-2.2027-01-05T172439Z");
    remove_east(&machine).unwrap();

    let moved = moved_instance::describe(&machine.instance("east"))
        .unwrap()
        .unwrap();
    assert!(moved.renamed[0].ends_with("east.2027-01-04T172439Z"));
    assert_eq!(moved.remains, ["The keys in the HSM token vault."]);
    put_back(&moved);
    assert_eq!(machine.read("var/lib/dta/east/state.db"), "the keys");
}

#[test]
fn a_removal_that_an_earlier_release_has_begun_is_finished() {
    let machine = TestMachine::new();
    machine.write("etc/dta/east/authority.toml", "# east");
    write_moved_state(&machine, "east.unfinished");

    remove_east(&machine).unwrap();
    ensure_none(&machine.instance("east"), SetupCommand::GuidedDta).unwrap();
    put_back(&outcome(&machine));
    assert_eq!(machine.read("etc/dta/east/authority.toml"), "# east");
    assert_eq!(machine.read("var/lib/dta/east/state.db"), "the keys");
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
fn a_guard_that_cannot_look_refuses() {
    let machine = machine_with_east();
    assert_refused(
        crate::backup::mount::Mount::list(&machine.path("mounts")).map(drop),
        "cannot read",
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
    assert_refused(remove_east(&machine), "dta/north");
}

#[test]
fn a_removal_refuses_if_it_cannot_list_the_units() {
    let machine = machine_with_east();
    fs::create_dir_all(machine.path("etc/systemd")).unwrap();
    symlink("system", machine.path("etc/systemd/system")).unwrap();
    machine.assert_refuses("cannot read", || remove_east(&machine));
}

#[test]
fn an_instance_with_damaged_files_is_removed_and_each_file_is_named() {
    let machine = machine_with_east();
    let files =
        ["authority", "hsm"].map(|it| machine.write(format!("etc/dta/east/{it}.toml"), "= ["));
    remove_east(&machine).unwrap();

    let RemovalOutcome {
        renamed, remains, ..
    } = outcome(&machine);
    for file in files {
        let file = renamed[0].join(file.file_name().unwrap());
        let listed = format!("Whatever {} names", file.display());
        assert!(remains.concat().contains(&listed), "{remains:?}");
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
