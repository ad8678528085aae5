//! Several machines on one PostgreSQL: races between them, kills behind HAProxy, and a fail-over.

use std::fs;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::thread::scope;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use sql::harness::TestPostgresCluster;

use crate::common::login_instance::{ETC, LoginInstance, PIN};
use crate::common::login_machine::{LoginMachine, await_health};
use crate::common::phone::SimulatedPhone;
use crate::common::portal_client::TestPortalClient;
use crate::common::process::{ServerProcess, children_of, free_port, run, wait_for};
use crate::common::{pki, write_private};
use crate::guides::{read_guide, sh_blocks, shell};

const GUIDE: &str = "reference/login/several-machines.md";

pub(super) fn phone(instance: &LoginInstance, name: &str) -> SimulatedPhone {
    SimulatedPhone::enrol(
        instance,
        name,
        &instance.run(&format!("user add {name}")).ok(),
    )
}

/// Runs `call` for each item at once, at the portals in turn.
pub(super) fn run_concurrently<I: Send, T: Send>(
    instance: &LoginInstance,
    ports: [u16; 3],
    items: impl IntoIterator<Item = I>,
    call: impl Fn(&mut TestPortalClient, I) -> T + Sync,
) -> Vec<T> {
    let calls = Vec::from_iter(items.into_iter().zip(ports.into_iter().cycle()));
    let start = &std::sync::Barrier::new(calls.len());
    let call = &call;
    scope(|threads| {
        let spawn = |(item, port)| {
            let mut visitor = TestPortalClient::at(instance, port);
            threads.spawn(move || {
                visitor.get("/health");
                start.wait();
                call(&mut visitor, item)
            })
        };
        let all = Vec::from_iter(calls.into_iter().map(spawn));
        all.into_iter().map(|one| one.join().unwrap()).collect()
    })
}

fn count<T: PartialEq<U>, U>(all: &[T], wanted: U) -> usize {
    all.iter().filter(|one| **one == wanted).count()
}

