//! Remote reshares: requests and answers as text, approvals, ceremony documents, and refusing people who may not take
//! part.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;

use ceremony::keys::{HolderSecrets, sharefile};
use hsm::HsmClient;
use operator_protocol::armour::ArmourKind;
use quorum::{SetKind, ShareCollector};
use serde_json::{Value, json};
use state::{SealContext, SealingKey, StateDir, unwrap_k_hsm};

use crate::common::fingerprints::fingerprint_flags;
use crate::common::process::CommandOutput;
use crate::common::shell_commands::assert_contains;
use crate::common::{Dta, write_private};
use crate::reshares::reshare_driver::ReshareDriver;

impl ReshareDriver<'_> {
    /// `dta ceremony reshare --...` on the authority's machine.
    fn at_the_desk(&self, arguments: &[&str]) -> CommandOutput {
        self.dta
            .operator(&[&["ceremony", "reshare"], arguments].concat())
    }

    fn open(&self) -> CommandOutput {
        self.at_the_desk(&[&self.dta.arg("reshare.toml"), "--open", "--minutes", "60"])
    }

    /// Opens the reshare and writes the request.
    #[track_caller]
    fn request(&self, name: &str) -> String {
        self.write_plan();
        self.open().ok();
        let out = self.dta.arg(name);
        self.at_the_desk(&["--request", "--out", &out]).ok();
        out
    }

    /// Answers `request` with `key`, on a machine that has nothing else. Writes `NAME.txt`.
    fn answer(&self, request: &str, key: &Path, name: &str, more: &[&str]) -> CommandOutput {
        let plan = self.dta.arg("reshare.toml");
        let key = key.display().to_string();
        let answer = self.dta.arg(&format!("{name}.txt"));
        let out = self.dta.arg(&format!("{name}-share"));
        let passphrase = self.dta.arg("passphrase");
        let mut arguments = vec!["answer", request, "--purpose", "reshare", "--plan", &plan];
        arguments.extend(["--holder-key", &key, "--passphrase-file", &passphrase]);
        arguments.extend(["--out", &answer, "--dir", &out]);
        arguments.extend(more);
        let fingerprints = fingerprint_flags(&self.dta.path("reshare.toml"));
        arguments.extend(fingerprints.iter().map(String::as_str));
        self.dta.dta(&arguments)
    }

    fn answer_of_old(&self, request: &str, number: u8) -> CommandOutput {
        let share = self.dta.share(number).display().to_string();
        let key = self.dta.holder_key(number);
        self.answer(
            request,
            &key,
            &format!("old-{number}"),
            &["--share", &share],
        )
    }

    fn answer_of_new(&self, request: &str, number: u8) -> CommandOutput {
        let name = format!("new-{number}");
        self.answer(request, &self.key(number), &name, &[])
    }

    fn submit(&self, name: &str) -> CommandOutput {
        self.at_the_desk(&["--submit", &self.dta.arg(&format!("{name}.txt"))])
    }

    fn verify(&self, directory: &str) -> CommandOutput {
        let dta = self.dta;
        let transcript = dta.arg(&format!("{directory}/transcript-2.json"));
        let manifest = dta.arg("out/manifest.json");
        let plan = dta.arg("reshare.toml");
        let vkey = dta.arg("out/authority.vkey");
        dta.dta(&format!(
            "ceremony verify --transcript {transcript:?} --manifest {manifest:?} --manifest {:?} \
             --plan {plan:?} --vkey {vkey:?}",
            dta.arg(&format!("{directory}/manifest-2.json"))
        ))
    }

    /// Changes a line of the plan that was written.
    fn edit(&self, from: &str, to: &str) {
        let path = self.dta.path("reshare.toml");
        let text = std::fs::read_to_string(&path).unwrap();
        assert!(text.contains(from), "{text}");
        std::fs::write(path, text.replacen(from, to, 1)).unwrap();
    }
}

/// A request or answer that someone in the middle has changed and armoured again.
fn changed(kind: ArmourKind, path: &str, change: impl FnOnce(&mut Value)) -> String {
    let text = std::fs::read(path).unwrap();
    let mut document = serde_json::from_slice(&kind.read(&text).unwrap()).unwrap();
    change(&mut document);
    kind.write(document.to_string().as_bytes())
}

