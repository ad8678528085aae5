//! `dta setup` and `dta doctor` under a test directory. `tests/package` does the same with real users.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::common::process::{Ran, Server, dta, free_port, run};
use crate::common::{PASSPHRASE, write_private};

fn setup(root: &Path, port: u16) -> Ran {
    run(
        &[
            "setup",
            "east",
            "--public-authority",
            &format!("localhost:{port}"),
            "--softhsm",
            "--self-signed",
            "--root",
            root.to_str().unwrap(),
        ],
        &[],
    )
}

fn command(root: &Path, line: &str) -> Command {
    let mut shell = Command::new("sh");
    shell
        .args(["-c", &format!("exec \"$0\" {line}")])
        .arg(dta())
        .current_dir(root)
        .env("DTA_SOCKET", "run/dta/east/operator.sock");
    shell
}

fn typed(root: &Path, line: &str) -> Ran {
    command(root, line).output().unwrap().into()
}

#[test]
fn setup_and_the_steps_that_it_names_lead_to_a_share() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path();
    let said = setup(root, free_port()).ok();
    write_private(&root.join("pass"), PASSPHRASE);
    let steps: Vec<_> = said
        .lines()
        .filter_map(|line| line.trim().strip_prefix("try: dta "))
        .collect();
    assert_eq!(steps.len(), 3, "{said}");
    let alice = "--holder-key alice.holder --passphrase-file pass";
    for (step, keyboard) in steps.iter().zip(["--passphrase-file pass", "", alice]) {
        typed(root, &format!("{step} {keyboard}")).ok();
    }
    let _servers = ["hsm", "authority", "proxy"].map(|role| {
        let line = format!("{role} --config etc/dta/east/{role}.toml");
        assert_ne!(typed(root, &format!("ping {line}")).code, 0);
        let mut start = command(root, &line);
        start.env("SOFTHSM2_CONF", root.join("etc/dta/east/softhsm2.conf"));
        let mut server = Server::start(start, &root.join(role));
        server.wait_until("answering", || {
            typed(root, &format!("ping {line}")).code == 0
        });
        server
    });
    typed(root, &format!("unlock --share ceremony/*.share {alice}")).ok();
    typed(root, "request new-key --out acme.key").ok();
    typed(root, "customer add acme --key acme.pub --key-file acme.key --ca-file etc/dta/east/ca.pem >customer.toml").ok();
    assert!(
        typed(
            root,
            &format!(
                "request client-share --config customer.toml --identity {:064}",
                7
            )
        )
        .ok()
        .starts_with("share")
    );
    assert_eq!(
        typed(root, "audit vkey").ok(),
        fs::read_to_string(root.join("ceremony/authority.vkey")).unwrap()
    );
    crate::common::process::wait_for("the doctor", || {
        typed(root, "doctor --root .")
            .stdout
            .contains("it is issuing")
    });
}

#[test]
fn setup_finishes_what_was_interrupted_and_overwrites_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path();
    assert!(
        typed(root, "setup east --root .")
            .failed(2)
            .contains("--public-authority")
    );
    assert!(
        typed(root, "setup ../east --root .")
            .failed(2)
            .contains("a-z 0-9")
    );
    assert_eq!(fs::read_dir(root).unwrap().count(), 0);
    setup(root, 8443).ok();
    let pin = || fs::read(root.join("etc/dta/east/pin")).unwrap();
    let first = pin();
    fs::remove_file(root.join("etc/dta/east/tls.pem")).unwrap();
    setup(root, 8443).ok();
    assert!(
        setup(root, 8444)
            .failed(6)
            .contains("authority.toml already exists with different content")
    );
    assert_eq!(pin(), first);
    assert_eq!(
        fs::read_dir(root.join("var/lib/dta-hsm/east"))
            .unwrap()
            .count(),
        1,
        "one token"
    );
}

#[test]
fn the_doctor_names_each_mistake_with_what_to_do() {
    for (mistake, topic, said) in [
        (
            "sed -i s/^listen/lisen/ proxy.toml",
            "configuration",
            "did you mean `listen`?",
        ),
        (
            "sed -i s,/authority.sock,/other.sock, proxy.toml",
            "configuration",
            "is not `proxy_socket`",
        ),
        (
            "sed -i s/1:8443/1:9443/ proxy.toml",
            "socket unit",
            "`listen` is 127.0.0.1:9443",
        ),
        (
            "sed -i s/localhost/dta.example/ *.toml",
            "certificate",
            "is not valid for the name dta.example",
        ),
        ("chmod 644 tls.key", "certificate", "chmod 600"),
        ("echo 12345678 >pin", "hsm", "PIN"),
        (
            "rmdir $0/var/lib/dta-anchor/east",
            "permissions",
            "mount its disk",
        ),
        ("chmod 755 $0/var/lib/dta/east", "permissions", "chmod 700"),
    ] {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        setup(root, 8443).ok();
        assert!(
            Command::new("sh")
                .args(["-c", mistake])
                .arg(root)
                .current_dir(root.join("etc/dta/east"))
                .status()
                .unwrap()
                .success()
        );
        let ran = typed(root, "doctor east --root . --json");
        let report: serde_json::Value = serde_json::from_str(&ran.stdout).unwrap();
        let failed: Vec<_> = report["findings"]
            .as_array()
            .unwrap()
            .iter()
            .filter(|one| one["level"] == "fail")
            .collect();
        assert!(
            ran.code == 1
                && matches!(failed[..], [one] if one["topic"] == topic && one["remedy"].is_string() && one.to_string().contains(said)),
            "{mistake}: {failed:?}"
        );
    }
}

#[test]
fn the_demo_leaves_a_directory_alone_that_is_not_its_own() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("thesis"), "mine").unwrap();
    for flag in ["--once", "--clean"] {
        assert!(
            typed(directory.path(), &format!("demo {flag} --dir \"$PWD\""))
                .failed(1)
                .contains("files that no demo made")
        );
    }
    assert!(directory.path().join("thesis").exists());
}
