//! Ceremonies and holders at a real terminal: what is shown, what is not, and what a typing error costs.

mod answer_without_flags;
mod control_keys;
mod holders;
mod json;
mod long_names;
pub mod memory_traces;
mod mistakes;
mod paper;
mod rehearsal;
mod reshare;
mod reshare_domain;
mod reshare_mistakes;
mod turns;
mod unlock;
mod widths;

use std::fs::File;

use self::unlock::unlock_arguments;
use crate::common::arguments::IntoArguments;
use crate::common::golden::assert_golden;
use crate::common::process::{CommandOutput, faketime_library};
use crate::common::pty::{CTRL_C, Pty, PtyOptions, assert_plain};
use crate::common::{Dta, PASSPHRASE};

/// What a holder at the wrong keyboard might type. It must never appear on screen.
const WRONG_PASSPHRASE: &str = "the wrong words of somebody";
pub const PIN: &str = "97531864";
/// The escape sequence that clears the screen and the scrollback.
pub const CLEARED: &str = "\x1b[H\x1b[2J\x1b[3J";

impl Dta {
    /// `dta` on a terminal of this kind, in the D-TA's own directory.
    pub fn on_terminal(&self, term: &str, arguments: impl IntoArguments) -> Pty {
        self.on_terminal_with(term, arguments, &[])
    }

    /// The same, with extra environment variables.
    pub fn on_terminal_with(
        &self,
        term: &str,
        arguments: impl IntoArguments,
        more: &[(&str, &str)],
    ) -> Pty {
        self.begin(term, arguments, (more, None))
    }

    /// The same with standard output in the file `stdout` of its directory, as for a program that reads it.
    fn on_terminal_into_a_file(&self, arguments: impl IntoArguments) -> Pty {
        let file = File::create(self.path("stdout")).unwrap();
        self.begin("vt100", arguments, (&[], Some(file)))
    }

    fn begin(
        &self,
        term: &str,
        arguments: impl IntoArguments,
        (more, stdout): (&[(&str, &str)], Option<File>),
    ) -> Pty {
        let (name, value) = self.hsm.environment();
        let softhsm = (name.to_str().unwrap(), value.to_str().unwrap());
        let place = PtyOptions {
            directory: &self.path("."),
            environment: &[&[softhsm], more].concat(),
            term,
        };
        Pty::start_into(place, arguments, stdout)
    }

    /// `dta ceremony run` with no keys on the command line.
    fn ceremony(&self, term: &str) -> Pty {
        self.ceremony_with(term, &[])
    }

    fn ceremony_with(&self, term: &str, environment: &[(&str, &str)]) -> Pty {
        let hsm = self.hsm.config_path().display().to_string();
        let arguments =
            format!("ceremony run plan.toml --state-dir state --hsm-config {hsm:?} --out out");
        self.on_terminal_with(term, &arguments, environment)
    }

    /// Asserts that an abandoned ceremony left no directories and no keys on the token.
    #[track_caller]
    fn assert_nothing_was_founded(&self) {
        assert!(!self.path("state").exists(), "a state directory is left");
        assert!(!self.path("out").exists(), "an output directory is left");
    }
}

/// One holder's turn without mistakes.
pub fn take_turn(terminal: &mut Pty, dta: &Dta, number: u8) {
    terminal.answer("Key file [", &dta.key_name(number));
    terminal.answer("Passphrase for", PASSPHRASE).agree();
    terminal.answer("a file, or on paper? [file]:", "");
    terminal.answer("PIN:", "");
}

#[track_caller]
fn assert_no_secret(screen: &str) {
    for secret in [PASSPHRASE, WRONG_PASSPHRASE, PIN] {
        assert!(!screen.contains(secret), "{secret:?} is shown:\n{screen}");
    }
}

/// A passphrase that a holder types at a prompt for a file.
const MISPLACED: &str = "plums in the wrong basket";

