//! Files go both ways between the page and release 0.5.0, and the pages of later releases answer today's authority.

use std::fs;
use std::io::Read;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use super::browser::BrowserPageDriver;
use super::{
    ask_to_unlock, assert_unlocks, change_passphrase, file, make_key, read_plan, request,
    with_approvers, with_file,
};
use crate::common::page_driver::{
    AnswerTask, FieldEntry, NativePageDriver, PageDriver, ScreenContent, ScreenRefusal, agree,
};
use crate::common::process::{CommandOutput, ServerProcess, dta};
use crate::common::shell_commands::{assert_contains, shell};
use crate::common::{Dta, PASSPHRASE};

const FIXTURE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/compat/d784589.tar.gz");
const FIXTURES_PASSPHRASE: &str = "correct horse battery staple";
/// What `packaging/scripts/last-release.sh 0.5.0` builds.
const PROGRAM_OF_0_5_0: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/target/release-0.5.0/release/dta"
);

/// The D-TA that 0.5.0 has stored, running without its proxy.
struct EarlierReleaseDta {
    _servers: [ServerProcess; 2],
    folder: tempfile::TempDir,
}

impl EarlierReleaseDta {
    fn start() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let unpack =
            format!("tar -xzf '{FIXTURE}'; echo directories.tokendir = $PWD/tokens >softhsm2.conf");
        CommandOutput::from(shell(folder.path(), &unpack).output().unwrap()).ok();

