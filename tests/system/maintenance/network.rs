//! A company's network: an outbound proxy with a password, and IPv6.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::thread;

use super::*;

const SECRET: &str = "p@ss/w0rd";
/// `CORP\kim:p@ss/w0rd`
const CREDENTIALS: &str = "Basic Q09SUFxraW06cEBzcy93MHJk";

/// Starts a proxy that demands the password, and leads every call to this port of the loopback. Returns its own port.
fn company_proxy(to: u16) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    thread::spawn(move || {
        for caller in listener.incoming().flatten() {
            thread::spawn(move || relay(caller, to));
        }
    });
    port
}

fn relay(mut caller: TcpStream, to: u16) -> io::Result<()> {
    let lines = BufReader::new(&caller).lines().map_while(Result::ok);
    if !String::from_iter(lines.take_while(|line| !line.is_empty())).contains(CREDENTIALS) {
        return caller.write_all(b"HTTP/1.1 407 Who\r\ncontent-length: 0\r\n\r\n");
    }

    let server = TcpStream::connect(("127.0.0.1", to))?;
    caller.write_all(b"HTTP/1.1 200 OK\r\n\r\n")?;
    let pour = |mut from: &TcpStream, mut to: &TcpStream| {
        io::copy(&mut from, &mut to).and(to.shutdown(Shutdown::Both))
    };
    thread::scope(|scope| {
        scope.spawn(|| pour(&server, &caller));
        pour(&caller, &server)
    })
}

#[test]
fn a_login_keeps_the_proxy_of_its_set_up_also_after_a_restore_and_shows_nobody_the_password() {
    // Nothing listens at the D-TA's public address, so only the proxy leads there.
    let world = TestDeployment::new();
    let hidden = free_port();
    let east = world.dta_with(
        "east",
        &format!("--self-signed --listen 127.0.0.1:{hidden}"),
    );
    let proxy = format!("127.0.0.1:{}", company_proxy(hidden));
    let shell =
        format!("export no_proxy= NO_PROXY= https_proxy='http://CORP\\kim:{SECRET}@{proxy}'");

    let (mut login, begin) = world.login_to_be(&[&east]);
    let begin = format!("{begin} --single-dta");
    login
        .sh(&format!("{shell}; {begin} >said 2>&1"))
        .failed(WAITING);
    assert_output_contains(
        login.sh("cat said").ok(),
        &format!("through the proxy http://{proxy}"),
    );
    login.start();
    login
        .sh(&format!("{begin}; cp etc/dta/login/ca.pem ../login-ca.pem"))
        .ok();
    login.enrol("invite", "kim");
    let ask = "dta request key --config etc/dta/login/customer.toml";
    login.sh(ask).ok();
    let holders = login.sh(&format!("stat -c '%a %n' $(grep -rlF {SECRET} .)"));
    assert_eq!(holders.ok(), "600 ./etc/dta/login/outbound.password\n");

    for (damage, printed) in [
        (
            "echo https_proxy=$https_proxy >outbound.env",
            "move USER:PASSWORD from https_proxy",
        ),
        (
            "echo export no_proxy=a >>outbound.env",
            "line 3 must begin with",
        ),
        (
            "echo https_proxy=socks5://localhost >outbound.env",
            "expected a line https_proxy=",
        ),
        (
            "echo 'no_proxy=a # ours' >>outbound.env",
            "move the comment after no_proxy",
        ),
        (": >outbound.env", "expected a line https_proxy="),
        (
            "sed -i s/.*:// outbound.password",
            "expected one line USER:PASSWORD",
        ),
        ("chmod 644 outbound.password", "644"),
    ] {
        login
            .sh(&format!(
                "{shell}; cp -p etc/dta/login/outbound.* .; cd etc/dta/login; {damage}"
            ))
            .ok();
        let found = login.findings("network");
        assert!(
            found.starts_with("fail") && !found.contains(SECRET),
            "{found}"
        );
        assert_output_contains(found, printed);
        login.sh("mv outbound.* etc/dta/login").ok();
    }

    login.lose();
    let mut login = world.machine("login2", "login");
    let restore = "dta restore ../login-kept/folder --recovery-key ../recovery-key --root . --yes";
    login.sh(restore).failed(WAITING);
    login.start();
    login.sh(restore).ok();
    login.sh("dta login acknowledge --root . --yes").ok();
    login.enrol("add", "bob");

    // A login of an earlier release has no such file.
    login.sh("rm etc/dta/login/outbound.*").ok();
    drop(east);
    login.servers[0].signal(rustix::process::Signal::HUP);
    wait_for("the doctor's advice", || {
        let doctor = login.sh(&format!("{shell}; dta doctor --root ."));
        doctor
            .stdout
            .contains(&format!("write https_proxy=http://{proxy} into"))
    });
}

