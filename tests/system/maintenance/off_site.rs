//! The copy that `dta backup` makes, reads back and records.

use super::*;

const FOLDER: &str = "var/backups/dta/east";
const COPY: &str = "../away/east";

/// A D-TA that copies to `../away`. That must be a disk, so list the test in `tests/needs.sh`.
pub(super) fn copying_dta(world: &TestDeployment) -> DeployedMachine {
    let east = world.dta("east");
    let copied = east.sh("dta backup --root . --copy-to ../away");
    assert_output_contains(copied.ok(), "as every later backup will be");
    east
}

/// `../away` is a disk of this machine, so the doctor does not call a sound copy there off-site.
pub(super) fn assert_copied(east: &DeployedMachine) {
    east.sh(&format!(
        "diff -r -x 'last-*' {FOLDER}/ {COPY}; jq -se '.[0].backup == .[1].backup' {FOLDER}/last-backup {FOLDER}/last-copy"
    ))
    .ok();
    assert_eq!(east.upkeep(), ["ok", "warn"]);
}

fn write_program(east: &DeployedMachine, text: &str) {
    let program = "etc/dta/east/copy-backup";
    fs::write(east.root.join(program), format!("#!/bin/sh\n{text}\n")).unwrap();
    east.sh(&format!("chmod +x {program}")).ok();
}

#[test]
fn a_set_up_with_copy_to_ends_only_when_its_backup_is_off_site() {
    let world = TestDeployment::new();
    let east = copying_dta(&world);
    let changed = |machine: &DeployedMachine, command: &str| {
        json(machine.sh(&format!("{command} --json")))["changed"] == true
    };

    // A mistake shows before anybody is called to the ceremony.
    let mut west = world.machine("west", "west");
    let init = format!(
        "dta init west --root . --public-authority localhost:{} --softhsm --self-signed --yes \
         --holder-pub ../east.holder.pub {}",
        free_port(),
        east.holder()
    );
    let unmounted = west.sh(&format!("mkdir ../here; {init} --copy-to ../here"));
    assert_output_contains(unmounted.failed(4), "on this machine's own file system");
    west.sh("test ! -e west-ceremony").ok();

    // A later run needs no flag, and fails while the mount is gone.
    west.sh(&format!("{init} --copy-to ../away"))
        .failed(WAITING);
    west.start();
    west.sh("mv ../away/west ../away/hidden").ok();
    for _ in 0..2 {
        assert_output_contains(west.sh(&init).failed(4), "its off-site copy failed");
    }
    west.sh("mv ../away/hidden ../away/west").ok();
    assert!(changed(&west, &init));
    assert_eq!(west.upkeep(), ["ok", "warn"]);

    let away = world.path().join("away").canonicalize().unwrap();
    let flag = format!("--copy-to {}", away.display());
    let inode = "stat --format %i etc/dta/west/backup.toml";
    let before = west.sh(inode).ok();
    assert!(!changed(&west, &format!("{init} {flag}")));
    assert_eq!(west.sh(inode).ok(), before);

    // Neither a copy from before a change counts, nor one at another destination.
    west.sh("mv ../away/west ../away/hidden; dta request new-key --out acme.key")
        .ok();
    west.sh("dta customer add acme --key acme.pub");
    assert_output_contains(west.sh(&init).failed(4), "its off-site copy failed");
    west.sh("mv ../away/hidden ../away/west").ok();
    assert!(changed(&west, &init));

    west.sh("mkdir ../away/new").ok();
    assert!(changed(&west, &format!("{init} {flag}/new")));
    west.sh("dta restore ../away/new/west --check --root .")
        .ok();

    let (mut login, start) = world.login_to_be(&[&east, &west]);
    let start = format!("{start} --keep-invitation {flag}");
    login.sh(&start).failed(WAITING);
    login.start();
    assert!(changed(&login, &start));
    assert!(!changed(&login, &start));
    login
        .sh("dta restore ../away/login --check --recovery-key ../recovery-key")
        .ok();
}