fn unwrapped(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Checks that the key's tool knows the manifest of its new share before `unlock`, and keeps it as the newest after it.
pub fn assert_knows_its_manifest(key: &Path, unlock: impl FnOnce()) {
    let seen = |extension: &str| -> Value {
        serde_json::from_slice(&std::fs::read(key.with_added_extension(extension)).unwrap())
            .unwrap()
    };
    // Earlier releases refuse any further member.
    assert!(
        seen("seen")
            .as_object()
            .unwrap()
            .keys()
            .eq(["authorities", "v"])
    );
    let before = seen("seen.dealt");
    let dealt = before["dealt"].as_array().unwrap().last().unwrap();
    unlock();
    let after = seen("seen");
    let authority = dealt["authority"].as_str().unwrap();
    assert_eq!(
        after["authorities"][authority]["manifest"],
        dealt["manifest"]
    );
    assert_eq!(seen("seen.dealt")["dealt"], serde_json::json!([]));
}

#[test]
fn holders_far_apart_reshare_by_text_that_anybody_may_carry() {
    let dta = Dta::unlocked("afar");
    let plan = ReshareDriver::new(&dta, 2, 3);
    let request = plan.request("request.txt");
    let text = std::fs::read_to_string(&request).unwrap();
    let (_sentences, block) = text.split_once("\n\n").unwrap();
    assert!(block.lines().all(|line| line.len() <= 64), "{text}");

    // Holder 1 is in both sets, holder 2 leaves, and the others are new.
    let printed = plan.answer_of_old(&request, 1).stderr;
    for wanted in [
        "afar asks for: reshare",
        "1 afar-holder-1 <- you",
        "unlock set: 2 of 3 as before; joining: afar-new-2, afar-new-3; leaving: afar-holder-2, afar-holder-3",
        "You present your old share and sign the new manifest.",
        "You receive new share 1 and confirm it.",
        "is your new share. It was read back and decrypted; keep it",
    ] {
        assert!(unwrapped(&printed).contains(wanted), "{wanted}: {printed}");
    }
    assert!(
        printed.lines().all(|line| line.chars().count() <= 200),
        "{printed}"
    );
    plan.answer_of_old(&request, 2).ok();
    assert!(!dta.path("old-2-share").exists(), "who leaves gets nothing");
    plan.answer_of_new(&request, 2).ok();
    plan.answer_of_new(&request, 3).ok();

    plan.submit("old-1").ok();
    let entries = dta.audit_entries().len();
    // An answer submitted twice counts once and adds no log entry.
    plan.submit("old-1").ok();
    assert_eq!(dta.audit_entries().len(), entries);
    let shown = plan.at_the_desk(&["--show"]).ok();
    for wanted in [
        "consented afar-holder-1",
        "- afar-holder-2",
        "confirmed afar-holder-1",
        "- afar-new-3",
        "1 more holder of the current set must consent",
    ] {
        assert!(unwrapped(&shown).contains(wanted), "{wanted}: {shown}");
    }
    let printed = plan.at_the_desk(&["--commit", "--out", &dta.arg("done")]);
    assert!(printed.failed(6).contains("the reshare is not complete"));
    // Mail adds its own text.
    let answer = std::fs::read_to_string(dta.path("new-2.txt")).unwrap();
    let mail: String = answer.lines().map(|line| format!("> {line}\r\n")).collect();
    std::fs::write(dta.path("mail.txt"), format!("Here:\r\n{mail}Bye\r\n")).unwrap();

    let with_plan = dta.sh("dta ceremony reshare reshare.toml --submit old-1.txt");
    assert_contains(with_plan.failed(2), "cannot be used with");
    let output = dta.sh("dta ceremony reshare --submit old-1.txt --json");
    let progress: Value = serde_json::from_str(&output.ok()).unwrap();
    assert!(progress["consented"].is_array(), "{progress}");

    // An empty file is a bad answer, and it stops no other answer.
    let output = dta.sh(": >empty; dta ceremony reshare --submit old-2.txt empty mail.txt --json");
    assert_ne!(output.code, 0, "{output:?}");
    assert_contains(&output.stderr, "1 of 3 answers failed");
    let report: Value = serde_json::from_str(&output.stdout).unwrap();
    assert_eq!(report["refused"][0]["file"], "empty");
    assert_eq!(report["accepted"][1]["file"], "mail.txt");

    let shown = dta
        .sh("dta ceremony reshare --submit old-1.txt new-3.txt")
        .ok();
    assert!(shown.contains("nobody is missing"), "{shown}");
    let printed = plan
        .at_the_desk(&["--commit", "--out", &dta.arg("done")])
        .ok();
    assert!(
        printed.contains("From now on 2 of 3 holders unlock it"),
        "{printed}"
    );

    let printed = plan.verify("done").ok();
    for wanted in [
        "signed by afar-holder-1, afar-holder-2",
        "3 of 3 new holders have confirmed their shares",
        "authority.vkey matches the manifest's node key",
    ] {
        assert!(unwrapped(&printed).contains(wanted), "{wanted}: {printed}");
    }
    // The log names this exact transcript, and the authority has kept it.
    let entries = dta.audit_entries();
    let mut reshared = entries.iter().filter(|entry| entry["event"] == "reshared");
    let hash = reshared.next().unwrap()["transcript"]
        .as_str()
        .unwrap()
        .to_owned();
    assert!(printed.contains(&hash), "{printed}");
    plan.at_the_desk(&["--papers", "--out", &dta.arg("again")])
        .ok();
    for paper in ["transcript-2.json", "manifest-2.json"] {
        let read = |directory| std::fs::read(dta.path(&format!("{directory}/{paper}"))).unwrap();
        assert_eq!(read("done"), read("again"));
    }
    dta.operator("lock").ok();
    for (name, number) in [("new-3", 3), ("old-1", 1)] {
        let files = std::fs::read_dir(dta.path(&format!("{name}-share"))).unwrap();
        let mut files = files.map(|file| file.unwrap().path());
        let share = files
            .find(|file| file.extension().unwrap() == "share")
            .unwrap();
        assert_knows_its_manifest(&plan.key(number), || drop(plan.enter(&share, number).ok()));
    }
    assert_eq!(dta.status()["state"], "unlocked");
    dta.audit_verify().ok();
}

#[test]
fn answers_from_elsewhere_and_holders_at_the_terminal_make_one_reshare() {
    let dta = Dta::unlocked("mixed");
    let mut plan = ReshareDriver::new(&dta, 2, 3);
    let request = plan.request("request.txt");
    // New holder 3 cannot come. Both old holders sign a waiver, one of them by mail.
    let absent = plan.name(3);
    let share = dta.share(2).display().to_string();
    let more = ["--share", &share, "--waive", &absent];
    plan.answer(&request, &dta.holder_key(2), "old-2", &more)
        .ok();
    plan.submit("old-2").ok();
    plan.old = vec![1];
    plan.waived = vec![3];
    let arguments = plan.arguments();
    let printed = dta.dta(&arguments).ok();
    assert!(
        printed.contains("From now on 2 of 3 holders unlock it"),
        "{printed}"
    );
    let proven = unwrapped(&plan.verify("reshare").ok());
    assert!(
        proven.contains("mixed-new-3 has not confirmed; the old holders mixed-holder-1, mixed-holder-2 signed a waiver"),
        "{proven}"
    );
    let transcript = std::fs::read(dta.path("reshare/transcript-2.json")).unwrap();
    let transcript: Value = serde_json::from_slice(&transcript).unwrap();
    assert_eq!(
        transcript["transcript"]["waivers"]
            .as_array()
            .unwrap()
            .len(),
        2
    );
    // Nothing is left open, and the request is now out of date.
    let printed = plan.submit("old-2").failed(4);
    assert!(printed.contains("no reshare is open"), "{printed}");
    std::fs::remove_file(dta.path("old-2.txt")).unwrap();
    let key = dta.holder_key(1);
    let share = dta.share(1).display().to_string();
    let printed = plan
        .answer(&request, &key, "late", &["--share", &share])
        .failed(4);
    assert!(printed.contains("its state was rolled back"), "{printed}");
}

#[test]
fn a_share_that_was_waived_from_elsewhere_is_written_at_the_commit() {
    let dta = Dta::unlocked("solo");
    let plan = ReshareDriver::new(&dta, 2, 3);
    let request = plan.request("request.txt");
    let absent = plan.name(3);
    for number in [1, 2] {
        let share = dta.share(number).display().to_string();
        let more = ["--share", &share, "--waive", &absent];
        let name = format!("old-{number}");
        plan.answer(&request, &dta.holder_key(number), &name, &more)
            .ok();
        plan.submit(&name).ok();
    }
    plan.answer_of_new(&request, 2).ok();
    plan.submit("new-2").ok();
    // Existing papers are detected before anything is done.
    std::fs::create_dir(dta.path("taken")).unwrap();
    write_private(&dta.path("taken/manifest-2.json"), "");
    let printed = plan
        .at_the_desk(&["--commit", "--out", &dta.arg("taken")])
        .failed(6);
    assert!(printed.contains("manifest-2.json"), "{printed}");
    assert_eq!(dta.status()["set"]["epoch"], 1);
    let printed = plan
        .at_the_desk(&["--commit", "--out", &dta.arg("reshare")])
        .ok();
    let kept = plan.share(3);
    let name = kept.file_name().unwrap().to_str().unwrap();
    assert!(printed.contains(name), "{printed}");
    dta.operator("lock").ok();
    plan.enter(&kept, 3).ok();
}

#[test]
fn those_at_the_terminal_are_not_enough_and_the_reshare_stays_open_for_the_others() {
    let dta = Dta::unlocked("partly");
    let mut plan = ReshareDriver::new(&dta, 1, 2);
    let request = plan.request("request.txt");
    plan.old = vec![1];
    let mut arguments = plan.arguments();
    arguments.truncate(arguments.len() - 4);
    let printed = unwrapped(&dta.dta(&arguments).ok());
    assert!(
        printed.contains(
            "1 more holder of the current set must consent; not confirmed by partly-new-2"
        ),
        "{printed}"
    );
    plan.answer_of_old(&request, 3).ok();
    plan.answer_of_new(&request, 2).ok();
    for name in ["old-3", "new-2"] {
        plan.submit(name).ok();
    }
    plan.at_the_desk(&["--commit", "--out", &dta.arg("reshare")])
        .ok();
    plan.verify("reshare").ok();
    dta.operator("lock").ok();
    plan.unlock(&[1]);
}

#[test]
fn a_plan_that_names_approvers_is_refused_by_command_authority_and_holders_until_they_approve() {
    let dta = Dta::unlocked("approve");
    let plan = ReshareDriver::new(&dta, 1, 1);
    plan.write_plan();
    let text = std::fs::read_to_string(dta.path("reshare.toml")).unwrap();
    let mut approval = "\n[approval]\nm = 2\n".to_owned();
    let passphrase =
        ceremony::keys::passphrase::Passphrase::from_file(&dta.path("passphrase")).unwrap();
    for name in ["xena", "yves"] {
        let key = HolderSecrets::generate(&name.parse().unwrap()).unwrap();
        key.write_with_cheap_kdf(&dta.path("new-holders"), &passphrase)
            .unwrap();
        let sign_key = key.public().sign_key;
        approval +=
            &format!("[[approval.approvers]]\nname = {name:?}\nsign_key = \"{sign_key}\"\n");
    }
    let text = text + &approval;
    std::fs::write(dta.path("reshare.toml"), &text).unwrap();

    let printed = plan.open().failed(4);
    assert!(
        printed.contains("the plan needs 2 approvals of this exact file but has 0"),
        "{printed}"
    );
    // The authority also refuses a caller that bypasses the command.
    let problem = ask(
        &dta,
        &json!({"v": 1, "id": 1, "op": "reshare-open", "plan": text}),
    );
    let detail = problem["problem"]["detail"].as_str().unwrap();
    assert!(detail.contains("the plan needs 2 approvals"), "{problem}");

    let mut files = Vec::new();
    for name in ["xena", "yves"] {
        let key = dta.arg(&format!("new-holders/{name}.holder"));
        let passphrase_file = dta.arg("passphrase");
        let out = dta.arg(".");
        let arguments = format!(
            "ceremony approve {:?} --holder-key {key:?} --passphrase-file {passphrase_file:?} \
             --out {out:?} --json",
            dta.arg("reshare.toml")
        );
        let printed: Value = serde_json::from_str(&dta.dta(&arguments).ok()).unwrap();
        files.push(printed["approval"].as_str().unwrap().to_owned());
    }
    let open = |approvals: &[&String]| {
        let plan_file = dta.arg("reshare.toml");
        let mut arguments = vec![plan_file.as_str(), "--open"];
        for file in approvals {
            arguments.extend(["--approval", file]);
        }
        plan.at_the_desk(&arguments)
    };
    let printed = open(&[&files[0], &files[0]]).failed(4);
    assert!(
        printed.contains("each approver counts only once"),
        "{printed}"
    );
    open(&[&files[0], &files[1]]).ok();
    plan.at_the_desk(&["--request", "--out", &dta.arg("request.txt")])
        .ok();
    // A holder does not answer a request with an approval removed.
    let fewer = changed(
        ArmourKind::ReshareRequest,
        &dta.arg("request.txt"),
        |request| {
            request["approvals"].as_array_mut().unwrap().pop();
        },
    );
    write_private(&dta.path("fewer.txt"), &fewer);
    let printed = plan.answer_of_old(&dta.arg("fewer.txt"), 1).failed(4);
    assert!(printed.contains("the plan needs 2 approvals"), "{printed}");
    plan.dta.dta(&plan.arguments()).ok();
    let proven = plan.verify("reshare").ok();
    assert!(
        proven.contains("2 of 2 approvers have signed the plan: xena, yves"),
        "{proven}"
    );
}

/// Sends one line to the operator socket, and returns the reply.
pub fn ask(dta: &Dta, request: &Value) -> Value {
    let mut stream = UnixStream::connect(dta.path("operator.sock")).unwrap();
    writeln!(stream, "{request}").unwrap();
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line).unwrap();
    serde_json::from_str(&line).unwrap()
}

