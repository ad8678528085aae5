//! A D-TA with two HSMs: either opens it, and one can be removed.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::Shutdown;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use ceremony::keys::HolderSecrets;
use ceremony::keys::passphrase::Passphrase;
use hsm::HsmClient;
use serde_json::json;

use crate::common::arguments::{IntoArguments, to_line};
use crate::common::customer::{TestCustomer, new_identity};
use crate::common::process::{self, CommandOutput};
use crate::common::{Dta, seal_key_count, write_holder};
use crate::reshares::reshare_two_hsms::{configure_hsm_sockets, started_hsm};

impl Dta {
    /// Writes the plan for a change of HSMs, and returns its path.
    pub(crate) fn hsm_plan(&self, words: &str) -> String {
        let text = self.operator(&format!("hsm plan {words}")).ok();
        std::fs::write(self.path("hsm-plan.toml"), text).unwrap();
        self.arg("hsm-plan.toml")
    }

    /// `dta hsm add` of the HSM behind this socket with these holders, by a plan of its own.
    pub(crate) fn add_hsm(&self, hsm: &Path, out: &str, holders: &[u8]) -> CommandOutput {
        let socket = hsm.display().to_string();
        let plan = self.hsm_plan(&format!("--add --hsm-socket {socket:?}"));
        self.change_hsms(
            &format!("add {plan:?} --hsm-socket {socket:?}"),
            out,
            holders,
        )
    }

    /// `dta hsm remove` of the HSM with this serial number, which answers on the socket if there is one.
    pub(crate) fn remove_hsm(
        &self,
        (serial, socket): (&str, Option<&Path>),
        out: &str,
        holders: &[u8],
    ) -> CommandOutput {
        let plan = self.hsm_plan(&format!("--remove {serial:?}"));
        let socket = socket.map(|socket| socket.display().to_string());
        let mut words = vec!["remove", &plan];
        words.extend(socket.iter().flat_map(|socket| ["--hsm-socket", socket]));
        self.change_hsms(&words, out, holders)
    }

    /// `dta hsm list --json`.
    pub(crate) fn hsms(&self) -> Vec<serde_json::Value> {
        let printed = self.operator("hsm list --json").ok();
        let list: serde_json::Value = serde_json::from_str(&printed).unwrap();
        list["hsms"].as_array().unwrap().clone()
    }

    /// Runs `dta hsm add|remove PLAN` with these holders.
    fn change_hsms(&self, words: impl IntoArguments, out: &str, holders: &[u8]) -> CommandOutput {
        let words = to_line(words);
        let out = self.path(out);
        let keys = self.key_flags(holders.iter().copied());
        self.operator(&format!("hsm {words} --out {out:?} {keys}"))
    }

    /// Starts the authority with the HSM behind another socket.
    pub(crate) fn restart_with(&mut self, socket: &std::path::Path) {
        self.authority.as_mut().unwrap().terminate();
        self.use_hsm(socket);
        self.start_authority();
    }

    /// Names the HSM behind another socket in authority.toml.
    pub(crate) fn use_hsm(&self, socket: &std::path::Path) {
        let path = self.path("authority.toml");
        let text = std::fs::read_to_string(&path).unwrap();
        let lines: Vec<_> = text
            .lines()
            .map(|line| match line.starts_with("hsm_socket") {
                true => format!("hsm_socket = {socket:?}"),
                false => line.to_owned(),
            })
            .collect();
        std::fs::write(&path, lines.join("\n")).unwrap();
    }
}

