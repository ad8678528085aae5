//! A rehearsal at the terminal: the holders practise without their own keys or shares.

use super::paper::lines_of_words;
use super::*;

/// Valid only for this rehearsal, as every holder is told.
const THROW_AWAY: &str = "rehearsal";

/// A holder's turn: types the passphrase shown on the screen, and a PIN.
fn practise(terminal: &mut Pty, medium: &str, pin: &str) {
    terminal.answer("Key file [", "");
    terminal.answer("Passphrase for", THROW_AWAY).agree();
    terminal.answer("a file, or on paper? [file]:", medium);
    terminal.expect("use a throw-away PIN, not your real one");
    terminal.answer("PIN:", pin).answer("Type it again:", pin);
}

/// The drill turn of a holder whose copy has this PIN.
fn open_again(terminal: &mut Pty, pin: &str) {
    terminal.answer("Passphrase for", THROW_AWAY);
    terminal.answer("Share file, or paper [", "");
    terminal.answer("PIN of this copy:", pin);
}

#[test]
fn holders_practise_at_the_terminal_with_throw_away_keys_and_the_drill_asks_for_their_pins() {
    let dta = Dta::before_the_ceremony("practised", 2, 3);
    // The holders' own keys are at home.
    std::fs::rename(dta.path("holders"), dta.path("at-home")).unwrap();
    let temporary = tempfile::tempdir().unwrap();
    let place = temporary.path().display().to_string();
    let words = ["ceremony", "rehearse", "plan.toml"];
    let mut terminal = dta.on_terminal_with("xterm", &words, &[("TMPDIR", &place)]);

    // Out of habit, a holder types their own key file and passphrase. No file is opened, and the passphrase is refused.
    terminal.expect("It is practised-holder-1's turn.");
    terminal.answer("Key file [practised-holder-1.holder]:", &dta.key_name(1));
    terminal.answer("Passphrase for", PASSPHRASE);
    terminal.expect("error: this passphrase does not decrypt the throw-away key");
    terminal.answer("Passphrase for", THROW_AWAY).agree();
    terminal.answer("a file, or on paper? [file]:", "paper");
    terminal.answer("PIN:", PIN).answer("Type it again:", PIN);
    terminal.expect("Print one of these, then read the printout back:\n".trim_end());
    terminal.expect("Enter to type the words:");
    let screen = terminal.screen();
    let page = screen.lines().find(|line| line.ends_with(".paper.txt"));
    let page = std::path::Path::new(page.unwrap().trim());
    for path in [page.to_owned(), page.with_extension("html")] {
        let printed = std::fs::read_to_string(&path).unwrap();
        assert!(printed.contains("REHEARSAL, NOT A SHARE"), "{printed}");
    }
    terminal.type_line("");
    for (number, line) in lines_of_words(page).iter().enumerate() {
        terminal.answer(&format!("line {}", number + 1), line);
    }
    terminal.expect("practised-holder-1 signed");
    for _ in 2..=3 {
        terminal.answer("Press Enter, then leave the keyboard.", "");
        practise(&mut terminal, "", PIN);
    }

    // The drill: one holder has forgotten the PIN, so another steps in, as in a real ceremony.
    terminal.answer("Press Enter, then leave the keyboard.", "");
    terminal.expect("It is practised-holder-3's turn");
    open_again(&mut terminal, "0000");
    terminal.answer("PIN of this copy:", "0000");
    terminal.answer("PIN of this copy:", "0000");
    terminal.expect("wrong PIN").answer("PIN of this copy:", "");
    terminal.expect("another holder would take over");
    for number in [2, 1] {
        terminal.answer("Press Enter, then leave the keyboard.", "");
        terminal.expect(&format!("It is practised-holder-{number}'s turn"));
        open_again(&mut terminal, PIN);
    }
    let CommandOutput { code, stdout, .. } = terminal.end();
    assert_eq!(code, 0, "{stdout}");
    assert!(stdout.contains("REHEARSAL passed"), "{stdout}");
    assert_no_secret(&stdout);

    let screens: Vec<_> = stdout.split(CLEARED).collect();
    assert_eq!(screens.len(), 6, "{stdout}");
    for screen in &screens {
        assert!(screen.contains("REHEARSAL: nothing here is kept"));
        assert_plain(screen);
    }
    assert_eq!(std::fs::read_dir(temporary.path()).unwrap().count(), 0);
    let (_, random) = stdout.split_once("dta-rehearsal-").unwrap();
    let random = &random[..random.find('/').unwrap()];
    let shown = stdout
        .replace(CLEARED, "~~~~ the screen is cleared ~~~~\n")
        .replace(&place, "/tmp")
        .replace(random, "??????");
    let words_of_the_page = |line: &&str| !line.starts_with("line ");
    let shown: Vec<_> = shown.lines().filter(words_of_the_page).collect();
    assert_golden(
        "rehearse-at-the-terminal.txt",
        &format!("$ dta {}\n{}\n", words.join(" "), shown.join("\n")),
    );
}

#[test]
fn a_rehearsal_is_broken_off_at_any_question_and_leaves_nothing() {
    let dta = Dta::before_the_ceremony("unwilling", 1, 2);
    let temporary = tempfile::tempdir().unwrap();
    let place = temporary.path().display().to_string();
    let words = "ceremony rehearse plan.toml";
    let begin = || dta.on_terminal_with("vt100", words, &[("TMPDIR", &place)]);
    for question in [
        "Key file [",
        "Passphrase for",
        "PIN:",
        "Share file, or paper [",
    ] {
        let come_to = |terminal: &mut Pty| {
            if question.starts_with("Share") {
                practise(terminal, "", PIN);
                terminal.answer("Press Enter", "");
                practise(terminal, "", PIN);
                terminal.answer("Press Enter", "");
                terminal.answer("Passphrase for", THROW_AWAY);
            }
            for (prompt, answer) in [
                ("Key file [", ""),
                ("Passphrase for", THROW_AWAY),
                ("[y/N]", "y"),
                ("on paper? [file]:", ""),
            ] {
                if question == prompt || question.starts_with("Share") {
                    break;
                }
                terminal.answer(prompt, answer);
            }
            terminal.expect(question);
        };
        let mut terminal = begin();
        come_to(&mut terminal);
        if question.starts_with("Share") {
            terminal.abort_ceremony();
        } else {
            terminal.press(CTRL_C);
        }
        let CommandOutput { code, stdout, .. } = terminal.end();
        assert_eq!(code, 1, "{stdout}");
        assert!(
            stdout.contains("error: interrupted at the keyboard"),
            "{stdout}"
        );
        assert_eq!(std::fs::read_dir(temporary.path()).unwrap().count(), 0);

        let mut terminal = begin();
        come_to(&mut terminal);
        assert!(terminal.hang_up(), "it runs on without a terminal");
        assert_eq!(std::fs::read_dir(temporary.path()).unwrap().count(), 0);
    }
}
