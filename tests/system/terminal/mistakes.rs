//! One person's mistake never undoes the work of others.

use super::{PIN, WRONG_PASSPHRASE, assert_no_secret, take_turn};
use crate::common::pty::{CTRL_C, assert_plain};
use crate::common::shell_commands::assert_contains;
use crate::common::{Dta, PASSPHRASE};

#[test]
fn every_holder_errs_five_times_at_every_question_and_nobody_starts_again() {
    let mut dta = Dta::before_the_ceremony("slips", 2, 3);
    let mut terminal = dta.ceremony("vt100");
    terminal.answer("Key file [slips-holder-1", "later");
    for holder in [2, 3, 1] {
        terminal.expect(&format!("It is slips-holder-{holder}'s turn."));
        let key = format!("'holders/*-{holder}.holder'");
        for (question, wrong, right) in [
            ("Key file [", "nowhere", key.as_str()),
            ("Passphrase for", WRONG_PASSPHRASE, PASSPHRASE),
            ("[y/N]", "perhaps", "y"),
            ("[file]:", "stone", ""),
            ("PIN:", "12", PIN),
        ] {
            for _ in 0..5 {
                terminal.answer(question, wrong).expect("error: ");
            }
            terminal.answer(question, right);
        }
        terminal
            .answer("Type it again:", WRONG_PASSPHRASE)
            .answer("PIN:", "");
        if holder != 1 {
            terminal
                .expect("leave the keyboard.")
                .press(CTRL_C)
                .answer("the operator types end:", "");
            terminal.answer("leave the keyboard.", "");
        }
    }
    let screen = terminal.end().ok();
    assert_no_secret(&screen);
    assert_plain(&screen);
    assert_eq!(
        screen.lines().nth_back(10),
        Some("Read out both fingerprints and write them down:"),
        "{screen}"
    );
    dta.sh("dta ceremony verify --plan plan.toml --transcript out/transcript.json --manifest out/manifest.json").ok();
    dta.start();
    dta.unlock(&[1, 2]);
}

#[test]
fn a_holder_without_passphrase_or_printer_steps_back_and_only_the_operator_ends_it() {
    let dta = Dta::before_the_ceremony("back", 2, 2);
    let mut terminal = dta.ceremony("vt100");
    terminal
        .answer("Key file [", &dta.key_name(1))
        .answer("Passphrase for", "");
    terminal
        .answer("Key file [", &dta.key_name(1))
        .answer("Passphrase for", PASSPHRASE)
        .agree();
    terminal
        .answer("[file]:", "paper")
        .answer("PIN:", "")
        .answer("type the words:", "later")
        .answer("leave the keyboard.", "");
    take_turn(&mut terminal, &dta, 2);
    terminal
        .answer("leave the keyboard.", "")
        .expect("Key file [back-holder-1");
    assert_eq!(
        dta.path("out").read_dir().unwrap().count(),
        1,
        "the page is gone, the other's share stays"
    );
    terminal.abort_ceremony();
    assert_contains(terminal.end().stdout, "interrupted at the keyboard");
    dta.assert_nothing_was_founded();
}

#[test]
fn an_so_pin_that_is_typed_blind_is_asked_for_twice() {
    let dta = crate::ceremonies::admin::planned_dta("blind");
    let pin = std::fs::read_to_string(dta.hsm.so_pin_path()).unwrap();
    let mut terminal = dta.ceremony("vt100");
    terminal
        .expect("last step replaces the token's SO PIN")
        .answer("tried once:", WRONG_PASSPHRASE)
        .answer("Type it again:", pin.trim())
        .expect("neither entry was sent to the token");
    terminal
        .answer("tried once:", pin.trim())
        .answer("Type it again:", pin.trim());
    terminal
        .expect("the token accepts the current SO PIN")
        .expect("Key file [")
        .press(CTRL_C);
    assert_no_secret(&terminal.end().stdout);
}
