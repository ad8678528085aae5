//! `dta remove`, and a set-up that meets the files of an earlier instance.

use std::fs;

use super::{DeployedMachine, TestDeployment, assert_output_contains};
use crate::common::process::free_port;
use crate::common::pty::{Pty, PtyOptions};
use crate::instances::guided_setup::{WAITING, json};

const REMOVE: &str = "dta remove east --root . --yes east";

/// `dta init` as in the tutorial, with all its files in the working directory.
fn init_command(flags: &str) -> String {
    format!(
        "dta init east --root . --public-authority localhost:{} --softhsm --self-signed --yes --new-holder alice \
         --passphrase-file ../pass {flags}",
        free_port()
    )
}

/// A trial that is initialised, and has never been started.
fn initialised(world: &TestDeployment, flags: &str) -> DeployedMachine {
    let east = world.machine("east", "east");
    east.sh(&init_command(flags)).failed(WAITING);
    east
}

impl DeployedMachine {
    /// The names of the machine's files that are not renamed. The files of the working directory are left out.
    fn files_in_place(&self) -> String {
        self.sh("find */ -name '*.removed-*' -prune -o ! -type d -print | { grep -v '^east-' || true; } | sort")
            .ok()
    }

    /// The owner, mode and content of each file, under its name before any removal.
    fn fingerprints(&self) -> String {
        self.sh(
            r"{ find . -printf '%p %u %m\n'; find . -type f -exec sha256sum {} +; } |
              sed 's/\.removed-[^/]*Z\.old//' | sort",
        )
        .ok()
    }
}

