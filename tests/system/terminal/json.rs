//! `--json` at a terminal: the program gets one object, and the person gets everything else, including the usual
//! prompts.

use serde_json::Value;

use super::*;
use crate::ceremonies::{admin, admin_terminal};
use crate::reshares::reshare_two_hsms::started_hsm;

/// What went to standard output, which must be one object on one line.
#[track_caller]
fn the_object(dta: &Dta) -> Value {
    let text = std::fs::read_to_string(dta.path("stdout")).unwrap();
    assert_eq!(text.lines().count(), 1, "{text}");
    serde_json::from_str(&text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

#[test]
fn with_json_a_ceremony_at_the_terminal_prints_one_object_and_shows_its_steps_to_the_holders() {
    let dta = Dta::before_the_ceremony("piped", 2, 2);
    let hsm = dta.hsm.config_path().display().to_string();
    let mut arguments = vec!["ceremony", "run", "plan.toml", "--state-dir", "state"];
    arguments.extend(["--hsm-config", &hsm, "--out", "out", "--json"]);
    let mut terminal = dta.on_terminal_into_a_file(&arguments);
    terminal.expect("[ 1/17] checked the plan for piped");
    terminal.expect("It is piped-holder-1's turn.");
    take_turn(&mut terminal, &dta, 1);
    terminal.answer("Press Enter", "");
    // The terminal's screen is cleared, without touching standard output.
    terminal.expect(&"\r\n".repeat(24));
    take_turn(&mut terminal, &dta, 2);
    let CommandOutput { code, stdout, .. } = terminal.end();
    assert_eq!(code, 0, "{stdout}");
    assert_eq!(the_object(&dta)["n"], 2);
}

#[test]
fn with_json_the_admin_set_is_asked_at_the_terminal_and_one_object_is_printed() {
    let dta = admin::initialised_dta("inky");
    let hsm = dta.hsm.config_path().display().to_string();
    let mut arguments = vec!["ceremony", "admin", "renew", "--state-dir", "state"];
    arguments.extend(["--hsm-config", &hsm, "--out", "admin-2", "--json"]);
    let mut terminal = dta.on_terminal_into_a_file(&arguments);
    admin_terminal::answer_attendance(&mut terminal, &["y", "y", "n"]);
    for holder in ["ann", "bea"] {
        terminal.answer("(Enter: no more holders):", &format!("{holder}.holder"));
        terminal.answer("Passphrase for", PASSPHRASE);
        terminal.expect("Share file: ");
        terminal.agree().answer("PIN:", "");
        if holder == "ann" {
            terminal.answer("Press Enter", "");
        }
    }
    let CommandOutput { code, stdout, .. } = terminal.end();
    assert_eq!(code, 0, "{stdout}");
    assert_eq!(the_object(&dta)["number"], 2);
}

#[test]
fn json_is_no_consent_to_an_unlock_from_anywhere_nor_to_a_drill() {
    let mut dta = Dta::initialise("mum", 1, 1);
    dta.start();
    let socket = dta.arg("operator.sock");
    dta.operator("session open").ok();
    let out = dta.arg("request.txt");
    dta.operator(&format!("session request --out {out:?}")).ok();
    let share = dta.share(1).display().to_string();
    let key = dta.key_name(1);
    let people = ["--share", &share, "--holder-key", &key, "--json"];
    let here = [&["unlock", "--socket", &socket][..], &people].concat();
    let elsewhere = [
        "answer",
        "request.txt",
        "--purpose",
        "unlock",
        "--out",
        "answer.txt",
    ];
    let elsewhere = [&elsewhere[..], &people].concat();
    for words in [&elsewhere, &here] {
        let mut terminal = dta.on_terminal_into_a_file(words);
        terminal.answer("Passphrase for", PASSPHRASE);
        terminal.expect("mum asks for: unlock").expect("<- you");
        terminal.expect("\nThere is no record that this key");
        terminal.answer("Give your share? [y/N]", "");
        let CommandOutput { code, stdout, .. } = terminal.end();
        assert_eq!(code, 4, "{stdout}");
        assert!(stdout.contains("you did not agree"), "{stdout}");
        assert!(!dta.path("answer.txt").exists());
    }
    assert_eq!(dta.status()["accepted"], serde_json::json!([]));
    let mut terminal = dta.on_terminal_into_a_file(&here);
    terminal.answer("Passphrase for", PASSPHRASE);
    terminal.answer("Give your share? [y/N]", "y");
    assert_eq!(terminal.end().code, 0);
    assert_eq!(the_object(&dta)["verdict"], "accepted");

    let backup = dta.arg("one.backup");
    dta.operator(&format!("backup --out {backup:?}")).ok();
    let drill = [
        "ceremony", "drill", "--backup", &backup, "--socket", &socket,
    ];
    let drill = [&drill[..], &people].concat();
    for (answer, code) in [("n", 4), ("y", 0)] {
        let mut terminal = dta.on_terminal_into_a_file(&drill);
        terminal.answer("own copy? [y/N]", "y");
        terminal.answer("Passphrase for", PASSPHRASE);
        terminal.expect("mum asks for: drill");
        terminal.answer("Give your share for a drill? [y/N]", answer);
        let output = terminal.end();
        assert_eq!(output.code, code, "{}", output.stdout);
    }
    assert_eq!(the_object(&dta)["outcome"]["keys"], 0);
}

#[test]
fn with_json_the_holders_who_sign_for_an_hsm_are_called_and_one_object_is_printed() {
    let dta = Dta::unlocked("solo");
    let second = started_hsm();
    let new = second.socket().display().to_string();
    let socket = dta.arg("operator.sock");
    let plan = dta.hsm_plan(&format!("--add --hsm-socket {new:?}"));
    let mut arguments = vec!["hsm", "add", &plan, "--hsm-socket", &new];
    arguments.extend(["--out", "hsm2", "--socket", &socket, "--json"]);
    let mut terminal = dta.on_terminal_into_a_file(&arguments);
    for number in [1, 2] {
        terminal.answer("Key file (", &dta.key_name(number));
        terminal.answer("Passphrase for", PASSPHRASE);
        terminal.expect("add: HSM").answer("Continue? [y/N]", "y");
        if number == 1 {
            terminal.answer("Press Enter", "");
        }
    }
    terminal.expect("solo-holder-2 has answered");
    let CommandOutput { code, stdout, .. } = terminal.end();
    assert_eq!(code, 0, "{stdout}");
    assert_eq!(the_object(&dta)["files"].as_array().unwrap().len(), 3);
    assert_eq!(dta.hsms().len(), 2);
}

#[test]
fn json_drops_no_warning_about_a_plan() {
    let dta = Dta::unlocked("solo");
    let reshare = "sed \"1i succeeds = '$(dta ceremony reshare --hash)'\" plan.toml >next.toml
        dta ceremony reshare next.toml --json";
    let opened = dta.sh(&format!("{reshare} --open"));
    assert!(
        opened.stderr.contains("No approvers are named"),
        "{opened:?}"
    );

    let people = "--share $SHARE1 --share $SHARE2 $KEY1 $KEY2 $KEY3";
    let done = dta.sh(&format!(
        "dta ceremony reshare --abort; {reshare} --out new {people}"
    ));
    assert!(done.stderr.contains("No approvers are named"), "{done:?}");
}