/// Asserts that only the terminal's echo shows [`MISPLACED`] before `prompt` comes again.
#[track_caller]
fn assert_not_repeated<'t>(terminal: &'t mut Pty, prompt: &str) -> &'t mut Pty {
    terminal.expect(MISPLACED);
    let (_, shown) = terminal.expect_any(&[prompt]).expect("the prompt again");
    assert!(shown.contains("error: there is no such file"), "{shown}");
    assert!(!shown.contains("plums"), "{shown}");
    terminal
}

#[test]
fn a_ceremony_at_a_serial_console_asks_again_and_shows_no_secret() {
    let mut dta = Dta::before_the_ceremony("serial", 2, 2);
    let mut terminal = dta.ceremony("vt100");
    terminal.expect("It is serial-holder-1's turn.");
    // A wrong path, someone else's key, a wrong passphrase, and input typed ahead while the passphrase is checked.
    terminal.answer("Key file [serial-holder-1.holder]:", "nowhere.holder");
    terminal.expect("error: there is no such file");
    terminal.answer("Key file [", &dta.key_name(2));
    terminal.answer("Passphrase for", PASSPHRASE);
    terminal.expect("error: this key belongs to serial-holder-2; it is not the key that the plan");
    terminal.answer("Key file [", &dta.key_name(1));
    terminal.expect("Passphrase for").expect_echo_off();
    terminal.type_line(WRONG_PASSPHRASE).type_line(PASSPHRASE);
    terminal.expect("try: enter it again").agree();
    terminal.answer("a file, or on paper? [file]:", "stone");
    terminal.expect("error: that is neither file nor paper");
    terminal.answer("a file, or on paper? [file]:", "file");
    terminal.expect("4 to 48 digits or a passphrase");
    terminal.expect("PIN:").expect_echo_off();
    terminal.type_line("12").expect("error: ");
    terminal.answer("PIN:", PIN);
    terminal.answer("Type it again:", WRONG_PASSPHRASE);
    terminal.expect("the two PIN entries differ");
    terminal.answer("PIN:", PIN).answer("Type it again:", PIN);
    terminal.expect("serial-holder-1 signed");
    terminal.answer("Press Enter, then leave the keyboard.", "");
    take_turn(&mut terminal, &dta, 2);
    let CommandOutput { code, stdout, .. } = terminal.end();
    assert_eq!(code, 0, "{stdout}");
    assert!(stdout.contains("2 of 2 holders can unlock it"), "{stdout}");
    assert_no_secret(&stdout);
    // No cursor tricks or colours: the screen is scrolled clear between holders.
    assert_plain(&stdout);
    // The screen shows where the share is, and at the end who owns each file.
    let file = dta.share(1).file_name().unwrap().to_owned();
    let file = file.to_string_lossy();
    for shown in [
        format!("it:\n  out/{file}\n  holders/{file}\nTake it with you"),
        format!("  unlock share 1 of serial-holder-1\n    out/{file}\n"),
    ] {
        assert!(stdout.contains(&shown), "{shown:?}: {stdout}");
    }
    let (first, second) = stdout.split_once("leave the keyboard.").unwrap();
    assert!(
        second.trim_start_matches(' ').starts_with(&"\n".repeat(24)),
        "{second:?}"
    );
    assert!(first.contains("[ 1/"), "{first}");

    // The new D-TA opens, and prompts for the PIN without echo until the holder gives up.
    dta.start();
    let share = dta.share(1);
    let before = std::fs::read(&share).unwrap();
    let arguments = unlock_arguments(&dta, 1);
    let arguments: Vec<_> = arguments.iter().map(String::as_str).collect();
    let mut terminal = dta.on_terminal("dumb", &arguments);
    terminal.answer("Passphrase for", PASSPHRASE);
    for _ in 0..3 {
        terminal
            .answer("PIN of this copy:", "0000")
            .expect("wrong PIN");
    }
    terminal.answer("PIN of this copy:", "");
    let CommandOutput { code, stdout, .. } = terminal.end();
    assert_eq!(code, 4, "{stdout}");
    assert_eq!(
        std::fs::read(&share).unwrap(),
        before,
        "the share is unharmed"
    );
    let mut terminal = dta.on_terminal("dumb", &arguments);
    terminal.answer("Passphrase for", PASSPHRASE);
    terminal.answer("PIN of this copy:", PIN);
    terminal.answer("Give your share? [y/N]", "y");
    terminal.expect("share 1 of serial-holder-1 is accepted");
    terminal.press(CTRL_C);
    let screen = terminal.end().stdout;
    assert_no_secret(&screen);
    assert_plain(&screen);
    dta.unlock(&[2]);
}