#[test]
fn a_holder_elsewhere_refuses_what_must_not_be_answered_and_says_why() {
    let dta = Dta::unlocked("trust");
    let plan = ReshareDriver::new(&dta, 2, 2);
    let request = plan.request("request.txt");
    let refused = |text: &str, number: u8| {
        let path = dta.path("bad.txt");
        write_private(&path, text);
        let printed = plan
            .answer_of_old(&path.display().to_string(), number)
            .failed(4);
        assert!(printed.contains("try: "), "{printed}");
        unwrapped(&printed)
    };
    // A different plan from the one that was reviewed.
    plan.edit(
        "m = 2",
        "m = 1\none_alone = \"any one holder opens this alone\"",
    );
    let printed = plan.answer_of_old(&request, 1).failed(4);
    assert!(
        printed.contains("the authority has a different plan: the first difference is on line "),
        "{printed}"
    );
    plan.edit(
        "m = 1\none_alone = \"any one holder opens this alone\"",
        "m = 2",
    );
    // Mangled in transit.
    let whole = std::fs::read_to_string(&request).unwrap();
    let printed = refused(&whole[..whole.len() / 2], 1);
    assert!(printed.contains("it was cut off"), "{printed}");
    // A manifest, a share or a session that somebody changed.
    let with = |change: fn(&mut Value)| changed(ArmourKind::ReshareRequest, &request, change);
    let printed = refused(
        &with(|r| r["proposal"]["proposal"]["manifest"]["created"] = json!("2020-01-01T00:00:00Z")),
        1,
    );
    assert!(
        printed.contains("the proposal is not signed by a node of this authority"),
        "{printed}"
    );
    let printed = refused(
        &with(|r| r["chain"][0]["manifest"]["authority"] = json!("other")),
        1,
    );
    assert!(
        printed.contains("the request's manifest chain does not verify"),
        "{printed}"
    );
    let printed = refused(
        &with(|r| r["session"]["session"]["purpose"] = json!("unlock")),
        1,
    );
    assert!(
        printed.contains("not signed by a node of this authority"),
        "{printed}"
    );
    let printed = refused(
        &with(|r| {
            let shares = r["shares"].as_array_mut().unwrap();
            shares.swap(0, 1);
        }),
        1,
    );
    assert!(
        printed.contains("the new share of trust-holder-1"),
        "{printed}"
    );
    // Someone who has no part in this reshare.
    let printed = plan
        .answer(&request, &dta.holder_key(3), "nobody", &[])
        .failed(4);
    assert!(
        printed.contains("trust-holder-3 is not a new holder"),
        "{printed}"
    );

    // A session that the right node signed for another purpose.
    plan.at_the_desk(&["--abort"]).ok();
    dta.operator("lock").ok();
    dta.operator("session open").ok();
    let out = dta.arg("unlock.txt");
    dta.operator(&format!("session request --out {out:?}")).ok();
    let unlock = std::fs::read(dta.path("unlock.txt")).unwrap();
    let unlock: Value =
        serde_json::from_slice(&ArmourKind::SessionRequest.read(&unlock).unwrap()).unwrap();
    let other = changed(ArmourKind::ReshareRequest, &request, |r| {
        r["session"] = unlock["session"].clone()
    });
    let printed = refused(&other, 1);
    assert!(
        printed.contains("the session asks for `unlock`, not for `reshare`"),
        "{printed}"
    );
    let printed = plan.answer_of_old(&dta.arg("unlock.txt"), 1).failed(4);
    assert!(
        printed.contains("the request is for unlock, but you expected reshare"),
        "{printed}"
    );

    // A made-up D-TA of the same name, whose plan names the real holders.
    let fake = Dta::unlocked("trust");
    let holders = fake.path("holders");
    for number in 1..=2 {
        let public = dta.holder_key(number).with_extension("holder.pub");
        std::fs::copy(&public, holders.join(public.file_name().unwrap())).unwrap();
    }
    let theirs = ReshareDriver::new(&fake, 1, 1);
    let forged = theirs.request("forged.txt");
    std::fs::copy(fake.path("reshare.toml"), dta.path("reshare.toml")).unwrap();
    let printed = plan.answer_of_old(&forged, 1).failed(4);
    assert!(
        printed.contains("but the request comes from the D-TA"),
        "{printed}"
    );
}

