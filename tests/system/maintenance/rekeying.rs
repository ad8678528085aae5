//! From an alarm to new keys, by the commands of docs/guide/login/new-key.md.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::process::CommandExt;
use std::process::Stdio;

use age::secrecy::ExposeSecret;
use base::files::{DraftFile, FileVisibility};
use install::registration::RegistrationAnswer;
use rustix::process::{Pid, Signal, kill_process_group};

use super::*;
use crate::common::process::next_second;
use crate::common::pty::{Pty, PtyOptions};
use crate::guides::read_guide;

/// The commands in a text, each with the machine of its prompt.
fn commands_in(text: &str) -> Vec<(String, String)> {
    let commands = text.lines().filter_map(|line| line.trim().split_once('#'));
    let commands = commands.filter(|(machine, command)| {
        !machine.is_empty() && !machine.contains(' ') && command.trim().starts_with("dta ")
    });
    let own = |(machine, command): (&str, &str)| {
        (
            machine.to_owned(),
            command.trim().replace("login-example", "localhost"),
        )
    };
    commands.map(own).collect()
}

/// The command for a machine that is a directory, and for an operator who agrees.
fn as_typed_here(command: &str) -> String {
    let carried = |word: &str| match word.trim_start_matches('>') {
        file if file.ends_with(".request") || file.ends_with(".answer") => {
            word.replace(file, &format!("../{file}"))
        }
        _ => word.to_owned(),
    };
    let root = if command.starts_with("dta login") {
        " --root ."
    } else {
        ""
    };
    let yes = if command.contains("accept") || command.contains("change") {
        " --yes"
    } else {
        ""
    };
    Vec::from_iter(command.split(' ').map(carried)).join(" ") + root + yes
}

impl DeployedMachine {
    /// Copies the login's directory to `../thief`, uses that copy, and returns the status with the alarm.
    fn is_robbed(&self) -> String {
        self.is_copied();
        self.assert_detects_attacker()
    }

    fn is_copied(&self) {
        self.sh("cp -a etc/dta/login ../thief; mv ../thief/verifier.toml ../thief/stolen.toml")
            .ok();
    }

    /// Gives kim `../planted.device`, as an intruder at the verifier could. Returns a time after all other enrolments.
    fn gets_a_planted_device(&self) -> String {
        let since = next_second();
        self.sh("mv ../kim.device ../own.device").ok();
        self.enrol("invite", "kim");
        self.sh("cd ..; mv kim.device planted.device; mv own.device kim.device")
            .ok();
        since
    }

    /// At a terminal, the change asks for the time of the theft, and revokes nothing without consent.
    fn asks_when(&self, change: &str, since: &str) {
        let place = PtyOptions {
            directory: &self.root,
            environment: &[],
            term: "dumb",
        };
        let words = change
            .split(' ')
            .filter(|word| !["dta", "--yes"].contains(word));
        let mut terminal = Pty::start(place, &Vec::from_iter(words));

        terminal.answer("UTC): ", "").expect("expected a day");
        terminal
            .answer("UTC): ", "last week")
            .expect("expected a day");
        terminal
            .answer("UTC): ", since)
            .expect("will be revoked:")
            .expect("kim");
        terminal.answer("[y/N]", "n");
        assert_eq!(terminal.end().code, 4);
        assert_eq!(self.user("kim")["devices"][1]["state"], "active");
    }

    fn assert_detects_attacker(&self) -> String {
        self.as_attacker("server-share").ok();

        // The verifier judges no request from the second in which its notes began.
        let status = || self.sh(&format!("dta status {VERIFIER}")).stdout;
        wait_for("the alarm", || {
            self.as_attacker(&format!("client-share --identity {:064}", 1))
                .ok();
            self.servers[0].signal(Signal::HUP);
            status().contains("ALARM")
        });
        status()
    }

    pub(super) fn as_attacker(&self, request: &str) -> CommandOutput {
        self.sh(&format!(
            "dta request {request} --config ../thief/customer.toml"
        ))
    }

    /// Kills the login's processes, starts them again, and has somebody log in.
    fn lets_lee_in_after_a_restart(&mut self) {
        self.servers.clear();
        self.start();
        self.log_in("lee").ok();
    }

    /// Kills a command as soon as it has said this.
    fn interrupt(&self, command: &str, at: &str) {
        let mut script = self.script(command);
        let mut running = script
            .process_group(0)
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut printed = BufReader::new(running.stdout.take().unwrap()).lines();
        assert!(
            printed.any(|line| line.unwrap().contains(at)),
            "it never says {at:?}"
        );

        // It may have ended by itself.
        let _ = kill_process_group(Pid::from_child(&running), Signal::KILL);
        running.wait().unwrap();
    }

