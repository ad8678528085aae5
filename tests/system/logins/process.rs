//! Verifier and portal as processes: limits, health, reload, and the doctor.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;

use rustix::process::Signal;

use crate::common::clock::{FakeClock, MonotonicMode};
use crate::common::login_instance::{DATABASE, ETC, LoginInstance};
use crate::common::pki;
use crate::common::portal_client::TestPortalClient;
use crate::common::process::{self, wait_for};
use crate::common::shell_commands::assert_contains;
use crate::instances::monitoring::{metrics_under, names_with_prefix};

#[test]
fn a_portal_serves_its_own_host_and_audience_within_each_callers_limit() {
    let mut instance = LoginInstance::start();
    let mut visitor = TestPortalClient::new(&instance);
    assert_eq!(
        ["/", "/jwks", "/site", "/token"].map(|path| visitor.get(path).status),
        [200, 200, 404, 405]
    );
    assert_eq!(
        visitor.send("POST /token", &[], &"a".repeat(70_000)).status,
        400
    );
    let own = std::mem::replace(&mut visitor.host, "evil.example".to_owned());
    assert_eq!(
        ["/", "/jwks"].map(|path| visitor.get(path).status),
        [421, 421]
    );
    visitor.host = own;

    instance.configure("portal", "serves = ['people']\nrequests_per_minute = 1\nbehind = { proxies = ['127.0.0.1'], header = 'X-Forwarded-For' }");
    let clock = FakeClock::new(&instance.path("clock"), MonotonicMode::Stays);
    clock.stop_at(clock.now());
    instance.clock = Some(clock);
    instance.start_portal();
    assert_eq!(
        ["/", "/jwks"].map(|path| visitor.get(path).status),
        [200, 404]
    );
    let statuses = [
        "192.0.2.1",
        "192.0.2.9, 192.0.2.1, 127.0.0.1",
        "192.0.2.1, 192.0.2.2",
    ]
    .map(|chain| {
        visitor
            .send("GET /logout", &[&format!("x-forwarded-for: {chain}")], "")
            .status
    });
    assert_eq!(statuses, [400, 429, 400]);

    instance.configure("portal", "serves = ['applications']");
    instance.portal.as_ref().unwrap().signal(Signal::HUP);
    wait_for("the reload", || visitor.get("/authorize").status == 404);
    assert_eq!(visitor.get("/jwks").status, 200);
    instance
        .run(&format!(
            "login check-page {} --ca-file {ETC}/ca.pem",
            instance.issuer
        ))
        .failed(4);
}

#[test]
fn with_log_events_the_verifier_logs_each_sign_in_as_a_line_of_json() {
    let mut instance = LoginInstance::start();
    let logged = |instance: &LoginInstance| -> Vec<serde_json::Value> {
        let log = instance.verifier.as_ref().unwrap().log();
        log.lines()
            .filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok())
            .filter(|line| line["message"] == "login-event")
            .collect()
    };
    instance.add_enrolled_user("alice");
    assert!(logged(&instance).is_empty());

    instance.configure("verifier", "log_events = true");
    instance.start_verifier();
    wait_for("a sign-in", || instance.log_in("alice", "pin").code == 0);
    instance.log_in("alice", "wrong-pin").failed(4);

    let count = |what: &str| {
        let mut lines = logged(&instance);
        lines.retain(|line| line["what"] == what && line["user"] == "alice");
        lines.len()
    };
    wait_for("the wrong PIN's line", || count("wrong-pin") == 1);
    assert_eq!(count("login"), 1);
}

#[test]
fn a_balancers_error_page_is_no_compromise_and_hides_none() {
    for (first, exit, printed) in [
        (502, 1, "502 Bad Gateway"),
        (200, 4, "these files differ: /\n"),
    ] {
        let balancer = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://localhost:{}", balancer.local_addr().unwrap().port());
        std::thread::spawn(move || {
            for status in std::iter::once(first).chain(std::iter::repeat(502)) {
                let mut stream = balancer.accept().unwrap().0;
                let mut head = BufReader::new(&stream).lines();
                head.find(|line| line.as_ref().unwrap().is_empty());
                write!(stream, "HTTP/1.1 {status} X\r\ncontent-length: 0\r\n\r\n").unwrap();
            }
        });

        let error = process::run(&format!("login check-page {url:?}"), &[]).failed(exit);
        assert!(error.contains(printed), "{error}");
    }
}

