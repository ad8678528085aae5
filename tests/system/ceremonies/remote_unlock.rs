//! Remote unlocking: armoured requests and answers, opening and closing sessions, live progress, clock changes, and
//! refusing people who may not take part.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use ceremony::unlock::HolderCheckpointStore;
use operator_protocol::armour::ArmourKind;
use operator_protocol::session::ShareEnvelope;
use serde_json::{Value, json};
use test_support::wait_for;

use crate::common::clock::{FakeClock, MonotonicMode};
use crate::common::process::{CommandOutput, dta as dta_binary};
use crate::common::{Dta, write_private};

impl Dta {
    /// `dta answer` on a machine that has nothing but the holder's own files and a request.
    fn answer(&self, number: u8, request: &Path, out: &Path) -> CommandOutput {
        let share = self.share(number);
        let holder_key = self.holder_key(number);
        let passphrase_file = self.arg("passphrase");
        let arguments = format!(
            "answer {request:?} --purpose unlock --out {out:?} --share {share:?} \
             --holder-key {holder_key:?} --passphrase-file {passphrase_file:?}"
        );
        self.dta(&arguments)
    }

    /// Opens a session and writes its request.
    fn request(&self, name: &str) -> std::path::PathBuf {
        self.operator("session open").ok();
        let out = self.arg(name);
        self.operator(&format!("session request --out {out:?}"))
            .ok();
        self.path(name)
    }

    /// The audit log's session events, each with the detail that distinguishes it.
    fn session_events(&self) -> Vec<String> {
        let told = |entry: &Value| {
            let word = |key: &str| entry[key].as_str().unwrap_or_default().to_owned();
            let event = word("event");
            match event.as_str() {
                "unlock-share" => Some(format!("{event} {} {}", entry["slot"], word("verdict"))),
                "session-closed" => Some(format!("{event} {}", word("reason"))),
                "session-opened" | "unlocked" => Some(event),
                _ => None,
            }
        };
        self.audit_entries().iter().filter_map(told).collect()
    }
}

/// A request that someone in the middle has changed and armoured again.
fn changed(request: &Path, change: impl FnOnce(&mut Value)) -> String {
    let text = std::fs::read(request).unwrap();
    let mut document =
        serde_json::from_slice(&ArmourKind::SessionRequest.read(&text).unwrap()).unwrap();
    change(&mut document);
    ArmourKind::SessionRequest.write(document.to_string().as_bytes())
}

#[test]
fn holders_far_apart_unlock_by_text_that_anybody_may_carry() {
    let mut dta = Dta::initialise("far", 2, 3);
    dta.start();
    let request = dta.request("request.txt");
    let printed = dta.answer(1, &request, &dta.path("answer-1.txt")).ok();
    assert_eq!(printed, "", "the holder's screen is standard error");
    let printed = dta.answer(3, &request, &dta.path("answer-3.txt")).stderr;
    assert!(printed.contains("far asks for: unlock"), "{printed}");
    assert!(printed.contains("far-holder-3  <- you"), "{printed}");
    assert!(printed.contains(dta.authority_id()), "{printed}");
    assert_eq!(dta.status()["accepted"], json!([]));

    let printed = dta.operator(&format!("session submit {:?}", dta.arg("answer-1.txt")));
    assert_eq!(
        printed.ok(),
        "share 1 of far-holder-1 is accepted\nsealed, 1 of 2\n"
    );
    // A repeated answer counts once and adds no log entry.
    let printed = dta.operator(&format!("session submit {:?}", dta.arg("answer-1.txt")));
    assert!(printed.failed(4).contains("share refused, duplicate"));
    let shown = dta.operator("session show").ok();
    assert!(shown.contains("  accepted  far-holder-1\n"), "{shown}");
    assert!(shown.contains("  -         far-holder-2\n"), "{shown}");

    // Mail adds its own text.
    let answer = std::fs::read_to_string(dta.path("answer-3.txt")).unwrap();
    let mail: String = answer.lines().map(|line| format!("> {line}\r\n")).collect();
    std::fs::write(
        dta.path("mail.txt"),
        format!("Here it is.\r\n{mail}Bye\r\n"),
    )
    .unwrap();
    let printed = dta.operator(&format!("session submit {:?}", dta.arg("mail.txt")));
    assert_eq!(
        printed.ok(),
        "share 3 of far-holder-3 is accepted\nunlocked\n"
    );
    assert_eq!(
        dta.session_events(),
        [
            "session-opened",
            "unlock-share 1 accepted",
            "unlock-share 3 accepted",
            "unlocked"
        ]
    );
}