#[test]
fn between_two_holders_the_screen_and_what_can_be_scrolled_back_to_are_cleared() {
    let dta = Dta::before_the_ceremony("cleared", 2, 2);
    let mut terminal = dta.ceremony("xterm-256color");
    terminal.answer("Key file [", &dta.key_name(1));
    terminal.answer("Passphrase for", PASSPHRASE).agree();
    terminal.answer("a file, or on paper? [file]:", "");
    terminal.answer("PIN:", PIN).answer("Type it again:", PIN);
    terminal.answer("Press Enter, then leave the keyboard.", "");
    terminal.expect(CLEARED);
    terminal.answer("Key file [", &dta.key_name(2));
    terminal.answer("Passphrase for", PASSPHRASE).agree();
    terminal.answer("a file, or on paper? [file]:", "paper");
    terminal.answer("PIN:", "");
    terminal.expect("Enter to type the words:");
    let page = paper::page_in(&dta.path("out"));
    terminal.type_line(
        &page
            .strip_prefix(dta.path("."))
            .unwrap()
            .display()
            .to_string(),
    );
    let CommandOutput { code, stdout, .. } = terminal.end();
    assert_eq!(code, 0, "{stdout}");
    assert_no_secret(&stdout);
    let printed = stdout.replace(CLEARED, "~~~~ the screen is cleared ~~~~\n");
    let printed = printed.replace(&dta.hsm.config_path().display().to_string(), "hsm.toml");
    assert_golden(
        "init-at-the-terminal.txt",
        &format!(
            "$ dta ceremony run plan.toml --state-dir state --hsm-config hsm.toml --out out\n{printed}"
        ),
    );
}

#[test]
fn the_interrupt_key_at_any_question_takes_back_what_was_begun_and_the_terminal_is_as_before() {
    let dta = Dta::before_the_ceremony("broken", 2, 2);
    let questions: [&[(&str, &str)]; 6] = [
        &[("Key file [", "")],
        &[("Key file [", "KEY"), ("Passphrase for", "")],
        &[
            ("Key file [", "KEY"),
            ("Passphrase for", PASSPHRASE),
            ("[y/N]", ""),
        ],
        &[
            ("Key file [", "KEY"),
            ("Passphrase for", PASSPHRASE),
            ("[y/N]", "y"),
            ("on paper?", ""),
        ],
        &[
            ("Key file [", "KEY"),
            ("Passphrase for", PASSPHRASE),
            ("[y/N]", "y"),
            ("on paper?", ""),
            ("PIN:", ""),
        ],
        &[
            ("Key file [", "KEY"),
            ("Passphrase for", PASSPHRASE),
            ("[y/N]", "y"),
            ("on paper?", "paper"),
            ("PIN:", ""),
            ("Enter to type the words:", ""),
        ],
    ];
    for asked in questions {
        let mut terminal = dta.ceremony("vt100");
        assert!(terminal.has_default_modes());
        let (last, before) = asked.split_last().unwrap();
        for (prompt, answer) in before {
            terminal.answer(prompt, &answer.replace("KEY", &dta.key_name(1)));
        }
        terminal.expect(last.0).press(b"half a wo").press(CTRL_C);
        terminal.expect("error: interrupted at the keyboard");
        assert!(terminal.has_default_modes() || last.0.is_empty());
        let CommandOutput { code, stdout, .. } = terminal.end();
        assert_eq!(code, 1, "{stdout}");
        assert!(stdout.contains("try: run this command again"), "{stdout}");
        assert!(!stdout.contains("left: key"), "{stdout}");
        dta.assert_nothing_was_founded();
    }
    dta.run_ceremony().ok();
}