#[test]
fn copy_to_takes_only_another_disk_which_is_off_site_once_it_has_left() {
    let world = TestDeployment::new();
    let east = copying_dta(&world);
    let copy_to = |directory: &str| east.sh(&format!("dta backup --root . --copy-to {directory}"));

    assert_output_contains(copy_to("vault:/srv").failed(2), "is not a directory");
    assert_output_contains(copy_to("..").failed(4), "this machine's own file system");
    assert_copied(&east);

    let odd = r#""../away/it's \$HOME""#;
    east.sh(&format!("mkdir {odd}")).ok();
    assert_output_contains(copy_to(odd).stderr, "is not on NFS, SMB or sshfs");
    assert_output_contains(east.findings("copy"), "warn: the copy may be on a disk");

    // The disk is unplugged by the time that the operator reports it. The next copy does not undo that report.
    east.sh(&format!(
        "mv {odd} ../away/gone; dta backup copied --root .; mv ../away/gone {odd}; dta backup"
    ))
    .ok();
    assert_eq!(east.upkeep(), ["ok", "ok"]);

    east.sh("dta request new-key --out acme.key; dta customer add acme --key acme.pub")
        .ok();
    assert_output_contains(
        east.findings("copy"),
        "holders; when the copy has left this machine, run `dta backup copied east",
    );
}

#[test]
fn the_written_program_still_copies_after_the_operator_has_added_a_command() {
    let world = TestDeployment::new();
    let east = copying_dta(&world);
    let bin = Path::new(&dta()).parent().unwrap().to_owned();
    write_program(
        &east,
        &format!("PATH={bin:?}\nexec dta backup copy-folder --instance east --root . --to ../away"),
    );

    east.sh(&format!("dta backup; diff -r -x 'last-*' {FOLDER}/ {COPY}"))
        .ok();
    assert_eq!(east.upkeep(), ["ok", "ok"]);
}

#[test]
fn the_customer_gets_a_new_key_only_once_the_copy_has_it() {
    let world = TestDeployment::new();
    let east = world.dta("east");
    write_program(&east, "test ! -e broken && rm -rf copy && cp -r $1 copy");
    east.sh("dta request new-key --out acme.key").ok();
    let login = world.machine("login", "login");
    login
        .sh("dta login request https://localhost:8443 --root . --out ../login.request")
        .ok();

    let accept = "dta customer accept ../login.request --yes";
    east.sh("touch broken").ok();
    for (command, way_on) in [
        ("dta customer add acme --key acme.pub", "customer show acme"),
        ("dta customer rotate acme --json", "customer show acme"),
        (accept, "run the same command again"),
        (accept, "run the same command again"),
    ] {
        let output = east.sh(command);
        assert_eq!(output.stdout, "");
        let refusal = output.failed(1);
        assert_output_contains(&refusal, "only on this machine");
        assert_output_contains(refusal, way_on);
    }

    // An operator who may not make the copy asks the authority about it.
    let socket = east.root.join("run/dta/east/operator.sock");
    let socket = cli_support::operator_client::OperatorSocketArgs::from_path(socket);
    let check = || socket.call::<Value>(operator_protocol::operator::OperatorOp::CopyCheck {});
    assert_output_contains(check().unwrap_err().to_string(), "the latest change");

    assert_output_contains(east.sh(&format!("rm broken; {accept}")).ok(), "BEGIN");
    check().unwrap();
    let copied = east.sh("dta backup inspect $(ls copy/*.backup | tail -n 1)");
    assert_output_contains(copied.ok(), "customers 2,");
}

#[test]
fn a_damaged_copy_is_reported_and_then_repaired() {
    let world = TestDeployment::new();
    let east = copying_dta(&world);
    east.sh(&format!("mv {FOLDER} disk; ln -s $PWD/disk {FOLDER}"))
        .ok();

    for (file, is_restored_from) in [("*.backup", true), ("*.index", false), ("pieces/2*", false)] {
        east.sh(&format!(
            "file=$(ls {COPY}/{file} | tail -n 1); touch -r $file time
             printf XXXX | dd of=$file bs=1 seek=20 conv=notrunc; touch -r time $file"
        ))
        .ok();
        if is_restored_from {
            assert_output_contains(
                east.findings("copy"),
                "fail: cannot read the off-site backup back",
            );
        }

        // The first copy of a day finds a damaged piece only if that is in its sample.
        east.sh(&format!("[ '{file}' != 'pieces/2*' ] || rm {COPY}/pieces/2*; dta backup copy-folder --root .; dta backup")).ok();
        assert_copied(&east);
    }
}

