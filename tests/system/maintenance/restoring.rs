//! The backup folder, and `dta restore`.

use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::process::Stdio;

use cli_support::confirmation::Question;
use rustix::process::{Pid, Signal, kill_process_group};

use super::*;
use crate::common::consent::assert_unanswered;
use crate::common::pty::{Pty, PtyOptions};

/// An empty machine to which a trial's HSM is connected, and the command that restores the D-TA there.
pub(super) fn replacement(
    world: &TestDeployment,
    directory: &str,
    name: &str,
) -> (DeployedMachine, String) {
    let machine = world.machine(directory, name);
    machine
        .sh(&format!(
            "mkdir -p var/lib; cp -a ../{name}-kept/dta-hsm var/lib"
        ))
        .ok();
    let restore = format!(
        "dta restore ../{name}-kept/folder --root . --yes --take-over-hsm --pin-file ../{name}-kept/pin --tls-key ../{name}-kept/tls.key \
         --authority-id $(cat ../{name}.id) --share ../{name}-shares {}",
        machine.holder()
    );
    (machine, restore)
}

fn restored(world: &TestDeployment, directory: &str, name: &str) -> DeployedMachine {
    let (mut machine, restore) = replacement(world, directory, name);
    machine.sh(&restore).failed(WAITING);
    machine.start();
    assert_output_contains(machine.sh(&restore).ok(), "is restored and unlocked");
    machine
}

pub(super) fn restored_login(world: &TestDeployment, directory: &str) -> DeployedMachine {
    let mut login = world.machine(directory, "login");
    let restore = "dta restore ../login-kept/folder --root . --recovery-key ../recovery-key --yes";
    let first = login.sh(restore);
    assert_output_contains(&first.stdout, "What a restore loses: - all sessions");
    first.failed(WAITING);
    login.start();
    let printed = login.sh(restore).ok();
    assert_output_contains(
        &printed,
        "The login service is restored at https://localhost",
    );
    assert_output_contains(printed, "nobody can sign in yet, because changes since 2");
    login
}

/// Makes the log grow, and a customer see that. The customer's files are in `../acme`.
pub(super) fn fetch_shares(dta: &DeployedMachine) -> CommandOutput {
    dta.sh("[ -e ../acme ] || { mkdir ../acme; cp etc/dta/east/ca.pem ../acme; cd ../acme; dta request new-key --out acme.key
              dta customer add acme --key acme.pub --key-file acme.key --ca-file ca.pem >customer.toml; }
            cd ../acme; for n in 1 2 3 4 5 6; do dta request client-share --identity $(printf %064d $n); done")
}

fn entries_seen(world: &TestDeployment, directory: &str) -> u64 {
    let all = fs::read_dir(world.path().join(directory))
        .unwrap()
        .map(|one| one.unwrap().path());
    let notes = all.filter(|file| file.extension().is_some_and(|end| end == "checkpoint"));
    let size = |file| {
        fs::read_to_string(file)
            .unwrap()
            .lines()
            .nth(1)
            .unwrap()
            .parse()
            .unwrap()
    };
    notes.map(size).min().unwrap()
}

#[test]
fn each_machine_comes_back_from_its_folder_alone_and_a_second_time() {
    let world = TestDeployment::new();
    let mut east = world.dta("east");
    let west = world.dta("west");
    let mut login = world.login(&[&east, &west]);
    login
        .sh(&format!(
            "dta app add wiki --public --redirect https://wiki.example/ {VERIFIER}"
        ))
        .ok();
    for round in 1..=2 {
        // East's backup lacks this revocation.
        let lost = format!("lost{round}");
        login.enrol("add", &lost);
        login
            .sh(&format!("dta user revoke {lost} --all {VERIFIER}"))
            .ok();
        let seen = |login: &DeployedMachine| {
            entries_seen(
                &world,
                &format!("{}/var/lib/dta-login/login/seen", login.root.display()),
            )
        };
        wait_for("a longer log than a new one", || {
            login.sh(&format!("dta status {VERIFIER}")).ok();
            login.enrol("invite", "kim");
            seen(&login) > 12
        });
        east.lose();
        east = restored(&world, &format!("east{round}"), "east");
        login.servers[0].signal(Signal::HUP);
        wait_for("the refusal", || {
            login
                .findings("D-TA")
                .contains("dta login accept-log --dta east")
        });
        let unasked = login.sh("dta login accept-log --root .");
        assert_output_contains(&unasked.stdout, "east says that it was restored at");
        assert_output_contains(unasked.failed(2), "pass --yes");
        assert_output_contains(
            login
                .sh("dta login accept-log --root . --dta east --yes")
                .ok(),
            "The new log of east is accepted",
        );
        assert_output_contains(
            login.sh("dta login accept-log --root .").ok(),
            "no new log to accept",
        );
        wait_for("the revocations", || {
            east.sh("dta customer revocations localhost")
                .ok()
                .lines()
                .filter(|line| line.len() > 64)
                .count()
                == round
        });
        assert_eq!(login.status()["dtas"]["east"], Value::Null);
        assert_output_contains(
            login.sh(&format!("dta user events {VERIFIER}")).ok(),
            "log-accepted",
        );
        login
            .sh("dta request key --config etc/dta/login/customer.toml")
            .ok();

        login.sh("dta backup --root .").ok();
        login.lose();
        login = restored_login(&world, &format!("login{round}"));
        login.log_in("kim").failed(1);
        login.sh("dta login acknowledge --root . --yes").ok();
        login.log_in("kim").ok();
        login.log_in(&lost).failed(4);
        login.enrol("add", &format!("new{round}"));
        assert_output_contains(login.sh(&format!("dta app list {VERIFIER}")).ok(), "wiki");
        for machine in [&east, &login] {
            machine.sh("dta doctor --root .").ok();
            assert_output_contains(machine.findings("backup"), "ok: the last backup is 0 h old");
        }
    }
    // Auditors keep both lost logs.
    let verified = east.sh(VERIFY_OLD_LOGS);
    assert_eq!(verified.ok().lines().count(), 2);

    // The first ceremony's records have come through both restores.
    let kept = east.sh("dta ceremony verify --root .").ok();
    assert_output_contains(&kept, "The ceremony of manifest 1:");
    let copied = east.sh("dta ceremony verify --transcript unpacked/records");
    assert_eq!(copied.ok(), kept);
}

