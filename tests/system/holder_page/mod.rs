//! The holder's page, `target/dta-holder.html`, against real authorities.
//!
//! Every other module of the system tests checks the page too: `common::replay` gives it each request that `dta` refuses.

mod browser;
mod chromium;
mod earlier_releases;
mod end_to_end;
mod forged_requests;
mod mistakes;
mod reshares;
mod restores;

use std::fs;
use std::path::{Path, PathBuf};

use operator_protocol::plan::HOLDERS_APPROVE_PHRASE;

use crate::common::page_driver::{
    AnswerTask, PageDriver, ScreenContent, ScreenRefusal, picked, typed,
};
use crate::common::{Dta, PASSPHRASE};

const KEY_FILE: &str = "Your key file";
const YOUR_PASSPHRASE: &str = "Your passphrase";

/// A sealed D-TA of 1 of 2, and the errand of its first holder to unlock it.
fn asking(name: &str) -> (Dta, AnswerTask) {
    let mut dta = Dta::initialise(name, 1, 2);
    dta.start();

    let request = ask_to_unlock(&dta);
    let task = AnswerTask::new("unlock", request, dta.holder_key(1), Some(dta.share(1)));
    (dta, task)
}

fn ask_to_unlock(dta: &Dta) -> PathBuf {
    dta.operator("session open --minutes 60").ok();
    request(dta, &["session", "request", "--out"])
}

/// Runs an operator's command whose last argument is the file for a request.
#[track_caller]
fn request(dta: &Dta, command: &[&str]) -> PathBuf {
    let file = dta.path("request.txt");
    let _ = fs::remove_file(&file);
    with_file(dta, command, &file);
    file
}

/// Runs an operator's command whose last argument is `file`.
#[track_caller]
fn with_file(dta: &Dta, command: &[&str], file: &Path) -> String {
    dta.operator(&[command, &[file.to_str().unwrap()]].concat())
        .ok()
}

#[track_caller]
fn assert_unlocks(dta: &Dta, answer: &Path) {
    with_file(dta, &["session", "submit"], answer);
    assert_eq!(dta.status()["state"], "unlocked");
}

/// Writes a file into the D-TA's folder.
fn file(dta: &Dta, name: &str, contents: impl AsRef<[u8]>) -> PathBuf {
    fs::write(dta.path(name), contents).unwrap();
    dta.path(name)
}

/// The plan with its first two holders as approvers.
pub(crate) fn with_approvers(plan: &str) -> String {
    let table: toml::Table = toml::from_str(plan).unwrap();
    let mut plan =
        format!("{plan}\n[approval]\nm = 2\nholders_approve = {HOLDERS_APPROVE_PHRASE:?}\n");

    for holder in &table["unlock"]["holders"].as_array().unwrap()[..2] {
        plan += &format!(
            "[[approval.approvers]]\nname = {}\nsign_key = {}\n",
            holder["name"], holder["sign_key"]
        );
    }
    plan
}

/// Goes as far as the screen on which an approver reads the plan.
fn read_plan(
    page: &mut dyn PageDriver,
    plan: &Path,
    key: &Path,
    passphrase: &str,
) -> Result<ScreenContent, ScreenRefusal> {
    page.begin("Approve a plan");
    page.submit(&[
        ("The plan that you reviewed", picked(plan)),
        (KEY_FILE, picked(key)),
        (YOUR_PASSPHRASE, typed(passphrase)),
    ])
}

fn check_share(page: &mut dyn PageDriver, key: &Path, share: &Path) -> ScreenContent {
    page.begin("Check my share");
    let entries = [
        (KEY_FILE, picked(key)),
        ("Your share", picked(share)),
        (YOUR_PASSPHRASE, typed(PASSPHRASE)),
    ];
    page.submit(&entries).unwrap()
}

/// Makes a key in `folder`. Returns the key file and the public file.
fn make_key(
    page: &mut dyn PageDriver,
    name: &str,
    passphrase: &str,
    folder: &Path,
) -> (PathBuf, PathBuf) {
    page.begin("Generate my key");
    let entries = [
        ("Your name", typed(name)),
        ("Your new passphrase", typed(passphrase)),
        ("The new passphrase again", typed(passphrase)),
    ];
    page.submit(&entries).unwrap();

    let key = save_key(page, passphrase, folder);
    (key, page.save("your public file", folder))
}

/// Saves the key file in `folder`, and shows the page that it opens from there.
fn save_key(page: &mut dyn PageDriver, passphrase: &str, folder: &Path) -> PathBuf {
    fs::create_dir_all(folder).unwrap();
    let key = page.save("your key file", folder);

    let entries = [
        ("The key file that you have saved", picked(&key)),
        ("Your new passphrase, once more", typed(passphrase)),
    ];
    page.submit(&entries).unwrap();
    key
}

/// Saves the key under the `new` passphrase in `folder`.
fn change_passphrase(
    page: &mut dyn PageDriver,
    key: &Path,
    old: &str,
    new: &str,
    folder: &Path,
) -> PathBuf {
    page.begin("Change my passphrase");
    let entries = [
        (KEY_FILE, picked(key)),
        (YOUR_PASSPHRASE, typed(old)),
        ("Your new passphrase", typed(new)),
        ("The new passphrase again", typed(new)),
    ];
    page.submit(&entries).unwrap();
    save_key(page, new, folder)
}
