//! `--monitor-caller`. Addresses of the loopback network stand for other machines.

use std::fs;
use std::io::{Read, Write};
use std::path::Path;

use crate::common::http::connect_from;
use crate::common::process::{ServerProcess, free_port, wait_for};
use crate::common::{PASSPHRASE, write_private};
use crate::instances::guided_setup::WAITING;
use crate::instances::install::{command, run_line};

const PROMETHEUS: [u8; 4] = [127, 0, 0, 2];
const STRANGER: [u8; 4] = [127, 0, 0, 3];
const FLAG: &str = "--monitor-caller 127.0.0.2";

/// The whole reply, or nothing if the server hangs up.
fn get_from(caller: [u8; 4], port: u16, path: &str) -> String {
    let mut reply = String::new();
    let _ = connect_from(caller, port).and_then(|mut stream| {
        write!(stream, "GET {path} HTTP/1.0\r\n\r\n")?;
        stream.read_to_string(&mut reply)
    });
    reply
}

/// Moves a server's monitoring from its `usual` address to a free port, since other tests have the usual ports.
fn move_port(root: &Path, file: &str, usual: &str) -> u16 {
    let file = root.join(format!("etc/dta/{file}.toml"));
    let text = fs::read_to_string(&file).unwrap();
    assert!(
        text.contains(&format!("monitor_listen = \"{usual}\"")),
        "{text}"
    );

    let port = free_port();
    let (ip, _) = usual.rsplit_once(':').unwrap();
    fs::write(&file, text.replace(usual, &format!("{ip}:{port}"))).unwrap();
    port
}

fn start(root: &Path, name: &str, role: &str) -> ServerProcess {
    let file = root.join(format!("etc/dta/{name}/{role}.toml"));
    let line = format!("{role} --config {}", file.display());
    let mut start = command(root, &line);
    start.env("SOFTHSM2_CONF", file.with_file_name("softhsm2.conf"));
    let mut server = ServerProcess::start(start, &root.join(format!("{name}-{role}")));
    server.wait_until("answering", || {
        run_line(root, &format!("ping {line}")).code == 0
    });
    server
}

#[track_caller]
fn assert_serves_only(listed: [u8; 4], unlisted: [u8; 4], port: u16, path: &str, text: &str) {
    wait_for(text, || get_from(listed, port, path).contains(text));
    assert_eq!(get_from(unlisted, port, path), "");
}

#[test]
fn one_flag_opens_the_metrics_of_a_dta_and_a_login_service_to_one_machine() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path();
    let dta = |line: &str| run_line(root, line);
    write_private(&root.join("pass"), PASSPHRASE);

    let init = format!(
        "init east --public-authority localhost:{} --softhsm --self-signed --root . --yes \
         --passphrase-file pass --new-holder ann {FLAG}",
        free_port()
    );
    dta(&init).failed(WAITING);
    let authority_port = move_port(root, "east/authority", "127.0.0.1:9464");
    let unit = root.join("etc/systemd/system/dta-authority@east.socket.d/10-setup.conf");
    let text = fs::read_to_string(&unit).unwrap();
    fs::write(&unit, text.replace("9464", &authority_port.to_string())).unwrap();
    let port = move_port(root, "east/proxy", "0.0.0.0:9465");
    let [_hsm, mut authority, mut proxy] =
        ["hsm", "authority", "proxy"].map(|role| start(root, "east", role));

    // The repeated flag changes nothing, and the doctor names the path that is still to be scraped.
    let printed = dta(&init).ok();
    assert!(!printed.contains("monitor_callers"), "{printed}");
    let printed = dta("doctor east --root .").stdout;
    let task = format!("nothing scrapes /authority/metrics on port {port}");
    assert!(printed.contains(&task), "{printed}");

    for (path, text) in [
        ("/health", r#"{"issuing":true}"#),
        ("/metrics", r#"dta_issuing{role="proxy"} 1"#),
        ("/authority/metrics", r#"dta_issuing{role="authority"} 1"#),
    ] {
        assert_serves_only(PROMETHEUS, STRANGER, port, path, text);
    }
    assert!(get_from(PROMETHEUS, authority_port, "/authority/metrics").contains(" 404 "));
    let printed = dta("doctor east --root .").stdout;
    assert!(printed.contains("/metrics was read"), "{printed}");

    dta(&format!(
        "login request https://localhost:{} --root . >request",
        free_port()
    ))
    .ok();
    dta("customer accept --socket run/dta/east/operator.sock request --yes >answer").ok();
    dta(&format!(
        "login start answer --single-dta --root . --self-signed --admin alice --yes \
         --console http://localhost:{} {FLAG}",
        free_port()
    ))
    .failed(WAITING);
    let _login = [("verifier", 9464), ("portal", 9465), ("console", 9466)].map(|(role, usual)| {
        let port = move_port(root, &format!("login/{role}"), &format!("0.0.0.0:{usual}"));
        let server = start(root, "login", role);
        let text = format!("dta_uptime_seconds{{role=\"{role}\"}}");
        assert_serves_only(PROMETHEUS, STRANGER, port, "/metrics", &text);
        server
    });

    // Later, the flag adds to the list. The authority stays unlocked.
    let printed =
        dta("init east --root . --monitor-caller 127.0.0.3 --monitor-caller 2001:db8::/32").ok();
    assert!(
        printed.contains("if the proxy is running, restart it"),
        "{printed}"
    );
    assert_eq!(proxy.terminate(), 0);
    let _proxy = start(root, "east", "proxy");
    let issuing = r#"dta_issuing{role="authority"} 1"#;
    for caller in [PROMETHEUS, STRANGER] {
        assert_serves_only(caller, [127, 0, 0, 4], port, "/authority/metrics", issuing);
    }

    assert_eq!(authority.terminate(), 0);
    let reply = get_from(STRANGER, port, "/authority/metrics");
    assert!(
        reply.contains(" 503 ") && reply.contains("the authority does not answer"),
        "{reply}"
    );

    // No server starts on a network address without a list, and the doctor notices a list that excludes it.
    for (name, role) in [("east", "proxy"), ("login", "console")] {
        let file = root.join(format!("etc/dta/{name}/{role}.toml"));
        let text = fs::read_to_string(&file).unwrap();
        fs::write(&file, text.replace("[\"127.0.0.1\", ", "[")).unwrap();
        let printed = dta(&format!("doctor {name} --root .")).stdout;
        let warning = format!("cannot check the {role}'s monitoring port");
        assert!(printed.contains(&warning), "{printed}");

        fs::write(&file, text.replace("monitor_callers", "# monitor_callers")).unwrap();
        let printed = dta(&format!("{role} --config {}", file.display())).failed(2);
        assert!(
            printed.contains("unless `monitor_callers` lists"),
            "{printed}"
        );
    }
}
