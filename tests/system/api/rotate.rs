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

    // The printed lines pin the new key, and that changes nothing until the customer asks for it.
    let config = std::fs::read_to_string(customer.path("customer.toml")).unwrap();
    let (lefts, rights) = config.rsplit_once("[[dta]]").unwrap();
    write_private(
        &customer.path("customer.toml"),
        &format!("{lefts}{printed}\n[[dta]]{rights}"),
    );
    let unchanged = customer.arg("unchanged.share");
    customer
        .request(&format!("server-share --out {unchanged:?}"))
        .ok();
    assert_eq!(
        std::fs::read(unchanged).unwrap(),
        std::fs::read(&before).unwrap()
    );
    customer.request("server-share --dta left --key k2").ok();

    customer.pin_again(&[&left, &right], TOGETHER);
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
    let retire = "customer retire acme k1 --yes k1 --even-if-in-use";
    let screens = format!("{screens}$ dta {retire}\n{}", left.operator(retire).ok());
    assert_golden("rotate.txt", &screens);
    let said = alice.login(&old_server, &old).failed(4);
    let gone = "there is no master key k1; available keys: k2";
    assert!(said.contains(gone), "{said}");
    bob.login(&new_server, &new).ok();
    let retire_the_last = "customer retire acme k2 --yes k2 --even-if-in-use";
    let said = left.operator(retire_the_last).failed(6);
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

    // A customer that leaves needs no further key, and can read that its last one is wiped.
    assert_eq!(
        left.operator("customer suspend acme").ok(),
        "acme: suspended\n"
    );
    assert_eq!(
        left.operator(retire_the_last).ok(),
        "acme: retired master key k2\n"
    );
    left.wait_for_checkpoint();
    let statement = customer.request("log --dta left").ok();
    assert!(statement.contains("retired"), "{statement}");
    left.operator("lock").ok();
    left.unlock(&[1, 2]);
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
            &format!("customer retire acme {key:?} --even-if-in-use --socket {socket:?}"),
        )
    };
    let retire = |dta: &Dta, key: &str, flags: &str| {
        dta.operator(&format!(
            "customer retire acme {key:?} --yes {key:?} {flags}"
        ))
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
        let printed = retire(&dta, key, "--force").failed(6);
        let refusal = format!("acme may still need {key} (last used");
        assert!(printed.contains(&refusal), "{printed}");
        retire(&dta, key, "--even-if-in-use").ok();
    }

    dta.operator(rotate).ok();
    retire(&dta, "k4", "").ok();

    dta.operator(rotate).ok();
    let mut terminal = ask(&dta, "k5");
    terminal.answer("Type the customer's name", "acme");
    terminal.expect("acme: retired master key k5");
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
