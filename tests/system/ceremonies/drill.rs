//! Drills: holders prove that they can still open a backup. Nothing goes live or changes.

use std::path::{Path, PathBuf};

use base::Hex;
use ceremony::drill::{DRILL_PURPOSE, DrilledMasterKey, SignedDrillReport};
use ceremony::keys::paper::{PaperProtection, PaperShare};
use ceremony::keys::passphrase::Passphrase;
use ceremony::keys::share_pin::SharePin;
use ceremony::keys::{HolderSecrets, key_path, public_path, sharefile};
use ceremony::terminal::{EchoTarget, HolderTurn, ReviewLine, Signable};
use quorum::{ManifestChain, SignedManifest};
use serde_json::Value;

use crate::common::arguments::{IntoArguments, to_line};
use crate::common::clock::{FakeClock, MonotonicMode};
use crate::common::customer::{TestCustomer, new_identity};
use crate::common::golden::assert_golden;
use crate::common::process::{self, CommandOutput};
use crate::common::pty::assert_plain;
use crate::common::shell_commands::assert_contains;
use crate::common::{Dta, write_private};
use crate::reshares::reshare_driver::ReshareDriver;

fn backup(dta: &Dta, name: &str) {
    dta.operator(&format!("backup --out {:?}", dta.arg(name)))
        .ok();
}

/// `dta ceremony drill` with these words and the shares of these holders.
fn drill(dta: &Dta, words: impl IntoArguments, holders: &[u8]) -> CommandOutput {
    let mut arguments = "ceremony drill".into_arguments();
    arguments.extend(words.into_arguments());
    for number in holders {
        arguments.extend(at_the_table(
            dta,
            &dta.share(*number),
            &dta.holder_key(*number),
        ));
    }
    arguments.extend(["--socket".to_owned(), dta.arg("operator.sock")]);
    dta.dta(&arguments)
}

fn at_the_table(dta: &Dta, share: &Path, key: &Path) -> Vec<String> {
    let own = dta.path("stick").join(share.file_name().unwrap());
    std::fs::create_dir_all(dta.path("stick")).unwrap();
    std::fs::copy(share, &own).unwrap();
    [
        "--share",
        &own.display().to_string(),
        "--holder-key",
        &key.display().to_string(),
        "--passphrase-file",
        &dta.arg("passphrase"),
    ]
    .map(String::from)
    .into()
}

fn logged(dta: &Dta, event: &str) -> Vec<Value> {
    let entries = dta.audit_entries().into_iter();
    entries.filter(|entry| entry["event"] == event).collect()
}

#[test]
fn holders_prove_that_they_open_the_backup_sealed_or_not_and_nothing_changes() {
    let mut dta = Dta::unlocked("proof");
    let acme = TestCustomer::register(&[&dta], "acme");
    dta.operator("customer rotate acme").ok();
    backup(&dta, "one.backup");
    let file = dta.arg("one.backup");
    let before = dta.status();
    assert_eq!(before["drills"][0]["kind"], "unlock");
    assert_eq!(before["drills"][0]["last"], Value::Null, "never");
    let due = before["drills"][0]["due"].as_u64().unwrap();

    let mut printed = String::from("$ dta ceremony drill --backup east.backup\n");
    printed += &drill(&dta, &format!("--backup {file:?}"), &[]).ok();
    for number in [1, 3] {
        printed += &format!(
            "\n$ dta ceremony drill --share {} --holder-key holder-{number}.holder\n",
            dta.share(number).file_name().unwrap().display()
        );
        let output = drill(&dta, "", &[number]);
        assert_eq!(output.code, 0, "{output:?}");
        assert_plain(&output.stderr);
        assert_plain(&output.stdout);
        printed += &output.stderr;
        printed += &output.stdout;
    }
    printed += "\n$ dta status\n";
    printed += &dta.operator("status").ok();
    for wanted in [
        "share 3 of proof-holder-3 is accepted; 2 of 2",
        "2 master keys of 1 customer,",
        "compared  2 of them",
    ] {
        assert!(printed.contains(wanted), "{wanted}: {printed}");
    }
    assert_golden("drill.txt", &printed);

    let status = dta.status();
    assert_eq!(status["state"], "unlocked");
    let last = status["drills"][0]["last"].as_u64().unwrap();
    assert!(status["drills"][0]["due"].as_u64().unwrap() >= due && last > 0);
    let entry = &logged(&dta, "drill")[0];
    assert_eq!(
        (&entry["outcome"], &entry["keys"]),
        (&"good".into(), &2.into())
    );
    assert_eq!(entry["holders"].as_array().unwrap().len(), 2);
    assert_eq!(entry["backup"], logged(&dta, "backup-made")[0]["backup"]);

    dta.operator("lock").ok();
    drill(&dta, &format!("--backup {file:?}"), &[2, 3]).ok();
    let status = dta.status();
    assert_eq!(status["state"], "sealed", "a drill does not go live");
    dta.authority.as_mut().unwrap().terminate();
    dta.audit_verify().ok();
    dta.start_authority();
    let again = dta.status();
    assert_eq!(again["drills"], status["drills"], "it survives a restart");
    dta.unlock(&[1, 2]);
    let body = serde_json::json!({ "identity": new_identity(), "key": "k2" });
    let draft = acme.draft(&dta, "/v1/client-shares", &body);
    assert_eq!(acme.send(&dta, &draft).status, 200);
}