#[test]
fn three_machines_decide_as_one() {
    let instance = LoginInstance::prepare("https").with_postgres(true);
    // The verifier must not depend on the server's default.
    instance
        .cluster()
        .configure("default_transaction_isolation = 'repeatable read'");
    let instance = instance.running();
    let secret = instance.add_app("app --radius --redirect https://app.example/cb");
    // Joining also takes the files that only some sites have.
    fs::write(instance.path(ETC).join("logo.png"), b"\x89PNG\0\xff").unwrap();
    instance.configure("verifier", "logo = 'logo.png'\nprevious = { customer = 'old.toml', server_share = 'old.share', last_day = 2020-01-01 }");
    for (file, copy) in [("customer.toml", "old.toml"), ("server-share", "old.share")] {
        fs::copy(instance.path(ETC).join(file), instance.path(ETC).join(copy)).unwrap();
    }
    write_private(&instance.path(ETC).join("outbound.password"), "kim:word");
    let proxy = "https_proxy=http://127.0.0.1:1\nno_proxy=*\n";
    instance.write(&format!("{ETC}/outbound.env"), proxy);
    instance.verifier.as_ref().unwrap().signal(Signal::HUP);
    let others = ["two", "three"].map(|root| LoginMachine::join(&instance, root));
    for file in [
        "logo.png",
        "old.toml",
        "old.share",
        "outbound.env",
        "outbound.password",
    ] {
        assert!(instance.path("two").join(ETC).join(file).exists(), "{file}");
    }
    let ports = [instance.port, others[0].port, others[1].port];
    let alice = phone(&instance, "alice");

    // Each request of this login goes to the next machine.
    let mut browser = TestPortalClient::new(&instance);
    browser.round_robin(&ports);
    let form = alice.code(&mut browser, &secret).unwrap();
    let statuses = run_concurrently(&instance, ports, 0..50, |server, _| {
        server.send("POST /token", &[], &form).status
    });
    assert_eq!([count(&statuses, 200), count(&statuses, 400)], [1, 49]);

    let password = browser.prove("alice", &json!({ "to": "get-password" }));
    let form = format!(
        "User-Name=alice&User-Password={}",
        password["code"].as_str().unwrap()
    );
    let bearer = format!("authorization: Bearer {secret}");
    let statuses = run_concurrently(&instance, ports, 0..50, |server, _| {
        server.send("POST /otp/radius", &[&bearer], &form).status
    });
    assert_eq!([count(&statuses, 204), count(&statuses, 401)], [1, 49]);

    // The first login uses the invitation up, and only the last device to claim it can make one.
    let invitation = others[0].run(&instance, "user add bob").ok();
    let bob = instance.json("user show bob");
    let code = invitation.trim().split_once("code=").unwrap().1;
    let claim = |browser: &mut TestPortalClient, _| {
        let mpin_id = format!("{}{}", bob["id"].as_str().unwrap(), login::random::<16>());
        let device = json!({ "mpin_id": mpin_id, "public_key": login::random::<65>() });
        let order = json!({ "code": code, "device": device, "label": "", "recipient": login::random::<32>() });
        browser.api("enrol", &order).get("error").is_none()
    };
    let claims = [(); 5].map(|()| count(&run_concurrently(&instance, ports, 0..9, claim), true));
    assert_eq!(claims.iter().sum::<usize>(), 5, "{claims:?}");
    assert_eq!(
        instance
            .cluster()
            .sql("login", "SELECT count(*) FROM device"),
        "2"
    );
    let invitation = others[1].run(&instance, "user invite bob").ok();
    instance.enrol("bob", &invitation).ok();
    let code = json!({ "code": invitation.trim().split_once("code=").unwrap().1 });
    let refusals = run_concurrently(&instance, ports, 0..3, |browser, _| {
        browser.api("invitation", &code)["error"].take()
    });
    assert_eq!(refusals, ["unknown-code"; 3]);

    let sign_in = json!({ "to": "sign-in" });
    let guesses = Vec::from_iter((0..50).map(|guess| {
        browser
            .answer("alice", &format!("{guess:06}"), &sign_in)
            .unwrap()
    }));
    let verdicts = run_concurrently(&instance, ports, guesses, |thief, guess| {
        thief.api("finish", &guess)["error"].take()
    });
    assert_eq!(
        [count(&verdicts, "wrong-pin"), count(&verdicts, "locked")],
        [2, 48]
    );
    let events = instance.json("user events alice");
    let tried = events
        .as_array()
        .unwrap()
        .iter()
        .filter(|event| event["what"] == "wrong-pin" || event["what"] == "locked");
    assert_eq!(tried.count(), 3);

    let differ = || {
        instance.monitor_replies("/metrics")[0]
            .contains("dta_login_verifiers_differ{role=\"verifier\"} 1")
    };
    assert!(
        instance
            .run("doctor --root .")
            .ok()
            .contains("3 running, with the same release and settings")
            && !differ()
    );
    instance.configure("verifier", "third_factor = true");
    instance.add_app("another --redirect https://other.example/cb");
    assert!(
        others[1]
            .run(&instance, "status")
            .ok()
            .contains("the verifiers differ")
            && differ()
    );
}

/// Starts HAProxy with the guide's configuration, except for the interval between health checks.
pub(super) fn haproxy(
    instance: &LoginInstance,
    port: u16,
    portals: [u16; 2],
    interval: &str,
) -> ServerProcess {
    let guide = read_guide(GUIDE);
    let config = guide
        .split("```")
        .find_map(|block| block.strip_prefix("haproxy\n"))
        .unwrap();
    instance.write(
        "login.pem",
        &["tls.pem", "tls.key"]
            .map(|file| instance.read(&format!("{ETC}/{file}")))
            .concat(),
    );
    let config = config
        .replace("bind :443", &format!("bind 127.0.0.1:{port}"))
        .replace("/etc/haproxy/", "")
        .replace("inter 1s", &format!("inter {interval}"))
        .replace(
            "/etc/ssl/certs/ca-certificates.crt",
            &format!("{ETC}/ca.pem"),
        )
        .replace("login.example", "localhost")
        .replace("one.example:443", &format!("127.0.0.1:{}", portals[0]))
        .replace("two.example:443", &format!("127.0.0.1:{}", portals[1]));
    instance.write("haproxy.cfg", &format!("global\n    maxconn 200\n{config}"));
    let mut haproxy = ServerProcess::start(
        instance.command("haproxy", "-db -f haproxy.cfg"),
        &instance.path("haproxy.log"),
    );
    haproxy.wait_until("listening", || {
        std::net::TcpStream::connect(("127.0.0.1", port)).is_ok()
    });
    haproxy
}

