//! The guided way to a login, under a test directory. `tests/package/tutorial.sh` follows it under systemd.

use std::fs;
use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::Value;

use crate::common::process::{Ran, Server, free_port, wait_for};
use crate::common::pty::{Place, Pty};
use crate::common::{PASSPHRASE, write_private};
use crate::install::{command, typed};

const WAITING: i32 = 6;
const SCRIPTED: &str = "--softhsm --self-signed --root . --yes --passphrase-file pass";

/// Does what systemd would.
fn start(root: &Path, name: &str, roles: [&str; 3]) -> [Server; 3] {
    roles.map(|role| {
        // Other tests have the usual ports.
        let file = root.join(format!("etc/dta/{name}/{role}.toml"));
        let text = fs::read_to_string(&file).unwrap();
        fs::write(
            &file,
            text.replace("\nmonitor_listen", "\n# monitor_listen"),
        )
        .unwrap();
        let line = format!("{role} --config {}", file.display());
        let mut start = command(root, &line);
        start.env("SOFTHSM2_CONF", file.with_file_name("softhsm2.conf"));
        let mut server = Server::start(start, &root.join(format!("{name}-{role}")));
        if role != "console" {
            server.wait_until("answering", || {
                typed(root, &format!("ping {line}")).code == 0
            });
        }
        server
    })
}

fn start_dta(root: &Path, name: &str) -> [Server; 3] {
    start(root, name, ["hsm", "authority", "proxy"])
}

fn directory() -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    write_private(&directory.path().join("pass"), PASSPHRASE);
    directory
}

/// An unlocked trial with one holder.
fn trial(root: &Path, name: &str) -> [Server; 3] {
    let port = free_port();
    let found = format!(
        "found {name} --public-authority localhost:{port} {SCRIPTED} --new-holder {name}-ann"
    );
    let stopped = typed(root, &found);
    assert!(stopped.stdout.contains("TRIAL: SoftHSM2"), "{stopped:?}");
    assert!(
        stopped
            .failed(WAITING)
            .contains("start them, and run the same command again")
    );
    let servers = start_dta(root, name);
    assert_eq!(json(typed(root, &format!("{found} --json")))["trial"], true);
    servers
}

fn json(ran: Ran) -> Value {
    serde_json::from_str(&ran.ok()).unwrap()
}

/// Quoted, wrapped anew, and with Windows line ends.
fn forwarded(text: &str) -> String {
    let lines = text.lines().flat_map(|line| match line.starts_with('-') {
        true => vec![line.as_bytes()],
        false => line.as_bytes().chunks(50).collect(),
    });
    let quoted = lines.map(|line| format!("> {}\r\n", str::from_utf8(line).unwrap()));
    format!(
        "Hello,\r\n\r\n{}\r\n-- \r\nKim\r\n",
        String::from_iter(quoted)
    )
}