#[test]
fn holders_elsewhere_answer_a_drill_unless_they_expect_an_unlock() {
    let dta = Dta::unlocked("faraway");
    backup(&dta, "one.backup");
    drill(
        &dta,
        &format!("--backup {:?} --minutes 30", dta.arg("one.backup")),
        &[],
    )
    .ok();
    let request = dta.arg("request.txt");
    drill(&dta, &format!("--request {request:?}"), &[]).ok();
    let answer = |purpose: &str, number: u8| {
        let out = dta.arg(&format!("answer-{number}.txt"));
        let mut arguments = format!("answer {request:?} --purpose {purpose} --out {out:?}")
            .as_str()
            .into_arguments();
        arguments.extend(at_the_table(
            &dta,
            &dta.share(number),
            &dta.holder_key(number),
        ));
        dta.dta(&arguments)
    };
    let printed = answer("unlock", 1).failed(4);
    assert!(
        printed.contains("is for drill, but you expected unlock"),
        "{printed}"
    );
    for number in [1, 2, 3] {
        answer("drill", number).ok();
    }
    let printed = dta.sh("dta ceremony drill --submit answer-3.txt").ok();
    assert!(!printed.contains("The drill succeeded"), "{printed}");
    let printed = dta
        .sh("dta ceremony drill --submit answer-1.txt answer-2.txt")
        .ok();
    assert!(printed.contains("The drill succeeded"), "{printed}");
    assert!(printed.ends_with("not needed: answer-2.txt\n"), "{printed}");
    assert_eq!(logged(&dta, "drill")[0]["outcome"], "good");
    assert_eq!(dta.status()["state"], "unlocked");
}