#[test]
fn behind_haproxy_no_new_login_fails_whichever_process_is_killed() {
    let instance = LoginInstance::prepare("https")
        .with_postgres(true)
        .running();
    let secret = instance.add_app("app --redirect https://app.example/cb");
    let mut machines = ["two", "three"].map(|root| LoginMachine::join(&instance, root));
    let port = free_port();
    let phones = ["a", "b", "c", "d"].map(|name| phone(&instance, name));
    let _haproxy = haproxy(
        &instance,
        port,
        machines.each_ref().map(|machine| machine.port),
        "1s",
    );
    // Odd while a kill is under way. Only a login that such a moment falls into may fail.
    let moment = AtomicU32::new(0);
    let done = AtomicU32::new(0);
    let is_over = AtomicBool::new(false);
    let log_in = |phone: &SimulatedPhone| {
        let mut browser = TestPortalClient::at(&instance, port);
        while !is_over.load(Ordering::SeqCst) {
            let began = moment.load(Ordering::SeqCst);
            let flow = phone.code_flow(&mut browser, &secret);
            let is_spared = began.is_multiple_of(2) && began == moment.load(Ordering::SeqCst);
            assert!(flow.is_ok() || !is_spared, "{flow:?}");
            done.fetch_add(1, Ordering::SeqCst);
        }
    };
    scope(|threads| {
        let load = phones
            .each_ref()
            .map(|phone| threads.spawn(|| log_in(phone)));
        let _stops_them = OnDrop(|| is_over.store(true, Ordering::SeqCst));
        let more_logins = || {
            let before = done.load(Ordering::SeqCst);
            wait_for("more logins", || {
                done.load(Ordering::SeqCst) > before + 40
                    || load.iter().any(|one| one.is_finished())
            });
        };
        for (machine, process) in [(0, 0), (1, 1), (0, 1), (1, 0)] {
            more_logins();
            moment.fetch_add(1, Ordering::SeqCst);
            machines[machine].servers[process] = None;
            moment.fetch_add(1, Ordering::SeqCst);
            more_logins();
            machines[machine].start(&instance);
            let log = || instance.read("haproxy.log");
            wait_for("HAProxy to take it back", || {
                log().matches(" is UP").count() >= log().matches(" is DOWN").count()
            });
        }
    });
}

/// A busy verifier is almost as slow as a frozen one, and only the portal can tell them apart.
#[test]
fn haproxy_waits_for_the_portals_verdict_on_a_slow_verifier() {
    let instance = LoginInstance::prepare("https")
        .with_postgres(true)
        .running();
    let mut frozen = LoginMachine::join(&instance, "two");
    frozen.servers[0].as_mut().unwrap().signal(Signal::STOP);

    let _haproxy = haproxy(&instance, free_port(), [instance.port, frozen.port], "1s");
    let log = || instance.read("haproxy.log");
    wait_for("HAProxy to leave it out", || {
        log().contains("once/two is DOWN")
    });
    assert!(!log().contains("Layer7 timeout"), "{}", log());
}

pub(super) struct OnDrop<F: Fn()>(pub(super) F);

impl<F: Fn()> Drop for OnDrop<F> {
    fn drop(&mut self) {
        self.0();
    }
}

/// A primary and its standby on TCP with TLS, and the certificate of their CA.
fn pair() -> ([(TestPostgresCluster, u16); 2], String) {
    let (ca, chain, key) = pki::certificates();
    let ports = [free_port(), free_port()];
    let mut primary = TestPostgresCluster::create(ports[0]);
    primary.write_private_file("data/server.crt", &chain);
    primary.write_private_file("data/server.key", &key);
    primary.configure("listen_addresses = '127.0.0.1'\nssl = on");
    primary.start(&[]);
    let mut standby = primary.create_standby(ports[1]);
    standby.start(&[]);
    ([(primary, ports[0]), (standby, ports[1])], ca)
}