#[test]
fn every_copy_of_a_new_share_has_the_pin_that_its_holder_wants() {
    let dta = Dta::unlocked("solo");
    let plan = ReshareDriver::new(&dta, 1, 2);
    plan.write_plan();
    plan.edit("n = 2\n", "n = 2\ncopies = 2\n");
    plan.open().ok();
    let request = dta.arg("request.txt");
    plan.at_the_desk(&["--request", "--out", &request]).ok();
    write_private(&dta.path("pin"), "48151623\n");
    let pin = format!("{}:2={}", plan.name(2), dta.arg("pin"));
    plan.answer(&request, &plan.key(2), "new-2", &["--new-pin-file", &pin])
        .ok();
    let printed = plan.answer(
        &request,
        &plan.key(2),
        "again",
        &["--new-pin-file", "nobody:1=x"],
    );
    assert!(
        printed
            .failed(2)
            .contains("the plan has no copy 1 of a share for nobody")
    );
    let mut names: Vec<_> = std::fs::read_dir(dta.path("new-2-share"))
        .unwrap()
        .map(|file| file.unwrap().path())
        .collect();
    names.sort();
    names.retain(|name| name.extension().unwrap() != "history");
    assert_eq!(names.len(), 2, "{names:?}");
    plan.answer_of_old(&request, 1).ok();
    plan.answer_of_old(&request, 2).ok();
    for name in ["new-2", "old-1", "old-2"] {
        plan.submit(name).ok();
    }
    plan.at_the_desk(&["--commit", "--out", &dta.arg("reshare")])
        .ok();
    dta.operator("lock").ok();
    let printed = plan.enter(&names[1], 2).failed(4);
    assert!(printed.contains("PIN"), "{printed}");
    plan.enter(&names[0], 2).ok();
    assert_eq!(dta.status()["state"], "unlocked");
}

