//! What only a browser shows. In every test with Chromium, `login/page/tests/holder-chromium.js` also watches the
//! focus, the progress, the network, the storage and the worker. The end-to-end test has it examine each of its screens
//! with axe and at 360 px, and these tests have it examine the other screens.

use std::fs;

use ceremony::keys::passphrase::Passphrase;
use ceremony::keys::{HolderSecrets, sharefile};
use serde_json::json;

use super::browser::BrowserPageDriver;
use super::forged_requests::{request_of, with_an_unmarked_set};
use super::mistakes::{PIN, copy_share_with_pin};
use super::{
    YOUR_PASSPHRASE, asking, assert_unlocks, change_passphrase, check_share, file, read_plan,
    with_approvers,
};
use crate::common::PASSPHRASE;
use crate::common::page_driver::{
    AnswerTask, FieldEntry, PageDriver, ScreenContent, task_for, typed,
};
use crate::common::shell_commands::assert_contains;

#[test]
fn a_holder_unlocks_by_keyboard_alone_and_reads_the_deadline_in_her_own_time_zone() {
    let (dta, task) = asking("keyboard");
    let browser =
        &mut BrowserPageDriver::start("chromium", &[("KEYBOARD", "only"), ("EXAMINE", "problem")]);

    // The browser's clock is that of Tokyo.
    let expires = request_of(&task).session.session.expires.unix_seconds();
    let clock = |seconds: u64| format!("{:02}:{:02}", seconds / 3600 % 24, seconds / 60 % 60);
    let until = format!(
        "{} your time ({} UTC)",
        clock(expires + 9 * 3600),
        clock(expires)
    );
    let shown = task.read(browser).unwrap();
    assert_contains(&shown.text, &until);
    assert_contains(&shown.text, "1 keyboard-holder-1 (you)");
    assert_contains(&shown.text, "Give your share? Yes, I agree");

    // She changes her mind once, and then pastes the request and copies the answer.
    assert_contains(
        browser.press("No, cancel").text,
        "Your key is no longer loaded, and it signed nothing.",
    );
    browser
        .submit(&[(task_for("unlock"), FieldEntry::Tick)])
        .unwrap();
    let mut entries = task.files();
    entries[0] = (
        "The request's text",
        typed(&fs::read_to_string(&task.request).unwrap()),
    );
    browser.submit(&entries).unwrap();

    let refusal = browser
        .submit(&[(YOUR_PASSPHRASE, typed("another horse"))])
        .unwrap_err();
    assert_eq!(refusal.label.as_deref(), Some(YOUR_PASSPHRASE));

    // The earlier screen still has her files, and she can take one away.
    browser.back();
    browser.ask::<()>(json!(["remove", "Your share"]));
    assert_contains(browser.submit(&[]).unwrap_err().text, "Choose your share");
    browser.submit(&entries[2..]).unwrap();
    browser
        .submit(&[(YOUR_PASSPHRASE, typed(PASSPHRASE))])
        .unwrap();
    assert_contains(browser.submit(&[]).unwrap().text, &until);

    // Neither a reload nor "Finish" discards the answer without a question.
    assert!(browser.ask::<bool>(json!(["asksBeforeLeaving"])));
    let asked: String = browser.ask(json!(["pressInVain", "Finish"]));
    assert_contains(asked, "You have not saved or copied your answer.");

    let copied: String = browser.ask(json!(["copy", "your answer"]));
    assert!(!browser.ask::<bool>(json!(["asksBeforeLeaving"])));
    assert_eq!(
        copied,
        fs::read_to_string(browser.save("your answer", &dta.path(""))).unwrap()
    );
    assert_unlocks(&dta, &file(&dta, "pasted.txt", copied));
}

#[test]
fn the_screens_that_the_story_does_not_reach_work_too() {
    let (dta, task) = asking("rare");
    let titles = "share|fingerprint|Read|Change|new passphrase";
    let browser = &mut BrowserPageDriver::start("chromium", &[("EXAMINE", titles)]);

    let mut rare = with_an_unmarked_set(&dta, &task);
    rare.share = Some(copy_share_with_pin(&dta, &rare));
    rare.pin = PIN.to_owned();
    assert_contains(
        rare.read(browser).unwrap().text,
        "The fingerprint that you entered matches",
    );

    check_share(browser, &rare.key, rare.share.as_ref().unwrap());
    let shown = browser.submit(&[("The share's PIN", typed(PIN))]).unwrap();
    assert_contains(&shown.text, "this file was saved on ");
    assert_contains(
        shown.text,
        "This is share 1 of 2. It belongs to rare-holder-1",
    );

    // `dta` opens the key that the browser has sealed.
    let new = "nine otters read the évening paper";
    let key = change_passphrase(browser, &task.key, PASSPHRASE, new, &dta.path("stick"));
    let key = HolderSecrets::open(&key, &Passphrase::existing(new.to_owned()).unwrap()).unwrap();
    sharefile::open(&dta.share(1), &key).unwrap();
}

/// The script fails if the page has any element that it does not make itself.
#[test]
fn markup_in_a_name_stays_text_and_the_page_does_not_run_from_a_web_site() {
    const MARKUP: &str = "<img src=x onerror=alert(1)>";
    let (dta, task) = asking("markup");
    let browser =
        &mut BrowserPageDriver::start("chromium", &[("EXAMINE", "problem|cannot continue")]);

    let named = AnswerTask {
        key: file(&dta, MARKUP, "no key"),
        ..task.clone()
    };
    assert_contains(named.read(browser).unwrap_err().text, MARKUP);

    let plan = with_approvers(&fs::read_to_string(dta.path("plan.toml")).unwrap())
        .replace(dta.hsm.label(), MARKUP);
    let shown = read_plan(
        browser,
        &file(&dta, "markup.toml", plan),
        &task.key,
        PASSPHRASE,
    );
    assert_contains(shown.unwrap().text, &format!("token {MARKUP}"));

    let shown: ScreenContent = browser.ask(json!(["openOverHttp"]));
    assert_eq!(shown.title, "The page cannot continue");
    assert_contains(&shown.text, "works only as a file on your own computer");
    assert!(shown.labels.is_empty(), "{shown:?}");
}

#[test]
fn too_little_memory_is_not_reported_as_a_wrong_passphrase() {
    let (dta, task) = asking("small");
    dta.sh("env -u DTA_TEST_CHEAP_KEYS dta holder new real --passphrase-file passphrase")
        .ok();
    let key = dta.path("real.holder");

    // A key at full strength needs 256 MiB. This browser gives the module half of that.
    let small = &mut BrowserPageDriver::start(
        "chromium",
        &[
            ("JS_FLAGS", "--wasm-max-mem-pages=2048"),
            ("EXAMINE", "cannot continue"),
        ],
    );

    small.begin(task_for("unlock"));
    small
        .submit(
            &AnswerTask {
                key,
                ..task.clone()
            }
            .files(),
        )
        .unwrap();
    let shown = small
        .submit(&[(YOUR_PASSPHRASE, typed(PASSPHRASE))])
        .unwrap();
    assert_eq!(shown.title, "The page cannot continue");
    assert_contains(
        &shown.text,
        "too little memory. Your passphrase may well be right",
    );

    assert_eq!(small.press("Start again").title, "What do you want to do?");
    assert_unlocks(&dta, &task.answer(small).unwrap().answer);
}