        let servers =
            [("hsm", "hsm.sock"), ("authority", "operator.sock")].map(|(role, socket)| {
                let mut command = Command::new(dta());
                command
                    .args([role, "--config", &format!("{role}.toml")])
                    .env("SOFTHSM2_CONF", folder.path().join("softhsm2.conf"))
                    .current_dir(&folder);
                let mut server =
                    ServerProcess::start(command, &folder.path().join(format!("{role}.log")));
                server.wait_until("listening", || {
                    UnixStream::connect(folder.path().join(socket)).is_ok()
                });
                server
            });
        Self {
            _servers: servers,
            folder,
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    #[track_caller]
    fn sh(&self, script: &str) -> String {
        let mut command = shell(self.folder.path(), script);
        command.env("DTA_SOCKET", self.path("operator.sock"));
        CommandOutput::from(command.output().unwrap()).ok()
    }

    fn answer_task(&self, name: &str) -> AnswerTask {
        let share = self.path(
            self.sh(&format!("ls out/ceremony/*-unlock-{name}-*.share"))
                .trim(),
        );
        AnswerTask {
            passphrase: FIXTURES_PASSPHRASE.to_owned(),
            checkpoint_file: Some(self.path(&format!("{name}.holder.seen"))),
            ..AnswerTask::new(
                "unlock",
                self.path("request.txt"),
                self.path(&format!("{name}.holder")),
                Some(share),
            )
        }
    }
}

#[test]
fn the_page_opens_what_0_5_0_stored_and_writes_a_key_and_a_checkpoint_file_as_0_5_0_did() {
    let fixture = EarlierReleaseDta::start();
    fixture.sh("dta session open --minutes 60; dta session request --out request.txt");
    let alice = fixture.answer_task("alice");
    let stored = members(alice.checkpoint_file.as_ref().unwrap());

    let in_chromium = alice
        .answer(&mut BrowserPageDriver::start("chromium", &[]))
        .unwrap();
    let page = &mut NativePageDriver::default();
    let natively = fixture.answer_task("carol").answer(page).unwrap();
    for answer in [in_chromium.answer, natively.answer] {
        fixture.sh(&format!("dta session submit {}", answer.display()));
    }
    assert_contains(fixture.sh("dta status --json"), r#""unlocked""#);

    // 0.5.0 calls a history with any further member damaged.
    let mut written = members(&in_chromium.checkpoint_file.unwrap());
    written.retain(|member| !stored.contains(member));
    assert!(written.is_empty(), "{written:?}");

    let resealed = change_passphrase(
        page,
        &alice.key,
        FIXTURES_PASSPHRASE,
        PASSPHRASE,
        &fixture.path("stick"),
    );
    assert!(plaintext(&resealed, PASSPHRASE) == plaintext(&alice.key, FIXTURES_PASSPHRASE));
}

/// The path of each member of a JSON file.
fn members(file: &Path) -> Vec<String> {
    fn below(value: &Value) -> Vec<String> {
        let members = value.as_object().into_iter().flatten();
        let with_its_own = |(name, value): (&String, &Value)| {
            let inner = below(value)
                .into_iter()
                .map(|path| format!("{name}/{path}"));
            Vec::from_iter(inner.chain([name.clone()]))
        };
        members.flat_map(with_its_own).collect()
    }
    below(&serde_json::from_slice(&fs::read(file).unwrap()).unwrap())
}

fn plaintext(key: &Path, passphrase: &str) -> String {
    let armoured = age::armor::ArmoredReader::new(fs::File::open(key).unwrap());
    let identity = age::scrypt::Identity::new(passphrase.into());
    let reader = age::Decryptor::new(armoured)
        .unwrap()
        .decrypt([&identity as _].into_iter());

    let mut text = String::new();
    reader.unwrap().read_to_string(&mut text).unwrap();
    text
}

/// The authority and every command are those of 0.5.0. Olga's files are made by that release, and Anna's by the page.
#[test]
#[ignore = "needs release 0.5.0"]
fn each_file_goes_from_0_5_0_to_the_page_and_back() {
    let mut dta = Dta::before_the_ceremony("east", 1, 1);
    dta.program = PROGRAM_OF_0_5_0.into();
    dta.run_ceremony().ok();
    dta.start();
    dta.unlock(&[1]);
    let old = |script: &str| {
        dta.sh(&format!(
            "dta() {{ '{PROGRAM_OF_0_5_0}' \"$@\"; }}\n{script}"
        ))
        .ok()
    };

    // 0.5.0 reads the page's public file and approval, and the page reads its plan, key and request.
    let browser = &mut BrowserPageDriver::start("chromium", &[]);
    let (anna, _) = make_key(browser, "anna", PASSPHRASE, &dta.path("anna"));
    let plan = old("dta holder new olga --passphrase-file passphrase >&2
        dta ceremony plan --authority east --m 2 --hsm-config $HSM --succeeds out/manifest.json \
          --holder-pub anna/anna.holder.pub --holder-pub olga.holder.pub");
    let plan = file(&dta, "reshare.toml", with_approvers(&plan));
    read_plan(browser, &plan, &anna, PASSPHRASE).unwrap();
    browser.submit(&[]).unwrap();
    let approval = browser.save("your approval", &dta.path("anna"));
    old(&format!(
        "dta ceremony approve reshare.toml --holder-key olga.holder --passphrase-file passphrase --out .
        dta ceremony reshare reshare.toml --open --minutes 60 --approval *.approval --approval {}",
        approval.display()
    ));

    let request = request(&dta, &["ceremony", "reshare", "--request", "--out"]);
    let task = AnswerTask {
        plan: Some(plan),
        ..AnswerTask::new("reshare", request, anna, None)
    };
    let shown = task.read(browser).unwrap().text;
    let (_, next) = shown
        .split_once("The next manifest's fingerprint. ")
        .unwrap();
    let words = Vec::from_iter(next.split(' ').take(24)).join(" ");
    let taken = agree(browser, &dta.path("anna")).unwrap();
    with_file(&dta, &["ceremony", "reshare", "--submit"], &taken.answer);
    old("answer() { dta answer request.txt --purpose reshare --plan reshare.toml \"$@\" | dta ceremony reshare --submit -; }
        answer --share $SHARE1 $KEY1
        answer --holder-key olga.holder --passphrase-file passphrase --dir olga
        dta ceremony reshare --commit --out reshare
        dta lock");

    // Each holder now uses the other tool, with her key, share and history. The set is unmarked.
    let share = dta.path(old("ls olga/*.share").trim());
    let task = AnswerTask {
        checkpoint_file: Some(dta.path("olga.holder.seen")),
        fingerprint: words,
        ..AnswerTask::new(
            "unlock",
            ask_to_unlock(&dta),
            dta.path("olga.holder"),
            Some(share),
        )
    };
    assert_contains(
        task.read(browser).unwrap().text,
        "The fingerprint that you entered matches",
    );
    with_file(
        &dta,
        &["session", "submit"],
        &agree(browser, &dta.path("")).unwrap().answer,
    );

    // A plan writes no history, so Anna gets hers with her first answer.
    let first = AnswerTask {
        key: dta.path("anna/anna.holder"),
        share: taken.new_shares.first().cloned(),
        checkpoint_file: None,
        ..task
    };
    assert!(first.answer(browser).unwrap().checkpoint_file.is_some());

    let printed = old(
        "dta answer request.txt --purpose unlock --share anna/*.share --holder-key anna/anna.holder \
        --passphrase-file passphrase --out anna.txt 2>&1",
    );
    assert_contains(&printed, "asks for: unlock");
    assert!(!printed.contains("note: "), "{printed}");
    assert_unlocks(&dta, &dta.path("anna.txt"));
}

/// Drives the page of an earlier release by today's labels.
struct EarlierPageDriver(BrowserPageDriver);

fn earlier_label(label: &str) -> &str {
    match label {
        "Take part in a reshare, which creates new shares" => {
            "Take part in a reshare, which deals new shares"
        }
        "Your checkpoint file, if you have one" => "Your history, if you have one",
        "your checkpoint file" => "your history",
        unchanged => unchanged,
    }
}

impl PageDriver for EarlierPageDriver {
    fn open(&mut self) {
        self.0.open();
    }

    fn submit(&mut self, entries: &[(&str, FieldEntry)]) -> Result<ScreenContent, ScreenRefusal> {
        let entries = entries
            .iter()
            .map(|(label, entry)| (earlier_label(label), entry.clone()));
        self.0.submit(&Vec::from_iter(entries))
    }

    fn back(&mut self) -> ScreenContent {
        self.0.back()
    }

    fn save(&mut self, what: &str, folder: &Path) -> PathBuf {
        self.0.save(earlier_label(what), folder)
    }
}

#[test]
#[ignore = "needs release 0.6.0"]
fn the_page_of_0_6_0_answers_an_upgraded_authority() {
    answer_across_an_upgrade_from("0.6.0");
}

#[test]
#[ignore = "needs release 0.7.0"]
fn the_page_of_0_7_0_answers_an_upgraded_authority() {
    answer_across_an_upgrade_from("0.7.0");
}

/// A holder keeps her page and her checkpoint file while the operator upgrades the D-TA.
/// `packaging/scripts/last-release.sh` builds the earlier release.
fn answer_across_an_upgrade_from(release: &str) {
    let folder = format!("{}/target/release-{release}", env!("CARGO_MANIFEST_DIR"));
    let mut east = Dta::before_the_ceremony("east", 1, 1);
    east.program = Path::new(&folder).join("release/dta");
    east.run_ceremony().ok();
    east.start();

    let page = format!("{folder}/dta-holder.html");
    let old_page = &mut EarlierPageDriver(BrowserPageDriver::with_page(&page, "chromium", &[]));
    // Each later request replaces this one in the same file.
    let asked = ask_to_unlock(&east);
    let mut unlock = AnswerTask::new("unlock", asked, east.holder_key(1), Some(east.share(1)));
    let answered = unlock.answer(old_page).unwrap();
    assert_unlocks(&east, &answered.answer);
    unlock.checkpoint_file = answered.checkpoint_file;

    east.proxy.as_mut().unwrap().terminate();
    east.authority.as_mut().unwrap().terminate();
    east.program = dta().to_owned();
    east.start();

    ask_to_unlock(&east);
    assert_contains(unlock.read(old_page).unwrap().text, "The program of");
    let answered = agree(old_page, &east.path("holders")).unwrap();
    assert_unlocks(&east, &answered.answer);

    east.sh("dta backup --out east.backup; dta ceremony drill --minutes 60 --backup east.backup")
        .ok();
    let drill = AnswerTask {
        purpose: "drill".to_owned(),
        request: request(&east, &["ceremony", "drill", "--request"]),
        ..unlock.clone()
    };
    let answered = drill.answer(old_page).unwrap();
    let printed = with_file(&east, &["ceremony", "drill", "--submit"], &answered.answer);
    assert_contains(printed, "The drill succeeded");

    let open =
        "dta ceremony plan --authority east --m 1 --hsm-config $HSM --succeeds out/manifest.json \
          --holder-pub holders/*.holder.pub >reshare.toml
        dta ceremony reshare reshare.toml --open --minutes 60";
    east.sh(open).ok();
    let reshare = AnswerTask {
        purpose: "reshare".to_owned(),
        request: request(&east, &["ceremony", "reshare", "--request", "--out"]),
        plan: Some(east.path("reshare.toml")),
        ..unlock.clone()
    };
    let mut answered = reshare.answer(old_page).unwrap();
    with_file(
        &east,
        &["ceremony", "reshare", "--submit"],
        &answered.answer,
    );
    east.sh("dta ceremony reshare --commit --out reshare").ok();

    // Her new share and her history work in the old page, and then in today's.
    unlock.share = answered.new_shares.pop();
    let pages: [&mut dyn PageDriver; 2] = [old_page, &mut NativePageDriver::default()];
    for page in pages {
        east.operator("lock").ok();
        ask_to_unlock(&east);
        assert_unlocks(&east, &unlock.answer(page).unwrap().answer);
    }
    east.audit_verify().ok();
}