#[test]
fn a_fail_over_to_a_synchronous_standby_loses_no_attempt_and_no_revocation() {
    let ([(primary, first), (standby, second)], ca) = pair();
    primary.sql("postgres", "ALTER ROLE dta PASSWORD 'hunter2'");
    primary.sql("postgres", "CREATE DATABASE login OWNER dta");
    let mut instance = LoginInstance::prepare("https").with_postgres(false);
    instance.write("db-ca.pem", &ca);
    instance.write("other-ca.pem", &pki::certificates().0);
    write_private(&instance.path("db.password"), "hunter2\r\n");
    write_private(&instance.path("wrong.password"), "hunter3\n");
    let flags = |password, ca| {
        format!(
            "--database postgres://dta@localhost:{second},localhost:{first}/login --database-password-file {password}.password --database-ca-file {ca}-ca.pem"
        )
    };
    for (flags, printed) in [
        (flags("wrong", "db"), "password authentication failed"),
        (flags("db", "other"), "certificate"),
    ] {
        let refusal = instance.set_up(&flags).failed(1);
        assert!(
            refusal.contains(printed)
                && !refusal.contains("hunter")
                && !instance.path(ETC).exists(),
            "{refusal}"
        );
    }
    instance.set_up(&flags("db", "db")).ok();
    instance = instance.started();
    instance.configure("portal", "requests_per_minute = 1000000");
    instance.start_portal();
    assert!(
        instance
            .run("doctor --root .")
            .ok()
            .contains("its standby is asynchronous")
    );
    primary.sql(
        "postgres",
        "ALTER SYSTEM SET synchronous_standby_names = 'standby'",
    );
    primary.sql("postgres", "SELECT pg_reload_conf()");
    wait_for("the setting", || {
        instance
            .run("doctor --root .")
            .ok()
            .contains("each commit waits for a standby")
    });

    // The new password must be the one with which it finds the promoted standby.
    primary.sql("postgres", "ALTER ROLE dta PASSWORD 'hunter4'");
    write_private(&instance.path(ETC).join("database.password"), "hunter4");
    let secret = instance.add_app("app --redirect https://app.example/cb");
    let other = LoginMachine::join(&instance, "two");
    let [busy, lost] = ["busy", "lost"].map(|name| phone(&instance, name));
    let victims = Vec::from_iter((0..6).map(|number| format!("victim{number}")));
    victims
        .iter()
        .for_each(|name| instance.add_enrolled_user(name));
    let mut browser = TestPortalClient::at(&instance, other.port);
    // The standby has this code too, but the fail-over ends it.
    let code = busy.code(&mut browser, &secret).unwrap();
    // The D-TAs do not hear of this one, so only the database can keep it.
    instance.run("user revoke lost --all --replaced").ok();
    let sign_in = json!({ "to": "sign-in" });
    let open = browser.answer("busy", PIN, &sign_in).unwrap();
    let mut guesses = Vec::new();
    for name in victims.iter().chain(&victims) {
        guesses.push((name, browser.answer(name, "000000", &sign_in).unwrap()));
    }

    let (tell, told) = std::sync::mpsc::channel();
    let verdicts: Vec<(&String, Value)> = scope(|threads| {
        for ((name, guess), port) in guesses
            .iter()
            .zip([instance.port, other.port].into_iter().cycle())
        {
            let mut thief = TestPortalClient::at(&instance, port);
            let tell = tell.clone();
            threads.spawn(move || tell.send((*name, thief.api("finish", guess)["error"].take())));
        }
        drop(tell);
        let mut verdicts = Vec::from_iter(told.iter().take(3));
        let postmaster = primary.postmaster();
        for process in [postmaster].into_iter().chain(children_of(postmaster)) {
            let _ = kill_process(Pid::from_raw(process.cast_signed()).unwrap(), Signal::KILL);
        }
        verdicts.extend(&told);
        verdicts
    });
    assert!(
        verdicts
            .iter()
            .all(|(_, verdict)| verdict == "wrong-pin" || verdict == "unavailable"),
        "{verdicts:?}"
    );
    await_health(&instance, other.port, 503);
    for phone in [&busy, &lost] {
        assert_eq!(phone.sign_in(&mut browser, None).unwrap_err().status, 503);
    }
    assert!(
        instance
            .run("doctor --root .")
            .stdout
            .contains("cannot reach a primary")
    );

    standby.sql("postgres", "SELECT pg_promote()");
    await_health(&instance, instance.port, 200);
    await_health(&instance, other.port, 200);
    assert!(browser.is_signed_in());
    assert_eq!(browser.api("finish", &open)["error"], "expired");
    let refusal = browser.send("POST /token", &[], &code).json();
    assert_eq!(refusal["error"], "invalid_grant");
    busy.code_flow(&mut browser, &secret).unwrap();
    assert_eq!(
        lost.sign_in(&mut browser, None).unwrap_err().json()["error"],
        "removed"
    );
    for name in &victims {
        let confirmed = verdicts
            .iter()
            .filter(|(one, verdict)| *one == name && verdict == "wrong-pin");
        let kept =
            instance.json(&format!("user show {name}"))["devices"][0]["wrong_in_a_row"].as_u64();
        assert!(
            kept >= Some(confirmed.count() as u64),
            "{name}: {verdicts:?}"
        );
    }
}