#[test]
fn a_second_hsm_opens_the_same_d_ta_and_then_the_first_can_go() {
    let mut dta = Dta::unlocked("second");
    let customer = TestCustomer::register(&[&dta], "acme");
    let identity = new_identity();
    let before = customer.client_share(&dta, &identity).json()["share"].clone();
    let second = started_hsm();
    let printed = dta.add_hsm(&second.socket(), "hsm2", &[1]).failed(2);
    assert!(
        printed.contains("1 holder is present, but 2 are needed"),
        "{printed}"
    );
    let printed = dta.add_hsm(&second.socket(), "hsm2", &[1, 3]).ok();
    assert!(
        printed.contains("second-holder-3 has answered"),
        "{printed}"
    );
    assert_eq!(
        dta.last_event(&["hsm-added"])["token"]["model"],
        "SoftHSM v2"
    );
    let printed = dta.add_hsm(&second.socket(), "again", &[1, 3]).failed(6);
    assert!(
        printed.contains("already belongs to this D-TA"),
        "{printed}"
    );
    let hsms = dta.hsms();
    assert_eq!(hsms.len(), 2);
    assert_eq!(
        (&hsms[0]["in_use"], &hsms[1]["in_use"]),
        (&true.into(), &false.into())
    );
    let first_serial = hsms[0]["serial"].as_str().unwrap().to_owned();
    let printed = dta
        .remove_hsm((&first_serial, None), "no", &[1, 2])
        .failed(6);
    assert!(printed.contains("is the one in use"), "{printed}");
    // With two HSMs a reshare would leave a key behind.
    customer.pin_again(&[&dta], "");

    dta.restart_with(&second.socket());
    dta.unlock(&[2, 3]);
    let after = customer.client_share(&dta, &identity).json()["share"].clone();
    assert_eq!(before, after, "the same secret");
    // The customer pinned both nodes, and the reply is certified by the new one.
    let config = customer.path("customer.toml").display().to_string();
    let asked = format!("request client-share --config {config:?} --identity {identity:?}");
    dta.dta(&asked).ok();
    let verified = |vkey: &str| {
        let log = dta.arg("state/audit");
        let key = dta.arg(vkey);
        dta.dta(&format!("audit verify --log {log:?} --vkey {key:?}"))
    };
    verified("hsm2/authority.vkey").ok();
    let printed = verified("out/authority.vkey");
    assert_ne!(
        printed.code, 0,
        "the first key alone did not sign this: {printed:?}"
    );

    let first = dta.hsm.socket();
    let seal_key = hsms[0]["key"].as_str().unwrap().to_owned();
    let printed = dta
        .remove_hsm((&first_serial, Some(&first)), "without", &[1, 2])
        .ok();
    let manifests = [
        "out/manifest.json",
        "hsm2/manifest-2.json",
        "without/manifest-3.json",
    ];
    let mut verify = vec!["ceremony".to_owned(), "verify".to_owned()];
    for manifest in manifests {
        verify.extend(["--manifest".to_owned(), dta.arg(manifest)]);
    }
    verify.extend([
        "--plan".to_owned(),
        dta.arg("hsm-plan.toml"),
        "--transcript".to_owned(),
    ]);
    verify.push(dta.arg("without/transcript-3.json"));
    let proven = dta.dta(&verify).ok();
    let proven = proven.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(proven.contains("was removed with seal key"), "{proven}");
    // The papers can be written again.
    let out = dta.arg("again");
    dta.operator(&format!("hsm remove --papers --out {out:?}"))
        .ok();
    let paper = |path: &str| std::fs::read(dta.path(path)).unwrap();
    assert_eq!(
        paper("again/transcript-3.json"),
        paper("without/transcript-3.json")
    );
    assert!(
        printed
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" ")
            .contains(&format!("destroyed seal key {seal_key}")),
        "{printed}"
    );
    let client = HsmClient::connect(&dta.hsm.socket()).unwrap();
    assert!(!client.seal_key_exists(&seal_key).unwrap());
    dta.operator("lock").ok();
    dta.unlock(&[1, 2]);
    let events: Vec<_> = dta
        .audit_entries()
        .iter()
        .filter_map(|entry| entry["event"].as_str().map(str::to_owned))
        .filter(|event| event.starts_with("hsm-"))
        .collect();
    let opened = "hsm-change-opened";
    let signed = "hsm-change-signed";
    let wanted = [
        [opened, signed, signed, "hsm-added"],
        [opened, signed, signed, "hsm-removed"],
    ];
    assert_eq!(events, wanted.concat());
    let entries = dta.audit_entries();
    let mut destroyed = entries.iter();
    assert!(
        destroyed.any(|entry| entry["event"] == "seal-key-destroyed"
            && entry["hsm"] == first_serial.as_str()
            && entry["reason"] == "removed"),
        "{entries:?}"
    );
    // The removed HSM cannot be used to sign a forged log.
    let lines = |vkey: &str| std::fs::read_to_string(dta.path(vkey)).unwrap();
    assert_eq!(lines("hsm2/authority.vkey").lines().count(), 2);
    assert_eq!(lines("without/authority.vkey").lines().count(), 1);
    // Only one HSM is left, so a reshare is possible again.
    verified("without/authority.vkey").ok();
}