#[test]
fn nothing_is_overwritten_and_an_answer_can_go_to_standard_output() {
    let mut dta = Dta::initialise("solo", 1, 1);
    dta.start();
    let request = dta.request("request.txt");
    std::fs::write(dta.path("taken"), "mine").unwrap();
    dta.answer(1, &request, &dta.path("taken")).failed(6);
    assert_eq!(std::fs::read(dta.path("taken")).unwrap(), b"mine");
    let out = dta.arg("taken");
    dta.operator(&format!("session request --out {out:?}"))
        .failed(6);
    let text = dta.operator("session request").ok();
    assert_eq!(text, std::fs::read_to_string(&request).unwrap());
    let (_sentences, block) = text.split_once("\n\n").unwrap();
    assert!(block.lines().all(|line| line.len() <= 64), "{text}");
    let share = dta.share(1);
    let holder_key = dta.holder_key(1);
    let passphrase_file = dta.arg("passphrase");
    let answer = dta.dta(&format!(
        "answer {request:?} --purpose unlock --share {share:?} --holder-key {holder_key:?} \
         --passphrase-file {passphrase_file:?}"
    ));
    let answer = answer.ok();
    assert!(answer.starts_with("-----BEGIN DTA SESSION ANSWER-----\n"));
    write_private(&dta.path("answer.txt"), &answer);
    let printed = dta.operator(&format!(
        "session submit {:?} --json",
        dta.arg("answer.txt")
    ));
    let printed: Value = serde_json::from_str(&printed.ok()).unwrap();
    assert_eq!(printed["status"]["state"], "unlocked");
}

#[test]
fn text_that_was_mangled_on_its_way_is_noticed_and_said() {
    let mut dta = Dta::initialise("solo", 2, 3);
    dta.start();
    let request = dta.request("request.txt");
    let text = std::fs::read_to_string(&request).unwrap();
    let at = text.find("-----\n").unwrap() + 20;
    let flipped = if &text[at..=at] == "A" { "B" } else { "A" };
    let mangled = format!("{}{flipped}{}", &text[..at], &text[at + 1..]);
    for (damaged, printed) in [
        (mangled.as_str(), "its checksum does not match"),
        (&text[..text.len() / 2], "it was cut off"),
        (
            "hello",
            "the line `-----BEGIN DTA SESSION REQUEST-----` is missing",
        ),
    ] {
        std::fs::write(dta.path("bad.txt"), damaged).unwrap();
        let refused = dta
            .answer(1, &dta.path("bad.txt"), &dta.path("no.txt"))
            .failed(4);
        assert!(refused.contains(printed), "{refused}");
    }
    dta.answer(1, &request, &dta.path("answer.txt")).ok();
    let refused = dta.operator(&format!("session submit {request:?}"));
    assert!(
        refused
            .failed(4)
            .contains("this is a request, but an answer is expected")
    );
    let answer = std::fs::read_to_string(dta.path("answer.txt")).unwrap();
    std::fs::write(dta.path("bad.txt"), answer.replacen('A', "", 1)).unwrap();
    dta.operator(&format!("session submit {:?}", dta.arg("bad.txt")))
        .failed(4);
    assert_eq!(dta.status()["accepted"], json!([]));
    dta.operator(&format!("session submit {:?}", dta.arg("answer.txt")))
        .ok();
}