#[test]
fn locking_ends_an_open_reshare_and_answers_to_it_are_worth_nothing_in_the_next() {
    let dta = Dta::unlocked("solo");
    let plan = ReshareDriver::new(&dta, 1, 1);
    let request = plan.request("request.txt");
    let printed = plan.open().failed(6);
    assert!(printed.contains("a reshare is already open"), "{printed}");
    plan.answer_of_old(&request, 1).ok();
    dta.operator("lock").ok();
    plan.submit("old-1").failed(3);
    dta.unlock(&[1, 2]);
    let printed = plan.submit("old-1").failed(4);
    assert!(printed.contains("no reshare is open"), "{printed}");
    plan.open().ok();
    let printed = plan.submit("old-1").failed(4);
    assert!(
        printed.contains("this holder's answer is not for the reshare that is open"),
        "{printed}"
    );
    plan.at_the_desk(&["--abort"]).ok();
    assert_eq!(dta.status()["set"]["epoch"], 1);
}

#[test]
fn a_reshare_gives_the_escrow_new_holders_and_every_secret_is_escrowed_to_them() {
    let mut dta = Dta::unlocked("solo");
    let _customer = crate::common::customer::TestCustomer::register(&[&dta], "acme");
    let passphrase =
        ceremony::keys::passphrase::Passphrase::from_file(&dta.path("passphrase")).unwrap();
    {
        let mut plan = ReshareDriver::new(&dta, 1, 1).with_domain(2, &["dora", "dan"]);
        plan.domain.clear();
        let request = plan.request("request.txt");
        for name in ["dora", "dan"] {
            let printed = plan
                .answer(&request, &plan.domain_key(name), name, &[])
                .stderr;
            assert!(
                printed.contains("You receive new recovery share"),
                "{printed}"
            );
            plan.submit(name).ok();
        }
        // A recovery share cannot be waived, and the other holders are at the terminal.
        let printed = dta.dta(&plan.arguments()).ok();
        assert!(
            printed.contains("From now on 1 of 1 holders unlock it"),
            "{printed}"
        );
        let proven = unwrapped(&plan.verify("reshare").ok());
        assert!(
            proven.contains("all 2 holders of the new recovery quorum have confirmed"),
            "{proven}"
        );
    }
    dta.authority.as_mut().unwrap().terminate();
    let state = StateDir::open(&dta.path("state")).unwrap();
    let chain = state.chain();
    let open = |kind: SetKind, holders: &[(std::path::PathBuf, &str)]| {
        let mut collector = ShareCollector::for_kind(chain, kind).unwrap();
        for (key, directory) in holders {
            let key = HolderSecrets::open(key, &passphrase).unwrap();
            let mut files = std::fs::read_dir(dta.path(directory)).unwrap();
            let share = files.find_map(|file| sharefile::open(&file.unwrap().path(), &key).ok());
            let share = share.unwrap();
            let verdict = collector.offer(share.share().index(), share.encoded());
            assert!(verdict.is_accepted(), "{verdict}");
        }
        collector.combine().unwrap()
    };
    let context = SealContext::from_chain(chain);
    let unlock = open(SetKind::Unlock, &[(dta.holder_key(1), "reshare")]);
    let client = HsmClient::connect(&dta.hsm.socket()).unwrap();
    let k_hsm = unwrap_k_hsm(
        &client,
        &state.wraps()[0],
        &context,
        &chain.current().check_value,
    );
    let k_quorum = unlock.k_quorum(&context.set_id);
    let key = SealingKey::derive(&k_hsm.unwrap(), &k_quorum, context).unwrap();
    let registry = state.unlock(&key).unwrap();
    let domain = chain.current().domain.as_ref().unwrap();
    let holders = [
        (dta.path("domain/dora.holder"), "dora-share"),
        (dta.path("domain/dan.holder"), "dan-share"),
    ];
    let secret = open(SetKind::Domain, &holders).domain_key(&domain.set.set_id());
    assert!(registry.master_keys().count() > 0);
    for master in registry.master_keys() {
        state::decrypt_escrow(&secret, chain.authority_id(), master).unwrap();
    }
}