#[test]
fn a_drill_in_which_nobody_is_is_closed_by_the_command_that_opened_it_and_status_shows_one_that_is_open()
 {
    let dta = Dta::unlocked("ajar");
    backup(&dta, "one.backup");
    let other = Dta::initialise("other", 1, 1);
    let with = ["--backup", &dta.arg("one.backup")];
    // A share from another D-TA, under a key that belongs to nobody here.
    let mut words: Vec<String> = ["ceremony", "drill"].map(String::from).into();
    words.extend(with.map(String::from));
    words.extend(at_the_table(&other, &other.share(1), &other.holder_key(1)));
    words.extend(["--socket".to_owned(), dta.arg("operator.sock")]);
    let printed = dta.dta(&words).failed(4);
    assert!(
        printed.contains("note: the drill that this command opened is now closed"),
        "{printed}"
    );
    assert_eq!(dta.status()["drilling"], Value::Null);
    drill(&dta, &with, &[1]).ok();
    let status = dta.status();
    assert_eq!(status["drilling"]["accepted"][0]["index"], 1, "{status}");
    let printed = dta.operator("status").ok();
    assert!(
        printed.contains("drill     open, 1 of 2 shares, "),
        "{printed}"
    );
    let printed = drill(&dta, &with, &[2]).failed(6);
    assert!(printed.contains("a drill is already open"), "{printed}");
    assert!(
        printed.contains("try: leave out --backup to join it"),
        "{printed}"
    );
    assert!(!printed.contains("is now closed"), "{printed}");
    drill(&dta, "--close", &[]).ok();
    assert_eq!(dta.status()["drilling"], Value::Null);
    // One share is accepted, and the next is refused.
    let mut words: Vec<String> = ["ceremony", "drill"].map(String::from).into();
    words.extend(with.map(String::from));
    words.extend(at_the_table(&dta, &dta.share(1), &dta.holder_key(1)));
    words.extend(at_the_table(&other, &other.share(1), &other.holder_key(1)));
    words.extend(["--socket".to_owned(), dta.arg("operator.sock")]);
    let printed = dta.dta(&words).failed(4);
    assert!(
        printed
            .contains("note: the drill stays open with 1 of 2 shares: continue without --backup"),
        "{printed}"
    );
    let printed = drill(&dta, "", &[3]).ok();
    assert!(printed.contains("The drill succeeded"), "{printed}");
    assert_eq!(dta.status()["drilling"], Value::Null);
}

#[test]
fn what_does_not_open_fails_the_drill_and_is_logged_as_failed() {
    let dta = Dta::unlocked("broken");
    let _acme = TestCustomer::register(&[&dta], "acme");
    backup(&dta, "one.backup");
    // Only the MAC needs a secret to check.
    let text = std::fs::read_to_string(dta.path("one.backup")).unwrap();
    let at = text.rfind("\"mac\":\"").unwrap() + 7;
    let other = if text[at..].starts_with('0') {
        "1"
    } else {
        "0"
    };
    let forged = format!("{}{other}{}", &text[..at], &text[at + 1..]);
    write_private(&dta.path("forged.backup"), &forged);
    let file = dta.arg("forged.backup");
    dta.dta(&format!("backup inspect {file:?}")).ok();
    let printed = drill(&dta, &format!("--backup {file:?}"), &[1, 2]).failed(6);
    assert!(
        printed.contains("it was not made by an unlocked authority of this D-TA"),
        "{printed}"
    );
    let entry = &logged(&dta, "drill")[0];
    assert_eq!(entry["outcome"], "failed");
    assert!(entry["reason"].as_str().unwrap().contains("MAC"), "{entry}");

    // A drill by email ends with the same verdict, and does not wait for further holders.
    let by_email = "dta ceremony drill --remote-holders --backup forged.backup";
    assert_contains(dta.sh(by_email).failed(6), "has 0 of 2 shares");
    for number in [1, 2] {
        let holder = to_line(&at_the_table(
            &dta,
            &dta.share(number),
            &dta.holder_key(number),
        ));
        dta.sh(&format!(
            "dta answer broken-drill-request.txt --purpose drill --out {number}.txt {holder}"
        ))
        .ok();
    }
    let printed = dta.sh(by_email).failed(6);
    assert_contains(&printed, "the drill failed: its MAC is wrong");
    assert!(!printed.contains("not counted"), "{printed}");
    assert_eq!(dta.status()["drills"][0]["last"], Value::Null);

    let other = Dta::unlocked("stranger");
    backup(&other, "other.backup");
    let printed = drill(
        &dta,
        &format!("--backup {:?}", other.arg("other.backup")),
        &[1],
    )
    .failed(6);
    assert!(
        printed.contains("belongs to another authority"),
        "{printed}"
    );
    let printed = drill(&dta, "", &[1]).failed(4);
    assert!(printed.contains("no drill is open"), "{printed}");
}