#[test]
fn a_made_up_d_ta_is_refused_and_the_reason_said() {
    let mut dta = Dta::initialise("twin", 2, 3);
    // Its own token and node key, and holders with the same names: all that an impostor can have.
    let mut made_up = Dta::initialise("twin", 2, 3);
    dta.start();
    made_up.start();
    let request = made_up.request("request.txt");
    let out = dta.path("no.txt");
    let printed = dta.answer(1, &request, &out).failed(4);
    assert!(printed.contains("share refused, other-set"), "{printed}");
    assert!(printed.contains(&made_up.authority_id()[..8]), "{printed}");

    // The same happens over its socket, and its owner learns nothing.
    let socket = made_up.arg("operator.sock");
    let share = dta.share(1);
    let holder_key = dta.holder_key(1);
    let passphrase_file = dta.arg("passphrase");
    let printed = dta.dta(&format!(
        "unlock --share {share:?} --holder-key {holder_key:?} \
         --passphrase-file {passphrase_file:?} --socket {socket:?}"
    ));
    assert!(printed.failed(4).contains("other-set"));
    assert_eq!(made_up.status()["accepted"], json!([]));

    // The real roster is copied into its manifest, but nobody on that roster signed it.
    let real = dta.request("real.txt");
    let mut roster = Value::Null;
    changed(&real, |document| {
        roster = document["chain"][0]["manifest"]["unlock"]["roster"].clone();
    });
    let copied = changed(&request, |document| {
        document["chain"][0]["manifest"]["unlock"]["roster"] = roster;
    });
    std::fs::write(dta.path("copied.txt"), copied).unwrap();
    let printed = dta.answer(1, &dta.path("copied.txt"), &out).failed(4);
    assert!(
        printed.contains("manifest chain does not verify"),
        "{printed}"
    );
    assert!(printed.contains("do not answer"), "{printed}");

    // The real manifest, and a session that another node key signed.
    let mut chain = Value::Null;
    changed(&real, |document| chain = document["chain"].clone());
    let borrowed = changed(&request, |document| document["chain"] = chain);
    std::fs::write(dta.path("borrowed.txt"), borrowed).unwrap();
    let printed = dta.answer(1, &dta.path("borrowed.txt"), &out).failed(4);
    assert!(
        printed.contains("the session's authority does not match"),
        "{printed}"
    );
    assert!(!out.exists());
}

#[test]
fn a_session_with_anything_changed_is_refused_and_the_reason_said() {
    let mut dta = Dta::initialise("changed", 2, 3);
    dta.start();
    let request = dta.request("request.txt");
    let out = dta.path("no.txt");
    let refused = |change: &dyn Fn(&mut Value)| {
        std::fs::write(dta.path("changed.txt"), changed(&request, change)).unwrap();
        dta.answer(1, &dta.path("changed.txt"), &out).failed(4)
    };
    let unsigned = "the session is not signed by a node of this authority";
    let printed = refused(&|document| document["session"]["session"]["purpose"] = "reshare".into());
    assert!(printed.contains(unsigned), "{printed}");
    let printed = refused(&|document| {
        document["session"]["session"]["hpke_key"] = "09".repeat(32).into();
    });
    assert!(printed.contains(unsigned), "{printed}");
    let printed = refused(&|document| {
        document["session"]["session"]["expires"] = "2099-01-01T00:00:00Z".into();
    });
    assert!(printed.contains(unsigned), "{printed}");
    let printed = refused(&|document| document["session"]["extra"] = 1.into());
    assert!(printed.contains("not a session request"), "{printed}");
    assert!(!out.exists());
}

#[test]
fn a_rolled_back_manifest_is_refused_and_the_epochs_said() {
    let mut dta = Dta::initialise("solo", 2, 3);
    dta.start();
    let request = dta.request("request.txt");
    // This holder has answered a later epoch of this authority.
    let seen = dta.holder_key(1).with_extension("holder.seen");
    let later = json!({"v": 1, "authorities": {
        dta.authority_id(): {"epoch": 2, "manifest": "01".repeat(32)}
    }});
    write_private(&seen, &later.to_string());
    let printed = dta.answer(1, &request, &dta.path("no.txt")).failed(4);
    assert!(
        printed.contains("shows epoch 1, but this holder has seen epoch 2"),
        "{printed}"
    );
    assert!(printed.contains("compare the manifest hash"), "{printed}");
    // Another holder, who has seen nothing later, is told that this is the first time.
    let printed = dta.answer(2, &request, &dta.path("answer.txt"));
    assert!(
        printed
            .stderr
            .contains("There is no record that this key has used")
    );
    let remembered = dta.holder_key(2).with_extension("holder.seen");
    let id = dta.authority_id().parse().unwrap();
    let epoch = HolderCheckpointStore::read(&remembered)
        .unwrap()
        .epoch_of(id);
    assert_eq!(epoch, Some(quorum::Epoch::new(1)));
}

