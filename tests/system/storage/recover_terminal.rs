//! A recovery at the terminal: what remains when it stops, and the command that continues it.

use std::process::Command;

use crate::common::PASSPHRASE;
use crate::common::customer::Customer;
use crate::common::golden::golden;
use crate::common::process::{Ran, children_of};
use crate::common::pty::{Pty, assert_plain};
use crate::storage::recover::Red;
use crate::terminal::sit_down;

impl Red {
    /// A D-TA that has lost its HSM and disk, with a backup, a customer's customer.toml and a plan.
    pub fn lost(name: &str) -> Self {
        let mut red = Self::founded(name);
        red.dta.start();
        for number in 1..=2 {
            let share = red.dta.path(&red.share("unlock", number));
            red.dta.enter_share(number, &share).ok();
        }
        let acme = Customer::of(&[&red.dta], "acme");
        std::fs::rename(acme.path("customer.toml"), red.dta.path("acme.toml")).unwrap();
        let out = red.dta.arg("one.backup");
        red.dta.operator(&format!("backup --out {out:?}")).ok();
        red.dta.authority.as_mut().unwrap().terminate();
        red.dta.hsm.kill();
        std::fs::rename(red.dta.path("state"), red.dta.path("lost")).unwrap();
        red.write_recovery_plan("one.backup");
        std::fs::copy(red.spare.config_path(), red.dta.path("new-hsm.toml")).unwrap();
        std::fs::copy(red.spare.pin_file(), red.dta.path("pin")).unwrap();
        red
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

    /// Fred and hans bring their domain shares, and the first new holder takes a share. Stops at the second holder's
    /// key prompt.
    fn until_the_second_holder(&self, words: &[String]) -> Pty {
        let mut terminal = self.at_the_terminal("vt100", words);
        self.come_up_to_the_second(&mut terminal);
        terminal
    }

    fn come_up_to_the_second(&self, terminal: &mut Pty) {
        for (holder, index) in [("fred", 1), ("hans", 3)] {
            let share = self.share("domain", index);
            terminal.answer("Share file, or paper (Enter: no more holders): ", &share);
            terminal.answer("Key file: ", &format!("{holder}.holder"));
            terminal.answer("Passphrase for", PASSPHRASE).agree();
            terminal.answer("Press Enter, then leave the keyboard.", "");
        }
        sit_down(terminal, &self.dta, 1);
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
    let said = Command::new("sh").args(["-c", &script]).output().unwrap();
    let said = String::from_utf8(said.stdout).unwrap();
    said.lines().map(str::to_owned).collect()
}

/// The screen output after the last prompt.
fn after_the_last_question(red: &Red, screen: &str) -> String {
    let (_, after) = screen.rsplit_once("PIN: \n").unwrap();
    let after = after.replace(&red.dta.arg(""), "");
    let (before, socket) = after.split_once("/dta-hsm-").unwrap();
    let random = &socket[..socket.find('/').unwrap()];
    format!("{before}/dta-hsm-{socket}").replace(random, "??????")
}

fn flat(screen: &str) -> String {
    screen.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn a_recovery_at_the_terminal_shows_the_golden_screens() {
    let red = Red::lost("red");
    let words = red.recover_words();
    let mut terminal = red.at_the_terminal("xterm", &words);
    red.come_up_to_the_second(&mut terminal);
    sit_down(&mut terminal, &red.dta, 2);
    let Ran { code, stdout, .. } = terminal.end();
    assert_eq!(code, 0, "{stdout}");
    let cleared = "\u{1b}[H\u{1b}[2J\u{1b}[3J";
    let plain = stdout.replace(cleared, "");
    let plain = plain.lines().filter(|line| !line.starts_with("Share file"));
    assert_plain(&plain.collect::<Vec<_>>().join("\n"));
    let screen = stdout
        .replace(cleared, "~~~~ the screen is cleared ~~~~\n")
        .replace(&red.dta.arg(""), "");
    let said = format!("$ dta {}\n{screen}", words.join(" "));
    golden("recover-at-the-terminal.txt", &said);
}

#[test]
fn a_recovery_that_stops_says_what_is_left_and_where_and_a_second_try_by_the_command_it_names_works()
 {
    let mut red = Red::lost("again");
    // Each recovery here takes the token from the one before.
    let mut typed = red.recover_words();
    typed.push("--yes".to_owned());
    let token = format!("on token {:?} (serial ", red.spare.label());

    // After an abort, everything is removed.
    let mut terminal = red.until_the_second_holder(&typed);
    terminal.expect("Key file [").break_off();
    let Ran { code, stdout, .. } = terminal.end();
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
    assert_goes_on(&red, words_to_go_on(&stdout), &typed);

    // The HSM is gone: its keys remain on it, and the tool reports that.
    let mut terminal = red.until_the_second_holder(&typed);
    for process in children_of(terminal.id()) {
        let killed = Command::new("sh")
            .args(["-c", "kill -9 $0", &process.to_string()])
            .status();
        assert!(killed.unwrap().success());
    }
    sit_down(&mut terminal, &red.dta, 2);
    let Ran { code, stdout, .. } = terminal.end();
    assert_eq!(code, 5, "{stdout}");
    let said = flat(&stdout);
    for key in ["left: key dta-seal-", "left: key dta-node-"] {
        assert!(said.contains(key), "{stdout}");
    }
    let wanted = "it opens nothing and blocks nothing, so remove it with the vendor's tool";
    assert!(said.contains(wanted) && said.contains(&token), "{stdout}");
    golden(
        "recover-stopped.txt",
        &after_the_last_question(&red, &stdout),
    );
    assert!(!red.dta.path("state").exists() && !red.dta.path("recovery").exists());
    assert_goes_on(&red, words_to_go_on(&stdout), &typed);

    // After a kill nothing is reported until the next run, which names the obstacle and a way around it.
    let mut terminal = red.until_the_second_holder(&typed);
    terminal.kill();
    let Ran { code, stdout, .. } = red.at_the_terminal("vt100", &typed).end();
    assert_eq!(code, 6, "{stdout}");
    let said = flat(&stdout);
    for wanted in [
        "Files left by a killed ceremony open nothing, and you can remove them by hand",
        "-2-1-1.share already exists",
    ] {
        assert!(said.contains(wanted), "{wanted}: {stdout}");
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
    finish(&red, &words);
    red.start_again("recovery-2");
}

/// Asserts that the command matches the typed one and works. Moves its output aside for the next run.
#[track_caller]
fn assert_goes_on(red: &Red, words: Vec<String>, typed: &[String]) {
    assert_eq!(words, typed);
    finish(red, &words);
    for directory in ["state", "recovery"] {
        std::fs::remove_dir_all(red.dta.path(directory)).unwrap();
    }
}

/// Runs a recovery from start to finish.
#[track_caller]
fn finish(red: &Red, words: &[String]) {
    let mut terminal = red.until_the_second_holder(words);
    sit_down(&mut terminal, &red.dta, 2);
    let Ran { code, stdout, .. } = terminal.end();
    assert_eq!(code, 0, "{stdout}");
    assert!(
        stdout.contains("The D-TA is recovered, and 2 of 2 holders can open it."),
        "{stdout}"
    );
    assert!(red.dta.path("state/state.db").exists());
}