#[test]
fn a_lock_wipes_what_a_drill_holds_and_an_unlock_session_comes_first() {
    let dta = Dta::unlocked("yield");
    backup(&dta, "one.backup");
    let file = dta.arg("one.backup");
    drill(&dta, &format!("--backup {file:?}"), &[1]).ok();
    let printed = drill(&dta, &format!("--backup {file:?}"), &[]).failed(6);
    assert!(printed.contains("a drill is already open"), "{printed}");
    dta.operator("lock").ok();
    drill(&dta, "", &[2]).failed(4);
    drill(&dta, &format!("--backup {file:?}"), &[1]).ok();
    dta.enter_share(1, &dta.share(1)).ok();
    drill(&dta, "", &[2]).failed(4);
    let printed = drill(&dta, &format!("--backup {file:?}"), &[]).failed(6);
    assert!(printed.contains("an unlock session is open"), "{printed}");
    assert!(printed.contains("finish the unlock first"), "{printed}");
    let reasons: Vec<_> = logged(&dta, "session-closed")
        .iter()
        .map(|entry| entry["reason"].clone())
        .collect();
    assert_eq!(reasons, ["locked", "superseded"]);
    assert!(logged(&dta, "drill").is_empty());
}

#[test]
fn a_backup_from_before_a_reshare_is_no_longer_drilled() {
    let dta = Dta::unlocked("bygone");
    backup(&dta, "before.backup");
    let plan = ReshareDriver::new(&dta, 2, 3);
    plan.run().ok();
    let printed = drill(
        &dta,
        &format!("--backup {:?}", dta.arg("before.backup")),
        &[],
    )
    .failed(6);
    assert!(
        printed.contains("the backup is from epoch 1, but the current epoch is 2"),
        "{printed}"
    );
}

#[test]
fn a_reshare_ends_a_drill_that_waits_for_shares_of_the_set_before() {
    let dta = Dta::unlocked("overtaken");
    backup(&dta, "one.backup");
    let open = format!("--backup {:?} --minutes 30", dta.arg("one.backup"));
    drill(&dta, &open, &[]).ok();
    ReshareDriver::new(&dta, 2, 3).run().ok();
    let closed = logged(&dta, "session-closed");
    assert_eq!(closed.last().unwrap()["reason"], "superseded");
    let printed = drill(
        &dta,
        &format!("--request {:?}", dta.arg("request.txt")),
        &[],
    )
    .failed(4);
    assert!(printed.contains("no drill is open"), "{printed}");
    assert!(logged(&dta, "drill").is_empty(), "it did not fail");
}

/// A D-TA with a recovery quorum of 2 of 3 as well.
struct DtaWithDomainSet {
    dta: Dta,
    chain: ManifestChain,
}

impl DtaWithDomainSet {
    fn found(name: &str) -> Self {
        let dta = Dta::before_the_ceremony(name, 2, 3);
        std::fs::create_dir(dta.path("domain")).unwrap();
        let passphrase = Passphrase::from_file(&dta.path("passphrase")).unwrap();
        let hsm = dta.hsm.config_path().display().to_string();
        let mut plan: Vec<String> = ["ceremony", "plan", "--authority", name, "--m", "2"]
            .map(String::from)
            .into();
        plan.extend([
            "--hsm-config".to_owned(),
            hsm,
            "--domain-m".to_owned(),
            "2".to_owned(),
        ]);
        let mut keys = Vec::new();
        for number in 1..=3 {
            let public = dta.holder_key(number).with_extension("holder.pub");
            plan.extend(["--holder-pub".to_owned(), public.display().to_string()]);
            let name = format!("{name}-domain-{number}").parse().unwrap();
            let secrets = HolderSecrets::generate(&name).unwrap();
            secrets
                .write_with_cheap_kdf(&dta.path("domain"), &passphrase)
                .unwrap();
            let public = public_path(&dta.path("domain"), &name);
            plan.extend(["--domain-pub".to_owned(), public.display().to_string()]);
            let key = key_path(&dta.path("domain"), &name).display().to_string();
            keys.extend(["--holder-key".to_owned(), key]);
            keys.extend(["--passphrase-file".to_owned(), dta.arg("passphrase")]);
        }
        std::fs::write(dta.path("plan.toml"), dta.dta(&plan).ok()).unwrap();
        dta.dta(&[dta.ceremony_arguments(), keys].concat()).ok();
        let manifest = std::fs::read(dta.path("out/manifest.json")).unwrap();
        let signed = SignedManifest::from_json(&manifest).unwrap();
        let chain = ManifestChain::verify(vec![signed]).unwrap();
        Self { dta, chain }
    }

