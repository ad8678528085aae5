//! A reshare on a D-TA with two HSMs. It runs on both, and a step that one HSM missed stays pending until it is done.

use std::io::{Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use hsm::harness::SoftHsm;
use test_support::wait_for;

use crate::common::customer::{TestCustomer, new_identity};
use crate::common::process::{self, CommandOutput};
use crate::common::{Dta, copy_directory, seal_key_count, write_private};
use crate::reshares::reshare::{restrict, try_to_open};
use crate::reshares::reshare_driver::ReshareDriver;

/// Another token, with its `dta hsm`.
pub fn started_hsm() -> SoftHsm {
    let mut hsm = SoftHsm::new().unwrap();
    hsm.start_with(process::dta()).unwrap();
    hsm
}

/// Names the sockets of further HSMs in `authority.toml`.
pub fn configure_hsm_sockets(dta: &Dta, sockets: &[&Path]) {
    let path = dta.path("authority.toml");
    let text = std::fs::read_to_string(&path).unwrap();
    let mut lines: Vec<_> = text
        .lines()
        .filter(|line| !line.starts_with("other_hsm_sockets"))
        .map(str::to_owned)
        .collect();
    lines.push(format!("other_hsm_sockets = {sockets:?}\n"));
    write_private(&path, &lines.join("\n"));
}

/// An unlocked D-TA with two HSMs.
struct TwoHsmDta {
    dta: Dta,
    second: SoftHsm,
}

impl TwoHsmDta {
    fn new(name: &str) -> Self {
        let second = started_hsm();
        let socket = second.socket();
        Self::behind(name, second, &socket)
    }

    /// The authority reaches the second HSM through `socket`.
    fn behind(name: &str, second: SoftHsm, socket: &Path) -> Self {
        let mut dta = Dta::initialise(name, 2, 3);
        configure_hsm_sockets(&dta, &[socket]);
        dta.start();
        dta.unlock(&[1, 2]);
        dta.add_hsm(&second.socket(), "hsm2", &[1, 2]).ok();
        Self { dta, second }
    }

    fn serial(&self) -> String {
        self.second.client().token_info().unwrap().serial
    }

    /// The label of the node key on the second HSM.
    fn node(&self) -> String {
        format!(
            "dta-node-{}-{}",
            &self.dta.authority_id()[..16],
            self.serial()
        )
    }

    fn epoch(&self) -> u64 {
        self.dta.status()["set"]["epoch"].as_u64().unwrap()
    }

    /// Restarts the authority with only the second HSM.
    fn go_over_to_the_second(&mut self) {
        self.dta.authority.as_mut().unwrap().terminate();
        let path = self.dta.path("authority.toml");
        let text = std::fs::read_to_string(&path).unwrap();
        let first = self.dta.hsm.socket();
        let second = self.second.socket();
        let text = text.replace(
            &format!("hsm_socket = {first:?}"),
            &format!("hsm_socket = {second:?}"),
        );
        write_private(&path, &text);
        configure_hsm_sockets(&self.dta, &[&first]);
        self.dta.start_authority();
    }

    /// Asserts one seal key on each token, under any label.
    #[track_caller]
    fn has_one_key_each(&self) {
        for hsm in [&self.dta.hsm, &self.second] {
            assert_eq!(seal_key_count(hsm), 1, "{}", self.dta.authority_log());
        }
    }

    /// The serial numbers in the `seal-key-destroyed` entries with this reason.
    fn destroyed(&self, reason: &str) -> Vec<String> {
        let entries = self.dta.audit_entries().into_iter();
        entries
            .filter(|entry| entry["event"] == "seal-key-destroyed" && entry["reason"] == reason)
            .map(|entry| entry["hsm"].as_str().unwrap().to_owned())
            .collect()
    }
}

/// The text on one line.
fn flat(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn after_a_reshare_with_two_hsms_each_opens_the_new_set_and_neither_the_old_one() {
    let mut pair = TwoHsmDta::new("pair");
    let customer = TestCustomer::register(&[&pair.dta], "acme");
    let identity = new_identity();
    let before = customer.client_share(&pair.dta, &identity).json()["share"].clone();
    pair.dta.authority.as_mut().unwrap().terminate();
    let backup = pair.dta.path("backup");
    copy_directory(&pair.dta.path("state"), &backup);
    restrict(&backup);
    // The attempts are realistic: before the reshare each succeeds.
    for hsm in [&pair.dta.hsm, &pair.second] {
        try_to_open(&pair.dta, &backup, hsm).unwrap();
    }
    pair.dta.start_authority();
    pair.dta.unlock(&[1, 2]);

    let printed = ReshareDriver::new(&pair.dta, 2, 3).run().ok();
    for hsm in [&pair.dta.hsm, &pair.second] {
        let serial = hsm.client().token_info().unwrap().serial;
        let wanted = format!("on HSM {serial}; the key is gone");
        assert!(flat(&printed).contains(&wanted), "{printed}");
        let refused = try_to_open(&pair.dta, &backup, hsm).unwrap_err();
        assert!(refused.contains("seal key"), "{refused}");
    }
    pair.has_one_key_each();
    assert_eq!(pair.dta.status()["owed"], serde_json::Value::Null);
    assert_eq!(pair.destroyed("superseded").len(), 2);

    pair.dta.operator("lock").ok();
    ReshareDriver::with_existing_holders(&pair.dta, 2, 3).unlock(&[1, 3]);
    customer.pin_again(&[&pair.dta], "");
    // The first HSM burns down.
    pair.dta.hsm.kill();
    pair.go_over_to_the_second();
    ReshareDriver::with_existing_holders(&pair.dta, 2, 3).unlock(&[2, 3]);
    let after = customer.client_share(&pair.dta, &identity).json()["share"].clone();
    assert_eq!(before, after, "the same secret");
}

#[test]
fn a_second_hsm_that_is_down_is_named_and_nothing_is_changed() {
    let mut pair = TwoHsmDta::new("away");
    let serial = pair.serial();
    pair.second.kill();
    let refused = |output: CommandOutput| {
        let printed = flat(&output.failed(5));
        let wanted = format!("cannot reach HSM {}, serial {serial}", pair.second.label());
        assert!(printed.contains(&wanted), "{printed}");
        assert!(
            printed.contains("remove the HSM with `dta hsm remove`"),
            "{printed}"
        );
    };
    refused(ReshareDriver::new(&pair.dta, 2, 3).run());
    assert_eq!(pair.epoch(), 1);
    pair.has_one_key_each();

    // The HSM is lost after everything is prepared, but before the holders answer.
    pair.second.start_with(process::dta()).unwrap();
    let plan = ReshareDriver::with_existing_holders(&pair.dta, 2, 3);
    plan.write_plan();
    let path = pair.dta.arg("reshare.toml");
    pair.dta
        .operator(&format!("ceremony reshare {path:?} --open --minutes 60"))
        .ok();
    assert_eq!(seal_key_count(&pair.second), 2);
    pair.second.kill();
    let label = pair.second.label().to_owned();
    let refused = |output: CommandOutput| {
        let printed = flat(&output.failed(5));
        assert!(
            printed.contains(&format!("cannot reach HSM {label}, serial {serial}")),
            "{printed}"
        );
    };
    refused(pair.dta.dta(&plan.arguments()));
    assert_eq!(pair.epoch(), 1);
    pair.dta.operator("ceremony reshare --abort").ok();
    assert_eq!(
        seal_key_count(&pair.dta.hsm),
        1,
        "the new key is gone again"
    );
    pair.second.start_with(process::dta()).unwrap();
    wait_for("cleared up", || seal_key_count(&pair.second) == 1);
    pair.dta.operator("lock").ok();
    pair.dta.unlock(&[2, 3]);
    assert_eq!(pair.destroyed("uncommitted").len(), 2);
}

/// A socket in front of an HSM's socket. While shut, it hangs up on any request that contains all these words.
pub fn filtering_socket(at: &Path, hsm: PathBuf, words: &[&str]) -> Arc<AtomicBool> {
    let words: Arc<[String]> = words.iter().map(|word| (*word).to_owned()).collect();
    let listener = UnixListener::bind(at).unwrap();
    let shut = Arc::new(AtomicBool::new(true));
    let is_shut = Arc::clone(&shut);
    std::thread::spawn(move || {
        for client in listener.incoming().map_while(Result::ok) {
            let Ok(server) = UnixStream::connect(&hsm) else {
                continue;
            };
            let mut replies = server.try_clone().unwrap();
            let mut back = client.try_clone().unwrap();
            std::thread::spawn(move || std::io::copy(&mut replies, &mut back));
            let is_shut = Arc::clone(&is_shut);
            let words = Arc::clone(&words);
            let mut client = client;
            let mut server = server;
            std::thread::spawn(move || {
                let mut bytes = [0; 4096];
                while let Ok(count @ 1..) = client.read(&mut bytes) {
                    let asked = String::from_utf8_lossy(&bytes[..count]);
                    let asks = words.iter().all(|word| asked.contains(word));
                    if asks && is_shut.load(Ordering::Relaxed)
                        || server.write_all(&bytes[..count]).is_err()
                    {
                        break;
                    }
                }
                let both = std::net::Shutdown::Both;
                let _ = (client.shutdown(both), server.shutdown(both));
            });
        }
    });
    shut
}

#[test]
fn what_a_second_hsm_missed_is_pending_and_reported_until_it_is_back() {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("gate.sock");
    let second = started_hsm();
    let shut = filtering_socket(&socket, second.socket(), &["\"op\":\"destroy-key\""]);
    let mut pair = TwoHsmDta::behind("owed", second, &socket);
    let serial = pair.serial();
    let label = pair.second.label().to_owned();
    let output = ReshareDriver::new(&pair.dta, 2, 3).run();
    let printed = flat(&output.stdout) + &flat(&output.failed(5));
    assert!(
        printed.contains("the old seal key is pending destruction"),
        "{printed}"
    );
    assert!(
        printed.contains("From now on 2 of 3 holders unlock it"),
        "{printed}"
    );
    assert_eq!(
        (seal_key_count(&pair.dta.hsm), seal_key_count(&pair.second)),
        (1, 2)
    );
    for restarted in [false, true] {
        if restarted {
            pair.dta.authority.as_mut().unwrap().kill();
            pair.dta.start_authority();
            ReshareDriver::with_existing_holders(&pair.dta, 2, 3).unlock(&[2, 3]);
        }
        assert_eq!(pair.epoch(), 2);
        let owed = &pair.dta.status()["owed"];
        assert_eq!(owed.as_array().map(Vec::len), Some(1), "{owed}");
        assert_eq!(
            (&owed[0]["hsm"], &owed[0]["label"]),
            (&serial.as_str().into(), &label.as_str().into())
        );
        let printed = flat(&pair.dta.operator("status").ok());
        let wanted = format!("on HSM {label}, serial {serial}, is not destroyed yet");
        assert!(printed.contains(&wanted), "{printed}");
    }
    shut.store(false, Ordering::Relaxed);
    wait_for("paid", || pair.dta.status()["owed"].is_null());
    pair.has_one_key_each();
    assert_eq!(pair.destroyed("superseded").len(), 2);
    pair.dta.audit_verify_with("hsm2/authority.vkey").ok();
}

#[test]
fn a_disk_that_another_hsm_knows_to_be_older_is_refused_though_the_one_in_use_does_not() {
    let mut pair = TwoHsmDta::new("elder");
    // Simulates the second HSM having seen a manifest that this disk and the first HSM have not.
    let id = pair.dta.authority_id().to_owned();
    let later = format!(
        r#"{{"authority":"{id}","epoch":2,"manifest":"{}","v":1}}"#,
        "7".repeat(64)
    );
    let label = format!("dta-anchor-{}", &id[..16]);
    let client = pair.second.client();
    client.put_data(&label, later.as_bytes()).unwrap();
    pair.dta.authority.as_mut().unwrap().terminate();
    let mut refused = pair.dta.spawn_authority(&[]);
    assert_eq!(refused.wait_for_end(), 6, "{}", refused.log());
    let printed = flat(&refused.log());
    assert!(
        printed.contains("The directory was rolled back to an older copy"),
        "{printed}"
    );
    // The HSM is unreachable at start-up, and back in time for the unlock.
    pair.second.kill();
    pair.dta.start_authority();
    pair.second.start_with(process::dta()).unwrap();
    let printed = flat(&pair.dta.enter_share(1, &pair.dta.share(1)).failed(6));
    assert!(
        printed.contains("The directory was rolled back to an older copy"),
        "{printed}"
    );
    assert_eq!(client.get_data(&label).unwrap(), later.as_bytes());
}

#[test]
fn an_impostor_with_the_label_and_serial_number_of_the_second_hsm_is_refused_and_named() {
    let pair = TwoHsmDta::new("stranger");
    let serial = pair.serial();
    // The token looks the same, but holds a different node key.
    let client = pair.second.client();
    let node = pair.node();
    client.destroy_key(&node).unwrap();
    client.create_node_key(&node).unwrap();
    let printed = flat(&ReshareDriver::new(&pair.dta, 2, 3).run().failed(5));
    let wanted = format!(
        "the token on {} claims to be HSM {}, serial {serial}, but does not have its node key",
        pair.second.socket().display(),
        pair.second.label()
    );
    assert!(printed.contains(&wanted), "{printed}");
    assert_eq!(pair.epoch(), 1);
    pair.has_one_key_each();
}

#[test]
fn a_d_ta_whose_hsm_is_down_at_the_start_finds_out_later_which_node_it_is() {
    let mut pair = TwoHsmDta::new("late");
    pair.second.kill();
    pair.go_over_to_the_second();
    pair.second.start_with(process::dta()).unwrap();
    pair.dta.unlock(&[1, 3]);
    let node = pair.node();
    assert!(
        pair.dta
            .authority_log()
            .contains("identified this node from the HSM in use")
    );
    let list = pair.dta.operator("hsm list --json").ok();
    let list: serde_json::Value = serde_json::from_str(&list).unwrap();
    assert_eq!(list["hsms"][1]["node"], node.as_str());
    assert_eq!(list["hsms"][1]["in_use"], true, "{list}");
    // It signs the log with its own key from now on, so the first key alone does not vouch for it.
    wait_for("signed by the second node", || {
        pair.dta.audit_verify().code != 0
    });
    pair.dta.audit_verify_with("hsm2/authority.vkey").ok();
}