#[test]
fn a_removed_trial_keeps_every_file_and_leaves_room_for_a_fresh_one() {
    let world = TestDeployment::new();
    let mut east = world.machine("east", "east");
    let init = init_command("");
    east.sh(&init).failed(WAITING);
    east.start();
    east.sh(&init).ok();
    east.sh("dta reshare --root . --yes --holder-key alice.holder --passphrase-file ../pass --share east-ceremony/*.share
         touch east-handover.toml east-2-unlock-bob.share")
        .ok();

    let refusal = east.sh(REMOVE).failed(6);
    for server in &east.servers {
        assert_output_contains(&refusal, &format!("process {} uses", server.id()));
    }
    east.servers.clear();
    east.sh("rm -f east-hsm east-authority east-proxy
         cd etc/systemd/system; mkdir multi-user.target.wants
         ln -s /lib/systemd/system/dta@.target multi-user.target.wants/dta@east.target")
        .ok();

    let before = east.fingerprints();
    let removed = json(east.sh(&format!("{REMOVE} --json")));
    assert_eq!(east.files_in_place(), "");
    assert_eq!(east.fingerprints(), before);
    assert_eq!(json(east.sh(&format!("{REMOVE} --json"))), removed);
    assert_output_contains(
        east.sh("dta doctor --root .").failed(1),
        "no instance is set up",
    );

    // The removal and the next set-up name the same files, and moving those is enough.
    let refusal = east.sh(&init).failed(6);
    let (_, listed) = refusal.split_once("try: move ").unwrap();
    let (listed, _) = listed.split_once(" to another directory").unwrap();
    assert_output_contains(removed["remains"].to_string(), listed);
    for part in [
        "east-ceremony",
        "east-handover.toml",
        "east-plan.toml",
        "east-reshare-2",
        ".share",
    ] {
        assert_output_contains(listed, part);
    }
    assert!(!listed.contains("bob"), "{listed}");
    east.sh(&format!(
        "mkdir ../earlier; mv {} ../earlier",
        listed.replace(',', "")
    ))
    .ok();

    east.sh(&init).failed(WAITING);
    east.start();
    east.sh(&init).ok();
}

#[test]
fn a_removed_instance_is_put_back_by_the_printed_commands() {
    let world = TestDeployment::new();
    let east = initialised(&world, "");
    let before = east.files_in_place();

    let printed = east.sh(REMOVE).ok();
    assert_output_contains(&printed, "To put it back, run");
    let commands = Vec::from_iter(printed.lines().filter(|line| line.starts_with("  mv ")));
    east.sh(&commands.join("\n")).ok();
    assert_eq!(east.files_in_place(), before);
}

#[test]
fn a_removal_needs_the_name_twice() {
    let world = TestDeployment::new();
    let east = initialised(&world, "");
    let before = east.files_in_place();

    for (arguments, message) in [
        ("east", "pass --yes with the instance's name"),
        ("east --yes west", "but --yes names west"),
        ("west --yes west", "name one of: east"),
    ] {
        let command = format!("dta remove {arguments} --root .");
        assert_output_contains(east.sh(&command).failed(2), message);
    }

    let type_name = |name: &str| {
        let place = PtyOptions {
            directory: &east.root,
            environment: &[],
            term: "xterm",
        };
        let mut terminal = Pty::start(place, "remove east --root .");
        terminal.answer("to remove it: ", name);
        terminal.end().code
    };
    assert_eq!(type_name("y"), 4);
    assert_eq!(east.files_in_place(), before);
    assert_eq!(type_name("east"), 0);
    assert_eq!(east.files_in_place(), "");
}

#[test]
fn a_removal_that_is_killed_at_any_step_is_finished_by_the_next() {
    let world = TestDeployment::new();
    let east = initialised(&world, "");
    east.sh("rm -r east-*; cp -a . ../pristine").ok();
    let before = east.fingerprints();

    // A run that is killed at its first rename has changed nothing.
    for count in 2.. {
        east.sh("rm -rf ./*; cp -a ../pristine/. .").ok();
        let killed = east.sh(&format!(
            "strace -o /dev/null -e inject=/^rename:signal=KILL:when={count} \"$0\" remove east --root . --yes east"
        ));
        if killed.code == 0 {
            assert!(count > 5, "only {count} renames");
            break;
        }
        assert!(count < 100, "the removal never succeeds");

        let refusal = east.sh(&init_command("")).failed(6);
        assert_output_contains(refusal, "run `dta remove east --root");
        east.sh(REMOVE).ok();
        assert_eq!(east.files_in_place(), "", "{count}");
        assert_eq!(east.fingerprints(), before, "{count}");
        let suffixes = "find . -name '*.removed-*' | sed 's/.*removed-//' | sort -u | wc -l";
        assert_eq!(east.sh(suffixes).ok(), "1\n", "{count}");
    }
}

#[test]
fn a_removal_leaves_what_is_not_the_instances_alone() {
    let world = TestDeployment::new();
    let east = initialised(&world, "--anchor-dir ../anchors");
    east.sh(r#"own=$(cut -d+ -f1 east-ceremony/authority.vkey | tr / -)
         touch ../anchors/$own.checkpoint ../anchors/dta-other.checkpoint
         mkdir -p disk etc/dta/east-2 etc/dta/tunnels etc/systemd/system/dta-hsm@east-2.service.d
         touch disk/theirs etc/dta/tunnels/mqtt.toml etc/systemd/system/dta-hsm@east-2.service.d/a.conf
         rmdir var/backups/dta/east; ln -s $PWD/disk var/backups/dta/east
         sed -i 's|^module.*|module = "/opt/vendor/p11.so"|' etc/dta/east/hsm.toml
         cp etc/dta/east/authority.toml etc/dta/east-2"#)
        .ok();

    // The copied configuration names the state of east.
    let refusal = east.sh(REMOVE).failed(6);
    assert_output_contains(refusal, "east-2/authority.toml uses");
    east.sh("cp -a etc/systemd/system/dta-hsm@east-2.service.d ..")
        .ok();
    let printed = east.sh("dta remove east-2 --root . --yes east-2").ok();
    assert_output_contains(printed, "var/lib/dta/east,");
    east.sh(
        "test -e var/lib/dta/east/state.db; test $(ls ../anchors | wc -l) = 2
         mv ../dta-hsm@east-2.service.d etc/systemd/system",
    )
    .ok();

    let printed = east.sh(REMOVE).ok();
    for remains in ["The keys in the HSM token", "/disk,", "/anchors,"] {
        assert_output_contains(&printed, remains);
    }
    east.sh("test $(ls ../anchors | wc -l) = 2").ok();
    assert_eq!(
        Vec::from_iter(east.files_in_place().lines()),
        [
            "disk/theirs",
            "etc/dta/tunnels/mqtt.toml",
            "etc/systemd/system/dta-hsm@east-2.service.d/a.conf",
        ]
    );

    east.sh("dta remove tunnels --root . --yes tunnels")
        .failed(2);
    east.sh("dta remove mqtt --root . --yes mqtt; test ! -e etc/dta/tunnels/mqtt.toml")
        .ok();
}

#[test]
fn a_removal_leaves_a_mounted_directory_and_set_up_names_it() {
    let world = TestDeployment::new();
    let east = initialised(&world, "");
    let with_mount = |directory: &str, command: &str| {
        let arguments = command.strip_prefix("dta ").unwrap();
        east.sh(&format!(
            "unshare --map-root-user --mount sh -ec 'mount --bind {directory} {directory}; \"$0\" {arguments}' \"$0\""
        ))
    };

    let refusal = with_mount("etc/dta/east", REMOVE).failed(6);
    assert_output_contains(refusal, "a file system is mounted at");
    assert_output_contains(with_mount("var/lib/dta/east/audit", REMOVE).ok(), "mounted");
    east.sh("test -e var/lib/dta/east/state.db; test ! -e etc/dta/east")
        .ok();

    let refusal = with_mount("var/lib/dta/east", &init_command("")).failed(6);
    assert_output_contains(refusal, "try: unmount or empty");
    east.sh(REMOVE).ok();
    assert_eq!(east.files_in_place(), "");
}

#[test]
fn set_up_lists_all_leftovers_of_a_d_ta_before_it_writes() {
    let world = TestDeployment::new();
    let east = initialised(&world, "");
    east.sh("rm -r etc/dta/east").ok();
    let before = east.files_in_place();

    let setup = "dta setup east --root . --public-authority localhost:8443 --softhsm --self-signed";
    for command in [setup, &init_command("")] {
        let refusal = east.sh(command).failed(6);
        for part in [
            "lib/dta/east",
            "dta-hsm/east",
            "10-setup.conf",
            "`dta remove east --root",
        ] {
            assert_output_contains(&refusal, part);
        }
        assert_eq!(east.files_in_place(), before);
    }

    east.sh(&format!(
        "{REMOVE}; rm -r east-ceremony east-plan.toml east-*.share"
    ))
    .ok();
    assert_eq!(east.files_in_place(), "");
    east.sh(&init_command("")).failed(WAITING);
}

#[test]
fn the_records_of_an_unknown_ceremony_stop_set_up_before_it_writes() {
    let world = TestDeployment::new();
    let east = world.machine("east", "east");
    east.sh("mkdir east-ceremony; touch east-ceremony/manifest.json")
        .ok();
    let before = east.files_in_place();

    let refusal = east.sh(&init_command("")).failed(6);
    assert_output_contains(refusal, "move the folder east-ceremony elsewhere");
    assert_eq!(east.files_in_place(), before);
}

#[test]
fn a_new_login_service_takes_nothing_of_an_earlier_one() {
    let world = TestDeployment::new();
    let east = world.dta("east");
    let mut login = world.machine("login", "login");
    let request = format!(
        "dta login request https://localhost:{} --root . --out login.request",
        free_port()
    );
    let accept = |customer: &str| {
        east.sh(&format!(
            "dta customer accept ../login/login.request --yes --name {customer} --out ../login/east.answer"
        ))
        .ok();
    };
    let start = format!(
        "dta login start east.answer --single-dta --root . --self-signed --admin kim --yes --console http://localhost:{}",
        free_port()
    );

    login.sh(&request).ok();
    accept("first");
    login.sh(&start).failed(WAITING);

    // The files of a service that is set up are no leftovers, not even for a D-TA of the same name.
    login
        .sh("cp -a . ../both; cd ../both
             dta setup login --root . --public-authority localhost:8443 --softhsm --self-signed")
        .ok();

    // A run that was killed after it had generated the key goes on with that key.
    login
        .sh("rm etc/dta/login/recovery.pub; cp login.recovery-key ../trial-key")
        .ok();
    login.sh(&start).failed(WAITING);
    login.start();
    login
        .sh(&format!("{start}; cmp login.recovery-key ../trial-key"))
        .ok();
    login.servers.clear();

    login
        .sh("rm -rf etc/dta/login login-verifier login-portal login-console")
        .ok();
    let refusal = login.sh(&request).failed(6);
    for part in [
        "lib/dta-login/login",
        "backups/dta-login/login",
        "login.recovery-key",
        "`dta remove login",
    ] {
        assert_output_contains(&refusal, part);
    }
    login.sh("dta remove login --root . --yes login").ok();
    assert_eq!(login.files_in_place(), "");
    assert_output_contains(
        login.sh(&request).failed(6),
        "try: move login.recovery-key to",
    );
    login.sh("rm login.recovery-key").ok();

    login.sh(&request).ok();
    accept("second");
    login.sh("cp ../trial-key login.recovery-key").ok();
    assert_output_contains(
        login.sh(&start).failed(6),
        "was not generated for this login service",
    );
    assert!(!login.root.join("etc/dta/login/verifier.toml").exists());
    login
        .sh(&format!("{start} --recovery-key login.recovery-key"))
        .failed(WAITING);
    assert!(login.root.join("etc/dta/login/recovery.pub").exists());

    let file = login.root.join("etc/dta/login/verifier.toml");
    let database = "database.url = \"postgres://verifier:secret@db.example/login\"\n";
    fs::write(
        &file,
        database.to_owned() + &fs::read_to_string(&file).unwrap(),
    )
    .unwrap();
    let printed = login.sh("dta remove login --root . --yes login").ok();
    assert_output_contains(printed, "The PostgreSQL database db.example/login,");
    assert_eq!(login.files_in_place(), "");
}