    fn share(&self, set: &quorum::HolderSet, number: u8) -> PathBuf {
        let name = self
            .dta
            .ceremony_file(&format!("{}-1-{number}-1.share", set.set_id()));
        self.dta.path(&name)
    }

    fn unlock(&self) {
        for number in [1, 2] {
            let share = self.share(&self.chain.current().unlock, number);
            self.dta.enter_share(number, &share).ok();
        }
        assert_eq!(self.dta.status()["state"], "unlocked");
        self.dta.wait_for_the_proxy();
    }

    /// Key and share of these recovery holders.
    fn domain(&self, numbers: &[u8]) -> Vec<String> {
        let set = &self.chain.current().domain.as_ref().unwrap().set;
        let of = |number: &u8| {
            let name = format!("{}-domain-{number}", self.dta.name)
                .parse()
                .unwrap();
            let key = key_path(&self.dta.path("domain"), &name);
            at_the_table(&self.dta, &self.share(set, *number), &key)
        };
        numbers.iter().flat_map(of).collect()
    }

    /// The drill of the recovery quorum, on a machine without any HSM.
    fn drill(&self, numbers: &[u8], more: impl IntoArguments) -> CommandOutput {
        let backup = self.dta.path("one.backup");
        let holders = to_line(&self.domain(numbers));
        let more = to_line(more);
        process::run(
            &format!("ceremony drill --domain --backup {backup:?} {holders} {more}"),
            &[],
        )
    }

    fn record(&self, report: &str) -> CommandOutput {
        let report = self.dta.arg(report);
        self.dta
            .operator(&format!("ceremony drill --record {report:?}"))
    }
}

#[test]
fn the_recovery_quorum_opens_every_key_version_without_the_hsm_and_its_report_is_recorded() {
    let mut world = DtaWithDomainSet::found("realm");
    world.dta.start();
    world.unlock();
    let _acme = TestCustomer::register(&[&world.dta], "acme");
    let _shop = TestCustomer::register(&[&world.dta], "shop");
    world.dta.operator("customer rotate acme").ok();
    backup(&world.dta, "one.backup");
    let printed = world.drill(&[1], "").failed(4);
    assert!(printed.contains("1 of the 2 shares needed"), "{printed}");
    let nowhere = world.dta.arg("no-stick/report.json");
    let output = world.drill(&[3, 1], &format!("--out {nowhere:?}"));
    assert!(!format!("{output:?}").contains("is accepted"), "{output:?}");
    assert!(output.failed(1).contains("cannot write"));
    let out = world.dta.arg("report.json");
    // A share from another set is refused with its file name, and the other shares count.
    let unlock = world.share(&world.chain.current().unlock, 1);
    let stray = at_the_table(&world.dta, &unlock, &world.dta.holder_key(1));
    let stray: Vec<_> = stray.iter().map(String::as_str).collect();
    let output = world.drill(&[3, 1], &stray);
    let refused = format!(
        "error: {}, decrypted by realm-holder-1: the key of realm-holder-1 does not belong to any holder of this recovery quorum",
        stray[1]
    );
    assert!(output.stderr.contains(&refused), "{output:?}");
    assert!(output.ok().contains("The drill succeeded"));
    let printed = world.drill(&[3, 1], &format!("--out {out:?}")).ok();
    assert_plain(&printed);
    // The line with the report's path wraps differently depending on the test directory.
    let here = printed.replace(&world.dta.arg(""), "");
    let (opened, report) = here.split_once("Wrote the report to").unwrap();
    let report: Vec<_> = report.split_whitespace().collect();
    let here = format!("{opened}Wrote the report to {}\n", report.join(" "));
    let screens = format!(
        "$ dta ceremony drill --domain --backup one.backup --out report.json --share 3.share --holder-key 3.holder \
         --share 1.share --holder-key 1.holder\n{here}\n"
    );
    for wanted in [
        "The drill succeeded",
        "3 master keys",
        "signed    realm-domain-3, realm-domain-1",
    ] {
        assert!(printed.contains(wanted), "{wanted}: {printed}");
    }
    let text = std::fs::read_to_string(&out).unwrap();
    write_private(
        &world.dta.path("changed.json"),
        &text.replace("\"customer\":\"shop\"", "\"customer\":\"none\""),
    );
    let printed = world.record("changed.json").failed(4);
    assert!(printed.contains("is invalid or repeated"), "{printed}");
    assert_eq!(world.dta.status()["drills"][1]["last"], Value::Null);
    let recorded = world.record("report.json").ok();
    let screens = format!("{screens}$ dta ceremony drill --record report.json\n{recorded}");
    assert_golden("drill-domain.txt", &screens);
    let printed = world.record("report.json").failed(6);
    assert!(printed.contains("is already recorded"), "{printed}");
    let status = world.dta.status();
    assert_eq!(status["drills"][1]["kind"], "domain");
    assert!(status["drills"][1]["last"].as_u64().is_some(), "{status}");
    let entry = &logged(&world.dta, "drill")[0];
    assert_eq!(
        (&entry["kind"], &entry["keys"]),
        (&"domain".into(), &3.into())
    );
    world.dta.authority.as_mut().unwrap().terminate();
    world.dta.start_authority();
    assert_eq!(world.dta.status()["drills"], status["drills"]);
}