#[test]
fn after_an_asynchronous_loss_the_d_tas_bring_a_revocation_back_before_anybody_logs_in() {
    let mut instance = LoginInstance::prepare("https")
        .with_postgres(true)
        .running();
    let lost = phone(&instance, "lost");
    let mut behind = instance.cluster().create_standby(5432);
    instance.run("user revoke lost --all").ok();
    // The copy takes the primary's place at its socket.
    let socket = instance.cluster().path("");
    instance.postgres.as_mut().unwrap().stop();
    behind.start(&[]);
    behind.sql("postgres", "SELECT pg_promote()");
    assert_eq!(behind.sql("login", "SELECT state FROM device"), "active");
    std::os::unix::fs::symlink(behind.path(".s.PGSQL.5432"), socket.join(".s.PGSQL.5432")).unwrap();
    wait_for("the alarm", || {
        let status = instance.run("status").stderr;
        status.contains("dta login acknowledge")
    });
    instance.run("login acknowledge --yes").ok();
    let mut browser = TestPortalClient::new(&instance);
    wait_for("the revocation", || {
        let refusal = lost.sign_in(&mut browser, None).unwrap_err();
        refusal.status != 503 && refusal.json()["error"] == "revoked"
    });
}

#[test]
fn a_joined_machine_trusts_the_same_proxies_unless_it_names_others() {
    let instance = LoginInstance::prepare("https")
        .with_postgres(true)
        .running();
    let join = |root: &str, flags: &str| {
        fs::create_dir_all(instance.path(root)).unwrap();
        let output = instance.run(&format!(
            "setup login --root {root} --join {ETC} --listen 127.0.0.1:1 --self-signed {flags}"
        ));
        assert_eq!(output.code, 0, "{output:?}");
        instance.read(&format!("{root}/{ETC}/portal.toml")) + &output.stderr
    };
    assert!(!join("early", "").contains("behind"));

    instance.configure(
        "portal",
        "behind = { proxies = ['192.0.2.10'], header = 'X-Real-IP' }",
    );
    let copied = "behind.proxies = [\"192.0.2.10\"]\nbehind.header = \"X-Real-IP\"";
    for _ in 0..2 {
        assert!(join("two", "").contains(copied));
    }
    let named = join("three", "--balancer 192.0.2.11");
    assert!(
        named.contains("192.0.2.11") && !named.contains("192.0.2.10"),
        "{named}"
    );
    assert!(join("early", "").contains("copy `behind` from there"));
}