#[test]
fn nothing_ordinary_stops_them_and_whoever_watches_knows() {
    let mut instance = LoginInstance::start();
    instance.configure("verifier", "mail_command = ['cat']");
    instance.start_verifier();
    instance.add_enrolled_user("alice");
    instance.run("user invite alice").ok();
    let mut served = names_with_prefix(&instance.monitor_replies("/metrics").concat(), "dta_");
    let documented = metrics_under("The login service's metrics");
    let is_new = served.insert("dta_login_dtas_spare".to_owned());
    assert!(is_new, "only a group has this gauge");
    for gauge in ["dta_login_verifiers", "dta_login_verifiers_differ"] {
        assert_eq!(served.insert(gauge.to_owned()), instance.postgres.is_none());
    }
    assert_eq!(
        &served - &metrics_under("Metrics"),
        &documented - &metrics_under("Metrics")
    );
    assert!(
        !instance
            .monitor_replies("/metrics")
            .concat()
            .contains("alice")
    );
    assert!(
        instance
            .run("doctor --root .")
            .ok()
            .contains("for all users until")
    );

    let health_is = |instance: &LoginInstance, wanted: &str| {
        wait_for(wanted, || {
            instance
                .monitor_replies("/health")
                .iter()
                .all(|reply| reply.contains(wanted))
        })
    };
    let rename = |instance: &LoginInstance, [from, to]: [usize; 2]| match &instance.postgres {
        Some(cluster) => {
            let names = ["meta", "rotated"];
            cluster.sql(
                "login",
                &format!("ALTER TABLE {} RENAME TO {}", names[from], names[to]),
            );
        }
        None => {
            let paths = [DATABASE, "rotated"].map(|name| instance.path(name));
            fs::rename(&paths[from], &paths[to]).unwrap();
        }
    };
    rename(&instance, [0, 1]);
    health_is(&instance, "database");
    instance.log_in("alice", "pin").failed(1);
    rename(&instance, [1, 0]);
    fs::remove_file(instance.path("run/dta-login/login/verifier.sock")).unwrap();
    health_is(&instance, "200 OK");

    instance.write(
        &format!("{ETC}/server-share"),
        &hex::encode(
            <mpin::MasterSecret>::random()
                .unwrap()
                .server_share()
                .to_compressed(),
        ),
    );
    let good = instance.read(&format!("{ETC}/portal.toml"));
    instance.configure("portal", "lisen = 1");
    instance
        .verifier
        .iter()
        .chain(&instance.portal)
        .for_each(|server| server.signal(Signal::HUP));
    let has_failed = |text: &String| {
        text.lines()
            .any(|line| line.starts_with("dta_reload_failed") && line.ends_with('1'))
    };
    wait_for("both to keep their configuration", || {
        instance.monitor_replies("/metrics").iter().all(has_failed)
    });
    let doctor = instance.run("doctor --root .");
    assert!(
        doctor.code == 1
            && doctor.stdout.contains("is not the server share")
            && doctor.stdout.contains("`listen`"),
        "{doctor:?}"
    );

    let (ca, chain, key) = pki::certificates();
    for (file, text) in [("ca.pem", ca), ("tls.pem", chain), ("tls.key", key)] {
        instance.write(&format!("{ETC}/{file}"), &text);
    }
    // A certificate of another CA is loaded only on request.
    instance.write(&format!("{ETC}/portal.toml"), &good);
    instance.portal.as_ref().unwrap().signal(Signal::HUP);
    wait_for("the new certificate", || {
        instance.log_in("alice", "pin").code == 0
    });
    instance.verifier = None;
    assert_eq!(
        ["/", "/authorize"].map(|path| TestPortalClient::new(&instance).get(path).status),
        [200, 503]
    );
}

#[test]
fn a_reload_raises_the_portals_limit_and_names_a_new_state_directory() {
    let mut instance = LoginInstance::prepare("http").running();
    instance.configure("portal", "max_connections_per_address = 2");
    instance.start_portal();
    let serves_ten = || {
        let open = [(); 10].map(|()| TcpStream::connect(("127.0.0.1", instance.port)).unwrap());
        open.iter().all(|mut one| {
            let request = b"GET /health HTTP/1.1\r\nhost: localhost\r\n\r\n";
            one.write_all(request).is_ok() && one.read_exact(&mut [0]).is_ok()
        })
    };
    assert!(!serves_ten());

    instance.configure("portal", "max_connections_per_address = 99");
    instance.configure("portal", "listen = '127.0.0.1:0'");
    instance
        .portal
        .as_ref()
        .unwrap()
        .reload_expecting_restart_for("listen");
    assert!(serves_ten());

    // Every reload names the key, until a restart.
    instance.configure("verifier", "state_dir = 'moved'");
    for _ in 0..2 {
        instance
            .verifier
            .as_ref()
            .unwrap()
            .reload_expecting_restart_for("state_dir");
    }
    instance.run("user add alice").ok();
    assert!(!instance.path(ETC).join("moved").exists());
}