#[test]
fn a_domain_drill_shows_a_clock_that_is_ahead_and_refuses_one_before_its_backup() {
    let mut world = DtaWithDomainSet::found("clock");
    world.dta.start();
    world.unlock();
    backup(&world.dta, "one.backup");

    let clock = FakeClock::new(&world.dta.path("offline-clock"), MonotonicMode::Stays);
    let variables = clock.environment();
    let environment: Vec<_> = variables
        .iter()
        .map(|(name, value)| (name.as_str(), value.as_str()))
        .collect();
    let (file, out) = (world.dta.arg("one.backup"), world.dta.arg("report.json"));
    let holders = to_line(&world.domain(&[1, 2]));
    let line = format!("ceremony drill --domain --backup {file:?} {holders} --out {out:?}");

    clock.set(-400 * 86_400);
    let output = process::run(&line, &environment);
    assert!(!output.stdout.contains("is accepted"), "{output:?}");
    let unwrapped = |text: String| Vec::from_iter(text.split_whitespace()).join(" ");
    let refusal = unwrapped(output.failed(4));
    assert_contains(&refusal, "the backup was created later");
    assert_contains(&refusal, "set the clock in UTC");
    assert!(!world.dta.path("report.json").exists());

    clock.set(2 * 3600);
    let printed = process::run(&line, &environment).ok();
    let signed = SignedDrillReport::parse(&std::fs::read(&out).unwrap()).unwrap();
    let first_line = format!("time      {}\n", signed.report.time);
    assert!(printed.starts_with(&first_line), "{printed}");
    let refusal = unwrapped(world.record("report.json").failed(6));
    assert_contains(&refusal, "which is in the future");
    assert_contains(&refusal, "record the report after that time");
}

/// The bytes of a report that no drill has made.
struct ForgedDrillReport(Vec<u8>);

impl Signable for ForgedDrillReport {
    fn lines(&self, _: &operator_protocol::holder::HolderPublicKeys) -> Vec<ReviewLine> {
        vec![ReviewLine::text(format!(
            "a report of {} bytes",
            self.0.len()
        ))]
    }
}