#[test]
fn a_missing_mount_fails_the_backup_and_the_doctor() {
    let world = TestDeployment::new();
    let east = copying_dta(&world);

    // The directory below the mount is on a disk that has neither the root nor the backup folder.
    east.sh(&format!(
        "mv {COPY} unmounted; cp {FOLDER}/last-copy recorded"
    ))
    .ok();
    assert_output_contains(
        east.findings("copy"),
        "fail: cannot read the off-site backup back",
    );
    for command in ["dta backup", "dta backup copied --root . --check ../away"] {
        assert_output_contains(east.sh(command).failed(4), "try: mount its disk");
    }
    east.sh(&format!(
        "cmp {FOLDER}/last-copy recorded; [ ! -e {COPY} ]; mv unmounted {COPY}; dta backup"
    ))
    .ok();
    assert_copied(&east);
}

#[test]
fn another_d_ta_of_the_same_name_does_not_take_the_copy_over() {
    let world = TestDeployment::new();
    let east = copying_dta(&world);
    let other_world = TestDeployment::new();
    let staging = copying_dta(&other_world);
    let away = world.path().join("away").canonicalize().unwrap();

    // The program of release 0.9.0.
    let rsync = r#"exec rsync -rtH --delete-after --backup --backup-dir="replaced/$(date +%FT%H%M%S.%N)" "$1""#;
    let program = format!(
        "dta backup copied east --check {0} || exit\n{rsync} {0}",
        away.display()
    );
    write_program(&staging, &program);
    for command in ["", "--copy-to", "copied --check"] {
        let directory = if command.is_empty() {
            ""
        } else {
            away.to_str().unwrap()
        };
        let refusal = staging
            .sh(&format!("dta backup {command} {directory} --root ."))
            .failed(4);
        assert_output_contains(refusal, "contains the backups of another D-TA");
    }
    assert_output_contains(staging.findings("copy"), "another D-TA");
    assert_copied(&east);

    write_program(&east, &program);
    east.sh("rm etc/dta/east/backup.toml; dta backup; test ! -e etc/dta/east/copy-backup")
        .ok();
    assert_copied(&east);
}

#[test]
fn a_copy_that_fails_leaves_the_earlier_one_as_it_was() {
    let world = TestDeployment::new();
    let east = copying_dta(&world);
    east.sh(&format!(
        "cp -a {COPY} before; cp {FOLDER}/last-copy recorded"
    ))
    .ok();

    let linked = east.sh(&format!(
        "mv {COPY}/pieces .; ln -s $PWD/pieces {COPY}; dta backup"
    ));
    assert_output_contains(linked.failed(4), "pieces is a link");
    east.sh(&format!(
        "rm {COPY}/pieces; mv pieces {COPY}; cmp {FOLDER}/last-copy recorded"
    ))
    .ok();

    east.sh(&format!(
        "truncate -s -1 $(ls {FOLDER}/*.backup | tail -n 1)"
    ))
    .ok();
    assert_output_contains(
        east.sh("dta backup copy-folder --root .").failed(4),
        "differs from the original",
    );
    east.sh(&format!("diff -r before {COPY}")).ok();
}

#[test]
fn a_file_that_reads_back_differently_fails_the_copy() {
    let world = TestDeployment::new();
    let east = copying_dta(&world);

    // This file gives other bytes at each reading.
    let copied = east.sh(&format!(
        "ln -s /proc/sys/kernel/random/uuid {FOLDER}/instance-id; dta backup"
    ));
    assert_output_contains(
        copied.failed(4),
        "instance-id is missing, or differs from the original",
    );
}