#[test]
fn a_change_of_hsms_that_nobody_signs_leaves_nothing_on_the_new_one() {
    let dta = Dta::unlocked("unsigned");
    let second = started_hsm();
    let socket = second.socket().display().to_string();
    let stranger = Dta::before_the_ceremony("unsigned", 2, 2);
    let keys =
        [stranger.holder_key(1), stranger.holder_key(2)].map(|key| key.display().to_string());
    let passphrase = dta.arg("passphrase");
    let plan = dta.hsm_plan(&format!("--add --hsm-socket {socket:?}"));
    let mut arguments = vec!["hsm", "add", &plan, "--hsm-socket", &socket];
    let out = dta.arg("out2");
    let operators = dta.arg("operator.sock");
    arguments.extend(["--out", &out, "--socket", &operators]);
    for key in &keys {
        arguments.extend(["--holder-key", key, "--passphrase-file", &passphrase]);
    }
    let printed = dta.dta(&arguments).failed(4);
    assert!(
        printed.contains("the key of unsigned-holder-1 is not in the list of holders"),
        "{printed}"
    );
    assert!(
        printed.contains("The change of HSMs was aborted"),
        "{printed}"
    );
    let client = HsmClient::connect(&second.socket()).unwrap();
    let hsms = dta.hsms();
    assert_eq!(hsms.len(), 1);
    let label = hsms[0]["key"].as_str().unwrap();
    assert!(
        !client.seal_key_exists(label).unwrap(),
        "the key it made is destroyed"
    );
    // The log records the opening and closing with the reason, even when a lock ends it.
    let open = format!("hsm add {plan:?} --open --hsm-socket {socket:?}");
    dta.operator(&open).ok();
    dta.operator("lock").ok();
    let entries = dta.audit_entries().into_iter();
    let of_changes = entries.filter(|e| e["event"].as_str().unwrap().starts_with("hsm-change"));
    let of_changes: Vec<_> = of_changes
        .map(|e| (e["event"].as_str().unwrap().to_owned(), e["reason"].clone()))
        .collect();
    let closed = |why: &str| ("hsm-change-closed".to_owned(), json!(why));
    let opened = ("hsm-change-opened".to_owned(), json!(null));
    let wanted = [opened.clone(), closed("operator"), opened, closed("locked")];
    assert_eq!(of_changes, wanted);
}

/// Whether a command has warned that a removal must end with a reshare.
pub(crate) fn urges_a_reshare(output: &CommandOutput) -> bool {
    Vec::from_iter(output.stderr.split_whitespace())
        .join(" ")
        .contains("Reshare now with `dta reshare`")
}