#[test]
fn nobody_replaces_a_session_and_only_the_operators_word_ends_it() {
    let mut dta = Dta::initialise("solo", 2, 3);
    dta.start();
    dta.operator("session show").failed(4);
    dta.operator("session close").failed(4);
    let opened = dta.operator("session open --minutes 90 --json").ok();
    let opened: Value = serde_json::from_str(&opened).unwrap();
    let left = dta.status()["session"]["left"].as_u64().unwrap();
    assert!((5_390..=5_400).contains(&left), "{left}");
    dta.enter_share(1, &dta.share(1)).ok();
    let printed = dta.operator("session open").failed(6);
    assert!(
        printed.contains("an unlock session is already open"),
        "{printed}"
    );
    assert_eq!(dta.status()["session"]["id"], opened["session"]["session"]);
    assert_eq!(dta.status()["accepted"].as_array().unwrap().len(), 1);
    let out = dta.arg("old.txt");
    dta.operator(&format!("session request --out {out:?}")).ok();
    let printed = dta.operator("session close").ok();
    assert_eq!(printed, "closed: the session's shares were wiped\n");
    assert_eq!(dta.status()["state"], "sealed");
    assert_eq!(
        dta.session_events(),
        [
            "session-opened",
            "unlock-share 1 accepted",
            "session-closed closed"
        ]
    );
    // An answer to a closed session is useless in the next one.
    dta.answer(2, &dta.path("old.txt"), &dta.path("old-answer.txt"))
        .ok();
    dta.operator("session open").ok();
    let printed = dta.operator(&format!("session submit {:?}", dta.arg("old-answer.txt")));
    assert!(
        printed
            .failed(4)
            .contains("this answer is not for the open session")
    );
    let printed = dta.operator("session open --minutes 0");
    assert_eq!(printed.code, 2, "{printed:?}");
}

#[test]
fn unauthenticated_callers_cannot_fill_poison_or_silence_a_session() {
    let mut dta = Dta::initialise("junk", 2, 3);
    let stranger = Dta::initialise("junk", 2, 3);
    dta.start();
    let request = dta.request("request.txt");
    dta.enter_share(1, &dta.share(1)).ok();
    dta.answer(2, &request, &dta.path("answer.txt")).ok();
    let good = std::fs::read(dta.path("answer.txt")).unwrap();
    let good = ShareEnvelope::from_armour(&good).unwrap();
    let entries = dta.audit_entries().len();
    for number in 0..40_u8 {
        let mut junk = good.clone();
        junk.ciphertext[usize::from(number)] ^= 1;
        write_private(&dta.path("junk.txt"), &junk.to_armour());
        let printed = dta.operator(&format!("session submit {:?}", dta.arg("junk.txt")));
        assert!(
            printed
                .failed(4)
                .contains("not signed by a holder of this set")
        );
    }
    // A holder of the same name and number, from elsewhere, has no reason to answer either.
    stranger
        .answer(2, &request, &dta.path("foreign.txt"))
        .failed(4);
    let mut huge = good.clone();
    huge.ciphertext = vec![7; 20_000];
    write_private(&dta.path("huge.txt"), &huge.to_armour());
    let printed = dta.operator(&format!("session submit {:?}", dta.arg("huge.txt")));
    assert!(printed.failed(4).contains("the limit is 16384"));
    assert_eq!(dta.audit_entries().len(), entries, "junk is not logged");
    let warned = dta.authority_log().matches("refused an answer").count();
    assert!(warned <= 7, "{warned} lines for 40 refusals");
    assert_eq!(dta.status()["accepted"].as_array().unwrap().len(), 1);
    let printed = dta.operator(&format!("session submit {:?}", dta.arg("answer.txt")));
    assert!(printed.ok().ends_with("unlocked\n"));
}

#[test]
fn every_holder_sees_the_others_come_and_the_end() {
    let mut dta = Dta::initialise("watch", 2, 3);
    dta.start();
    let mut watching = Command::new(dta_binary())
        .args(["unlock", "--wait", "--socket", &dta.arg("operator.sock")])
        .args(["--passphrase-file", &dta.arg("passphrase"), "--share"])
        .arg(dta.share(1))
        .arg("--holder-key")
        .arg(dta.holder_key(1))
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(watching.stdout.take().unwrap()).lines();
    let mut until = |wanted: &str| {
        lines
            .by_ref()
            .map(Result::unwrap)
            .find(|line| line.contains(wanted))
            .unwrap_or_else(|| panic!("no line {wanted:?}"))
    };
    until("Ctrl-C ends only this display");
    let line = until("1 of 2");
    assert!(
        line.ends_with("waiting for: watch-holder-2, watch-holder-3"),
        "{line}"
    );
    assert!(line.len() <= 80 && !line.contains('\u{1b}'), "{line}");

    // Ctrl-C on one screen does not affect the others. A test run in a shell's background ignores that key, and its
    // children would inherit that.
    let mut other = Command::new("env")
        .arg("--default-signal=INT")
        .arg(dta_binary())
        .args(["session", "show", "--wait", "--socket"])
        .arg(dta.path("operator.sock"))
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut shown = BufReader::new(other.stdout.take().unwrap()).lines();
    assert!(shown.any(|line| line.unwrap().contains("1 of 2")));
    let id = rustix::process::Pid::from_child(&other);
    rustix::process::kill_process(id, rustix::process::Signal::INT).unwrap();
    assert!(!other.wait().unwrap().success());
    assert_eq!(dta.status()["accepted"].as_array().unwrap().len(), 1);

    dta.enter_share(3, &dta.share(3)).ok();
    until("unlocked");
    assert!(watching.wait().unwrap().success());
}

