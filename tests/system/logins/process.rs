//! Verifier and portal as processes: limits, health, reload, and the doctor.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;

use rustix::process::Signal;

use crate::common::clock::{Clock, Monotonic};
use crate::common::login_site::{DATABASE, ETC, LoginSite};
use crate::common::pki;
use crate::common::process::{self, Server, dta, free_port, wait_for};
use crate::common::visitor::Visitor;
use crate::sites::monitoring::{metrics_under, words};

#[test]
fn a_portal_serves_its_own_host_and_audience_within_each_callers_limit() {
    let mut site = LoginSite::start();
    let mut visitor = Visitor::of(&site);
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

    site.configure("portal", "serves = ['people']\nrequests_per_minute = 1\nbehind = { proxies = ['127.0.0.1'], header = 'X-Forwarded-For' }");
    let clock = Clock::new(&site.path("clock"), Monotonic::Stays);
    clock.stop_at(clock.now());
    site.clock = Some(clock);
    site.start_portal();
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

    site.configure("portal", "serves = ['applications']");
    site.portal.as_ref().unwrap().signal(Signal::HUP);
    wait_for("the reload", || visitor.get("/authorize").status == 404);
    assert_eq!(visitor.get("/jwks").status, 200);
    site.run(&format!(
        "user check-page {} --ca-file {ETC}/ca.pem",
        site.issuer
    ))
    .failed(4);
}

#[test]
fn a_balancers_error_page_is_no_break_in_and_hides_none() {
    for (first, exit, said) in [(502, 1, "502 Bad Gateway"), (200, 4, "these differ: /\n")] {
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
        assert!(error.contains(said), "{error}");
    }
}

#[test]
fn nothing_ordinary_stops_them_and_whoever_watches_knows() {
    let mut site = LoginSite::start();
    site.configure("verifier", "mail_command = ['cat']");
    site.start_verifier();
    site.enrolled("alice");
    site.run("user invite alice").ok();
    let mut served = words(&site.monitored("/metrics").concat(), "dta_");
    let documented = metrics_under("The login's metrics");
    let is_new = served.insert("dta_login_dtas_spare".to_owned());
    assert!(is_new, "only a group has this gauge");
    for gauge in ["dta_login_verifiers", "dta_login_verifiers_differ"] {
        assert_eq!(served.insert(gauge.to_owned()), site.postgres.is_none());
    }
    assert_eq!(
        &served - &metrics_under("Metrics"),
        &documented - &metrics_under("Metrics")
    );
    assert!(!site.monitored("/metrics").concat().contains("alice"));
    assert!(
        site.run("doctor --root .")
            .ok()
            .contains("everybody is covered until")
    );

    let health_is = |site: &LoginSite, wanted: &str| {
        wait_for(wanted, || {
            site.monitored("/health")
                .iter()
                .all(|reply| reply.contains(wanted))
        })
    };
    let rename = |site: &LoginSite, [from, to]: [usize; 2]| match &site.postgres {
        Some(cluster) => {
            let names = ["meta", "rotated"];
            cluster.sql(
                "login",
                &format!("ALTER TABLE {} RENAME TO {}", names[from], names[to]),
            );
        }
        None => {
            let paths = [DATABASE, "rotated"].map(|name| site.path(name));
            fs::rename(&paths[from], &paths[to]).unwrap();
        }
    };
    rename(&site, [0, 1]);
    health_is(&site, "database");
    site.log_in("alice", "pin").failed(1);
    rename(&site, [1, 0]);
    fs::remove_file(site.path("run/dta-login/login/verifier.sock")).unwrap();
    health_is(&site, "200 OK");

    site.write(
        &format!("{ETC}/server-share"),
        &hex::encode(
            <mpin::MasterSecret>::random()
                .unwrap()
                .server_share()
                .to_compressed(),
        ),
    );
    let good = site.read(&format!("{ETC}/portal.toml"));
    site.configure("portal", "lisen = 1");
    site.verifier
        .iter()
        .chain(&site.portal)
        .for_each(|server| server.signal(Signal::HUP));
    let has_failed = |text: &String| {
        text.lines()
            .any(|line| line.starts_with("dta_reload_failed") && line.ends_with('1'))
    };
    wait_for("both to keep their configuration", || {
        site.monitored("/metrics").iter().all(has_failed)
    });
    let doctor = site.run("doctor --root .");
    assert!(
        doctor.code == 1
            && doctor.stdout.contains("is not the server share")
            && doctor.stdout.contains("`listen`"),
        "{doctor:?}"
    );

    let (ca, chain, key) = pki::certificates();
    for (file, text) in [("ca.pem", ca), ("tls.pem", chain), ("tls.key", key)] {
        site.write(&format!("{ETC}/{file}"), &text);
    }
    // A certificate of another CA is loaded only on request.
    site.write(&format!("{ETC}/portal.toml"), &good);
    site.portal.as_ref().unwrap().signal(Signal::HUP);
    wait_for("the new certificate", || {
        site.log_in("alice", "pin").code == 0
    });
    site.verifier = None;
    assert_eq!(
        ["/", "/authorize"].map(|path| Visitor::of(&site).get(path).status),
        [200, 503]
    );
}

#[test]
fn a_reload_raises_the_portals_limit_and_names_a_new_state_directory() {
    let mut site = LoginSite::prepare("http").running();
    site.configure("portal", "max_connections_per_address = 2");
    site.start_portal();
    let serves_ten = || {
        let open = [(); 10].map(|()| TcpStream::connect(("127.0.0.1", site.port)).unwrap());
        open.iter().all(|mut one| {
            let request = b"GET /health HTTP/1.1\r\nhost: localhost\r\n\r\n";
            one.write_all(request).is_ok() && one.read_exact(&mut [0]).is_ok()
        })
    };
    assert!(!serves_ten());

    site.configure("portal", "max_connections_per_address = 99");
    site.configure("portal", "listen = '127.0.0.1:0'");
    site.portal.as_ref().unwrap().reload_names("listen");
    assert!(serves_ten());

    // Every reload names the key, until a restart.
    site.configure("verifier", "state_dir = 'moved'");
    for _ in 0..2 {
        site.verifier.as_ref().unwrap().reload_names("state_dir");
    }
    site.run("user add alice").ok();
    assert!(!site.path(ETC).join("moved").exists());
}

#[test]
fn each_service_of_a_login_that_is_down_fails_the_doctor() {
    let mut site = LoginSite::start();
    let fails = |site: &LoginSite, what: &str| {
        let ran = site.run("doctor --root .");
        let line = format!("FAIL service       {what}");
        assert!(ran.code == 1 && ran.stdout.contains(&line), "{ran:?}");
    };

    let listen = format!("127.0.0.1:{}", free_port());
    let keys = format!(
        "listen = '{listen}'\nurl = 'http://{listen}'\nissuer = '{}'",
        site.issuer
    );
    site.write(&format!("{ETC}/console.toml"), &keys);
    site.configure("console", "verifier_socket = 'console.sock'");
    let command = site.command(dta(), &format!("console --config {ETC}/console.toml"));
    let mut console = Server::start(command, &site.path("console.log"));
    console.wait_until("listening", || TcpStream::connect(&listen).is_ok());
    site.run("doctor --root .").ok();

    site.configure("console", "client_id = 'desk'");
    console.reload_names("client_id");
    drop(console);
    fails(&site, "no console answers");
    site.portal = None;
    fails(&site, "no portal answers");
    site.verifier.take().unwrap().terminate();
    fails(&site, "the verifier is not running");
}
