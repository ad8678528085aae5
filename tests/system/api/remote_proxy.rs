//! The proxy on another host: mutual TLS, and what each side logs when authentication fails.

use std::path::{Path, PathBuf};
use std::process::Command;

use rcgen::ExtendedKeyUsagePurpose;
use serde_json::json;

use crate::common::customer::{TestCustomer, new_identity};
use crate::common::http::connect_from;
use crate::common::pki::{TestCertificateValidity, TestPki};
use crate::common::process::{ServerProcess, dta, free_port, wait_for};
use crate::common::{Dta, write_private};

/// Two hosts: network namespaces if this user may create them, otherwise loopback addresses.
struct HostPair {
    namespaces: Option<[String; 2]>,
    authority: &'static str,
}

impl HostPair {
    fn new() -> Self {
        let id = std::process::id();
        let names = [format!("dta-a{id}"), format!("dta-p{id}")];
        let [a, p] = &names;
        let script = format!(
            "set -e
             ip netns add {a}; ip netns add {p}
             ip link add dta{id}a netns {a} type veth peer name dta{id}p netns {p}
             ip -n {a} addr add 10.210.0.1/24 dev dta{id}a; ip -n {p} addr add 10.210.0.2/24 dev dta{id}p
             for n in {a} {p}; do ip -n $n link set lo up; done
             ip -n {a} link set dta{id}a up; ip -n {p} link set dta{id}p up"
        );
        let made = Command::new("bash").args(["-c", &script]).output();
        if made.as_ref().is_ok_and(|output| output.status.success()) {
            println!("two network namespaces stand for the two hosts");
            return Self {
                namespaces: Some(names),
                authority: "10.210.0.1",
            };
        }
        let in_gate = std::env::var_os("DTA_TEST_GATE").is_some();
        assert!(!in_gate, "the gate needs network namespaces: {made:?}");
        println!("no network namespaces for this user: the two hosts are loopback addresses");
        // Remove whatever was created before the failure.
        drop(Self {
            namespaces: Some(names),
            authority: "",
        });
        Self {
            namespaces: None,
            authority: "127.0.0.9",
        }
    }

    /// A command on the host of the authority (0) or of the proxies (1).
    fn command(&self, host: usize) -> Command {
        match &self.namespaces {
            None => Command::new(dta()),
            Some(names) => {
                let mut command = Command::new("ip");
                command.args(["netns", "exec", &names[host]]).arg(dta());
                command
            }
        }
    }
}

impl Drop for HostPair {
    fn drop(&mut self) {
        for name in self.namespaces.iter().flatten() {
            let _ = Command::new("ip").args(["netns", "del", name]).output();
        }
    }
}

/// A D-TA whose authority listens for proxies on another host; nothing runs yet.
fn founded(name: &str, address: &str, server: &TestPki, ca: &TestPki) -> Dta {
    let dta = Dta::initialise(name, 1, 1);
    let path = dta.path("authority.toml");
    let config = std::fs::read_to_string(&path).unwrap();
    let more = format!(
        "proxy_listen = {address:?}\nproxy_tls_cert = {:?}\nproxy_tls_key = {:?}\nproxy_ca = {:?}\n",
        server.path("authority.pem"),
        server.path("authority.key"),
        ca.path("ca.pem"),
    );
    write_private(&path, &format!("{config}{more}"));
    dta
}

/// The configuration of a proxy that connects over the network.
fn proxy_config(
    dta: &Dta,
    file: &str,
    port: u16,
    address: &str,
    own: &TestPki,
    ca: &TestPki,
) -> PathBuf {
    let config = format!(
        "listen = \"127.0.0.1:{port}\"\npublic_authority = {:?}\ntls_cert = {:?}\ntls_key = {:?}\n\
         authority_address = {address:?}\nauthority_ca = {:?}\nauthority_cert = {:?}\nauthority_key = {:?}\n",
        dta.public_authority(),
        dta.path("tls.pem"),
        dta.path("tls.key"),
        ca.path("ca.pem"),
        own.path("proxy.pem"),
        own.path("proxy.key"),
    );
    let path = dta.path(file);
    write_private(&path, &config);
    path
}

fn start(mut command: Command, role: &str, config: &Path) -> ServerProcess {
    command
        .args([role, "--config"])
        .arg(config)
        .env("DTA_LOG", "debug");
    ServerProcess::start(command, &config.with_extension("log"))
}