#[test]
fn a_restore_that_is_run_again_brings_back_no_checkpoint_of_a_log_that_was_left_behind() {
    let world = TestDeployment::new();
    let east = world.dta("east");
    let west = world.dta("west");
    let login = world.login(&[&east, &west]);
    let asks = "dta request key --config etc/dta/login/customer.toml";
    let grow_beyond = |east: &DeployedMachine, size| {
        wait_for("a longer log", || {
            fetch_shares(east).code == 0 && entries_seen(&world, "acme/seen") > size
        });
    };
    grow_beyond(&east, 15);
    login
        .sh(&format!("{asks}; {asks}; dta backup --root ."))
        .ok();
    let old_size = entries_seen(&world, "acme/seen") + 20;
    login.lose();
    east.lose();
    let east = restored(&world, "east2", "east");

    let mut login = world.machine("login2", "login");
    let restore = "dta restore ../login-kept/folder --root . --recovery-key ../recovery-key --yes";
    login.sh(restore).failed(WAITING);
    login.servers = start(&login.root, "login", ["verifier", "portal", "console"]).into();
    let refusal = login.sh(restore).failed(WAITING);
    assert_output_contains(&refusal, "has not accepted the new audit log of east try:");
    assert_output_contains(&refusal, "`dta login accept-log --instance login --root");
    login
        .sh("dta login accept-log --root . --dta east --yes")
        .ok();
    wait_for("the end of the restore", || login.sh(restore).code == 0);
    login.sh("dta login acknowledge --root . --yes").ok();

    east.sh("rm -r ../acme").ok();
    east.sh("mkdir ../acme; cp etc/dta/east/ca.pem ../acme; cd ../acme; dta request new-key --out acme.key
             dta customer add second --key acme.pub --key-file acme.key --ca-file ca.pem >customer.toml").ok();
    grow_beyond(&east, old_size);
    login
        .sh(&format!("{asks}; ! find . -name fork | grep ."))
        .ok();
    login.enrol("add", "new");
}

#[test]
fn a_customer_accepts_only_a_new_log_for_which_there_is_a_reason_and_keeps_the_old_evidence() {
    let world = TestDeployment::new();
    let east = world.dta("east");
    fetch_shares(&east).ok();
    east.sh("dta backup --root .").ok();
    wait_for("a checkpoint", || {
        fetch_shares(&east).code == 0 && entries_seen(&world, "acme/seen") > 15
    });
    let seen = entries_seen(&world, "acme/seen");
    let customer = world.machine("customer", "none");
    let accept = |flags: &str| customer.sh(&format!("cd ../acme; dta request accept-log {flags}"));
    assert_output_contains(accept("").ok(), "no new log to accept");
    east.lose();
    let east = restored(&world, "east2", "east");
    assert_output_contains(
        fetch_shares(&east).failed(4),
        "Run `dta request accept-log`",
    );

    let place = PtyOptions {
        directory: &world.path().join("acme"),
        environment: &[],
        term: "dumb",
    };
    // The person sees what the question is about, wherever standard output goes.
    let output = fs::File::create(world.path().join("output")).ok();
    let mut declined = Pty::start_into(place, "request accept-log", output);
    declined
        .expect("says that it was restored")
        .expect(&format!("{seen} previously verified entries"));
    declined.answer("confirmed it? [y/N] ", "n");
    assert_eq!(declined.end().code, 4);
    fetch_shares(&east).failed(4);

    let accepted = json(accept("--dta east --yes --json"))["accepted"][0].take();
    assert_eq!(
        (&accepted["seen"], &accepted["began"]["cause"]),
        (&seen.into(), &"restore".into())
    );
    fetch_shares(&east).ok();
    // The old evidence still convicts a log that lacks those entries, and fits none of the new one.
    let evidence = "--vkey etc/dta/east/authority.vkey --seen ../acme/seen/old-logs/*/*.checkpoint";
    east.sh(&format!(
        "dta audit verify --log var/lib/dta/east/audit {evidence}"
    ))
    .failed(4);

    // The same beginning does not excuse a second loss.
    customer
        .sh("cd ../acme/seen; cp old-logs/*/*.checkpoint .")
        .ok();
    assert_output_contains(accept("--dta east --yes").failed(4), "gives no reason");
    assert_output_contains(
        accept("--dta east --yes --without-reason").ok(),
        "NO REASON",
    );
}

#[test]
fn a_log_goes_on_if_it_has_survived_or_the_anchor_shows_that_its_copy_is_whole() {
    let world = TestDeployment::new();
    let mut east = world.dta("east");
    fetch_shares(&east).ok();
    east.sh("dta backup --root .").ok();
    fetch_shares(&east).ok();
    east.servers[1].terminate();
    east.sh("cp -a var/lib/dta/east/audit ../old-audit; cp -a var/lib/dta-anchor/east ../anchor")
        .ok();
    east.lose();
    let (probe, restore) = replacement(&world, "probe", "east");
    let unasked = |flags: &str| {
        probe
            .sh(&format!("{} {flags}", restore.replace("--yes", "")))
            .stdout
    };
    assert_output_contains(unasked("--anchor-dir ../anchor"), "A new log begins");
    probe.sh("dta audit archive --log ../east-kept/folder --out ../whole; cp ../whole/log/checkpoint ../anchor/$(ls ../anchor)").ok();
    assert_output_contains(unasked("--anchor-dir ../anchor"), "is continued, and shows");
    assert_output_contains(
        unasked("--anchor-dir ../anchor --log-is-lost"),
        "A new log begins",
    );
    let unconfirmed = restore.replace("--authority-id $(cat ../east.id)", "");
    assert_unanswered(&probe.sh(&unconfirmed), Question::TrustAuthorityId);
    assert!(!probe.root.join("etc").exists());

    let (mut east, restore) = replacement(&world, "east2", "east");
    let restore = format!("{restore} --audit ../old-audit --json");
    east.sh(&restore).failed(WAITING);
    east.start();
    assert_eq!(json(east.sh(&restore))["new_log"], false);
    fetch_shares(&east).ok();
    assert_eq!(east.sh(VERIFY_OLD_LOGS).ok(), "");
    assert_output_contains(east.sh(&restore).failed(6), "is on this machine already");
}

#[test]
fn a_folder_that_would_not_do_is_named_with_its_fault_and_nothing_is_written() {
    let world = TestDeployment::new();
    let east = world.dta("east");
    let west = world.dta("west");
    let login = world.login(&[&east, &west]);
    login
        .sh("dta backup --root . --recovery-key ../second-key")
        .ok();
    let secrets = "-e 'SQLite format' -e 'PRIVATE KEY' -e AGE-SECRET -f etc/dta/east/pin -f ../login/etc/dta/login/server-share";
    east.sh(&format!(
        "! grep -r {secrets} var/backups ../login/var/backups"
    ))
    .ok();
    east.lose();
    login.lose();
    let empty = world.machine("empty", "none");
    let key = "--recovery-key ../second-key";
    let newest = |ending: &str| format!("$(ls copy/*.{ending} | tail -n 1)");
    for (name, damage, flags, code, printed) in [
        ("east", "true".to_owned(), "", 5, "no HSM could be asked"),
        (
            "east",
            "true".to_owned(),
            "--without-hsm",
            0,
            "This folder is intact",
        ),
        ("login", "true".to_owned(), key, 0, "with 1 user."),
        ("login", "true".to_owned(), "", 2, "pass --recovery-key"),
        (
            "login",
            "true".to_owned(),
            "--recovery-key ../recovery-key",
            4,
            "does not decrypt",
        ),
        (
            "login",
            "true".to_owned(),
            "--recovery-key ../recovery-key --backup $(ls copy/*.db | head -n 1)",
            0,
            "can be restored",
        ),
        (
            "login",
            "true".to_owned(),
            "--recovery-key ../pass",
            4,
            "contains no recovery key",
        ),
        (
            "east",
            "rm copy/*.config".to_owned(),
            "",
            4,
            "restore only the state",
        ),
        (
            "east",
            "rm -r copy/*.config copy/*.index copy/l*".to_owned(),
            "--without-hsm",
            0,
            "needs `dta setup` first",
        ),
        (
            "east",
            "true".to_owned(),
            "--new-hsm",
            4,
            "has no recovery quorum",
        ),
        (
            "east",
            "true".to_owned(),
            "--instance west",
            2,
            "cannot be renamed",
        ),
        (
            "east",
            "true".to_owned(),
            "--audit ../west/var/lib/dta/west/audit",
            4,
            "cannot use the log",
        ),
        (
            "east",
            "sed -i s/anchor_dir/anchor/ copy/*.config".to_owned(),
            "",
            4,
            ".config is truncated or modified",
        ),
        (
            "east",
            "rm copy/*.index; sed -i s/anchor_dir/anchor/ copy/*.config".to_owned(),
            "",
            4,
            "with `anchor_dir`",
        ),
        (
            "east",
            "rm copy/*.index; sed -i 's/tls_key =/tls_key/' copy/*.config".to_owned(),
            "",
            4,
            "proxy.toml is damaged",
        ),
        (
            "east",
            "rm copy/*.index; sed -i s,east/softhsm2.conf,east/hsm.env/x, copy/*.config".to_owned(),
            "",
            4,
            "cannot be installed",
        ),
        (
            "east",
            format!("rm {} {}", newest("backup"), newest("config")),
            "",
            4,
            "is missing",
        ),
        (
            "east",
            "dta audit archive --log copy --out copy".to_owned(),
            "--audit copy/log",
            4,
            "ends at the time of the backup",
        ),
        ("east", "true".to_owned(), key, 2, "needs no --recovery-key"),
        (
            "login",
            format!("truncate -s -1 {}", newest("db")),
            key,
            4,
            "is truncated or modified",
        ),
        (
            "login",
            format!("truncate -s -1 {}", newest("age")),
            key,
            4,
            "is damaged",
        ),
        (
            "login",
            "rm copy/*.age copy/last-backup".to_owned(),
            key,
            4,
            "had no recovery key",
        ),
        (
            "east",
            format!("rm {}", newest("backup")),
            "",
            4,
            "use an earlier backup with --backup",
        ),
        (
            "east",
            format!("truncate -s -9 {}", newest("config")),
            "",
            4,
            "is damaged",
        ),
        (
            "east",
            format!(
                "sed -i s,etc/dta/east/ca.pem\\\",etc/passwd\\\", {}",
                newest("config")
            ),
            "",
            4,
            "does not belong to this instance",
        ),
        (
            "east",
            "truncate -s 90 copy/pieces/2*".to_owned(),
            "",
            4,
            "audit log does not verify",
        ),
        (
            "east",
            "truncate -s 90 copy/pieces/2*".to_owned(),
            "",
            4,
            "or restore without that log",
        ),
        (
            "east",
            "mkdir copy/east; mv copy/nightly* copy/east".to_owned(),
            "",
            4,
            "name copy/east",
        ),
    ] {
        let output = empty.sh(&format!("rm -rf copy; cp -a ../{name}-kept/folder copy; {damage}; dta restore copy --check --root . {flags}"));
        assert_eq!(output.code, code, "{damage} {flags}: {output:?}");
        assert_output_contains(output.stdout + &output.stderr, printed);
        assert_eq!(empty.sh("ls -A").ok(), "copy\n");
    }
}

#[test]
fn a_move_through_a_link_keeps_the_log_sets_safe_modes_and_the_old_machine_is_told() {
    let world = TestDeployment::new();
    let mut east = world.dta("east");
    fetch_shares(&east).ok();
    east.sh("dta backup --root .").ok();
    east.servers[1].terminate();
    east.sh(
        r#"cp -a . ../old; cd var/backups/dta/east; rm *.index; sed -i 's/"mode": [0-9]*/"mode": 4095/' *.config"#,
    )
    .ok();
    east.lose();

    // The new machine has the same paths, and so an empty anchor directory that the log knows.
    let (mut east, restore) = replacement(&world, "east", "east");
    east.sh("ln -s east-kept/folder ../latest").ok();
    let restore = restore.replace("east-kept/folder", "latest")
        + " --unsigned-config --audit ../old/var/lib/dta/east/audit";
    let first = east.sh(&restore);
    assert_output_contains(&first.stdout, "10-setup.conf (root:root 0755)");
    first.failed(WAITING);
    assert_eq!(east.sh("find etc var/backups -perm /7022").ok(), "");
    east.start();
    east.sh(&restore).ok();
    fetch_shares(&east).ok();

    // The old machine comes back, first with the new one's anchor, and then with only its HSM.
    east.servers[1].terminate();
    for disk in ["dta", "dta-anchor"] {
        east.sh(&format!(
            "rm -r var/lib/{disk}; cp -a ../old/var/lib/{disk} var/lib"
        ))
        .ok();
        for command in [
            "dta authority --config etc/dta/east/authority.toml",
            &restore,
        ] {
            let refusal = east.sh(command).failed(6);
            assert_output_contains(&refusal, "the D-TA now runs on another machine");
            assert_output_contains(&refusal, "do not restore it here");
        }
    }
    // Even an operator who insists loses nothing.
    east.servers.clear();
    assert_output_contains(
        east.sh(&format!("{restore} --replace")).failed(4),
        "may have been replaced",
    );
    east.sh("cmp var/lib/dta/east/audit/checkpoint ../old/var/lib/dta/east/audit/checkpoint; test -s var/lib/dta/east/state.db").ok();
}

#[test]
fn a_damaged_state_is_replaced_from_any_kind_of_backup_and_the_log_goes_on() {
    let world = TestDeployment::new();
    let mut east = world.dta("east");
    east.sh("dta backup --out ../early").ok();
    fetch_shares(&east).ok();
    east.sh("dta backup --root .; dta backup --out ../single; mkdir ../of-0.4; cp ../single ../of-0.4/nightly-2026-01-01T000000.backup").ok();
    let flags = format!(
        "--root . --yes --take-over-hsm --share ../east-shares {} --json",
        east.holder()
    );

    let empty = world.machine("empty", "east");
    for (path, printed) in [
        ("../single", "run `dta setup east"),
        ("../pass", "is not a backup of a D-TA or a login service"),
        (
            "../east/var/lib/dta/east/state.db",
            "is not a backup of a D-TA or a login service",
        ),
        ("../nothing", "cannot read"),
        ("..", "name ../early or ../of-0.4 or ../single"),
    ] {
        assert_output_contains(
            empty.sh(&format!("dta restore {path} {flags}")).failed(4),
            printed,
        );
    }
    let unnamed = "mkdir -p etc/dta; cp ../east/etc/dta/east/*.toml etc/dta";
    assert_output_contains(
        empty
            .sh(&format!("{unnamed}; dta restore ../single {flags}"))
            .failed(2),
        "`dta ceremony restore`",
    );

    for (damage, path) in [
        ("rm state.db*; echo broken >state.db", "../single"),
        ("rm state.db", "../of-0.4"),
        (
            "cd -; ln -s $(ls var/backups/dta/east/*.config | tail -n 1) newest",
            "newest --replace",
        ),
    ] {
        let restore = format!("dta restore {path} {flags}");
        east.servers.clear();
        east.sh(&format!("umask 077; cd var/lib/dta/east; {damage}"))
            .ok();
        assert_output_contains(
            east.sh(&format!("dta restore ../early --replace {flags}"))
                .failed(6),
            "customer-added acme",
        );
        assert_output_contains(east.sh(&restore).failed(WAITING), "not running yet");
        east.start();
        assert_eq!(json(east.sh(&restore))["new_log"], false);
        assert_output_contains(east.sh("dta customer list").ok(), "acme");
        assert_output_contains(
            east.sh(&restore).failed(6),
            "the D-TA's authority is running",
        );
    }
    assert_eq!(
        east.sh("ls var/lib/dta/east/replaced-*/audit/journal")
            .ok()
            .lines()
            .count(),
        3
    );
}

#[test]
fn a_login_takes_its_database_alone_a_key_that_is_never_shown_and_a_new_postgresql() {
    let world = TestDeployment::new();
    let east = world.dta("east");
    let west = world.dta("west");
    let mut login = world.login(&[&east, &west]);
    login.sh("cat ../recovery-key | dta backup --root . --recovery-key -; test ! -e ./-; dta backup login --root . --out ../alone").ok();

    let key_file = fs::read_to_string(world.path().join("recovery-key")).unwrap();
    let key = key_file.lines().last().unwrap();
    let folder = "var/backups/dta-login/login";
    for command in [
        "backup --recovery-key",
        "restore",
        &format!("restore {folder} --recovery-key"),
    ] {
        let refusal = login.sh(&format!("dta {command} {key} --root .")).failed(2);
        assert_output_contains(&refusal, "is on the command line");
        assert!(!refusal.contains(key) && !login.root.join(key).exists());
    }
    let place = PtyOptions {
        directory: &login.root,
        environment: &[],
        term: "dumb",
    };
    let mut pasted = Pty::start(place, &format!("restore {folder:?} --check"));
    pasted
        .answer("(not shown): ", &key[..70])
        .expect("mistyped");
    pasted
        .answer("(not shown): ", key)
        .expect("can be restored");
    assert!(!pasted.end().ok().contains(&key[20..40]));

    assert_output_contains(
        login.sh("dta restore ../alone --root . --check").ok(),
        "It has 1 user.",
    );
    login.servers.clear();
    for (command, is_verified) in [
        ("dta restore ../alone --root . --instance login", true),
        (
            &format!("dta restore ../alone {VERIFIER} --unverified"),
            false,
        ),
        (
            &format!(
                "export DTA_LOGIN_CONFIG=etc/dta/login/verifier.toml; dta restore $(ls {folder}/*.db | tail -n 1) --recovery-key ../recovery-key"
            ),
            true,
        ),
    ] {
        assert_eq!(
            json(login.sh(&format!("{command} --json")))["verified"],
            is_verified
        );
    }

    // The login goes to PostgreSQL, and is then lost together with that database.
    let cluster = sql::harness::TestPostgresCluster::shared();
    for directory in ["login2", "login3"] {
        login.lose();
        login = world.machine(directory, "login");
        let restore = |database: &str, flag: &str| {
            format!(
                "cat ../recovery-key | dta restore ../login-kept/folder --root . --recovery-key /dev/fd/3 3<&0 {flag} \
                 --database '{}' --database-password-file ../pass",
                cluster.url(database)
            )
        };
        for flag in ["--check", "--yes"] {
            assert_output_contains(
                login.sh(&restore("none", flag)).failed(1),
                "For a new database",
            );
        }
        assert_eq!(login.sh("ls -A").ok(), "");

        let database = cluster.create_database();
        login.sh(&restore(&database, "--yes")).failed(WAITING);
        login.start();
        assert_output_contains(
            login.sh(&restore("none", "--yes")).failed(6),
            "--database can no longer be applied",
        );
        login.sh(&restore(&database, "--yes")).ok();
        login.sh("dta login acknowledge --root . --yes").ok();
        login.log_in("kim").ok();
        assert_eq!(
            cluster.sql(&database, "SELECT count(*) FROM device").trim(),
            "1"
        );
    }

    // A practice restore stays off that database.
    let practice = "dta restore var/backups/dta-login/login --root ../practice --recovery-key ../recovery-key --yes";
    assert_output_contains(login.sh(practice).failed(6), "the live PostgreSQL database");
    assert!(!world.path().join("practice/etc").exists());
}

#[test]
fn a_restore_that_lacks_something_or_is_killed_is_finished_by_the_same_command() {
    let world = TestDeployment::new();
    world.dta("east").lose();
    let (mut east, restore) = replacement(&world, "east2", "east");
    east.sh("mv var/lib/dta-hsm away").ok();
    let first = east.sh(&restore);
    assert_output_contains(&first.stdout, "libsofthsm2.so");
    assert_output_contains(first.failed(1), "copy that directory back");
    east.sh("cp -aT away var/lib/dta-hsm").ok();
    assert_output_contains(
        east.sh(&restore.replace("east-kept/pin", "pin")).stdout,
        "PIN",
    );
    for step in ["[3/6]", "[5/6]"] {
        let mut killed = east.script(&restore);
        let mut killed = killed
            .process_group(0)
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut lines = BufReader::new(killed.stdout.take().unwrap()).lines();
        // A quick machine may have finished that step before the last kill.
        lines.find(|line| line.as_ref().unwrap().contains(step));
        let _ = kill_process_group(Pid::from_child(&killed), Signal::KILL);
        killed.wait().unwrap();
    }
    east.sh(&restore).failed(WAITING);
    east.start();
    assert_output_contains(
        east.sh(&format!("{restore} --anchor-dir other")).failed(6),
        "--anchor-dir can no longer be applied",
    );

    let place = PtyOptions {
        directory: &east.root,
        environment: &[],
        term: "dumb",
    };
    east.sh("cp ../east-shares/*.share .").ok();
    let mut attended = Pty::start(place, "restore ../east-kept/folder --root .");
    attended
        .answer(
            "Are this D-TA's other machines permanently shut down? [y/N] ",
            "y",
        )
        .expect("dta restore ../east-kept/folder --root . --remote-holders")
        .answer("Key file", "../east.holder");
    attended
        .answer("Passphrase for", PASSPHRASE)
        .expect("Share file: ");
    attended
        .expect("A NEW LOG")
        .answer("and give your share? [y/N] ", "y")
        .expect("is restored and unlocked");
    assert_eq!(attended.end().ok().matches("will claim the HSM").count(), 1);
}

#[test]
fn a_second_attempt_from_a_later_copy_takes_that_copy_over_with_its_settings() {
    let world = TestDeployment::new();
    let east = world.dta("east");
    east.sh("cp -a var/backups/dta/east ../older; cd etc/dta/east; echo '# later' >>proxy.toml; chmod 600 *.toml").ok();
    east.sh("dta backup --root .").ok();
    east.lose();
    let (mut east, restore) = replacement(&world, "east2", "east");
    east.sh("mv var/lib/dta-hsm away").ok();
    east.sh(&restore.replace("../east-kept/folder", "../older"))
        .failed(1);
    assert_eq!(east.findings("ceremony"), "");

    // The agreement holds for the bytes that were shown, and not for whatever has their name later.
    let resume = restore
        .replace("../east-kept/folder", "../older")
        .replace("--yes", "");
    east.sh(&resume).failed(1);
    east.sh("rm ../older/*.index; sed -i 's/anchor_dir =/anchor_dir  =/' ../older/*.config")
        .ok();
    assert_output_contains(east.sh(&resume).failed(4), "pass --unsigned-config");
    assert_unanswered(
        &east.sh(&format!("{resume} --unsigned-config")),
        Question::Restore,
    );

    east.sh("cp -aT away var/lib/dta-hsm").ok();
    let elsewhere = format!("{restore} --backup $(ls ../older/*.backup)");
    assert_output_contains(east.sh(&elsewhere).failed(2), "is not a backup in");
    let second = east.sh(&restore);
    assert_output_contains(&second.stdout, "and are moved aside");
    second.failed(WAITING);
    east.start();
    east.sh(&restore).ok();
    east.sh("grep later etc/dta/east/proxy.toml; cd ../east-kept/folder; for one in nightly-*; do cmp $one ../../east2/var/backups/dta/east/$one; done").ok();
    // The log of the backups from before the restore is among the old ones by now.
    east.sh("cd var/backups/dta/east; dta restore . --check --root ../../../.. --backup $(ls *.backup | head -n 1)")
        .ok();
}

#[test]
fn the_doctor_and_the_metrics_know_what_the_backups_lack_and_one_command_fixes_an_earlier_instance()
{
    let world = TestDeployment::new();
    let east = world.dta("east");
    let west = world.dta("west");
    let mut login = world.login(&[&east, &west]);
    // As 0.4.0 has left it, with a key of its own outside its directory.
    let port = free_port();
    login.servers.clear();
    login
        .sh(&format!(
            "cd etc/dta/login; rm -r recovery.pub ../../../var/backups; mv id-token-es256.pem ../../..
             sed -i 's,\"id-token-es256,\"../../../id-token-es256,; s/^# monitor_listen.*/  monitor_listen = \"127.0.0.1:{port}\"/' verifier.toml"
        ))
        .ok();
    login.start();
    let metric = |name: &str| {
        let all = login
            .sh(&format!("curl -s http://127.0.0.1:{port}/metrics"))
            .ok();
        let line = all
            .lines()
            .find(|line| line.starts_with(&format!("dta_backup_{name}")));
        line.unwrap()
            .rsplit(' ')
            .next()
            .unwrap()
            .parse::<f64>()
            .unwrap()
    };
    let age = |what| metric(&format!("{what}_age_seconds"));
    let outdated = || ["folder", "copy"].map(|what| metric(&format!("outdated{{what={what:?}")));
    assert_output_contains(login.findings("monitoring"), "next: nothing scrapes");
    assert_eq!([age("folder"), age("copy")], [f64::INFINITY; 2]);
    assert_output_contains(login.findings("monitoring"), "ok: /metrics was read");
    assert_output_contains(login.findings("mail"), "next: no email is sent");
    assert_output_contains(
        login.sh("dta backup --root .").ok(),
        "holds only the database",
    );
    let finding = login.findings("backup");
    assert_output_contains(
        &finding,
        "warn: the backups do not include the login service's secrets",
    );
    assert_output_contains(
        login.sh(finding.rsplit("; ").next().unwrap()).ok(),
        "keep these off-site",
    );
    assert_output_contains(login.findings("backup"), "ok: ");
    assert_output_contains(login.findings("recovery key"), "still on this machine");
    assert_output_contains(
        login.findings("copy"),
        "next: no off-site backup is configured",
    );
    login
        .sh("dta backup copied --root .; mv login.recovery-key ../recovery-key")
        .ok();
    assert!(age("folder") < 86_400.0 && age("copy") < 86_400.0);
    assert_eq!(login.findings("recovery key"), "");
    assert_output_contains(
        login.sh(finding.rsplit("; ").next().unwrap()).ok(),
        "continues to use the recovery key",
    );

    login
        .sh("touch -d '3 days ago' var/backups/*/*/last-*")
        .ok();
    assert_output_contains(
        login.findings("backup"),
        "warn: the last backup is 72 h old",
    );
    assert_output_contains(
        login.findings("copy"),
        "warn: the last off-site backup was 72 h ago",
    );
    assert!(age("folder") > 250_000.0 && age("copy") > 250_000.0);

    // The directory moves to another volume, and a key there is replaced by hand.
    assert_eq!(outdated(), [0.0, 0.0]);
    login.sh(r#"mkdir etc/mnt; mv etc/dta/login etc/mnt; ln -s ../mnt/login etc/dta/login
                cd etc/mnt/login; dta app new-key --out .next.pem; sed -i "s,id-token-rs256.pem,$PWD/.next.pem," verifier.toml"#).ok();
    assert_output_contains(
        login.findings("backup"),
        "fail: the last backup does not include the latest change of the login service's keys",
    );
    assert_eq!(outdated(), [1.0, 1.0]);
    login.sh("dta backup --root .").ok();
    assert_eq!(outdated(), [0.0, 1.0]);

    // Neither a damaged backup nor a copy under a former recovery key is good enough.
    login
        .sh("dta backup copied --root .; truncate -s 0 $(ls var/backups/*/*/*.db | tail -n 1)")
        .ok();
    assert_output_contains(login.findings("backup"), "damaged or missing");
    login
        .sh("dta backup --root . --recovery-key next-key; mv next-key ../recovery-key")
        .ok();
    assert_eq!(outdated(), [0.0, 1.0]);

    login.lose();
    let login = restored_login(&world, "login2");
    login.sh("dta login acknowledge --root . --yes").ok();
    login.log_in("kim").ok();
    assert_output_contains(
        login.findings("copy"),
        "next: no off-site backup is configured",
    );
}

#[test]
fn a_restore_below_another_root_leaves_the_pin_file_outside_it_alone() {
    let world = TestDeployment::new();
    let east = world.dta("east");
    east.sh(r#"cp -p etc/dta/east/pin ../live-pin
               sed -i "s|^pin_file.*|pin_file = '$(realpath ../live-pin)'|" etc/dta/east/hsm.toml
               dta backup --root ."#)
        .ok();
    east.lose();

    let (practice, restore) = replacement(&world, "practice", "east");
    practice.sh("echo live >../live-pin").ok();
    assert_output_contains(practice.sh(&restore).failed(WAITING), "not running yet");
    practice
        .sh("grep -x live ../live-pin && test -s etc/dta/east/pin")
        .ok();
}

#[test]
fn a_stale_copy_a_stale_anchor_and_a_restore_for_practice_cost_nothing() {
    let world = TestDeployment::new();
    let mut east = world.dta_with("east", "--self-signed --anchor-dir ../anchor");
    east.sh("cp -a var/backups/dta/east ../stale; cp -a ../anchor ../stale-anchor")
        .ok();
    fetch_shares(&east).ok();
    east.sh("dta backup").ok();
    let restore = format!(
        "dta restore --root . --yes --take-over-hsm --share ../east-shares {}",
        east.holder()
    );

    let practice = world.machine("practice", "east");
    assert_output_contains(
        practice.sh(&format!("{restore} ../stale")).failed(6),
        "still runs on this machine",
    );

    east.servers.clear();
    assert_output_contains(
        practice.sh(&format!("{restore} ../stale")).failed(6),
        "still has its state on this machine",
    );
    assert!(!practice.root.join("etc").exists());

    east.sh("rm -r var/lib/dta/east/*; cp ../stale-anchor/* ../anchor")
        .ok();
    assert_output_contains(
        east.sh(&format!("{restore} ../stale")).failed(6),
        "has a later backup",
    );
    assert_output_contains(
        east.sh(&format!("{restore} var/backups/dta/east --log-is-lost"))
            .failed(WAITING),
        "not running yet",
    );
    east.sh("cd var/lib/dta/east; rm -f state.db-*; echo broken >state.db")
        .ok();
    let again = east.sh(&format!("{restore} var/backups/dta/east --log-is-lost"));
    assert_output_contains(&again.stdout, "the state on this machine is damaged");
    east.start();
    assert_output_contains(east.findings("restore"), "next: a restore is unfinished");

    // The holder comes later, and nobody runs the restore again.
    east.sh(&format!(
        "rm ../east.holder.seen*; dta unlock --yes --share ../east-shares/*.share {}",
        east.holder()
    ))
    .ok();
    assert_output_contains(
        east.sh("dta customer suspend acme").stderr,
        "The backup is in",
    );
    assert_eq!(east.findings("restore"), "");

    // The next restore does not take itself for that one.
    east.servers.clear();
    let next = format!("{restore} var/backups/dta/east");
    assert_output_contains(east.sh(&next).failed(6), "pass --replace");
}

#[test]
fn a_folder_whose_state_or_log_was_changed_is_refused_although_its_checksums_fit() {
    let world = TestDeployment::new();
    let east = world.dta("east");
    east.sh("dta request new-key --out acme.key; dta customer add acme --key acme.pub; dta backup --root .").ok();
    east.lose();

    let empty = world.machine("empty", "none");
    let check_with = |files: &str, change: fn(Vec<u8>) -> Vec<u8>| {
        let newest = empty.sh(&format!(
            "rm -rf copy; cp -a ../east-kept/folder copy; ls {files} | tail -n 1"
        ));
        let file = empty.root.join(newest.ok().trim());
        let old = fs::read(&file).unwrap();
        let new = change(old.clone());
        fs::write(&file, &new).unwrap();

        let [old, new] = [old, new].map(|content| hex::encode(base::sha256(&content).0));
        // An attacker can make every hash fit, and drop the signature.
        empty.sh(&format!(
            r#"sed -i s/{old}/{new}/ copy/*.config; index=$(ls copy/*.index | tail -n 1)
               hash() {{ sha256sum <$1 | cut -c -64; }}
               sed -E "3d; s/{old}/{new}/g; s/(\"config\":\")[0-9a-f]*/\1$(hash ${{index%index}}config)/" $index >body
               {{ cat body; hash body; }} >$index
               for piece in $(ls copy/pieces/*{old} 2>/dev/null); do cp $piece piece; mv piece ${{piece%{old}}}{new}; done
               dta restore copy --check --without-hsm --root ."#
        ))
    };

    check_with("copy/*.backup", |backup| rename_in_backup(backup, "acme")).ok();
    let forged = check_with("copy/*.backup", |backup| rename_in_backup(backup, "evil"));
    assert_output_contains(forged.failed(4), "it is not signed by node");

    check_with("$(grep -l acme copy/pieces/2*)", |journal| {
        rename_in_journal(journal, "acme")
    })
    .ok();
    let forged = check_with("$(grep -l acme copy/pieces/2*)", |journal| {
        rename_in_journal(journal, "evil")
    });
    assert_output_contains(forged.failed(4), "audit log does not verify");
}

/// Renames the customer acme, and corrects the hash in the last line.
fn rename_in_backup(backup: Vec<u8>, name: &str) -> Vec<u8> {
    let backup = String::from_utf8(backup).unwrap();
    let (content, trailer) = backup.split_at(backup.trim_end().rfind('\n').unwrap() + 1);
    let renamed = content.replace("acme", name);

    let hash = |text: &str| hex::encode(base::sha256(text.as_bytes()).0);
    let trailer = trailer.replace(&hash(content), &hash(&renamed));
    (renamed + &trailer).into_bytes()
}

/// Gives the customer acme a name of four letters, and corrects each record's checksum.
fn rename_in_journal(mut journal: Vec<u8>, name: &str) -> Vec<u8> {
    let mut at = journal.windows(4).position(|four| four == b"DTAE").unwrap();
    while journal[at..].starts_with(b"DTAE") {
        let (head, rest) = journal[at..].split_at_mut(20);
        let length = u32::from_be_bytes(head[4..8].try_into().unwrap()) as usize;
        let entry = String::from_utf8_lossy(&rest[..length]).replace("acme", name);
        rest[..length].copy_from_slice(entry.as_bytes());

        let checksum = crc32c::crc32c(&[&head[..16], entry.as_bytes()].concat());
        head[16..].copy_from_slice(&checksum.to_be_bytes());
        at += 20 + length;
    }
    journal
}
