//! A typing mistake at a prompt loses nothing, and a signal leaves nothing behind.

use rustix::process::Signal;

use super::unlock::unlock_arguments;
use super::*;

/// The end-of-file key.
const CTRL_D: &[u8] = b"\x04";

#[test]
fn ctrl_d_and_bytes_that_are_no_text_cost_nobody_a_ceremony() {
    let dta = Dta::before_the_ceremony("slip", 1, 1);
    let mut terminal = dta.ceremony("vt100");
    let key = dta.key_name(1);
    let (first, rest) = key.split_at(4);
    terminal.expect("Key file [").press(CTRL_D);
    terminal.press(first.as_bytes()).press(CTRL_D);
    terminal.type_line(rest);
    terminal.expect("Passphrase for").expect_echo_off();
    terminal.press(CTRL_D).press(b"f\xfcnf\r");
    terminal.expect("error: the input is not UTF-8 text");
    terminal.expect("try: set the terminal to UTF-8, or type ASCII");
    // The prompt repeats, and no try is spent.
    terminal.expect("Passphrase for").press(CTRL_D);
    terminal.type_line(PASSPHRASE).agree();
    terminal.expect("on paper?").press(b"\xff\r");
    terminal.expect("not UTF-8").answer("on paper?", "");
    for _ in 0..4 {
        terminal
            .expect("PIN:")
            .expect_echo_off()
            .press(b"12\xfc4\r");
        terminal.expect("not UTF-8");
    }
    terminal.answer("PIN:", PIN);
    terminal.expect("Type it again:").press(b"\xe4\r");
    terminal.expect("not UTF-8").answer("Type it again:", PIN);
    let CommandOutput { code, stdout, .. } = terminal.end();
    assert_eq!(code, 0, "{stdout}");
    assert!(stdout.contains("1 of 1 holders can unlock it"), "{stdout}");
    assert_no_secret(&stdout);
}

#[test]
fn a_signal_at_a_question_takes_back_what_was_begun_and_the_terminal_is_as_before() {
    let dta = Dta::before_the_ceremony("stopped", 2, 2);
    for signal in [Signal::TERM, Signal::INT, Signal::QUIT] {
        let mut terminal = dta.ceremony("vt100");
        terminal.answer("Key file [", &dta.key_name(1));
        terminal.expect("Passphrase for").expect_echo_off();
        terminal.press(b"half a wo").signal(signal);
        terminal.expect("removed: key dta-seal-");
        terminal.expect("error: stopped by a signal");
        terminal.expect("try: run this command again");
        assert!(terminal.has_default_modes(), "{signal:?}");
        let CommandOutput { code, stdout, .. } = terminal.end();
        assert_eq!(code, 1, "{stdout}");
        assert!(!stdout.contains("left: "), "{stdout}");
        dta.assert_nothing_was_founded();
    }
    // A signal between two prompts takes effect at the next one.
    let mut terminal = dta.ceremony("vt100");
    terminal
        .expect("dry run: created two keys")
        .signal(Signal::TERM);
    terminal.expect("error: stopped by a signal");
    assert_eq!(terminal.end().code, 1);
    dta.assert_nothing_was_founded();
    dta.run_ceremony().ok();
}

#[test]
fn a_signal_at_a_question_of_an_unlock_gives_nothing_and_one_after_it_ends_the_display() {
    let mut dta = Dta::initialise("halted", 2, 2);
    dta.start();
    let arguments = unlock_arguments(&dta, 1);
    let arguments: Vec<_> = arguments.iter().map(String::as_str).collect();
    for question in ["Passphrase for", "Give your share? [y/N]"] {
        let mut terminal = dta.on_terminal("vt100", &arguments);
        if question != "Passphrase for" {
            terminal.answer("Passphrase for", PASSPHRASE);
        }
        terminal.expect(question).signal(Signal::TERM);
        terminal.expect("error: stopped by a signal");
        assert!(terminal.has_default_modes());
        assert_eq!(terminal.end().code, 1);
    }
    assert_eq!(dta.status()["accepted"], serde_json::json!([]));
    let mut terminal = dta.on_terminal("vt100", &arguments);
    terminal.answer("Passphrase for", PASSPHRASE);
    terminal.answer("Give your share? [y/N]", "y");
    terminal
        .expect("waiting for: halted-holder-2")
        .signal(Signal::TERM);
    // The signal itself ends the process, as if there had been no prompt.
    assert_eq!(terminal.end().code, -1);
    dta.unlock(&[2]);
}
