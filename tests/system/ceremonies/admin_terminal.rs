//! The admin set at the terminal: the golden screens, and the state after an abort.

use crate::ceremonies::admin::{
    admin, initialised_dta, mode, share_flags, share_of, write_next_plan,
};
use crate::common::arguments::to_line;
use crate::common::golden::assert_golden;
use crate::common::pty::{Pty, assert_plain};
use crate::common::{Dta, PASSPHRASE};

/// The escape sequence that clears the screen and the scrollback.
const CLEARED: &str = "\u{1b}[H\u{1b}[2J\u{1b}[3J";

#[test]
fn a_reset_of_the_user_pin_at_the_terminal_shows_the_golden_screens() {
    let dta = initialised_dta("golden");
    let words = ["reset-pin", "--user-pin-out", "new-pin", "--out", "admin-2"];
    let mut terminal = at_the_terminal(&dta, &words);
    answer_attendance(&mut terminal, &["y", "y", "n"]);
    // A share presented twice counts once, and does not abort the ceremony.
    come_with_shares(
        &mut terminal,
        &dta,
        &["ann", "ann", "bea"],
        ("admin-1", true),
    );
    let printed = shown(&words, terminal);
    let pin = std::fs::read_to_string(dta.path("new-pin")).unwrap();
    assert_eq!(mode(&dta.path("new-pin")), 0o600);
    assert!(!printed.contains(pin.trim()));
    assert_golden("reset-pin.txt", &printed);
}

#[test]
fn a_renewal_for_another_holder_and_its_end_on_an_older_disk_show_the_golden_screens() {
    let dta = initialised_dta("golden");
    write_next_plan(&dta, "next.toml", &["ann", "bea", "zoe"]);
    let disk = ["state.db", "state.db-wal", "state.db-shm"];
    let before = disk.map(|name| std::fs::read(dta.path("state").join(name)).ok());
    let words = ["renew", "--plan", "next.toml", "--out", "admin-2"];
    let mut terminal = at_the_terminal(&dta, &words);
    answer_attendance(&mut terminal, &["y"; 3]);
    come_with_shares(&mut terminal, &dta, &["ann", "bea"], ("admin-1", true));
    terminal.answer("Press Enter, then leave", "");
    terminal.answer("Key file [zoe.holder]:", "");
    terminal.answer("Passphrase for", PASSPHRASE).agree();
    terminal.answer("PIN: ", "");
    assert_golden("renew.txt", &shown(&words, terminal));

    // Restore an older copy of the disk. It does not record which set the HSM follows.
    for (name, bytes) in disk.iter().zip(before) {
        let path = dta.path("state").join(name);
        match bytes {
            Some(bytes) => std::fs::write(path, bytes).unwrap(),
            None => {
                let _ = std::fs::remove_file(path);
            }
        }
    }
    let status = || shown(&["status"], at_the_terminal(&dta, &["status"]));
    let mut printed = status();
    let mut terminal = at_the_terminal(&dta, &["finish"]);
    come_with_shares(&mut terminal, &dta, &["ann", "bea"], ("admin-2", false));
    printed += &shown(&["finish"], terminal);
    printed += &status();
    assert_golden("admin-finish.txt", &printed);
}

#[test]
fn a_so_pin_that_was_put_together_and_no_set_dealt_is_still_in_force_and_to_be_renewed() {
    let dta = initialised_dta("usedup");
    let people = share_flags(&dta, &["ann", "bea"], "admin-1");
    let (serial, number) = settled(&dta);
    assert_eq!(number, 1);
    let state = format!(
        "the SO PIN of admin set 1 was reconstructed, but no new set was created: HSM {serial} is unchanged and still has \
         that SO PIN"
    );
    let remedy = "try: fix the cause. Then, before anything else, run dta ceremony admin renew with M shares of that admin set";

    // For absent holders, the shares are written but nobody opens them.
    write_next_plan(&dta, "strangers.toml", &["xena", "yves", "zoe"]);
    let plan = dta.arg("strangers.toml");
    let out = dta.arg("admin-2");
    let printed = admin(
        &dta,
        "renew",
        &format!("--plan {plan:?} --out {out:?} {}", to_line(&people)),
    )
    .failed(4);
    let printed = Vec::from_iter(printed.split_whitespace()).join(" ");
    let cause =
        "caused by: only 0 holders of the new admin set decrypted their shares; 2 are needed";
    for wanted in [&state, cause, remedy] {
        assert!(printed.contains(wanted), "{wanted}: {printed}");
    }
    assert_eq!(settled(&dta), (serial.clone(), 1));
    assert_eq!(std::fs::read_dir(&out).unwrap().count(), 0);

    let printed = admin(
        &dta,
        "renew",
        &format!("--out {out:?} {}", to_line(&people)),
    )
    .ok();
    assert!(printed.contains("number 2, 2 of 3"), "{printed}");
    assert_eq!(settled(&dta), (serial, 2));
}