#[test]
fn whoever_waits_is_told_when_the_session_ends_without_unlocking() {
    let mut dta = Dta::initialise("solo", 2, 3);
    dta.start();
    dta.enter_share(1, &dta.share(1)).ok();
    let watching = Command::new(dta_binary())
        .args(["session", "show", "--wait", "--socket"])
        .arg(dta.path("operator.sock"))
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    dta.operator("session close").ok();
    let output = CommandOutput::from(watching.wait_with_output().unwrap());
    // Whether it arrived before or after the close, there is nothing to wait for.
    assert!([3, 4].contains(&output.code), "{output:?}");
}

/// Starts the HSM process, and an authority with its own fake clock.
pub fn start_with_a_clock(dta: &mut Dta, monotonic: MonotonicMode) -> FakeClock {
    let clock = FakeClock::new(&dta.path("clock"), monotonic);
    dta.hsm.start_with(dta_binary()).unwrap();
    let environment = clock.environment();
    let environment = environment.iter().map(|(name, value)| (&**name, &**value));
    let mut authority = dta.spawn_authority(&environment.collect::<Vec<_>>());
    let socket = dta.path("operator.sock");
    authority.wait_until("listening", || {
        std::os::unix::net::UnixStream::connect(&socket).is_ok()
    });
    dta.authority = Some(authority);
    clock
}

#[test]
fn a_session_that_expires_wipes_what_was_pending_and_the_log_says_so() {
    let mut dta = Dta::initialise("solo", 2, 3);
    let clock = start_with_a_clock(&mut dta, MonotonicMode::Follows);
    let request = dta.request("request.txt");
    dta.enter_share(1, &dta.share(1)).ok();
    dta.answer(2, &request, &dta.path("late.txt")).ok();
    // Just over ten minutes.
    clock.set(601);
    wait_for("sealed", || dta.status()["state"] == "sealed");
    assert_eq!(dta.status()["accepted"], json!([]));
    assert_eq!(
        dta.session_events(),
        [
            "session-opened",
            "unlock-share 1 accepted",
            "session-closed expired"
        ]
    );
    // The late answer finds no session, and the next session refuses it as belonging to another.
    dta.operator(&format!("session submit {:?}", dta.arg("late.txt")))
        .failed(4);
    dta.operator("session open").ok();
    let printed = dta.operator(&format!("session submit {:?}", dta.arg("late.txt")));
    assert!(
        printed
            .failed(4)
            .contains("this answer is not for the open session")
    );
    // By the holders' clocks this session is not open yet, and the message gives the difference.
    let printed = dta.enter_share(1, &dta.share(1)).failed(4);
    assert!(printed.contains("s earlier"), "{printed}");
}

#[test]
fn a_clock_set_back_prolongs_no_session() {
    let mut dta = Dta::initialise("solo", 2, 3);
    let clock = start_with_a_clock(&mut dta, MonotonicMode::Stays);
    let opened = dta.operator("session open --minutes 1").ok();
    assert!(opened.contains("until"), "{opened}");
    let before = dta.status()["session"].clone();
    clock.set(-3600);
    let after = dta.status()["session"].clone();
    assert_eq!(before["id"], after["id"]);
    assert_eq!(before["expires"], after["expires"], "what was signed stays");
    assert!(
        after["left"].as_u64().unwrap() <= before["left"].as_u64().unwrap(),
        "{before} {after}"
    );
    clock.set(0);
    dta.enter_share(1, &dta.share(1)).ok();
    dta.enter_share(2, &dta.share(2)).ok();
    assert_eq!(dta.status()["state"], "unlocked");
    dta.audit_verify().ok();
}