    #[track_caller]
    fn warns_of(&self, old_customers: &str) {
        let findings = self.findings("logs");
        assert_output_contains(
            &findings,
            &format!("fail: the old keys may still work, as the customer {old_customers};"),
        );
        assert!(
            !findings.contains("no use of the signing key"),
            "{findings}"
        );
    }

    /// Leaves what a command leaves that is killed while it writes the content of `source` to `file`.
    fn dies_writing(&self, source: &str, file: &str) {
        let content = fs::read(self.root.join(source)).unwrap();
        let draft = DraftFile::new(&self.root.join(file), FileVisibility::Secret).unwrap();
        draft.file().write_all(&content).unwrap();
        std::mem::forget(draft);
    }

    /// The ids of the keys at `/jwks`.
    fn published_keys(&self) -> Vec<String> {
        let ids = self.sh(&format!(
            "curl -sf --cacert ../login-ca.pem {ISSUER}/jwks | jq -r '.keys[].kid'"
        ));
        ids.ok().lines().map(str::to_owned).collect()
    }

    fn user(&self, name: &str) -> Value {
        json(self.sh(&format!("dta user show {name} --json {VERIFIER}")))
    }

    fn moves_with_a_new_pin(&self, user: &str) {
        write_private(&self.root.join("../new-pin"), "582930");
        let log_in = |flags: &str| {
            self.sh(&format!(
                "dta device login --device ../{user}.device {flags}"
            ))
        };
        assert_output_contains(
            log_in("--pin-file ../pin --new-pin-file ../pin").failed(1),
            "is the same as the old one",
        );
        assert_output_contains(
            log_in("--pin-file ../pin --new-pin-file ../new-pin").ok(),
            "moved to the new key",
        );
        log_in("--pin-file ../new-pin").ok();
    }

    /// The copy gets no share, revokes nobody, and opens no database that the verifier has written since.
    fn assert_attacker_locked_out(&self) {
        let identity = self.user("kim")["devices"][0]["identity"].take();
        let identity = format!("--identity {}", identity.as_str().unwrap());
        for request in [
            "server-share".to_owned(),
            format!("client-share {identity}"),
            format!("revoke {identity}"),
        ] {
            assert_output_contains(self.as_attacker(&request).failed(4), "suspended");
        }

        let open = "dta backup login --root . --out ../after.db; dta restore ../after.db --check --config ../thief/stolen.toml";
        assert_output_contains(self.sh(open).failed(1), "neither the signing key nor");
        for file in ["customer.key", "id-token-rs256.pem", "id-token-es256.pem"] {
            assert!(self.root.join("../thief").join(file).exists());
            assert!(
                !self.root.join("etc/dta/login").join(file).exists(),
                "{file}"
            );
        }
    }
}