#[test]
fn two_proxies_on_another_host_serve_and_find_the_authority_again() {
    let hosts = HostPair::new();
    let directory = tempfile::tempdir().unwrap();
    let pki = TestPki::new(directory.path(), "link");
    let server = ExtendedKeyUsagePurpose::ServerAuth;
    let client = ExtendedKeyUsagePurpose::ClientAuth;
    pki.write(
        "authority",
        hosts.authority,
        server,
        TestCertificateValidity::Now,
    );
    pki.write(
        "proxy",
        "proxy-1.example",
        client,
        TestCertificateValidity::Now,
    );
    let address = format!("{}:{}", hosts.authority, free_port());
    let mut d_ta = founded("remote", &address, &pki, &pki);
    d_ta.hsm.start_with(dta()).unwrap();
    let authority = || start(hosts.command(0), "authority", &d_ta.path("authority.toml"));
    let answers = || d_ta.operator("status --json").code == 3;
    let mut running = authority();
    running.wait_until("answering", answers);
    let ports = [d_ta.port, free_port()];
    let mut proxies = ports.map(|port| {
        let config = proxy_config(
            &d_ta,
            &format!("proxy-{port}.toml"),
            port,
            &address,
            &pki,
            &pki,
        );
        start(hosts.command(1), "proxy", &config)
    });
    d_ta.unlock(&[1]);

    // The registry with its first customer is pushed to both, and both serve it.
    let customer = TestCustomer::register(&[&d_ta], "acme");
    let served = |port: u16| {
        let draft = customer.draft(
            &d_ta,
            "/v1/client-shares",
            &json!({ "identity": new_identity() }),
        );
        let fields = customer.sign(&draft);
        let mut curl = match &hosts.namespaces {
            None => Command::new("curl"),
            Some(names) => {
                let mut command = Command::new("ip");
                command.args(["netns", "exec", &names[1], "curl"]);
                command
            }
        };
        curl.args(["--silent", "--cacert"]).arg(d_ta.path("ca.pem"));
        curl.args([
            "--data-binary",
            &String::from_utf8(draft.body.clone()).unwrap(),
        ]);
        for (name, value) in &fields {
            curl.args(["--header", &format!("{name}: {value}")]);
        }
        let host = format!("host: {}", d_ta.public_authority());
        curl.args([
            "--header",
            &host,
            &format!("https://localhost:{port}/v1/client-shares"),
        ]);
        let printed = curl.output().unwrap().stdout;
        String::from_utf8_lossy(&printed).contains("\"share\"")
    };
    for port in ports {
        wait_for("a share", || served(port));
    }
    let log = d_ta.path("authority.log");
    let connected = || {
        std::fs::read_to_string(&log)
            .unwrap()
            .matches("a proxy has connected")
            .count()
    };
    assert_eq!(connected(), 2);

    // The authority stops and restarts. Both proxies reconnect by themselves.
    running.kill();
    running = authority();
    running.wait_until("answering", answers);
    d_ta.unlock(&[1]);
    for port in ports {
        wait_for("a share after the restart", || served(port));
    }
    // One proxy stops, and the other keeps serving.
    proxies[0].kill();
    assert!(served(ports[1]));
    assert_eq!(proxies[1].terminate(), 0);
    assert_eq!(running.terminate(), 0);
    d_ta.audit_verify().ok();
}