#[test]
fn a_removal_urges_a_reshare_whether_or_not_a_key_survives() {
    let dta = Dta::unlocked("solo");
    let second = started_hsm();
    let serial = second.client().token_info().unwrap().serial;

    let added = dta.add_hsm(&second.socket(), "both", &[1, 3]);
    assert!(!urges_a_reshare(&added), "{added:?}");
    added.ok();
    let removed = dta.remove_hsm((&serial, Some(&second.socket())), "clean", &[1, 2]);
    assert!(urges_a_reshare(&removed), "{removed:?}");
    removed.ok();

    dta.add_hsm(&second.socket(), "both-again", &[1, 3]).ok();
    let node = dta.hsms()[1]["node"].as_str().unwrap().to_owned();
    let socket = dta.path("tap.sock");
    tap(
        &socket,
        second.socket(),
        Some(r#""op":"destroy-key","label":"dta-node-"#),
    );
    let removed = dta.remove_hsm((&serial, Some(&socket)), "half", &[1, 2]);
    assert!(urges_a_reshare(&removed), "{removed:?}");

    let printed = removed
        .ok()
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ");
    let wanted = format!("node key {node} may still be on HSM {serial}");
    assert!(printed.contains(&wanted), "{printed}");
    assert_eq!(seal_key_count(&second), 0);
    second.client().find_node_key(&node).unwrap();
}

/// A socket in front of an HSM's socket that records all requests. It hangs up on a request with the text `cuts_at`.
fn tap(at: &Path, hsm: PathBuf, cuts_at: Option<&'static str>) -> Arc<Mutex<Vec<u8>>> {
    let listener = UnixListener::bind(at).unwrap();
    let asked = Arc::new(Mutex::new(Vec::new()));
    let kept = Arc::clone(&asked);
    std::thread::spawn(move || {
        for client in listener.incoming().map_while(Result::ok) {
            let Ok(server) = UnixStream::connect(&hsm) else {
                continue;
            };
            let mut replies = server.try_clone().unwrap();
            let mut back = client.try_clone().unwrap();
            std::thread::spawn(move || std::io::copy(&mut replies, &mut back));
            let kept = Arc::clone(&kept);
            let mut client = client;
            let mut server = server;
            std::thread::spawn(move || {
                let mut bytes = [0; 4096];
                while let Ok(count @ 1..) = client.read(&mut bytes) {
                    kept.lock().unwrap().extend_from_slice(&bytes[..count]);
                    let text = String::from_utf8_lossy(&bytes[..count]);
                    if cuts_at.is_some_and(|request| text.contains(request)) {
                        client.shutdown(Shutdown::Both).unwrap();
                        break;
                    }
                    if server.write_all(&bytes[..count]).is_err() {
                        break;
                    }
                }
            });
        }
    });
    asked
}

#[test]
fn nothing_is_wrapped_by_a_new_hsm_before_m_holders_have_signed_for_it() {
    let dta = Dta::unlocked("solo");
    let second = started_hsm();
    let socket = dta.path("tap.sock");
    let asked = tap(&socket, second.socket(), None);
    let at = |operation: &str| {
        let wanted = format!("\"op\":\"{operation}\"");
        let asked = asked.lock().unwrap();
        let mut windows = asked.windows(wanted.len());
        windows.position(|window| window == wanted.as_bytes())
    };
    let operate = |request: serde_json::Value| -> serde_json::Value {
        let mut stream = UnixStream::connect(dta.path("operator.sock")).unwrap();
        writeln!(stream, "{request}").unwrap();
        let mut line = String::new();
        BufReader::new(stream).read_line(&mut line).unwrap();
        serde_json::from_str(&line).unwrap()
    };
    let hsm_socket = second.socket();
    let path = dta.hsm_plan(&format!("--add --hsm-socket {hsm_socket:?}"));
    let plan = std::fs::read_to_string(&path).unwrap();
    let proposed =
        operate(json!({"v": 1, "id": 1, "op": "hsm-open", "plan": plan, "socket": socket}));
    assert_eq!(proposed["ok"]["progress"]["missing"], 2, "{proposed}");
    let refused = operate(json!({"v": 1, "id": 2, "op": "hsm-commit"}));
    assert!(
        refused.to_string().contains("2 more current holders"),
        "{refused}"
    );
    assert!(at("create-seal-key").is_some());
    assert_eq!(at("seal"), None, "the operator alone has seen k_hsm");
    operate(json!({"v": 1, "id": 3, "op": "hsm-abort"}));
    let socket = socket.display().to_string();
    dta.change_hsms(
        &format!("add {path:?} --hsm-socket {socket:?}"),
        "hsm2",
        &[1, 3],
    )
    .ok();
    // The HSM proved that it is the one the holders signed for, before it wrapped anything.
    assert!(at("sign").unwrap() < at("seal").unwrap());
}

#[test]
fn an_anchor_that_says_that_this_disk_is_old_is_not_written_over() {
    let dta = Dta::unlocked("solo");
    let second = started_hsm();
    let client = HsmClient::connect(&second.socket()).unwrap();
    // Simulates a token that has seen manifests of this D-TA that this disk lacks.
    let id = dta.authority_id();
    let label = format!("dta-anchor-{}", &id[..16]);
    let anchor = |authority: &str| {
        let manifest = "7".repeat(64);
        format!(r#"{{"authority":"{authority}","epoch":1,"manifest":"{manifest}","v":1}}"#)
    };
    let refused = |bytes: &str, expected: &[&str]| {
        client.put_data(&label, bytes.as_bytes()).unwrap();
        let printed = dta.add_hsm(&second.socket(), "hsm2", &[1, 3]).failed(6);
        let printed = printed.split_whitespace().collect::<Vec<_>>().join(" ");
        let serial = client.token_info().unwrap().serial;
        for expected in expected.iter().chain([&serial.as_str()]) {
            assert!(printed.contains(expected), "{expected}: {printed}");
        }
        assert_eq!(client.get_data(&label).unwrap(), bytes.as_bytes());
        assert_eq!(dta.hsms().len(), 1);
    };
    refused(&anchor(id), &["was rolled back to an older copy"]);
    let other = "1".repeat(64);
    refused(&anchor(&other), &["the token belongs to authority", &other]);
    refused("?", &["cannot be read"]);
}

#[test]
fn holders_elsewhere_sign_for_an_hsm_and_each_of_them_refuses_what_was_changed() {
    let dta = Dta::unlocked("afar");
    let second = started_hsm();
    let socket = second.socket().display().to_string();
    // Two approvers, and nothing is opened without them.
    let passphrase = Passphrase::from_file(&dta.path("passphrase")).unwrap();
    for name in ["xena", "yara"] {
        let key = HolderSecrets::generate(&name.parse().unwrap()).unwrap();
        write_holder(&key, &dta.path(""), &passphrase);
    }
    let xena = dta.arg("xena.holder.pub");
    let yara = dta.arg("yara.holder.pub");
    let plan = dta.hsm_plan(&format!(
        "--add --hsm-socket {socket:?} --approver-pub {xena:?} --approver-pub {yara:?}"
    ));
    dta.dta(&format!("ceremony check {plan:?}")).ok();
    let open = format!("hsm add {plan:?} --open --hsm-socket {socket:?}");
    let printed = dta.operator(&open).failed(4);
    assert!(printed.contains("needs 2 approvals"), "{printed}");
    for name in ["xena", "yara"] {
        let key = dta.arg(&format!("{name}.holder"));
        let passphrase = dta.arg("passphrase");
        let out = dta.arg("");
        dta.dta(&format!(
            "ceremony approve {plan:?} --holder-key {key:?} --out {out:?} \
             --passphrase-file {passphrase:?}"
        ))
        .ok();
    }
    let approvals: Vec<String> = std::fs::read_dir(dta.path(""))
        .unwrap()
        .map(|file| file.unwrap().path().display().to_string())
        .filter(|path| path.ends_with(".approval"))
        .collect();
    let approved = format!(
        "--approval {:?} --approval {:?}",
        approvals[0], approvals[1]
    );
    // The authority itself asks for them, whatever the command does.
    let text = std::fs::read_to_string(&plan).unwrap();
    let asked = json!({"v": 1, "id": 1, "op": "hsm-open", "plan": text, "socket": socket});
    let mut stream = UnixStream::connect(dta.path("operator.sock")).unwrap();
    writeln!(stream, "{asked}").unwrap();
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line).unwrap();
    assert!(line.contains("needs 2 approvals"), "{line}");
    dta.operator(&format!("{open} {approved}")).ok();
    let request = dta.arg("request.txt");
    dta.operator(&format!("hsm add --request --out {request:?}"))
        .ok();

    let remote = |plan: &str, number: u8, request: &str, answer: &str| {
        let key = dta.holder_key(number).display().to_string();
        let passphrase = dta.arg("passphrase");
        let answer = dta.arg(answer);
        dta.dta(&format!(
            "answer {request:?} --purpose hsm-add --plan {plan:?} --out {answer:?} \
             --holder-key {key:?} --passphrase-file {passphrase:?}"
        ))
    };
    // A plan that differs from the reviewed one by one word.
    let other = dta.arg("other.toml");
    std::fs::write(&other, text.replace("nobody approves alone", "x")).unwrap();
    std::fs::write(&other, format!("{text}# more\n")).unwrap();
    let printed = remote(&other, 1, &request, "no.txt").failed(4);
    assert!(
        printed.contains("the authority has a different plan"),
        "{printed}"
    );
    // A request with one letter changed.
    let mangled = dta.arg("mangled.txt");
    let sent = std::fs::read_to_string(&request).unwrap();
    let at = sent.find("-----\n").unwrap() + 20;
    let letter = if &sent[at..=at] == "A" { "B" } else { "A" };
    std::fs::write(
        &mangled,
        format!("{}{letter}{}", &sent[..at], &sent[at + 1..]),
    )
    .unwrap();
    remote(&plan, 1, &mangled, "no.txt").failed(4);
    // The request is to add an HSM, not to remove one.
    let less = dta.arg("less.toml");
    std::fs::write(
        &less,
        text.replace("change = \"add\"", "change = \"remove\""),
    )
    .unwrap();
    let key = dta.holder_key(1).display().to_string();
    let passphrase = dta.arg("passphrase");
    let printed = dta.dta(&format!(
        "answer {request:?} --purpose hsm-remove --plan {less:?} --holder-key {key:?} \
         --passphrase-file {passphrase:?}"
    ));
    printed.failed(4);
    // Someone who is not a holder.
    let key = dta.arg("xena.holder");
    let printed = dta
        .dta(&format!(
            "answer {request:?} --purpose hsm-add --plan {plan:?} --holder-key {key:?} \
             --passphrase-file {passphrase:?}"
        ))
        .failed(4);
    assert!(
        printed.contains("the key of xena is not in the list of holders"),
        "{printed}"
    );

    remote(&plan, 1, &request, "one.txt").ok();
    remote(&plan, 3, &request, "three.txt").ok();
    let printed = dta
        .operator(&format!("hsm add --submit {:?}", dta.arg("one.txt")))
        .ok();
    assert!(printed.contains("one more current holder"), "{printed}");
    // An answer submitted twice counts once.
    let printed = dta
        .operator(&format!("hsm add --submit {:?}", dta.arg("one.txt")))
        .ok();
    assert!(printed.contains("one more current holder"), "{printed}");
    let out = dta.arg("hsm2");
    let commit = ["hsm", "add", "--commit", "--out"];
    let printed = dta.operator(&[&commit[..], &[&out]].concat()).failed(6);
    assert!(
        printed.contains("one more current holder must sign"),
        "{printed}"
    );
    // The same command finds the other answer in the directory, and commits.
    dta.sh(&format!("dta hsm add {plan:?} --out {out:?}")).ok();
    assert_eq!(dta.hsms().len(), 2);
    let printed = dta
        .operator(&format!("hsm add --submit {:?}", dta.arg("three.txt")))
        .failed(4);
    assert!(printed.contains("no change of HSMs is open"), "{printed}");
    let manifest = dta.arg("out/manifest.json");
    let vkey = dta.arg("hsm2/authority.vkey");
    let verify = format!(
        "ceremony verify --transcript {:?} --manifest {manifest:?} --manifest {:?} \
         --plan {plan:?} --vkey {vkey:?}",
        dta.arg("hsm2/transcript-2.json"),
        dta.arg("hsm2/manifest-2.json")
    );
    let proven = dta.dta(&verify).ok();
    let proven = proven.split_whitespace().collect::<Vec<_>>().join(" ");
    for expected in [
        "signed by afar-holder-1, afar-holder-3",
        "2 of 2 approvers have signed the plan",
        "was added with seal key",
        "every step of an HSM change, 9 in all",
    ] {
        assert!(proven.contains(expected), "{expected}: {proven}");
    }
    let entries = dta.audit_entries();
    let mut added = entries.iter().filter(|entry| entry["event"] == "hsm-added");
    let transcript = added.next().unwrap()["transcript"]
        .as_str()
        .unwrap()
        .to_owned();
    assert_eq!(transcript.len(), 64);
}

#[test]
fn keys_of_an_hsm_that_was_removed_while_it_was_down_are_pending_until_they_are_destroyed() {
    let mut dta = Dta::unlocked("solo");
    let mut second = started_hsm();
    let socket = second.socket();
    let serial = second.client().token_info().unwrap().serial;
    let label = second.label().to_owned();
    let finish = |dta: &Dta| dta.operator("hsm remove --finish");
    for by_the_clock in [false, true] {
        let come = format!("come-{by_the_clock}");
        let gone = format!("gone-{by_the_clock}");
        dta.add_hsm(&socket, &come, &[1, 3]).ok();
        second.kill();
        let removed = dta.remove_hsm((&serial, None), &gone, &[1, 2]);
        assert!(urges_a_reshare(&removed), "{removed:?}");
        let printed = removed.ok();
        let printed = printed.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(printed.contains("some steps are incomplete"), "{printed}");
        assert!(
            printed.contains("M shares and the disk can still decrypt this epoch's secrets"),
            "{printed}"
        );
        assert_eq!(dta.hsms().len(), 1);
        let owed = dta.status()["owed"].clone();
        assert_eq!(owed[0]["hsm"], serial.as_str(), "{owed}");
        assert_eq!(owed[0]["label"], label.as_str(), "{owed}");
        let unfinished = finish(&dta);
        assert!(urges_a_reshare(&unfinished), "{unfinished:?}");
        let printed = unfinished.failed(5);
        assert!(printed.contains("cannot reach HSM"), "{printed}");
        second.start_with(process::dta()).unwrap();
        assert_eq!(seal_key_count(&second), 1);
        if by_the_clock {
            // It is found without being named, after a restart, once the D-TA is unlocked.
            configure_hsm_sockets(&dta, &[&socket]);
            dta.authority.as_mut().unwrap().kill();
            dta.start_authority();
            assert!(finish(&dta).failed(3).contains("sealed"));
            assert_eq!(seal_key_count(&second), 1);
            dta.unlock(&[1, 2]);
        } else {
            let path = socket.display().to_string();
            let named = format!("hsm remove --finish --hsm-socket {path:?}");
            let finished = dta.operator(&named);
            assert!(urges_a_reshare(&finished), "{finished:?}");
            let printed = finished.ok();
            let printed = printed.split_whitespace().collect::<Vec<_>>().join(" ");
            assert!(printed.contains("destroyed seal key "), "{printed}");
            let wanted = format!("on HSM {serial}; the key is gone");
            assert!(printed.contains(&wanted), "{printed}");
        }
        assert_eq!(seal_key_count(&second), 0);
        assert!(dta.status()["owed"].is_null());
        let printed = finish(&dta).ok();
        assert!(printed.contains("no keys are left to destroy"), "{printed}");
    }
    // The HSM is not forgotten either when an attempt to add it back fails.
    dta.add_hsm(&socket, "once-more", &[1, 3]).ok();
    second.kill();
    let away = dta.remove_hsm((&serial, None), "away", &[1, 2]);
    away.ok();
    configure_hsm_sockets(&dta, &[]);
    dta.authority.as_mut().unwrap().kill();
    dta.start_authority();
    dta.unlock(&[1, 2]);
    second.start_with(process::dta()).unwrap();
    assert_eq!(dta.status()["owed"][0]["hsm"], serial.as_str());
    let path = socket.display().to_string();
    let plan = dta.hsm_plan(&format!("--add --hsm-socket {path:?}"));
    dta.operator(&format!("hsm add {plan:?} --open --hsm-socket {path:?}"))
        .ok();
    dta.operator("hsm add --abort").ok();
    assert!(dta.status()["owed"].is_null());
    assert_eq!(seal_key_count(&second), 0);
    let entries = dta.audit_entries();
    let destroyed = entries
        .iter()
        .filter(|entry| entry["event"] == "seal-key-destroyed" && entry["reason"] == "removed");
    assert_eq!(destroyed.count(), 3);
}

#[test]
fn a_manifest_that_was_committed_is_remembered_by_the_keys_that_were_here() {
    let mut dta = Dta::unlocked("solo");
    let second = started_hsm();
    dta.add_hsm(&second.socket(), "hsm2", &[1, 3]).ok();
    let newest = dta.operator("ceremony reshare --hash").ok();
    let seen = |number: u8| {
        let mut path = dta.holder_key(number).into_os_string();
        path.push(".seen");
        std::fs::read_to_string(path).unwrap_or_default()
    };
    for number in [1, 3] {
        assert!(seen(number).contains(newest.trim()), "{}", seen(number));
    }
    assert!(!seen(2).contains(newest.trim()), "who was not here");
    // An absent holder learns of the change with their next answer.
    dta.operator("lock").ok();
    dta.unlock(&[2, 3]);
    assert!(seen(2).contains(newest.trim()), "{}", seen(2));
    dta.authority.take();
}