/// A thief has the login's directory and a backup, and acts before the alarm. Returns east, west and the login, at which
/// only lee has not moved.
fn six_commands_after_a_theft(
    world: &TestDeployment,
    postgres: Option<&str>,
) -> [DeployedMachine; 3] {
    let east = world.dta("east");
    let west = world.dta("west");
    let flags = postgres.map(|url| format!("--database '{url}' --database-password-file ../pass"));
    let mut login = world.login_with(&[&east, &west], &flags.unwrap_or_default());
    login.enrol("add", "lee");
    let sub = login.user("kim")["id"].take();
    let old_keys = login.published_keys();

    login.is_copied();
    login.assert_refuses_forged_logins(postgres.is_some());
    let since = login.gets_a_planted_device();

    let mut commands = commands_in(&read_guide("guide/login/new-key.md"));
    assert_eq!(commands.len(), 6);
    assert_eq!(commands_in(&login.assert_detects_attacker()), commands);
    let change = as_typed_here(&commands.pop().unwrap().1);
    for (machine, command) in &commands {
        let machine = [&east, &west, &login]
            .into_iter()
            .find(|one| one.name == *machine);
        machine.unwrap().sh(&as_typed_here(command)).ok();
    }
    login.lets_lee_in_after_a_restart();
    let advice = login.findings("D-TA");
    assert!(
        advice.contains("--new-keys") && !advice.contains("unlock"),
        "{advice}"
    );
    assert_output_contains(
        login.sh(&change.replace("../west.answer", "")).failed(2),
        "--remove west",
    );
    let alone = change.replace("../west.answer", "--remove west");
    assert_output_contains(login.sh(&alone).failed(2), "only 1 would be left");

    assert_output_contains(login.sh(&change).failed(2), "--stolen --since TIME");
    login.asks_when(&change, &since);
    login.dies_writing(
        "etc/dta/login/signing-key.new",
        "etc/dta/login/customer-2.key",
    );
    login.dies_writing("../recovery-key", "login-2.recovery-key");
    login.dies_writing("../pin", "of-another-command");
    for step in [
        "now lists the new keys",
        "users can sign in",
        "keys were deleted",
    ] {
        login.interrupt(&format!("{change} --since {since} --no-break-in"), step);
        login.lets_lee_in_after_a_restart();
        assert_output_contains(login.log_in("planted").failed(4), "revoked");
    }
    let printed = login.sh(&change).ok();
    assert_output_contains(&printed, "are revoked: kim");
    assert_output_contains(&printed, "fetch the keys from /jwks again");
    assert_output_contains(&printed, "login-2.recovery-key off this machine");
    assert!(!printed.contains("customer suspend"), "{printed}");
    login
        .sh("find . etc/dta/login -maxdepth 1 -name '.dta-*' -exec cat {} + | cmp - ../pin")
        .ok();
    login.sh("mv login-2.recovery-key ..").ok();
    for topic in ["logs", "D-TA", "keys", "service", "backup"] {
        let findings = login.findings(topic);
        assert!(
            findings.lines().all(|line| line.starts_with("ok")),
            "{findings}"
        );
    }

    login.moves_with_a_new_pin("kim");
    assert_eq!(login.user("kim")["id"], sub);
    login.assert_attacker_locked_out();
    let new_keys = login.published_keys();
    assert!(new_keys.len() == 2 && new_keys.iter().all(|id| !old_keys.contains(id)));
    let check = "dta restore var/backups/dta-login/login --check --root . --recovery-key";
    login.sh(&format!("{check} ../login-2.recovery-key")).ok();
    assert_output_contains(
        login.sh(&format!("{check} ../recovery-key")).failed(4),
        "does not decrypt",
    );
    [east, west, login]
}

#[test]
fn six_commands_shut_an_attacker_out_of_a_verifier_on_postgres() {
    let cluster = sql::harness::TestPostgresCluster::shared();
    six_commands_after_a_theft(
        &TestDeployment::new(),
        Some(&cluster.url(&cluster.create_database())),
    );
}

#[test]
fn six_commands_lead_from_an_alarm_to_a_quiet_doctor_and_people_log_in_throughout() {
    let world = TestDeployment::new();
    let [east, west, login] = six_commands_after_a_theft(&world, None);

    // A routine rotation waits for lee, keeps each PIN, and suspends last.
    login
        .sh("dta login request --new-keys --root . >../login.request")
        .ok();
    east.answer();
    west.answer();
    let routine = as_typed_here("dta login change east.answer west.answer");
    assert_output_contains(
        login.sh(&routine).failed(WAITING),
        "1 device has not migrated",
    );
    login
        .sh(&format!("dta user revoke lee --all {VERIFIER}"))
        .ok();
    assert_output_contains(
        east.sh("dta customer revocations localhost-2").ok(),
        login.user("lee")["devices"][0]["identity"]
            .as_str()
            .unwrap(),
    );
    assert_output_contains(
        login.sh(&routine).ok(),
        "`dta customer suspend localhost-2`",
    );
    login.warns_of("localhost-2 at east, localhost-2 at west");
    let moved = login.sh("dta device login --device ../kim.device --pin-file ../new-pin");
    assert_output_contains(moved.ok(), "moved to the new key");
    assert!(!login.root.join("etc/dta/login/server-share").exists());
}

