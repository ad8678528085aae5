//! A recovery at the terminal: what remains when it stops, and the command that continues it.

use std::process::Command;

use crate::common::PASSPHRASE;
use crate::common::customer::TestCustomer;
use crate::common::golden::assert_golden;
use crate::common::process::{CommandOutput, children_of};
use crate::common::pty::{Pty, assert_plain};
use crate::storage::recover::RecoverableDta;
use crate::terminal::take_turn;

impl RecoverableDta {
    /// A D-TA that has lost its HSM and disk, with a backup, a customer's customer.toml and a plan.
    pub fn lost(name: &str) -> Self {
        let mut fixture = Self::initialised(name);
        fixture.dta.start();
        for number in 1..=2 {
            let share = fixture.dta.path(&fixture.share("unlock", number));
            fixture.dta.enter_share(number, &share).ok();
        }
        let acme = TestCustomer::register(&[&fixture.dta], "acme");
        std::fs::rename(acme.path("customer.toml"), fixture.dta.path("acme.toml")).unwrap();
        let out = fixture.dta.arg("one.backup");
        fixture.dta.operator(&format!("backup --out {out:?}")).ok();
        fixture.dta.authority.as_mut().unwrap().terminate();
        fixture.dta.hsm.kill();
        std::fs::rename(fixture.dta.path("state"), fixture.dta.path("lost")).unwrap();
        fixture.write_recovery_plan("one.backup");
        std::fs::copy(
            fixture.spare.config_path(),
            fixture.dta.path("new-hsm.toml"),
        )
        .unwrap();
        std::fs::copy(fixture.spare.pin_file(), fixture.dta.path("pin")).unwrap();
        fixture
    }

    /// The command's arguments without keys, so everyone is prompted.
    fn recover_words(&self) -> Vec<String> {
        let mut words = ["ceremony", "recover", "recover.toml"]
            .map(String::from)
            .to_vec();
        for (flag, value) in [
            ("--backup", "one.backup"),
            ("--state-dir", "state"),
            ("--out", "recovery"),
            ("--hsm-config", "new-hsm.toml"),
            ("--pins", "acme.toml"),
        ] {
            words.extend([flag, value].map(String::from));
        }
        words
    }

    fn at_the_terminal(&self, term: &str, words: &[String]) -> Pty {
        let (name, value) = self.spare.environment();
        let spare = (name.to_str().unwrap(), value.to_str().unwrap());
        // Paths in a golden file must have the same length on every machine.
        let temporary = ("TMPDIR", "/tmp");
        self.dta.on_terminal_with(term, words, &[spare, temporary])
    }

    /// Fred and hans bring their recovery shares, and the first new holder takes a share. Stops at the second holder's
    /// key prompt.
    fn until_the_second_holder(&self, words: &[String]) -> Pty {
        let mut terminal = self.at_the_terminal("vt100", words);
        self.come_up_to_the_second(&mut terminal);
        terminal
    }

    fn come_up_to_the_second(&self, terminal: &mut Pty) {
        for holder in ["fred", "hans"] {
            terminal.answer("no more holders): ", &format!("{holder}.holder"));
            terminal.answer("Passphrase for", PASSPHRASE);
            terminal.expect("Share file: ").agree();
            terminal.answer("Press Enter, then leave the keyboard.", "");
        }
        take_turn(terminal, &self.dta, 1);
        terminal.answer("Press Enter, then leave the keyboard.", "");
        terminal.expect("'s turn.");
    }
}

/// Splits the command shown on a screen into arguments, as a shell would.
#[track_caller]
fn words_to_go_on(screen: &str) -> Vec<String> {
    let lines = screen
        .lines()
        .skip_while(|line| !line.starts_with("  dta "));
    let mut script = String::new();
    for line in lines {
        script.push_str(&format!("{line}\n"));
        if !line.ends_with('\\') {
            break;
        }
    }
    assert!(script.starts_with("  dta "), "{screen}");
    let script = script.replacen("  dta", "printf '%s\\n'", 1);
    let printed = Command::new("sh").args(["-c", &script]).output().unwrap();
    let printed = String::from_utf8(printed.stdout).unwrap();
    printed.lines().map(str::to_owned).collect()
}

/// The screen output after the last prompt.
fn after_the_last_question(fixture: &RecoverableDta, screen: &str) -> String {
    let (_, after) = screen.rsplit_once("PIN: \n").unwrap();
    let after = after.replace(&fixture.dta.arg(""), "");
    let (before, socket) = after.split_once("/dta-hsm-").unwrap();
    let random = &socket[..socket.find('/').unwrap()];
    format!("{before}/dta-hsm-{socket}").replace(random, "??????")
}