/// The report with `keys` extra keys for made-up customers, signed again by the same signers.
fn with_synthetic_keys(
    world: &DtaWithDomainSet,
    report: &str,
    keys: usize,
    signers: &[u8],
) -> Vec<u8> {
    let text = std::fs::read(world.dta.path(report)).unwrap();
    let mut signed = SignedDrillReport::parse(&text).unwrap();
    signed
        .report
        .keys
        .extend((0..keys).map(|number| DrilledMasterKey {
            customer: format!("synthetic-{number}"),
            key: "k1".to_owned(),
            commitment: Hex([0x5a; 48]),
        }));
    let passphrase = Passphrase::from_file(&world.dta.path("passphrase")).unwrap();
    let longer = ForgedDrillReport(base::json::try_canonical(&signed.report).unwrap());
    for (signature, number) in signed.signatures.iter_mut().zip(signers) {
        let name = format!("{}-domain-{number}", world.dta.name);
        let path = key_path(&world.dta.path("domain"), &name.parse().unwrap());
        let key = HolderSecrets::open(&path, &passphrase).unwrap();
        let agreed = HolderTurn::Scripted(EchoTarget::Nowhere)
            .take(&key, &longer)
            .unwrap();
        signature.signature = agreed
            .signing_key()
            .sign(DRILL_PURPOSE, &agreed.signable().0);
    }
    signed.to_bytes()
}

#[test]
fn a_report_of_many_thousand_keys_is_recorded_although_no_line_holds_it() {
    let mut world = DtaWithDomainSet::found("many");
    world.dta.start();
    world.unlock();
    backup(&world.dta, "one.backup");
    let out = world.dta.arg("report.json");
    world.drill(&[1, 2], &format!("--out {out:?}")).ok();
    let long = with_synthetic_keys(&world, "report.json", 8_000, &[1, 2]);
    // Longer than a line of the operator socket.
    assert!(long.len() > 1024 * 1024, "{}", long.len());
    std::fs::write(world.dta.path("long.json"), &long).unwrap();
    world.record("long.json").ok();
    assert_eq!(logged(&world.dta, "drill")[0]["keys"], 8_000);
    let mut changed = long;
    let at = changed.len() / 2;
    changed[at] ^= 1;
    std::fs::write(world.dta.path("changed.json"), &changed).unwrap();
    world.record("changed.json").failed(4);
}

#[test]
fn a_copy_on_paper_under_a_pin_is_drilled_without_anybody_being_asked() {
    let dta = Dta::unlocked("leaf");
    backup(&dta, "one.backup");
    write_private(&dta.path("pin"), "2468");
    write_private(&dta.path("no-pin"), "1111");
    let passphrase = Passphrase::from_file(&dta.path("passphrase")).unwrap();
    let holder = HolderSecrets::open(&dta.holder_key(1), &passphrase).unwrap();
    let share = sharefile::open(&dta.share(1), &holder).unwrap();
    let pin = SharePin::from_file(&dta.path("pin")).unwrap();
    let sealed = PaperProtection::KeyAndPin(&holder.public().recipient, &pin);
    let page = PaperShare::encrypt_weakly(share.share(), 2, sealed).unwrap();
    let scan = dta.arg("scan");
    let key = dta.holder_key(1).display().to_string();
    std::fs::write(&scan, page.qr_text()).unwrap();

    let with_pin = |pin: &str| {
        let mut words: Vec<String> = ["ceremony", "drill", "--backup"].map(String::from).into();
        for (flag, value) in [
            ("", dta.arg("one.backup")),
            ("--paper", scan.clone()),
            ("--pin-file", dta.arg(pin)),
            ("--holder-key", key.clone()),
            ("--passphrase-file", dta.arg("passphrase")),
            ("--socket", dta.arg("operator.sock")),
        ] {
            words.extend([flag.to_owned(), value]);
        }
        words.retain(|word| !word.is_empty());
        words.push("--non-interactive".to_owned());
        dta.dta(&words)
    };
    let printed = with_pin("no-pin").failed(4);
    assert!(printed.contains("PIN"), "{printed}");
    let printed = with_pin("pin").ok();
    assert!(
        printed.contains("share 1 of leaf-holder-1 is accepted; 1 of 2"),
        "{printed}"
    );
    let printed = drill(&dta, "", &[2]).ok();
    assert!(printed.contains("The drill succeeded"), "{printed}");
}