#[test]
fn revoked_keys_lock_nobody_out_and_a_request_from_before_the_theft_is_not_used() {
    let world = TestDeployment::new();
    let east = world.dta("east");
    let west = world.dta("west");
    let mut login = world.login(&[&east, &west]);
    login.enrol("add", "lee");
    let ask = "dta login request --new-keys --root . >../login.request; cat ../login.request";
    let early = login.sh(ask).ok();
    assert_eq!(login.sh(ask).ok(), early);

    // The new customer keeps the old one's policy.
    east.sh(
        r#"dta customer policy show localhost | sed 's|^ip_ranges.*|ip_ranges = ["127.0.0.0/8", "::1/128"]|' >policy.toml
        dta customer policy set localhost --file policy.toml"#,
    )
    .ok();
    east.answer();
    west.answer();
    let policy = east.sh("dta customer policy show localhost-2").ok();
    assert_output_contains(policy, "127.0.0.0/8");

    // The theft must be in a later second than the request.
    login
        .sh("cd etc/dta/login; jq '.made -= 5' new-keys.json >earlier; mv earlier new-keys.json")
        .ok();
    login.is_robbed();
    let change = "dta login change ../east.answer ../west.answer --root . --yes";
    assert_output_contains(
        login.sh(change).failed(WAITING),
        "may have the new signing key too",
    );

    for dta in [&east, &west] {
        let keyid = "$(dta customer show localhost --json | jq -r '.signing_keys[0].keyid')";
        dta.sh(&format!("dta customer key revoke -- localhost {keyid}"))
            .ok();
    }
    login.lets_lee_in_after_a_restart();
    let advice = login.findings("D-TA");
    assert!(
        advice.contains("--new-keys") && !advice.contains("unlock"),
        "{advice}"
    );

    assert_ne!(login.sh(ask).ok(), early);
    east.answer();
    west.answer();

    // The alarm implies a theft, and so a time is needed. Of the two older devices, only kim's is used after it.
    assert_output_contains(login.sh(change).failed(2), "--stolen --since TIME");
    let since = next_second();
    login.log_in("kim").ok();
    let printed = login.sh(&format!("{change} --stolen --since {since}")).ok();
    assert_output_contains(&printed, "gets a new PIN");
    assert_output_contains(&printed, "`dta customer suspend localhost`");
    // The thief may have signed for a further key, which a revocation leaves.
    login.warns_of("localhost at east, localhost at west");
    east.sh("dta customer show localhost-3").ok();
    assert_output_contains(&printed, "are revoked: kim");
    assert_output_contains(login.log_in("kim").failed(4), "revoked");
    login.moves_with_a_new_pin("lee");

    // An earlier time of the theft may come out only after a device has moved.
    login
        .sh("dta login request --root . --permit-days 9 >../longer.request")
        .ok();
    let late = json(login.sh("dta login change --root . --yes --stolen --since 2020-01-01 --json"));
    login
        .sh("dta login request --root . | cmp - ../longer.request")
        .ok();
    assert_eq!(late["added_since"][1]["name"], "lee");
    assert_eq!(login.user("lee")["devices"][1]["state"], "revoked");

    // A copy of a key that still waits is used before the login has it.
    login
        .sh(&format!("{ask}; dta user revoke kim --all {VERIFIER}"))
        .ok();
    east.answer();
    west.answer();
    login
        .sh("cp etc/dta/login/signing-key.new ../thief/customer.key")
        .ok();
    let pins = RegistrationAnswer::from_file(&world.path().join("east.answer"))
        .unwrap()
        .unwrap();
    let thief = world.path().join("thief");
    let pins = toml::Table::from_iter([
        ("key_file".to_owned(), "customer.key".into()),
        (
            "dta".to_owned(),
            vec![pins.install_section(&thief, &[]).unwrap()].into(),
        ),
    ]);
    fs::write(thief.join("customer.toml"), pins.to_string()).unwrap();
    login.as_attacker("server-share").ok();
    // It fails if the verifier has read the log by its end.
    login.sh(change);
    wait_for("the alarm", || {
        login.servers[0].signal(Signal::HUP);
        login.findings("logs").contains("for 1 request")
    });
}

#[test]
fn after_a_leak_without_an_alarm_the_doctor_remembers_a_forgotten_suspension() {
    let world = TestDeployment::new();
    let east = world.dta("east");
    let west = world.dta("west");
    let mut login = world.login(&[&east, &west]);
    east.sh("dta customer suspend localhost").ok();
    login
        .sh("dta login request --new-keys --root . >../login.request")
        .ok();
    east.answer();
    west.answer();

    let change = &format!(
        "dta login change ../east.answer ../west.answer --stolen --since {} --root . --yes",
        next_second()
    );
    let earlier = operator_protocol::holder::x25519::generate().to_string();
    write_private(
        &login.root.join("login-2.recovery-key"),
        earlier.expose_secret(),
    );
    assert_output_contains(login.sh(change).failed(WAITING), "is an old recovery key");
    login
        .sh(&format!("{change} --recovery-key ../new.recovery-key"))
        .ok();

    login.servers.clear();
    login.start();
    let warning = "the old keys may still work, as the customer localhost at west";
    assert_output_contains(
        login
            .sh(&format!("dta login acknowledge {VERIFIER}"))
            .stderr,
        "--yes",
    );
    login.warns_of("localhost at west");
    assert_output_contains(login.sh(&format!("dta status {VERIFIER}")).stdout, warning);

    let acknowledged = login.sh(&format!("dta login acknowledge --yes {VERIFIER}"));
    assert_output_contains(&acknowledged.stderr, warning);
    acknowledged.ok();
    assert!(!login.findings("logs").contains("old keys"));

    // A D-TA that is left out may come back.
    drop(west);
    east.sh("dta customer suspend localhost-2").ok();
    login
        .sh("dta login request --new-keys --root . >../login.request")
        .ok();
    let north = world.dta("north");
    east.answer();
    north.answer();
    let without_west = change.replace("../west.answer", "../north.answer --remove west");
    assert_output_contains(login.sh(&without_west).ok(), "run `dta login acknowledge`");
    login.warns_of("localhost-2 at west");
}