#[test]
fn the_so_pin_stays_apart_while_a_holder_who_is_here_has_said_no() {
    let dta = initialised_dta("declined");
    let reset = ["reset-pin", "--user-pin-out", "new-pin", "--out", "admin-2"];
    let mut terminal = at_the_terminal(&dta, &reset);
    // While too few of the new holders are here, nobody is asked for a share.
    answer_attendance(&mut terminal, &["y", "n", "n"]);
    terminal.expect("error: only 1 holder of the new set is here; 2 are needed");
    answer_attendance(&mut terminal, &["y"; 3]);
    terminal.answer("no more holders):", "ann.holder");
    terminal.answer("Passphrase for", PASSPHRASE);
    terminal.expect("Share file: ");
    terminal.answer("[y/N]", "n");
    terminal.answer("Press Enter, then leave", "");
    come_with_shares(&mut terminal, &dta, &["bea", "cleo"], ("admin-1", true));
    terminal.answer("Press Enter, then leave", "");
    terminal.expect("Key file [ann.holder]: ").abort_ceremony();
    let screen = terminal.end();
    assert_eq!(screen.code, 1, "{}", screen.stdout);
    let printed = Vec::from_iter(screen.stdout.split_whitespace()).join(" ");
    for wanted in [
        "ann has not received a new share, so the SO PIN was not reconstructed",
        "answer that ann is not here",
    ] {
        assert!(printed.contains(wanted), "{wanted}: {printed}");
    }
    assert!(!printed.contains("accepts the SO PIN"), "{printed}");
    assert_eq!(std::fs::read_dir(dta.path("admin-2")).unwrap().count(), 0);
    assert!(!dta.path("new-pin").exists(), "no HSM has this user PIN");

    // The others go on without her. Their key files are not called after them, and are offered in turn.
    let share = |holder| share_of(&dta, holder, "admin-1").display().to_string();
    let bea = share("bea");
    let cleo = share("cleo");
    let mut again = [&reset[..], &["--share", &bea, "--share", &cleo]].concat();
    let keys = [("bea.holder", "one.age"), ("cleo.holder", "two.age")];
    for (usual, other) in keys {
        std::fs::rename(dta.path(usual), dta.path(other)).unwrap();
        again.extend(["--holder-key", other]);
    }
    let mut terminal = at_the_terminal(&dta, &again);
    answer_attendance(&mut terminal, &["n", "y", "y"]);
    terminal.answer("Key file [one.age]: ", "");
    terminal
        .answer("Passphrase for one.age", PASSPHRASE)
        .agree();
    terminal.answer("Press Enter, then leave", "");
    terminal.answer("Key file [two.age]: ", "");
    terminal
        .answer("Passphrase for two.age", PASSPHRASE)
        .agree();
    let screen = terminal.end();
    assert_eq!(screen.code, 0, "{}", screen.stdout);
    assert_eq!(settled(&dta).1, 2);
}

/// A D-TA's only HSM, and the number of the admin set that it follows.
#[track_caller]
fn settled(dta: &Dta) -> (String, u64) {
    let status = admin(dta, "status", "--json").ok();
    let status: serde_json::Value = serde_json::from_str(&status).unwrap();
    let hsm = &status["hsms"][0];
    assert_eq!(hsm["settled"], true);
    (
        hsm["hsm"].as_str().unwrap().to_owned(),
        status["number"].as_u64().unwrap(),
    )
}

/// `dta ceremony admin ...` on a terminal.
fn at_the_terminal(dta: &Dta, words: &[&str]) -> Pty {
    let state = dta.arg("state");
    let hsm = dta.hsm.config_path();
    let hsm = hsm.display().to_string();
    let (command, more) = words.split_first().unwrap();
    let machine = ["--state-dir", &state, "--hsm-config", &hsm];
    let arguments = [&["ceremony", "admin", command], &machine[..], more].concat();
    dta.on_terminal("xterm", &arguments)
}

/// The command and its screen output after it succeeds, as plain text without a passphrase.
#[track_caller]
fn shown(words: &[&str], terminal: Pty) -> String {
    let screen = terminal.end();
    assert_eq!(screen.code, 0, "{}", screen.stdout);
    assert!(!screen.stdout.contains(PASSPHRASE), "{}", screen.stdout);
    // What a person types after a prompt can be as long as a file name.
    let plain = screen.stdout.replace(CLEARED, "");
    let printed = plain.lines().filter(|line| !line.starts_with("Share file"));
    assert_plain(&printed.collect::<Vec<_>>().join("\n"));
    let (command, more) = words.split_first().unwrap();
    let command = format!(
        "$ dta ceremony admin {command} --state-dir state --hsm-config hsm.toml {}",
        more.join(" ")
    );
    let screen = screen
        .stdout
        .replace(CLEARED, "~~~~ the screen is cleared ~~~~\n");
    format!("{}\n{screen}\n", command.trim_end())
}

/// The operator answers which holders of the new set are here.
pub fn answer_attendance(terminal: &mut Pty, answers: &[&str]) {
    for answer in answers {
        terminal.answer("[y/N]", answer);
    }
}

/// Holders come to the keyboard in turn, with their shares in `directory`. In a renewal each also takes a new share.
fn come_with_shares(
    terminal: &mut Pty,
    dta: &Dta,
    holders: &[&str],
    (directory, renews): (&str, bool),
) {
    for (at, holder) in holders.iter().enumerate() {
        let share = share_of(dta, holder, directory);
        terminal.answer("no more holders):", &format!("{holder}.holder"));
        terminal.answer("Passphrase for", PASSPHRASE);
        terminal
            .expect("Share file: ")
            .expect(share.file_name().unwrap().to_str().unwrap());
        if holders[..at].contains(holder) {
            continue;
        }
        terminal.agree();
        if renews {
            terminal.answer("PIN: ", "");
        }
        if at + 1 < holders.len() {
            terminal.answer("Press Enter, then leave", "");
        }
    }
}