#[test]
fn each_service_of_a_login_that_is_down_fails_the_doctor() {
    let mut instance = LoginInstance::start();
    let fails = |instance: &LoginInstance, what: &str| {
        let output = instance.run("doctor --root .");
        let line = format!("FAIL service       {what}");
        assert!(
            output.code == 1 && output.stdout.contains(&line),
            "{output:?}"
        );
    };

    let (console, _) = super::degraded::start_console(&mut instance);
    wait_for("the restarted verifier", || {
        instance.run("status").code == 0
    });
    instance.run("doctor --root .").ok();

    instance.configure("console", "client_id = 'desk'");
    console.reload_expecting_restart_for("client_id");
    drop(console);
    fails(&instance, "no console answers");
    instance.portal = None;
    fails(&instance, "no portal answers");
    instance.verifier.take().unwrap().terminate();
    fails(&instance, "the verifier is not running");
}

#[test]
fn status_and_doctor_ask_the_dtas_at_once() {
    let instance = LoginInstance::start();
    let troubles = || {
        let status = instance.json("status login --root .");
        let dtas = status["dtas"].as_object().unwrap().values();
        Vec::from_iter(dtas.filter_map(|trouble| Some(trouble.as_str()?.to_owned())))
    };
    wait_for("both D-TAs", || troubles().is_empty());

    instance.dtas[0].operator("lock").ok();
    let [line] = troubles().try_into().unwrap();
    assert!(line.ends_with("until its holders unlock it"), "{line}");
    assert_contains(instance.run("doctor --root .").stdout, "is locked (sealed)");

    // The proxy hears of the unlock a moment later. The verifier's own round would take a minute.
    instance.dtas[0].unlock(&[1]);
    assert!((0..200).any(|_| troubles().is_empty()));

    let proxy = instance.dtas[1].proxy.as_ref().unwrap();
    proxy.signal(Signal::STOP);
    let frozen = troubles();
    proxy.signal(Signal::CONT);
    assert_contains(frozen.concat(), "did not answer within 3 seconds");
}

#[test]
fn the_reload_of_each_unit_fails_for_a_file_that_its_server_refuses() {
    let instance = LoginInstance::start();
    let sample = include_str!("../../../docs/samples/tunnel.toml");
    instance.write("tunnel.toml", sample);

    let mut checked = 0;
    for unit in fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/systemd")).unwrap() {
        let unit = fs::read_to_string(unit.unwrap().path()).unwrap_or_default();
        let last = |key| unit.lines().rev().find_map(|line| line.strip_prefix(key));
        let Some(reload) = last("ExecReload=") else {
            continue;
        };
        let (command, file) = reload.split_once(" --config ").unwrap();
        assert!(last("ExecStart=").unwrap().ends_with(file), "{reload}");

        let command = command.strip_prefix("/usr/bin/dta ").unwrap();
        let path = match command.split(' ').next().unwrap() {
            "tunnel" => instance.path("tunnel.toml"),
            role @ ("authority" | "proxy") => instance.dtas[0].path(&format!("{role}.toml")),
            role => instance.path(&format!("{ETC}/{role}.toml")),
        };
        let line = format!("{command} --config {}", path.display());
        instance.run(&line).ok();

        let good = fs::read_to_string(&path).unwrap();
        fs::write(&path, format!("misspelt = 1\n{good}")).unwrap();
        assert_contains(instance.run(&line).failed(2), "unknown key `misspelt`");
        fs::write(&path, good).unwrap();
        checked += 1;
    }
    assert_eq!(checked, 6);

    // A reload also reads the files that the configuration names.
    for (role, key) in [("portal", "tls_cert"), ("verifier", "server_share")] {
        instance.configure(role, &format!("{key} = 'absent'"));
        let output = instance.run(&format!("{role} --check --config {ETC}/{role}.toml"));
        assert!(
            output.code != 0 && output.stderr.contains("absent"),
            "{output:?}"
        );
    }
}
