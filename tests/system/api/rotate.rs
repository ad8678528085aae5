//! A customer's master key is rotated: old and new side by side, then the old one retired.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};

use crate::common::customer::{TestCustomer, new_identity};
use crate::common::golden::assert_golden;
use crate::common::process::{CommandOutput, dta as dta_binary, run};
use crate::common::{Dta, write_private};

/// The test M-Pin server with one server share.
struct LoginServer {
    child: Child,
    address: String,
}

impl LoginServer {
    fn start(share: &str) -> Self {
        let mut child = Command::new(dta_binary())
            .args(["device", "server", "--server-share", share])
            .args(["--listen", "127.0.0.1:0", "--require-permit"])
            .stdout(Stdio::piped())
            .stdin(Stdio::null())
            .spawn()
            .unwrap();
        let mut line = String::new();
        BufReader::new(child.stdout.take().unwrap())
            .read_line(&mut line)
            .unwrap();
        let address = line
            .split_whitespace()
            .find(|word| word.starts_with("127.0.0.1:"));
        let address = address.unwrap_or_else(|| panic!("{line}")).to_owned();
        Self { child, address }
    }
}

impl Drop for LoginServer {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// A customer's device, and the master keys that it was enrolled under.
struct RotationDevice<'a> {
    customer: &'a TestCustomer,
    file: String,
    keys: &'a [&'a str],
}