#[test]
fn eight_commands_lead_to_a_person_at_an_application_and_each_can_be_repeated() {
    let directory = directory();
    let root = directory.path();
    let dta = |line: &str| typed(root, line);
    let _dtas = ["east", "west"].map(|name| trial(root, name));

    let renamed = dta("found east --root . --public-authority localhost").failed(6);
    assert!(renamed.contains("is set up for localhost:"), "{renamed}");

    let issuer = format!("https://localhost:{}", free_port());
    let ask = format!("login request {issuer} --root .");
    let request = dta(&ask).ok();
    assert_eq!(dta(&ask).ok(), request);
    let other = dta("login request https://other.example --root .").failed(6);
    assert!(
        other.contains(&format!("another request, for {issuer}")),
        "{other}"
    );
    fs::write(root.join("request"), forwarded(&request)).unwrap();

    let accept = |name: &str, more: &str| {
        dta(&format!(
            "customer accept --socket run/dta/{name}/operator.sock {more}"
        ))
    };
    let shown = accept("east", "request").failed(2);
    assert!(
        shown.contains(&issuer) && shown.contains("pass --yes"),
        "{shown}"
    );
    assert!(!dta("customer list").ok().contains("localhost"));
    for name in ["east", "west"] {
        let answer = accept(name, "request --yes").ok();
        assert_eq!(accept(name, "request").ok(), answer);
        fs::write(root.join(name), forwarded(&answer)).unwrap();
    }
    let policy = || dta("customer policy show localhost").ok();
    assert!(policy().contains("permit_window_days = 3"));
    // As if it had been killed between its two changes.
    fs::write(root.join("policy"), "permit_window_days = 2").unwrap();
    dta("customer policy set localhost --file policy").ok();
    accept("east", "request --yes").ok();
    assert!(policy().contains("permit_window_days = 3"));
    assert!(
        accept("east", "east")
            .failed(4)
            .contains("but a login's request is expected")
    );

    dta("login request https://localhost --name second --root . >second").ok();
    assert!(accept("east", "second --yes").failed(6).contains("--name"));
    accept("east", "second --yes --name second >foreign").ok();

    let refusal = accept("east", "second --yes").failed(6);
    assert!(
        refusal.contains("belongs to the customer second"),
        "{refusal}"
    );

    let console = format!("http://localhost:{}", free_port());
    let begin = |more: &str| {
        dta(&format!(
            "login start --root . --self-signed --admin alice --console {console} {more}"
        ))
    };
    for (more, code, said) in [
        ("east --yes", 2, "--single-dta"),
        ("east east --yes", 4, "a second answer of the D-TA east"),
        ("foreign west --yes", 4, "foreign answers another request"),
        ("east request --yes", 4, "`dta customer accept`"),
        ("east west", 2, "pass --yes"),
    ] {
        let refusal = begin(more).failed(code);
        assert!(refusal.contains(said), "{refusal}");
        assert!(!root.join("etc/dta/login/verifier.toml").exists());
    }
    let taken = TcpListener::bind(console.trim_start_matches("http://")).unwrap();
    assert!(
        begin("east west --yes")
            .failed(6)
            .contains("another program listens")
    );
    drop(taken);
    let own = "--tls-cert etc/dta/east/tls.pem --tls-key etc/dta/east/tls.key";
    let refusal = dta(&format!(
        "login start east west --root . --admin alice --yes --console {console} {own}"
    ))
    .failed(2);
    assert!(
        refusal.contains("would not trust") && refusal.contains("--ca-file"),
        "{refusal}"
    );
    begin("east west --yes").failed(WAITING);
    // As if it had been killed before its last file.
    fs::remove_file(root.join("etc/dta/login/console.toml")).unwrap();
    begin("east west --yes").failed(WAITING);
    let _login = start(root, "login", ["verifier", "portal", "console"]);
    let config = "--config etc/dta/login/verifier.toml";
    wait_for("the lists", || {
        dta(&format!("user status {config}")).code == 0
    });
    let lost = begin("east west").ok();
    let invitation = json(begin("east west --json"))["invitation"].take();
    let invitation = invitation.as_str().unwrap();
    assert!(lost.contains(&format!("\n  {issuer}/")) && !lost.contains(invitation));

    fs::write(root.join("alice"), invitation).unwrap();
    dta(&format!("user add bob {config} >bob")).ok();
    write_private(&root.join("pin"), "904711");
    let device = |name: &str, line: &str| {
        dta(&format!(
            "device {line} --device {name}.device --pin-file pin"
        ))
    };
    for name in ["alice", "bob"] {
        device(
            name,
            &format!("enroll --invitation {name} --ca-file etc/dta/login/ca.pem"),
        )
        .ok();
    }
    let at_the_console = format!("login --at {console}/");
    assert!(
        device("alice", &at_the_console)
            .ok()
            .contains("Applications")
    );
    assert!(device("bob", &at_the_console).failed(4).contains("groups"));

    let port = free_port();
    let added = json(dta(&format!(
        "app add example --redirect http://localhost:{port}/ --json {config}"
    )));
    write_private(
        &root.join("secret"),
        added["client_secret"].as_str().unwrap(),
    );
    let example = format!(
        "app example --issuer {issuer} --port {port} --secret-file secret --ca-file etc/dta/login/ca.pem"
    );
    let mut example = Server::start(command(root, &example), &root.join("example"));
    example.wait_until("listening", || {
        std::net::TcpStream::connect(("localhost", port)).is_ok()
    });
    let page = device("bob", &format!("login --at http://localhost:{port}/")).ok();
    assert!(page.contains("bob"), "{page}");
    assert!(
        begin("east west")
            .ok()
            .contains("alice has enrolled already")
    );
}

