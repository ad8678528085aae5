//! Unlocking at a terminal, locally and remotely: the golden screens, and holders who decline.

use super::*;
use crate::common::arguments::IntoArguments;

/// `dta unlock` for holder `number`, who is asked for everything.
pub(super) fn unlock_arguments(dta: &Dta, number: u8) -> Vec<String> {
    let share = dta.share(number);
    let key = dta.holder_key(number);
    let socket = dta.path("operator.sock");
    format!("unlock --share {share:?} --holder-key {key:?} --socket {socket:?}").into_arguments()
}

#[test]
fn an_unlock_at_the_terminal_shows_the_golden_screens() {
    let mut dta = Dta::initialise("golden", 2, 3);
    dta.start();
    let mut printed = String::new();
    let mut hold = |number: u8, end: &str| {
        let arguments = unlock_arguments(&dta, number);
        let arguments: Vec<_> = arguments.iter().map(String::as_str).collect();
        let mut terminal = dta.on_terminal("vt100", &arguments);
        terminal.answer("Passphrase for", PASSPHRASE);
        terminal.answer("Give your share? [y/N]", "y").expect(end);
        if number == 1 {
            terminal.expect("\n").press(CTRL_C);
        }
        let screen = terminal.end().stdout;
        assert_plain(&screen);
        assert_no_secret(&screen);
        let file = dta.share(number).file_name().unwrap().to_owned();
        printed.push_str(&format!(
            "$ dta unlock --share {} --holder-key {}.holder\n{screen}\n",
            file.to_string_lossy(),
            dta.holder(number)
        ));
    };
    hold(1, "waiting for: golden-holder-2, golden-holder-3");
    hold(3, "unlocked");
    printed.push_str(&format!("$ dta status\n{}", dta.operator("status").ok()));
    assert_golden("unlock.txt", &shortened(&dta, &printed));
}

#[test]
fn an_unlock_by_holders_elsewhere_shows_the_golden_screens() {
    let mut dta = Dta::initialise("golden", 2, 3);
    dta.start();
    let socket = dta.arg("operator.sock");
    let mut printed = String::new();
    let operate = |printed: &mut String, words: &[&str]| {
        let shown = dta
            .on_terminal("vt100", &[words, &["--socket", &socket]].concat())
            .end();
        assert_eq!(shown.code, 0, "{}", shown.stdout);
        assert_plain(&shown.stdout);
        printed.push_str(&format!("$ dta {}\n{}\n", words.join(" "), shown.stdout));
    };
    operate(&mut printed, &["session", "open", "--minutes", "120"]);
    operate(
        &mut printed,
        &["session", "request", "--out", "request.txt"],
    );
    for number in [1, 3] {
        let share = dta.share(number);
        let key = dta.holder_key(number);
        let answer = format!("answer-{number}.txt");
        let arguments = format!(
            "answer request.txt --purpose unlock --out {answer:?} --share {share:?} --holder-key {key:?}"
        );
        let mut terminal = dta.on_terminal("vt100", &arguments);
        terminal.answer("Passphrase for", PASSPHRASE);
        terminal.answer("Give your share? [y/N]", "y");
        let shown = terminal.end();
        assert_eq!(shown.code, 0, "{}", shown.stdout);
        assert_plain(&shown.stdout);
        assert_no_secret(&shown.stdout);
        printed.push_str(&format!(
            "$ dta answer request.txt --purpose unlock --out {answer} --share {} --holder-key {}.holder\n{}\n",
            share.file_name().unwrap().to_string_lossy(),
            dta.holder(number),
            shown.stdout
        ));
    }
    operate(&mut printed, &["session", "submit", "answer-1.txt"]);
    operate(&mut printed, &["session", "show", "--no-wait"]);
    operate(&mut printed, &["session", "submit", "answer-3.txt"]);
    assert_golden("unlock-remote.txt", &shortened(&dta, &printed));
}

#[test]
fn who_says_no_at_the_terminal_gives_nothing() {
    let mut dta = Dta::initialise("nay", 1, 1);
    dta.start();
    dta.operator("session open").ok();
    let out = dta.arg("request.txt");
    dta.operator(&format!("session request --out {out:?}")).ok();
    let share = dta.share(1).display().to_string();
    let key = dta.key_name(1);
    let arguments = format!(
        "answer request.txt --purpose unlock --out answer.txt --share {share:?} --holder-key {key:?}"
    );
    let mut terminal = dta.on_terminal("vt100", &arguments);
    terminal.answer("Passphrase for", PASSPHRASE);
    terminal.answer("Give your share? [y/N]", "");
    let CommandOutput { code, stdout, .. } = terminal.end();
    assert_eq!(code, 4, "{stdout}");
    assert!(
        stdout.contains("error: you did not agree; your key signed nothing, and you gave no share"),
        "{stdout}"
    );
    assert!(!dta.path("answer.txt").exists());

    // With standard output in a file, the holder still sees what the question is about. The second time too.
    for _ in 0..2 {
        let arguments = unlock_arguments(&dta, 1);
        let mut terminal = dta.on_terminal_into_a_file(&arguments);
        terminal.answer("Passphrase for", PASSPHRASE);
        terminal.expect("nay asks for: unlock").agree();
        assert_eq!(terminal.end().code, 0);
        dta.operator("lock").ok();
    }
}

#[test]
fn nobody_types_a_passphrase_for_an_unlock_that_cannot_succeed() {
    let mut dta = Dta::initialise("in-vain", 1, 1);
    dta.start();
    dta.sh("dta session open; dta session request --out request.txt; cp $SHARE1 my.share")
        .ok();
    let refuses = |line: &str, why: &str| {
        let line = line.replace("KEY", &format!("--holder-key {}", dta.key_name(1)));
        let words: Vec<_> = line.split(' ').collect();
        let CommandOutput { code, stdout, .. } = dta.on_terminal("vt100", &words).end();
        assert!(
            code != 0 && stdout.contains(why) && !stdout.contains("Passphrase"),
            "{line}: {stdout}"
        );
    };
    for (flags, why) in [
        ("KEY --share missing.share", "missing.share"),
        ("--share missing.share", "missing.share"),
        ("KEY --share holders", "holders"),
        ("KEY --share proxy.toml", "proxy.toml"),
        ("KEY --paper missing.txt", "missing.txt"),
        ("KEY --share my.share --pin-file missing.pin", "missing.pin"),
    ] {
        refuses(&format!("unlock --socket operator.sock {flags}"), why);
    }
    refuses(
        "answer request.txt --purpose unlock KEY --share missing.share",
        "missing.share",
    );
    for line in [
        "holder duplicate KEY --share missing.share --copy 2",
        "holder passphrase KEY --new-passphrase-file missing.txt",
        "ceremony rehearse plan.toml KEY --holder-key missing.holder",
    ] {
        refuses(line, "missing.");
    }
    refuses(
        "answer request.txt --purpose unlock --out proxy.toml KEY --share my.share",
        "already exists",
    );
    refuses(
        "unlock --socket missing.sock KEY --share my.share",
        "missing.sock",
    );
    dta.unlock(&[1]);
    refuses(
        "unlock --socket operator.sock KEY --share my.share",
        "is already unlocked",
    );
}
