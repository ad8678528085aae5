//! New certificates, a new configuration, and restarts behind a socket that stays open.

use std::fs;
use std::net::{TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::sync::atomic::{AtomicUsize, Ordering};

use rcgen::ExtendedKeyUsagePurpose::ServerAuth;
use rustix::process::Signal;

use super::after;
use crate::common::customer::{head, new_identity};
use crate::common::http::HttpsConnection;
use crate::common::monitored_dta::{MonitoredDta, append};
use crate::common::pki::{self, TestCertificateValidity, TestPki};
use crate::common::process::{ServerProcess, wait_for};
use crate::common::write_private;

const GREETING: &str = "GET /v1/authority HTTP/1.1\r\nhost: localhost\r\n\r\n";

#[track_caller]
fn logs(instance: &MonitoredDta, line: &str) {
    wait_for(line, || instance.dta.proxy_log().contains(line));
}

#[test]
fn a_new_certificate_is_taken_together_with_its_key_and_no_connection_is_dropped() {
    let mut instance = MonitoredDta::new("renewed");
    let mut open = HttpsConnection::open(&instance.dta.ca_pem, instance.dta.port).unwrap();
    open.exchange(GREETING, &[]).unwrap();
    let (ca, certificate, key) = pki::certificates();
    write_private(&instance.dta.path("tls.pem"), &certificate);
    logs(&instance, "keeping the old certificate");
    instance.wait_until_issuing();
    assert_eq!(
        instance.metric("dta_reload_failed{file=\"tls_cert\""),
        [1.0]
    );
    write_private(&instance.dta.path("tls.key"), &key);
    // It is from another CA, so only an operator can know that customers will take it.
    logs(&instance, "but callers trust another CA");
    instance.wait_until_issuing();
    instance.proxy().signal(Signal::HUP);
    logs(&instance, "reloaded the configuration");
    assert_eq!(open.exchange(GREETING, &[]).unwrap().status, 200);
    instance.dta.ca_pem = ca;
    instance.wait_until_issuing();
}

#[test]
fn a_certificate_that_ends_has_ended_or_names_another_host_is_said() {
    let mut instance = MonitoredDta::new("ending");
    let pki = TestPki::new(&instance.dta.path(""), "ca");
    for (name, validity, printed, valid) in [
        (
            "localhost",
            TestCertificateValidity::Seconds(14 * 86_400 - 60),
            "expires within 14 days",
            1.0,
        ),
        (
            "localhost",
            TestCertificateValidity::Past,
            "has expired",
            0.0,
        ),
        (
            "other.example",
            TestCertificateValidity::Now,
            "is not valid for the name localhost",
            0.0,
        ),
    ] {
        pki.write("tls", name, ServerAuth, validity);
        for file in ["tls.pem", "tls.key"] {
            fs::rename(pki.path(file), instance.dta.path(file)).unwrap();
        }
        // A running proxy would keep its better certificate.
        instance.dta.proxy.take().unwrap().terminate();
        instance.dta.start_proxy();
        logs(&instance, &format!("the certificate `tls_cert` {printed}"));
        assert_eq!(instance.metric("dta_certificate_valid"), [valid]);
    }
}

#[test]
fn sighup_takes_a_good_configuration_and_keeps_the_old_one_for_a_bad_one() {
    let instance = MonitoredDta::new("reloaded");
    let path = instance.dta.path("proxy.toml");
    let good = fs::read_to_string(&path).unwrap();
    append(&path, "idle_second = 5\n");
    instance.proxy().signal(Signal::HUP);
    logs(&instance, "did you mean `idle_seconds`?");
    instance.wait_until_issuing();
    assert_eq!(
        instance.metric("dta_reload_failed{file=\"config\""),
        [0.0, 1.0]
    );
    for (text, status) in [(good.replace("proxy.sock", "other.sock"), 503), (good, 200)] {
        write_private(&path, &text);
        instance.proxy().signal(Signal::HUP);
        wait_for("the new way", || instance.request_share() == status);
    }
}

#[test]
fn restarts_behind_a_kept_socket_refuse_nobody_and_wait_for_no_unauthenticated_caller() {
    let (requests, restarts) = if std::env::var_os("DTA_TEST_LONG").is_some() {
        (10_000, 20)
    } else {
        (400, 3)
    };
    let mut instance = MonitoredDta::new("restarted");
    instance.customer.lift_rate_limits(&instance.dta);
    instance.dta.proxy.take().unwrap().terminate();
    append(
        &instance.dta.path("proxy.toml"),
        "handshake_seconds = 3600\n",
    );
    let dta = &instance.dta;
    let customer = &instance.customer;
    let log = instance.dta.path("proxy.log");
    let socket = TcpListener::bind(("127.0.0.1", dta.port)).unwrap();
    let as_systemd = format!("exec 3<&0 </dev/null 2>>{log:?}; export LISTEN_FDS=1 LISTEN_PID=$$");
    let start = || {
        ServerProcess::spawn(
            after(&as_systemd, dta, "proxy").stdin(OwnedFd::from(socket.try_clone().unwrap())),
            &log,
        )
    };
    let mut proxy = start();
    let asked = AtomicUsize::new(0);
    let ask = || {
        let draft = customer.draft(
            dta,
            "/v1/client-shares",
            &serde_json::json!({ "identity": new_identity() }),
        );
        let answer = HttpsConnection::open(&dta.ca_pem, dta.port)
            .and_then(|mut open| open.exchange(&head(&draft, &customer.sign(&draft)), &draft.body));
        // A disk that others keep busy is not the proxy's fault.
        (!answer
            .as_ref()
            .is_ok_and(|answer| answer.status == 200 || answer.problem() == "audit-unavailable"))
        .then(|| format!("{answer:?}"))
    };
    let lost: Vec<String> = std::thread::scope(|scope| {
        let caller = || {
            std::iter::from_fn(|| (asked.fetch_add(1, Ordering::SeqCst) < requests).then(ask))
                .flatten()
                .collect::<Vec<_>>()
        };
        let callers = [(); 4].map(|()| scope.spawn(caller));
        for restart in 1..=restarts {
            let _stranger = TcpStream::connect(("127.0.0.1", dta.port)).unwrap();
            let mut idle = HttpsConnection::open(&dta.ca_pem, dta.port).unwrap();
            idle.exchange(GREETING, &[]).unwrap();
            wait_for("requests", || {
                asked.load(Ordering::SeqCst) >= restart * requests / (restarts + 1)
            });
            assert_eq!(proxy.terminate(), 0);
            proxy = start();
        }
        callers
            .into_iter()
            .flat_map(|caller| caller.join().unwrap())
            .collect()
    });
    println!(
        "{} of {requests} connections refused or lost over {restarts} restarts",
        lost.len()
    );
    assert_eq!(lost, [""; 0]);
    assert!(!proxy.log().contains("cut off"), "{}", proxy.log());
}

#[test]
fn the_doctor_on_a_proxys_own_host_fails_while_it_does_not_serve() {
    let mut instance = MonitoredDta::new("alone");
    instance.dta.sh("mkdir alone; cp proxy.toml alone").ok();
    let doctor = |instance: &MonitoredDta| instance.dta.sh("dta doctor --config-dir alone");
    doctor(&instance).ok();

    instance.dta.sh("dta lock").ok();
    let output = doctor(&instance);
    assert!(
        output.code == 1 && output.stdout.contains("nothing is issued: sealed"),
        "{output:?}"
    );

    instance.dta.proxy = None;
    let output = doctor(&instance);
    assert!(
        output.code == 1 && output.stdout.contains("no proxy answers"),
        "{output:?}"
    );
}