#[test]
fn a_line_that_hangs_up_takes_back_what_was_begun() {
    let dta = Dta::before_the_ceremony("hungup", 2, 2);
    let mut terminal = dta.ceremony("vt100");
    take_turn(&mut terminal, &dta, 1);
    terminal.expect("Press Enter");
    assert!(terminal.hang_up(), "it runs on without a terminal");
    dta.assert_nothing_was_founded();
    let mut terminal = dta.ceremony("vt100");
    terminal.answer("Key file [", &dta.key_name(1));
    terminal.expect("Passphrase for");
    assert!(terminal.hang_up(), "it runs on without a terminal");
    dta.assert_nothing_was_founded();
    dta.run_ceremony().ok();
}

#[test]
fn a_clock_set_back_in_the_middle_of_a_ceremony_is_said_by_whoever_verifies_it() {
    let mut dta = Dta::before_the_ceremony("backward", 2, 2);
    let clock = dta.arg("clock");
    std::fs::write(&clock, "+0").unwrap();
    let environment = [
        ("LD_PRELOAD", &*faketime_library()),
        ("FAKETIME_TIMESTAMP_FILE", &clock),
        ("FAKETIME_NO_CACHE", "1"),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
    ];
    let mut terminal = dta.ceremony_with("vt100", &environment);
    take_turn(&mut terminal, &dta, 1);
    terminal.expect("Press Enter");
    std::fs::write(dta.path("new"), "-3600").unwrap();
    std::fs::rename(dta.path("new"), &clock).unwrap();
    terminal.type_line("");
    take_turn(&mut terminal, &dta, 2);
    let CommandOutput { code, stdout, .. } = terminal.end();
    assert_eq!(code, 0, "{stdout}");
    let verified = dta
        .on_terminal(
            "vt100",
            "ceremony verify --transcript out/transcript.json --manifest out/manifest.json \
             --plan plan.toml",
        )
        .end();
    assert_eq!(verified.code, 0, "{}", verified.stdout);
    assert!(
        verified.stdout.contains("the machine's clock was set back"),
        "{}",
        verified.stdout
    );
    // The steps appear in numerical order, and the new D-TA opens.
    dta.start();
    dta.unlock(&[1, 2]);
}

#[test]
fn a_new_key_is_made_at_the_terminal_with_a_passphrase_that_is_never_shown() {
    let dta = Dta::before_the_ceremony("newkey", 1, 1);
    let mut terminal = dta.on_terminal("dumb", "holder new alice");
    terminal.answer("New passphrase for the key of alice:", "short");
    terminal.expect("error: the passphrase has 5 characters");
    terminal.answer("New passphrase", &format!("{PASSPHRASE}\x1b[D"));
    terminal.expect("error: the input has a control character");
    terminal.answer("New passphrase", PASSPHRASE);
    terminal.answer("Type it again:", WRONG_PASSPHRASE);
    terminal.expect("error: the two entries differ");
    // Both are entered ahead, and the first is pasted.
    terminal.expect("New passphrase").expect_echo_off();
    let pasted = format!("\x1b[200~{PASSPHRASE}\x1b[201~");
    terminal.type_line(&pasted).type_line(PASSPHRASE);
    terminal.expect("signing key");
    let CommandOutput { code, stdout, .. } = terminal.end();
    assert_eq!(code, 0, "{stdout}");
    assert_no_secret(&stdout);
    assert_plain(&stdout);
    assert!(dta.path("alice.holder").exists());

    let mut terminal = dta.on_terminal("dumb", "holder new bob");
    terminal.expect("New passphrase").press(CTRL_C);
    assert_eq!(terminal.end().code, 1);
    assert!(!dta.path("bob.holder").exists() && !dta.path("bob.holder.pub").exists());
}

/// Paths of this test's directory as a holder would have them.
fn shortened(dta: &Dta, printed: &str) -> String {
    let directory = dta.arg("");
    printed
        .replace(&format!("{directory}holders/"), "")
        .replace("new-holders/", "")
        .replace(&directory, "")
}