#[test]
fn a_restore_finishes_during_an_alarm_and_says_what_a_backup_from_before_new_keys_brings_back() {
    let world = TestDeployment::new();
    let east = world.dta("east");
    let west = world.dta("west");
    let robbed = world.login(&[&east, &west]);
    robbed.enrol("add", "lee");
    robbed.is_robbed();
    robbed
        .sh("dta backup login --root .; dta backup login --root . --out ../before.db")
        .ok();
    robbed.lose();
    east.sh("dta customer suspend localhost").ok();

    let mut login = restoring::restored_login(&world, "reinstalled");
    assert_output_contains(login.findings("logs"), "fail: somebody else has used");
    login.sh("dta login acknowledge --root . --yes").ok();

    login
        .sh("dta login request --new-keys --root . >../login.request")
        .ok();
    east.answer();
    west.answer();
    let change = format!(
        "dta login change east.answer west.answer --stolen --since {}",
        next_second()
    );
    login.sh(&as_typed_here(&change)).ok();
    login
        .sh(&format!("dta user revoke kim --all {VERIFIER}"))
        .ok();
    let new_keys = login.published_keys();

    let check = "dta restore ../login-kept/folder --check --root . --recovery-key ../recovery-key";
    assert_output_contains(
        login.sh(check).ok(),
        "Devices that were revoked under the new keys are restored too",
    );

    // The database alone comes back without the stolen keys.
    login.servers.clear();
    login.sh("rm var/lib/*/login/login.db*").ok();
    let restore = "dta restore ../before.db --root .";
    let refusal = login.sh(restore).failed(1);
    assert_output_contains(&refusal, "Never restore a key that was stolen");
    assert_output_contains(&refusal, "--unverified");
    // Only the D-TAs are to remember the revocation.
    login
        .sh(&format!("{restore} --unverified --discard-restrictions"))
        .ok();

    login.start();
    assert_output_contains(login.findings("logs"), "as the customer localhost at west;");
    login
        .sh(&format!("dta login acknowledge --yes {VERIFIER}"))
        .ok();
    assert!(!login.findings("logs").contains("old keys"));
    assert_eq!(login.published_keys(), new_keys);
    assert_output_contains(login.log_in("kim").failed(4), "revoked");
    login.moves_with_a_new_pin("lee");
}

#[test]
#[ignore = "the gate changes the keys of a login without a group"]
fn a_group_of_three_gets_new_keys_in_eleven_commands() {
    let world = TestDeployment::new();
    let dtas = ["east", "west", "north"].map(|name| world.dta(name));
    let members = dtas.each_ref();
    let mut login = world.login(&members);
    group_growth::join_as(
        "localhost",
        &login,
        "dta login change --threshold 2 --root . --yes",
        &members,
    );
    login.enrol("add", "lee");

    let mut commands = commands_in(&login.is_robbed());
    assert_eq!(commands.len() + members.len(), 11);
    let change = as_typed_here(&commands.pop().unwrap().1);
    let change = format!("{change} --since {} --no-break-in", next_second());
    for (machine, command) in &commands {
        let machine = dtas.iter().chain([&login]).find(|one| one.name == *machine);
        machine.unwrap().sh(&as_typed_here(command)).ok();
    }
    login.lets_lee_in_after_a_restart();
    group_growth::join_as("localhost-2", &login, &change, &members);
    login.assert_attacker_locked_out();

    let [_east, west, _north] = dtas;
    drop(west);
    login.lets_lee_in_after_a_restart();
    login.moves_with_a_new_pin("kim");
    let logs = login.status()["logs"].take();
    assert_eq!(logs["found"], logs["acknowledged"]);
}