/// Sets a D-TA up in a network of its own, in which its name has only an IPv6 address.
#[test]
fn a_listener_takes_both_families_whatever_the_host_prefers_and_an_older_one_is_told() {
    let world = TestDeployment::new();
    let east = world.machine("east", "east");
    let script = r#"
        echo ::1 east.example >hosts; mount --bind hosts /etc/hosts; ip link set lo up
        setup="setup east --public-authority east.example:8443 --softhsm --self-signed"
        "$DTA" $setup --root old --listen 0.0.0.0:8443 >/dev/null
        "$DTA" $setup --root old
        "$DTA" $setup --root . >said
        grep -c IPv6 said || cat etc/systemd/system/dta-proxy@east.socket.d/*

        answers() {
          "$DTA" proxy --config etc/dta/east/proxy.toml &
          until "$DTA" ping proxy --root .; do kill -0 $!; sleep 0.1; done
          for address; do : </dev/tcp/$address/8443; done
          "$DTA" doctor --root . | grep 'is served'
          kill $!; wait
        }
        echo 1 >/proc/sys/net/ipv6/bindv6only; answers ::1 127.0.0.1
        echo 1 >/proc/sys/net/ipv6/conf/all/disable_ipv6; answers 127.0.0.1"#;
    fs::write(east.root.join("script"), script).unwrap();
    let apart = "unshare --map-root-user --mount --net --pid --kill-child --mount-proc";

    let printed = east.sh(&format!("DTA=\"$0\" {apart} bash -e script")).ok();
    assert_output_contains(
        &printed,
        "has the IPv6 address ::1, but the proxy listens only on IPv4",
    );
    assert_output_contains(
        &printed,
        "0 [Socket] ListenStream= ListenStream=8443 BindIPv6Only=both",
    );
}

#[test]
fn a_customer_without_a_ca_file_trusts_the_systems_cas_where_debian_and_rhel_keep_them() {
    let dta = crate::common::Dta::unlocked("east");
    let customer = crate::common::customer::TestCustomer::register(&[&dta], "acme");
    let (other_ca, ..) = crate::common::pki::certificates();
    std::fs::write(customer.path("ours.pem"), &dta.ca_pem).unwrap();
    std::fs::write(customer.path("other.pem"), other_ca).unwrap();

    // Asks with an edited customer.toml, on a system whose /etc has only the hosts and this bundle of CAs.
    let ask = |edit: &str, bundle: &str| {
        customer.sh(&format!(
            "sed '{edit}' customer.toml >edited.toml
             rm -rf etc; install -D ours.pem .{bundle}; cp /etc/hosts etc
             unset SSL_CERT_FILE SSL_CERT_DIR
             unshare --map-root-user --mount sh -ec 'mount --rbind etc /etc; dta request key --config edited.toml'"
        ))
    };
    let debian = "/etc/ssl/certs/ca-certificates.crt";
    let rhel = "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem";

    ask("/^ca_file/d", debian).ok();
    ask("/^ca_file/d", rhel).ok();
    assert_output_contains(
        ask("/^ca_file/d", "/etc/elsewhere.pem").failed(1),
        "ca_file",
    );

    // A `ca_file` is the only CA that counts.
    assert_output_contains(
        ask(r#"/^ca_file/c ca_file = "other.pem""#, debian).failed(1),
        "ca_file",
    );
}