fn flat(screen: &str) -> String {
    screen.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn a_recovery_at_the_terminal_shows_the_golden_screens() {
    let fixture = RecoverableDta::lost("red");
    let words = fixture.recover_words();
    let mut terminal = fixture.at_the_terminal("xterm", &words);
    fixture.come_up_to_the_second(&mut terminal);
    take_turn(&mut terminal, &fixture.dta, 2);
    let CommandOutput { code, stdout, .. } = terminal.end();
    assert_eq!(code, 0, "{stdout}");
    let cleared = "\u{1b}[H\u{1b}[2J\u{1b}[3J";
    let plain = stdout.replace(cleared, "");
    let plain = plain.lines().filter(|line| !line.starts_with("Share file"));
    assert_plain(&plain.collect::<Vec<_>>().join("\n"));
    let screen = stdout
        .replace(cleared, "~~~~ the screen is cleared ~~~~\n")
        .replace(&fixture.dta.arg(""), "");
    let printed = format!("$ dta {}\n{screen}", words.join(" "));
    assert_golden("recover-at-the-terminal.txt", &printed);
}

#[test]
fn a_recovery_that_stops_says_what_is_left_and_where_and_a_second_attempt_by_the_command_it_names_works()
 {
    let mut fixture = RecoverableDta::lost("again");
    // Each recovery here takes the token from the one before.
    let mut typed = fixture.recover_words();
    typed.push("--yes".to_owned());
    let token = format!("on token {:?} (serial ", fixture.spare.label());

    // After an abort, everything is removed.
    let mut terminal = fixture.until_the_second_holder(&typed);
    terminal.expect("Key file [").abort_ceremony();
    let CommandOutput { code, stdout, .. } = terminal.end();
    assert_eq!(code, 1, "{stdout}");
    for wanted in [
        "removed: recovery/",
        "removed: state ",
        "removed: recovery ",
        "removed: key dta-seal-",
        "removed: key dta-node-",
        &token,
        "Nothing has changed, and nothing was left behind. Fix the error below, then start again with the same command:",
        "error: interrupted at the keyboard",
    ] {
        assert!(flat(&stdout).contains(wanted), "{wanted}: {stdout}");
    }
    assert!(!stdout.contains("left: "), "{stdout}");
    assert_goes_on(&fixture, words_to_go_on(&stdout), &typed);

    // The HSM is gone: its keys remain on it, and the tool reports that.
    let mut terminal = fixture.until_the_second_holder(&typed);
    for process in children_of(terminal.id()) {
        let killed = Command::new("sh")
            .args(["-c", "kill -9 $0", &process.to_string()])
            .status();
        assert!(killed.unwrap().success());
    }
    take_turn(&mut terminal, &fixture.dta, 2);
    let CommandOutput { code, stdout, .. } = terminal.end();
    assert_eq!(code, 5, "{stdout}");
    let printed = flat(&stdout);
    for key in ["left: key dta-seal-", "left: key dta-node-"] {
        assert!(printed.contains(key), "{stdout}");
    }
    let wanted = "it is unused and harmless, so remove it with the vendor's tool";
    assert!(
        printed.contains(wanted) && printed.contains(&token),
        "{stdout}"
    );
    assert_golden(
        "recover-stopped.txt",
        &after_the_last_question(&fixture, &stdout),
    );
    assert!(!fixture.dta.path("state").exists() && !fixture.dta.path("recovery").exists());
    assert_goes_on(&fixture, words_to_go_on(&stdout), &typed);

    // After a kill nothing is reported until the next run, which names the obstacle and a way around it.
    let mut terminal = fixture.until_the_second_holder(&typed);
    terminal.kill();
    let CommandOutput { code, stdout, .. } = fixture.at_the_terminal("vt100", &typed).end();
    assert_eq!(code, 6, "{stdout}");
    let printed = flat(&stdout);
    for wanted in [
        "Files left by a killed ceremony cannot unlock anything, and you can remove them by hand",
        "-2-1-1.share already exists",
    ] {
        assert!(printed.contains(wanted), "{wanted}: {stdout}");
    }
    let elsewhere: Vec<_> = typed
        .iter()
        .map(|word| match word.as_str() {
            "recovery" => "recovery-2".to_owned(),
            other => other.to_owned(),
        })
        .collect();
    let words = words_to_go_on(&stdout);
    assert_eq!(words, elsewhere);
    finish(&fixture, &words);
    fixture.start_again("recovery-2");
}

/// Asserts that the command matches the typed one and works. Moves its output aside for the next run.
#[track_caller]
fn assert_goes_on(fixture: &RecoverableDta, words: Vec<String>, typed: &[String]) {
    assert_eq!(words, typed);
    finish(fixture, &words);
    for directory in ["state", "recovery"] {
        std::fs::remove_dir_all(fixture.dta.path(directory)).unwrap();
    }
}

/// Runs a recovery from start to finish.
#[track_caller]
fn finish(fixture: &RecoverableDta, words: &[String]) {
    let mut terminal = fixture.until_the_second_holder(words);
    take_turn(&mut terminal, &fixture.dta, 2);
    let CommandOutput { code, stdout, .. } = terminal.end();
    assert_eq!(code, 0, "{stdout}");
    assert!(
        stdout.contains("The D-TA is recovered, and 2 of 2 holders can unlock it."),
        "{stdout}"
    );
    assert!(fixture.dta.path("state/state.db").exists());
}