#[test]
fn the_operators_program_counts_only_if_it_succeeds_and_no_backup_overtakes_it() {
    let world = TestDeployment::new();
    let east = world.dta("east");
    east.sh(&format!("mv {FOLDER} disk; ln -s $PWD/disk {FOLDER}"))
        .ok();

    write_program(&east, "# exec restic backup");
    assert_output_contains(east.sh("dta backup").failed(4), "has no command");
    assert_output_contains(east.findings("copy"), "has no command");

    write_program(&east, "exit 23");
    assert_output_contains(
        east.sh("dta backup").failed(1),
        "copy-backup has failed (exit status: 23)",
    );
    assert!(!east.root.join("disk/last-copy").exists());

    write_program(&east, "echo copying; basename $1 >>runs");
    assert!(json(east.sh("dta backup --json"))["backup"].is_string());
    assert_eq!(east.upkeep(), ["ok", "ok"]);

    // The package's unit meets a backup during its first attempt.
    write_program(
        &east,
        "basename $1 >>runs; [ ! -e earlier ] || { mv earlier $1/last-backup; exit 1; }",
    );
    fs::write(
        east.root.join("chore"),
        include_str!("../../../packaging/chore"),
    )
    .unwrap();
    let printed = east.sh(
        r#"sed 's/nightly-2/nightly-1/' disk/last-backup >earlier; mkdir bin
           printf '#!/bin/sh\nexec "%s" "$@" --root .' "$0" >bin/dta; chmod +x bin/dta
           PATH=$PWD/bin:$PATH RUNTIME_DIRECTORY=. sh chore copy east; cmp began-with disk/last-backup; cat runs"#,
    );
    assert_eq!(printed.ok(), "disk\ndisk\ndisk\n");
}

#[test]
fn a_restore_below_another_root_never_writes_to_the_off_site_backup() {
    let world = TestDeployment::new();
    let east = copying_dta(&world);
    east.sh(&format!("cp -a {COPY} ../before")).ok();
    east.lose();

    let (mut practice, restore) = restoring::replacement(&world, "practice", "east");
    let first = practice.sh(&restore);
    assert_output_contains(&first.stdout, "turned off, in backup.toml.disabled");
    first.failed(WAITING);
    practice.start();
    practice
        .sh(&format!("{restore}; dta backup; diff -r ../before {COPY}"))
        .ok();

    practice.sh("dta backup --copy-to ../away").ok();
    assert_copied(&practice);
}

#[test]
fn a_check_passes_only_if_an_hsm_has_the_backups_seal_key() {
    let world = TestDeployment::new();
    let mut east = world.dta("east");
    east.sh(&format!("cp -a {FOLDER} ../before")).ok();
    let check = "dta restore ../before --check";
    assert_output_contains(east.sh(check).ok(), "has its seal key dta-seal-");

    east.sh(&format!(
        "dta reshare --root . --yes --share ../east-shares/*.share {}",
        east.holder()
    ))
    .ok();
    east.servers.clear();

    assert_output_contains(east.sh(check).failed(5), "no HSM could be asked");
    let files_only = east.sh(&format!("{check} --without-hsm")).ok();
    assert_output_contains(&files_only, "No HSM was asked");
    assert!(!files_only.contains("can be restored"), "{files_only}");

    let refusal = east.sh(&format!("{check} --root .")).failed(4);
    assert_output_contains(refusal, "no longer has the seal key");
    east.sh(&format!("dta restore {FOLDER} --check --root ."))
        .ok();

    east.lose();
    let (empty, restore) = restoring::replacement(&world, "east2", "east");
    let refusal = empty
        .sh(&restore.replace("east-kept/folder", "before"))
        .failed(4);
    assert_output_contains(&refusal, "The backup needs the seal key");
    assert!(!refusal.contains("can be decrypted"), "{refusal}");
}

#[test]
fn a_check_takes_no_word_of_another_d_tas_token() {
    let world = TestDeployment::new();
    let mut east = world.dta("east");
    east.sh(&format!("cp -a {FOLDER} ../before")).ok();
    east.servers.clear();

    let other_world = TestDeployment::new();
    let namesake = other_world.dta("east");
    let checked = namesake.sh(&format!(
        "dta restore {:?} --check --root .",
        world.path().join("before")
    ));
    assert_ne!(checked.code, 0);
    assert_output_contains(checked.stderr, "is not listed in the backup's manifest");
}

#[test]
fn copy_to_says_if_a_reboot_would_lose_the_mount() {
    let world = TestDeployment::new();
    let east = copying_dta(&world);
    let copy_to = || east.sh("dta backup --root . --copy-to ../away").stderr;

    east.sh("touch etc/fstab").ok();
    let warned = copy_to();
    assert_output_contains(&warned, "would not be mounted after a reboot");

    east.sh("findmnt -nro SOURCE,TARGET,FSTYPE -T ../away/ >etc/fstab")
        .ok();
    assert!(!copy_to().contains("after a reboot"));
}