#[test]
fn both_sides_say_why_they_do_not_accept_each_other() {
    let directory = tempfile::tempdir().unwrap();
    let good = TestPki::new(directory.path(), "good");
    let other = TestPki::new(directory.path(), "other");
    let server = ExtendedKeyUsagePurpose::ServerAuth;
    let client = ExtendedKeyUsagePurpose::ClientAuth;
    let host = "127.0.0.1";
    let proxy = "proxy-1.example";
    good.write(
        "authority",
        host,
        server.clone(),
        TestCertificateValidity::Now,
    );
    good.write("proxy", proxy, client.clone(), TestCertificateValidity::Now);
    other.write("proxy", proxy, client.clone(), TestCertificateValidity::Now);
    good.write(
        "proxy-expired",
        proxy,
        client.clone(),
        TestCertificateValidity::Past,
    );
    good.write(
        "proxy-swapped",
        proxy,
        server.clone(),
        TestCertificateValidity::Now,
    );
    good.write(
        "authority-expired",
        host,
        server.clone(),
        TestCertificateValidity::Past,
    );
    good.write(
        "authority-elsewhere",
        "elsewhere.example",
        server,
        TestCertificateValidity::Now,
    );

    let address = format!("{host}:{}", free_port());
    let d_ta = founded("strict", &address, &good, &good);
    let sound = std::fs::read_to_string(d_ta.path("authority.toml")).unwrap();
    let mut authority = None;
    let mut with_certificate = |file: &str| {
        drop(authority.take());
        let config = d_ta.path("authority.toml");
        write_private(
            &config,
            &sound
                .replace("authority.pem", &format!("{file}.pem"))
                .replace("authority.key", &format!("{file}.key")),
        );
        let mut running = start(Command::new(dta()), "authority", &config);
        running.wait_until("answering", || d_ta.operator("status --json").code != 1);
        authority = Some(running);
    };
    let mut number = 0;
    let mut refused =
        |own: (&TestPki, &str), ca: &TestPki, authority_says: &str, proxy_says: &str| {
            number += 1;
            let config = proxy_config(
                &d_ta,
                &format!("proxy-{number}.toml"),
                free_port(),
                &address,
                own.0,
                ca,
            );
            let text = std::fs::read_to_string(&config).unwrap();
            let text = text
                .replace("/proxy.pem", &format!("/{}.pem", own.1))
                .replace("/proxy.key", &format!("/{}.key", own.1));
            write_private(&config, &text);
            let log = d_ta.path("authority.log");
            let read = |path: &Path| std::fs::read_to_string(path).unwrap_or_default();
            let before = read(&log).len();
            let mut running = start(Command::new(dta()), "proxy", &config);
            let expected = format!("the authority and this proxy failed: {proxy_says}");
            running.wait_until(proxy_says, || {
                read(&config.with_extension("log")).contains(&expected)
            });
            wait_for(authority_says, || {
                read(&log)[before..]
                    .contains(&format!("refused a proxy connection: {authority_says}"))
            });
            assert_eq!(read(&log).matches("a proxy has connected").count(), 0);
        };

    with_certificate("authority");
    let another = "its certificate comes from a different CA than ours";
    let ours_another = "it reports that our certificate comes from a different CA than its own";
    refused((&other, "proxy"), &good, another, ours_another);
    refused((&good, "proxy"), &other, ours_another, another);
    let expired = "its certificate has expired";
    let ours_expired = "it reports that our certificate has expired or is not valid yet";
    refused((&good, "proxy-expired"), &good, expired, ours_expired);
    refused(
        (&good, "proxy-swapped"),
        &good,
        "its certificate is for another purpose",
        "it reports that our certificate is for another purpose",
    );
    // A client without any certificate. The real proxy always sends one.
    let mut openssl = Command::new("openssl");
    openssl.args([
        "s_client",
        "-connect",
        &address,
        "-alpn",
        "dta-link/1",
        "-CAfile",
    ]);
    openssl
        .arg(good.path("ca.pem"))
        .stdin(std::process::Stdio::piped());
    openssl
        .stdout(std::process::Stdio::null())
        .stderr(std::process::Stdio::piped());
    let mut openssl = openssl.spawn().unwrap();
    // Keep its input open, or it would exit before reading the refusal.
    let input = openssl.stdin.take();
    let printed = openssl.wait_with_output().unwrap().stderr;
    drop(input);
    let printed = String::from_utf8_lossy(&printed);
    assert!(printed.contains("certificate required"), "{printed}");
    wait_for("the refusal in the log", || {
        let log = std::fs::read_to_string(d_ta.path("authority.log")).unwrap();
        log.contains("refused a proxy connection: it presented no certificate")
    });

    with_certificate("authority-expired");
    refused((&good, "proxy"), &good, ours_expired, expired);
    with_certificate("authority-elsewhere");
    refused(
        (&good, "proxy"),
        &good,
        "it does not accept our certificate",
        "its certificate does not cover the expected name",
    );
}

#[test]
fn a_way_to_the_authority_that_is_named_in_part_or_twice_is_refused_and_the_key_named() {
    let dta = Dta::before_the_ceremony("ways", 1, 1);
    let proxy = std::fs::read_to_string(dta.path("proxy.toml")).unwrap();
    let authority = std::fs::read_to_string(dta.path("authority.toml")).unwrap();
    let printed = |role: &str, text: String| {
        write_private(&dta.path("bent.toml"), &text);
        dta.dta(&format!("{role} --config {:?}", dta.arg("bent.toml")))
            .failed(2)
    };
    let address = "authority_address = \"d-ta.internal:7443\"\n";
    let both = printed("proxy", format!("{proxy}{address}"));
    assert!(
        both.contains("`authority_socket` and `authority_address` are both set"),
        "{both}"
    );
    let alone = proxy.replace("authority_socket", "# authority_socket");
    let none = printed("proxy", alone.clone());
    assert!(
        none.contains("neither `authority_socket` nor `authority_address` is set"),
        "{none}"
    );
    let bare = printed("proxy", format!("{alone}{address}"));
    assert!(
        bare.contains("`authority_address` is set but `authority_ca` is not"),
        "{bare}"
    );
    let bare = printed(
        "authority",
        format!("{authority}proxy_listen = \"127.0.0.1:0\"\n"),
    );
    assert!(
        bare.contains("`proxy_listen` is set, but `proxy_tls_cert` is not"),
        "{bare}"
    );
    let bare = printed("authority", format!("{authority}proxy_ca = \"ca.pem\"\n"));
    assert!(
        bare.contains("`proxy_ca` is set, but `proxy_listen` is not"),
        "{bare}"
    );
}