impl<'a> RotationDevice<'a> {
    fn enroll(customer: &'a TestCustomer, name: &str, keys: &'a [&'a str]) -> Self {
        let device = Self {
            customer,
            file: customer.arg(&format!("{name}.device")),
            keys,
        };
        device.run(&["enroll", "--id", name], keys).ok();
        device
    }

    fn login(&self, server: &LoginServer, permit: &[&str]) -> CommandOutput {
        self.run(&["login", "--server", &server.address], permit)
    }

    fn run(&self, arguments: &[&str], keys: &[&str]) -> CommandOutput {
        let config = self.customer.arg("customer.toml");
        let pin = self.customer.arg("pin");
        let fixed = [
            "--device",
            self.file.as_str(),
            "--config",
            &config,
            "--pin-file",
            &pin,
        ];
        run(&[&["device"], arguments, &fixed, keys].concat(), &[])
    }
}

const TOGETHER: &str = "\n[together.before]\nleft = \"k1\"\nright = \"k1\"\n\
                        \n[together.after]\nleft = \"k2\"\nright = \"k1\"\n";

/// Masks keys and ports, which differ in each run.
fn without_keys_and_ports(printed: &str) -> String {
    let mut text = String::new();
    for line in printed.lines() {
        if let Some((before, _)) = line.split_once("node_key = ") {
            text.push_str(&format!("{before}node_key = \"NODE KEY\"\n"));
            continue;
        }
        if let Some((before, after)) = line.split_once("  signing key ") {
            let (_, algorithm) = after.split_once(' ').unwrap();
            text.push_str(&format!("{before}  signing key KEYID {algorithm}\n"));
            continue;
        }
        let ends = line.len() - line.trim_end_matches(['"', '/']).len();
        let (body, end) = line.split_at(line.len() - ends);
        let digits = body.len() - body.trim_end_matches(|c: char| c.is_ascii_digit()).len();
        match body[..body.len() - digits].strip_suffix(':') {
            Some(before) if digits > 3 => text.push_str(&format!("{before}:PORT{end}")),
            _ => text.push_str(line),
        }
        text.push('\n');
    }
    text
}

#[test]
fn old_and_new_keys_are_served_side_by_side_until_the_old_one_is_retired() {
    let mut left = Dta::unlocked("left");
    let right = Dta::unlocked("right");
    let customer = TestCustomer::register(&[&left, &right], "acme");
    write_private(&customer.path("pin"), "4711");
    let before = customer.arg("before.share");
    customer
        .request(&format!("server-share --out {before:?}"))
        .ok();
    let alice = RotationDevice::enroll(&customer, "alice", &[]);

    let printed = left.operator("customer rotate acme").ok();
    for wanted in ["[dta.keys.k1]", "[dta.keys.k2]"] {
        assert!(printed.contains(wanted), "{printed}");
    }
    let screens = format!("$ dta customer rotate acme\n{printed}\n");
    // A customer that knows only the old key carries on as before.
    customer
        .request(&format!("client-share --identity {:?}", new_identity()))
        .ok();
    // A request that names neither of the two keys is told to choose.
    let answer = customer.client_share(&left, &new_identity());
    assert_eq!(answer.json()["type"], "/problems/key-required");
    let detail = answer.json()["detail"].clone();
    assert_eq!(detail, "set `key` to one of the master keys k1, k2");

    customer.pin_again(&[&left, &right], TOGETHER);
    let said = customer.request("server-share").failed(4);
    assert!(said.contains("k1, k2"), "{said}");
    let after = customer.arg("after.share");
    let new = ["--together", "after"];
    customer
        .request(&[&["server-share", "--out", &after], &new[..]].concat())
        .ok();
    let bob = RotationDevice::enroll(&customer, "bob", &new);
    let old_server = LoginServer::start(&before);
    let new_server = LoginServer::start(&after);
    let old = ["--together", "before"];
    alice.login(&old_server, &old).ok();
    bob.login(&new_server, bob.keys).ok();
    alice.login(&new_server, &old).failed(4);
    alice.login(&old_server, &new).failed(4);

    let retire = ["customer", "retire", "acme", "k1"];
    for more in [&[][..], &["--non-interactive"], &["--yes", "k2"]] {
        let said = left.operator(&[&retire[..], more].concat()).failed(2);
        let missing = if more.contains(&"k2") {
            "you asked to retire k1, but --yes names k2"
        } else {
            "try: pass --yes KEY"
        };
        assert!(said.contains(missing), "{said}");
    }
    let retire = "customer retire acme k1 --yes k1";
    let said = left.operator(retire).ok();
    for wanted in [
        "master key k1 (suite RO), retired",
        "master key k2 (suite RO), live",
    ] {
        assert!(said.contains(wanted), "{said}");
    }
    // The table of shares issued per day changes daily.
    let (shown, _) = said.split_once("  issued on").unwrap();
    let screens = format!("{screens}$ dta customer retire acme k1 --yes k1\n{shown}");
    assert_golden("rotate.txt", &without_keys_and_ports(&screens));
    let said = alice.login(&old_server, &old).failed(4);
    let gone = "there is no master key k1; available keys: k2";
    assert!(said.contains(gone), "{said}");
    bob.login(&new_server, &new).ok();
    let said = left.operator("customer retire acme k2 --yes k2").failed(6);
    assert!(said.contains("dta customer rotate"), "{said}");

    // A retired key does not come back after a restart.
    left.authority.as_mut().unwrap().terminate();
    left.start_authority();
    left.unlock(&[1, 2]);
    let said = alice.login(&old_server, &old).failed(4);
    assert!(said.contains(gone), "{said}");
    bob.login(&new_server, &new).ok();

    let entries = left.audit_entries();
    let of = |event: &str| -> Vec<_> {
        let keys = entries.iter().filter(|entry| entry["event"] == event);
        keys.map(|entry| (entry["key"].clone(), entry["reason"].clone()))
            .collect()
    };
    assert_eq!(of("master-key-created")[1], ("k2".into(), "rotated".into()));
    assert_eq!(of("master-key-retired")[0].0, "k1");
}

#[test]
fn whoever_retires_a_key_sees_its_last_use_even_after_a_restart() {
    let mut dta = Dta::unlocked("retiring");
    let customer = TestCustomer::register(&[&dta], "acme");
    let identity = new_identity();
    let socket = dta.arg("operator.sock");
    let rotate = "customer rotate acme";
    let ask = |dta: &Dta, key: &str| {
        dta.on_terminal(
            "vt100",
            &format!("customer retire acme {key:?} --socket {socket:?}"),
        )
    };
    let warnings = |dta: &Dta, key: &str| {
        let output = dta.operator(&format!("customer retire acme {key:?} --yes {key:?}"));
        assert_eq!(output.code, 0, "{}", output.stderr);
        output.stderr
    };

    // Each of three keys issues one kind of thing, and is retired once it has a successor.
    for (key, request) in [
        ("k1", &["server-share"][..]),
        ("k2", &["client-share", "--identity", &identity][..]),
        ("k3", &["time-permit", "--identity", &identity][..]),
    ] {
        dta.operator(rotate).ok();
        customer.pin_again(&[&dta], "");
        customer.request(&[request, &["--key", key]].concat()).ok();

        let mut terminal = ask(&dta, key);
        terminal.expect(&format!("{key}: last used at "));
        terminal.expect("not used in the last 30 days");
        terminal.answer("Type the customer's name", key);
        terminal.expect("the name you typed is not acme");
        terminal.end().failed(4);

        dta.authority.as_mut().unwrap().terminate();
        dta.start_authority();
        dta.unlock(&[1, 2]);
        let printed = warnings(&dta, key);
        let warning = format!("warning: {key} is retired, but acme may still need it (last used");
        assert!(printed.contains(&warning), "{printed}");
    }

    dta.operator(rotate).ok();
    assert_eq!(warnings(&dta, "k4"), "");

    dta.operator(rotate).ok();
    let mut terminal = ask(&dta, "k5");
    terminal.answer("Type the customer's name", "acme");
    terminal.expect("master key k5 (suite RO), retired");
    terminal.end().ok();
}

/// A new master key is sealed under a key in the authority's memory, so a rotation needs no HSM. The next unlock does.
#[test]
fn a_rotation_waits_for_the_hsm_and_is_whole_after_the_next_unlock() {
    let mut dta = Dta::unlocked("rotated-alone");
    let customer = TestCustomer::register(&[&dta], "acme");
    let identity = new_identity();
    let share = |key: &str| {
        customer
            .request(&format!(
                "client-share --identity {identity:?} --key {key:?} --raw"
            ))
            .ok()
    };
    let before = share("k1");
    dta.hsm.kill();
    let printed = dta.operator("customer rotate acme").failed(5);
    assert!(printed.contains("nothing was changed"), "{printed}");
    dta.hsm.start_with(dta_binary()).unwrap();
    dta.operator("customer rotate acme").ok();
    dta.authority.as_mut().unwrap().terminate();
    dta.start_authority();
    dta.unlock(&[1, 2]);
    customer.pin_again(&[&dta], "");
    assert_eq!(share("k1"), before);
    assert_ne!(share("k2"), before);
}