#[test]
fn a_founding_at_a_terminal_shows_its_plan_first_and_goes_on_where_it_stopped() {
    let directory = directory();
    let root = directory.path();
    for name in ["ann", "ben"] {
        typed(root, &format!("holder new {name} --passphrase-file pass")).ok();
    }
    let home = root.to_str().unwrap();
    let place = Place {
        directory: root,
        environment: &[("HOME", home)],
        term: "dumb",
    };
    let found = || Pty::start(place, &["found", "east", "--root", "."]);
    let mut first = found();
    first.answer("host name", &format!("localhost:{}", free_port()));
    first
        .answer("for a trial): ", "")
        .answer("create one): ", "");
    first.expect("TRIAL: ").expect("holder 1: ").press(b"\x03");
    assert_eq!(first.end().code, 1);

    let mut second = found();
    second.expect("It is set up in");
    second.answer("holder 1: ", "ann.pub").expect("error: ");
    second.answer("holder 1: ", "ann.holder.pub");
    second
        .answer("holder 2", "ben.holder.pub")
        .answer("holder 3", "");
    second
        .answer("unlock it [2]: ", "3")
        .expect("a number from 1 to 2");
    second.answer("unlock it [2]: ", "");
    second
        .expect("No domain set")
        .expect("2 of 2 holders unlock");
    second.answer("by this plan? [y/N] ", "n");
    assert_eq!(second.end().code, 4);
    assert_eq!(
        fs::read_dir(root.join("var/lib/dta/east")).unwrap().count(),
        0
    );
    let other = typed(
        root,
        "found east --root . --holder-pub ann.holder.pub --yes",
    )
    .failed(6);
    assert!(
        other.contains("east-plan.toml holds another plan"),
        "{other}"
    );

    let mut third = found();
    third.answer("by this plan? [y/N] ", "y");
    for name in ["ann", "ben"] {
        if name == "ben" {
            third.answer("then leave the keyboard", "");
        }
        third
            .answer("Key file [", "")
            .answer("Passphrase for", PASSPHRASE);
        third
            .answer("a file, or on paper? [file]:", "")
            .answer("PIN:", "");
    }
    third
        .expect("The D-TA exists")
        .expect("dta ceremony verify");
    assert_eq!(third.end().code, WAITING);

    let _servers = start_dta(root, "east");
    assert!(
        typed(root, "found east --root .")
            .failed(3)
            .contains("0 of 2 shares")
    );
    let mut last = found();
    for _ in ["ann", "ben"] {
        last.answer("Key file (a number", "")
            .answer("Passphrase for", PASSPHRASE);
        last.answer("Share file, or paper", "");
        last.answer("Give your share? [y/N] ", "y");
    }
    last.expect("The trial D-TA east is unlocked.");
    assert_eq!(last.end().code, 0);

    fs::rename(root.join("var/lib/dta/east"), root.join("unmounted")).unwrap();
    let refusal = typed(root, "found east --root . --yes").failed(6);
    assert!(refusal.contains("has run before"), "{refusal}");
}

#[test]
fn a_founding_that_is_killed_in_its_ceremony_is_finished_and_verified_by_the_same_command() {
    for step in ["[12/16]", "[15/16]", "The D-TA exists"] {
        let directory = directory();
        let (root, port) = (directory.path(), free_port());
        let found =
            format!("found east --public-authority localhost:{port} {SCRIPTED} --new-holder ann");
        let mut killed = command(root, &found);
        let mut killed = killed
            .process_group(0)
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut lines = BufReader::new(killed.stdout.take().unwrap()).lines();
        let mut said = String::new();
        while !said.contains(step) {
            said += &lines.next().unwrap().unwrap();
        }
        kill_process_group(Pid::from_child(&killed), Signal::KILL).unwrap();
        said.extend(lines.map(Result::unwrap));
        killed.wait().unwrap();

        let again = typed(root, &found);
        assert!(
            (said + &again.stdout).contains("it records every step"),
            "{step}: {again:?}"
        );
        assert!(again.failed(WAITING).contains("not running yet"));
        let _servers = start_dta(root, "east");
        assert!(typed(root, &found).ok().contains("east is unlocked"));
    }
}