#[test]
fn a_password_in_the_configuration_is_refused_without_being_shown() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("verifier.toml");
    for line in [
        "database = 'postgres://dta:hunter2@db/login'",
        "database.url = postgresql://dta:hunter2@db/login",
        "[database]\nurl = \"postgres://dta@db/login?password=hunter2\"",
    ] {
        fs::write(&file, line).unwrap();
        let printed = run(&format!("verifier --config {file:?}"), &[]).failed(2);
        assert!(
            printed.contains("password_file") && !printed.contains("hunter2"),
            "{printed}"
        );
    }
}

/// The guide in three parts: before the move into PostgreSQL, the move, and after it.
fn parts_of_the_guide() -> [String; 3] {
    let guide = read_guide(GUIDE);
    let (before, rest) = guide.split_once("\n## 2. ").unwrap();
    let (moving, after) = rest.split_once("\n## 3. ").unwrap();
    [before, moving, after].map(str::to_owned)
}

#[test]
fn every_command_of_the_guide_works() {
    let [before, moving, after] = parts_of_the_guide();

    // The reader pastes the move's two TOML blocks into these files.
    let mut files = ["verifier", "portal"].into_iter();
    let mut commands = sh_blocks(&before) + "running_login https://login.example customer.toml\n";
    for block in moving.split("```") {
        if let Some(keys) = block.strip_prefix("toml\n") {
            commands += &format!("add_keys {} '{keys}'\n", files.next().unwrap());
        } else if let Some(lines) = block.strip_prefix("sh\n") {
            commands += lines;
        }
    }

    // The next test runs the fail-over.
    let (second_machine, _) = after.split_once("## Failover").unwrap();
    follow_on_two_machines(&(commands + &sh_blocks(second_machine) + "dta user list\n"));
}

#[test]
fn a_login_is_set_up_on_postgres_by_hand_and_moves_back_as_the_reference_says() {
    let [before, _, after] = parts_of_the_guide();
    let by_hand = read_guide("guide/login/running.md");
    let (_, first_machine) = by_hand.split_once("## On PostgreSQL").unwrap();
    let (second_machine, fail_over) = after.split_once("## Failover").unwrap();
    let applications = read_guide("reference/applications/openid-connect.md");
    let (_, tables) = applications
        .split_once("## Applications in the database and in files")
        .unwrap();
    let pages: [&str; 5] = [&before, first_machine, second_machine, tables, fail_over];

    follow_on_two_machines(&sh_blocks(&pages.concat()));
}

/// Runs commands that start two verifiers, move Alice to another database, and list her at the end.
fn follow_on_two_machines(commands: &str) {
    let ([(primary, first), (standby, second)], db_ca) = pair();
    let instance = LoginInstance::prepare("https").with_postgres(false);
    let (ca, chain, key) = pki::certificates();
    for machine in ["one", "two"] {
        fs::create_dir_all(instance.path(machine).join(ETC)).unwrap();
        for (file, text) in [("fullchain.pem", &chain), ("privkey.pem", &key)] {
            write_private(&instance.path(machine).join(ETC).join(file), text);
        }
    }
    instance.write("ca.pem", &ca);
    instance.write("one/db-ca.pem", &db_ca);
    let commands = commands
        .replace("-o dta-verifier", "-o $UID")
        .replace("# on the database's", "on the")
        .replace("# on ", "on ")
        .replace("https://login.example", &instance.issuer)
        .replace(
            "db1.example,db2.example,db3.example",
            &format!("localhost:{first},localhost:{second}"),
        )
        .replace("customer.toml", "../customer.toml")
        .replace(" /etc/", " etc/");
    let stage = format!(
        "PORT={} OTHER_PORT={} PRIMARY={:?} PRIMARY_PORT={first} STANDBY={:?} STANDBY_PORT={second}\n{}",
        instance.port,
        free_port(),
        primary.path(""),
        standby.path(""),
        include_str!("../guides/machines.sh")
    );
    let printed = shell(&instance.path("."), &format!("{stage}\n{commands}")).ok();
    assert_eq!(printed.matches("\nverifier  ").count(), 2, "{printed}");
    assert!(
        printed.contains("restored 1 user;")
            && printed.lines().last().unwrap().starts_with("alice"),
        "{printed}"
    );
}
