//! The page opens the files of release 0.5.0, and the page of the last release answers today's authority.

use std::fs;
use std::io::Read;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use super::browser::BrowserPageDriver;
use super::{ask_to_unlock, assert_unlocks, change_passphrase, request, with_file};
use crate::common::page_driver::{AnswerTask, NativePageDriver, PageDriver, agree};
use crate::common::process::{CommandOutput, LAST_RELEASE_DIR, ServerProcess, dta, last_release};
use crate::common::shell_commands::{assert_contains, shell};
use crate::common::{Dta, PASSPHRASE};

const FIXTURE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/compat/d784589.tar.gz");
const FIXTURES_PASSPHRASE: &str = "correct horse battery staple";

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

/// A holder keeps her page and her checkpoint file while the operator upgrades the D-TA.
#[test]
#[ignore = "needs the last release"]
fn the_page_of_the_last_release_answers_an_upgraded_authority() {
    let mut east = Dta::before_the_ceremony("east", 1, 1);
    east.program = last_release();
    east.run_ceremony().ok();
    east.start();

    let page = format!("{LAST_RELEASE_DIR}/dta-holder.html");
    let old_page = &mut BrowserPageDriver::with_page(&page, "chromium", &[]);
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
    // That page could not save the key history.
    assert_contains(reshare.answer(old_page).unwrap_err().text, "newer page");
    let mut answered = reshare.answer(&mut NativePageDriver::default()).unwrap();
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