/// An authority that listens for proxies on another host, sealed, with a proxy's configuration.
struct RemoteProxyFixture {
    d_ta: Dta,
    pki: TestPki,
    authority: ServerProcess,
    address: String,
    _directory: tempfile::TempDir,
}

impl RemoteProxyFixture {
    fn new(name: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let pki = TestPki::new(directory.path(), "link");
        let purpose = ExtendedKeyUsagePurpose::ServerAuth;
        pki.write(
            "authority",
            "127.0.0.1",
            purpose,
            TestCertificateValidity::Now,
        );
        let address = format!("127.0.0.1:{}", free_port());
        let d_ta = founded(name, &address, &pki, &pki);
        let config = d_ta.path("authority.toml");
        let mut authority = start(Command::new(dta()), "authority", &config);
        authority.wait_until("answering", || d_ta.operator("status --json").code != 1);
        Self {
            d_ta,
            pki,
            authority,
            address,
            _directory: directory,
        }
    }

    /// Starts a proxy whose certificate has this validity.
    fn proxy(&self, number: u32, valid: TestCertificateValidity) -> ServerProcess {
        let purpose = ExtendedKeyUsagePurpose::ClientAuth;
        self.pki.write("proxy", "proxy-1.example", purpose, valid);
        let file = format!("proxy-{number}.toml");
        let config = proxy_config(
            &self.d_ta,
            &file,
            free_port(),
            &self.address,
            &self.pki,
            &self.pki,
        );
        start(Command::new(dta()), "proxy", &config)
    }
}

#[test]
fn a_proxys_connection_ends_with_its_certificate_even_if_the_proxy_does_nothing_about_it() {
    use rustix::process::{Pid, Signal, kill_process};
    let link = RemoteProxyFixture::new("ends");
    let printed = |words: &str| link.authority.log().matches(words).count();
    // On a slow machine the certificate may expire before the proxy connects. Then retry with a longer-lived one.
    for (number, seconds) in [(1, 12), (2, 30)] {
        let before = printed("a proxy has connected");
        let proxy = link.proxy(number, TestCertificateValidity::Seconds(seconds));
        let connected = || printed("a proxy has connected") > before;
        wait_for("a proxy, or the end of its certificate", || {
            connected() || proxy.log().contains("our certificate has expired")
        });
        if !connected() {
            continue;
        }
        // From now on the other side neither closes the connection nor opens another.
        let id = Pid::from_raw(i32::try_from(proxy.id()).unwrap()).unwrap();
        kill_process(id, Signal::STOP).unwrap();
        wait_for("the end of the connection", || {
            printed("closing a proxy connection, so that the proxy presents its certificate again")
                > 0
        });
        kill_process(id, Signal::CONT).unwrap();
        wait_for("the refusal", || {
            proxy.log().contains("our certificate has expired")
        });
        return;
    }
    panic!("no proxy came in time:\n{}", link.authority.log());
}

#[test]
fn whoever_shows_no_certificate_takes_no_place_of_a_proxy() {
    let link = RemoteProxyFixture::new("places");
    let port = link.address.rsplit(':').next().unwrap().parse().unwrap();
    for number in 1..4 {
        // Fill every place with a silent connection.
        let silent: Vec<_> = (0..64)
            .map(|n| connect_from([127, 0, 0, 2 + n % 3], port).unwrap())
            .collect();
        let proxy = link.proxy(number, TestCertificateValidity::Now);
        wait_for("a proxy", || {
            link.authority.log().contains("a proxy has connected")
        });
        let log = link.authority.log();
        let at = |words: &str| log.find(words).unwrap_or(usize::MAX);
        drop((silent, proxy));
        if at("a proxy has connected") < at("the handshake timed out") {
            return;
        }
    }
    panic!("no proxy came before the silent ones were sent away");
}
