//! Mistakes at the terminal during a reshare cost neither a secret nor other holders' answers.

use super::paper::{lines_of_words, page_in};
use super::reshare::{arguments, relative_path, take_old_holder_turn};
use super::*;
use crate::ceremonies::remote_unlock::start_with_a_clock;
use crate::common::clock::MonotonicMode;
use crate::reshares::reshare_driver::ReshareDriver;

impl ReshareDriver<'_> {
    /// Opens the reshare for remote holders, and writes `request.txt`.
    #[track_caller]
    fn opened_for_holders_elsewhere(&self) {
        let socket = self.dta.arg("operator.sock");
        let socket = ["--socket", &socket];
        let open = ["reshare.toml", "--open", "--minutes", "60"];
        for mode in [&open[..], &["--request", "--out", "request.txt"]] {
            let arguments = [&["ceremony", "reshare"], mode, &socket].concat();
            let output = self.dta.on_terminal("vt100", &arguments).end();
            assert_eq!(output.code, 0, "{}", output.stdout);
        }
    }
}

/// Runs holder 1 at a remote terminal, up to the confirmation prompt.
fn first_holder_answers_from_afar(dta: &Dta) -> Pty {
    let share = relative_path(dta, &dta.share(1));
    let key = dta.key_name(1);
    let mut remote = vec!["answer", "request.txt", "--purpose", "reshare"];
    remote.extend(["--plan", "reshare.toml", "--share", &share]);
    remote.extend(["--holder-key", &key, "--dir", "far", "--out", "far.txt"]);
    let mut terminal = dta.on_terminal("vt100", &remote);
    terminal
        .answer("Passphrase for", PASSPHRASE)
        .confirm_fingerprints(dta);
    terminal
}

#[test]
fn what_is_typed_ahead_in_a_reshare_is_never_shown() {
    let dta = Dta::unlocked("solo");
    let plan = ReshareDriver::new(&dta, 1, 1);
    plan.write_plan();
    plan.opened_for_holders_elsewhere();
    let mut terminal = first_holder_answers_from_afar(&dta);
    terminal.answer("Continue? [y/N]", "y");
    type_ahead(&mut terminal, "your new share.");
    let CommandOutput { code, stdout, .. } = terminal.end();
    assert_eq!(code, 0, "{stdout}");
    assert_no_secret(&stdout);
    dta.operator("ceremony reshare --abort").ok();

    let mut terminal = dta.on_terminal("vt100", &arguments(&dta));
    take_old_holder_turn(&mut terminal, &dta, 2);
    terminal.answer("Press Enter", "");
    take_old_holder_turn(&mut terminal, &dta, 1);
    type_ahead(&mut terminal, "solo-holder-1 has answered");
    let CommandOutput { code, stdout, .. } = terminal.end();
    assert_eq!(code, 0, "{stdout}");
    assert_no_secret(&stdout);
}

/// Types a PIN, then types ahead while the PIN is processed, which is slow by design.
fn type_ahead(terminal: &mut Pty, written: &str) {
    terminal.answer("PIN:", PIN);
    // Both lines go in one write. A later one might arrive after the program has ended and has turned echo on again.
    terminal.answer("Type it again:", &format!("{PIN}\r{WRONG_PASSPHRASE}"));
    terminal.expect_unechoed(written);
}

#[test]
fn a_share_of_an_earlier_set_is_named_at_entry_and_the_others_stay() {
    let dta = Dta::unlocked("stale");
    let plan = ReshareDriver::new(&dta, 2, 2);
    plan.run().ok();
    plan.write_plan();
    // Given on the command line, it is refused before anything is opened.
    let opened = |dta: &Dta| {
        let entries = dta.audit_entries();
        let opened = entries.iter().filter(|e| e["event"] == "reshare-opened");
        opened.count()
    };
    let again = ReshareDriver {
        old: vec![1],
        directory: "second".to_owned(),
        ..ReshareDriver::with_existing_holders(&dta, 2, 2)
    };
    let before = opened(&dta);
    let printed = dta.dta(&again.arguments()).failed(4);
    let stale = format!(
        "share refused, stale-epoch: {}, decrypted by stale-holder-1: this share is from epoch 1",
        dta.share(1).display()
    );
    assert!(printed.contains(&stale), "{printed}");
    // The same share twice counts once.
    let mut twice = again.arguments();
    for (at, word) in twice.clone().iter().enumerate() {
        if *word == dta.share(1).display().to_string() {
            twice[at] = plan.share(1).display().to_string();
            let once_more = [twice[at - 1].clone(), twice[at].clone()];
            twice.splice(at + 1..=at, once_more);
        }
    }
    let printed = dta.dta(&twice).failed(4);
    assert!(printed.contains("share refused, duplicate: "), "{printed}");
    assert_eq!(opened(&dta), before);

    let mut arguments = arguments(&dta);
    arguments[4] = "second".to_owned();
    let mut terminal = dta.on_terminal("vt100", &arguments);
    let key = |number| relative_path(&dta, &plan.key(number));
    let sits_down = |terminal: &mut Pty, number: u8| {
        terminal.answer("Key file (", &key(number));
        terminal.answer("Passphrase for", PASSPHRASE);
    };
    sits_down(&mut terminal, 2);
    terminal.expect("Share file: new-holders/");
    terminal
        .agree()
        .answer("PIN:", "")
        .answer("Press Enter", "");
    let earlier = relative_path(&dta, &dta.share(1));
    std::fs::rename(plan.share(1), dta.path("renamed.share")).unwrap();
    dta.sh("rm holders/*.share").ok();
    sits_down(&mut terminal, 1);
    terminal.answer("Share file, or paper (", &earlier);
    terminal
        .expect("is from epoch 1, which epoch 2")
        .expect("has replaced");
    terminal.expect("try: use the share from the latest ceremony");
    // Without it she can only take her new share. She comes again when she has found the right one.
    terminal.answer("Share file, or paper (", "none");
    terminal.expect("does not give your").answer("[y/N]", "y");
    terminal.answer("PIN:", "").answer("Press Enter", "");
    terminal.expect("Not answered yet: stale-holder-1.");
    sits_down(&mut terminal, 1);
    terminal.answer("Share file, or paper (", "renamed.share");
    terminal.agree();
    let CommandOutput { code, stdout, .. } = terminal.end();
    assert_eq!(code, 0, "{stdout}");
    assert_no_secret(&stdout);
    assert_plain(&stdout);
    assert_eq!(dta.status()["set"]["epoch"], 3);
}

#[test]
fn a_reshare_at_the_terminal_whose_time_is_over_says_so_and_leaves_no_share_behind() {
    let mut dta = Dta::initialise("late", 2, 3);
    let clock = start_with_a_clock(&mut dta, MonotonicMode::Follows);
    dta.start_proxy();
    dta.unlock(&[1, 2]);
    let plan = ReshareDriver::new(&dta, 2, 2);
    plan.write_plan();
    let environment = clock.environment();
    let pairs = environment.iter();
    let pairs: Vec<_> = pairs.map(|(name, value)| (&**name, &**value)).collect();
    let begin = |minutes: &str| {
        let _ = std::fs::remove_file(dta.path("scan.txt"));
        let mut arguments = arguments(&dta);
        arguments.extend(["--minutes", minutes].map(str::to_owned));
        arguments.extend(["--onto", "late-new-2:1=paper"].map(str::to_owned));
        arguments.extend(["--paper-readback", "late-new-2:1=scan.txt"].map(str::to_owned));
        let arguments: Vec<_> = arguments.iter().map(String::as_str).collect();
        let mut terminal = dta.on_terminal_with("vt100", &arguments, &pairs);
        take_old_holder_turn(&mut terminal, &dta, 1);
        terminal.answer("PIN:", "").answer("Press Enter", "");
        take_old_holder_turn(&mut terminal, &dta, 2);
        terminal.answer("Press Enter", "");
        terminal.answer("Key file (", &relative_path(&dta, &plan.key(2)));
        terminal.answer("Passphrase for", PASSPHRASE);
        terminal.agree().answer("PIN:", "");
        // The page is written after the last question, and its HTML file last.
        let is_written = || {
            let mut files = dta.path("reshare").read_dir().unwrap();
            files.any(|file| {
                file.unwrap()
                    .path()
                    .extension()
                    .is_some_and(|end| end == "html")
            })
        };
        while !is_written() {
            std::thread::sleep(std::time::Duration::from_millis(5));
        }
        terminal
    };
    let refused = |terminal: Pty, why: &[&str]| {
        // The scan arrives too late.
        std::fs::copy(page_in(&dta.path("reshare")), dta.path("coming")).unwrap();
        std::fs::rename(dta.path("coming"), dta.path("scan.txt")).unwrap();
        let CommandOutput { code, stdout, .. } = terminal.end();
        assert_eq!(code, 4, "{stdout}");
        let printed = stdout.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(why.iter().all(|part| printed.contains(part)), "{stdout}");
        assert!(!printed.contains("docs/specification/api.md"), "{stdout}");
        // A share file and a page (text and printable), for a set that never took effect.
        assert_eq!(printed.matches("removed: reshare/").count(), 3, "{stdout}");
        assert_eq!(printed.matches("removed: holders/").count(), 1, "{stdout}");
        assert!(!dta.path("reshare").exists());
        assert_plain(&stdout);
    };
    let terminal = begin("2");
    clock.set(121);
    refused(
        terminal,
        &[
            "the reshare expired at ",
            "; the old shares are still valid",
        ],
    );
    clock.set(0);
    let terminal = begin("1440");
    dta.operator("ceremony reshare --abort").ok();
    refused(
        terminal,
        &["somebody else aborted the reshare; the old shares"],
    );
    assert_eq!(dta.status()["set"]["epoch"], 1);
}

#[test]
fn holders_are_called_to_a_reshare_that_was_opened_for_holders_elsewhere() {
    let dta = Dta::unlocked("joined");
    let plan = ReshareDriver::new(&dta, 2, 3);
    plan.write_plan();
    plan.opened_for_holders_elsewhere();
    // Holder 1 answers remotely, as both an old and a new holder.
    let mut terminal = first_holder_answers_from_afar(&dta);
    terminal.answer("Continue? [y/N]", "y").answer("PIN:", "");
    let output = terminal.end();
    assert_eq!(output.code, 0, "{}", output.stdout);
    let answer = dta.arg("far.txt");
    dta.operator(&format!("ceremony reshare --submit {answer:?}"))
        .ok();

    // The others are at the terminal, though one has not arrived yet.
    let mut terminal = dta.on_terminal("vt100", &arguments(&dta));
    terminal.expect("Not answered yet: joined-holder-2, ");
    terminal.answer("Key file (", &dta.key_name(1));
    terminal.answer("Passphrase for", PASSPHRASE);
    terminal.expect("that holder has").expect("already");
    take_old_holder_turn(&mut terminal, &dta, 2);
    terminal.answer("Press Enter", "");
    terminal.expect("Not answered yet: joined-new-2, joined-new-3.");
    terminal.answer("Key file (", &relative_path(&dta, &plan.key(2)));
    terminal.answer("Passphrase for", PASSPHRASE);
    terminal
        .agree()
        .answer("PIN:", "")
        .answer("Press Enter", "");
    terminal.expect("Not answered yet: joined-new-3.");
    terminal.answer("Key file (", "none");
    let CommandOutput { code, stdout, .. } = terminal.end();
    assert_eq!(code, 0, "{stdout}");
    assert!(stdout.contains("not confirmed by joined-new-3"), "{stdout}");
    // Ctrl-C withdraws nothing, and the tool says so.
    let mut terminal = dta.on_terminal("vt100", &arguments(&dta));
    terminal.expect("Key file (").press(CTRL_C);
    let printed = Vec::from_iter(terminal.end().stdout.split_whitespace()).join(" ");
    let note = "Already signed by joined-holder-1, joined-holder-2, joined-new-2. To withdraw the reshare, run \
                `dta ceremony reshare --abort`.";
    assert!(printed.contains(note), "{printed}");
    let mut terminal = dta.on_terminal("vt100", &arguments(&dta));
    terminal.expect("Not answered yet: joined-new-3.");
    terminal.answer("Key file (", &relative_path(&dta, &plan.key(3)));
    terminal.answer("Passphrase for", PASSPHRASE);
    terminal.agree().answer("PIN:", "");
    let CommandOutput { code, stdout, .. } = terminal.end();
    assert_eq!(code, 0, "{stdout}");
    assert!(
        stdout.contains("From now on 2 of 3 holders unlock it"),
        "{stdout}"
    );
    assert_plain(&stdout);
    assert_eq!(dta.status()["set"]["epoch"], 2);
}

#[test]
fn a_page_of_a_new_share_is_read_back_again_after_a_mistake() {
    let dta = Dta::unlocked("solo");
    let plan = ReshareDriver::new(&dta, 1, 1);
    plan.write_plan();
    let mut arguments = arguments(&dta);
    arguments.extend(["--onto".to_owned(), format!("{}:1=paper", plan.name(1))]);
    let mut terminal = dta.on_terminal("vt100", &arguments);
    take_old_holder_turn(&mut terminal, &dta, 2);
    terminal.answer("Press Enter", "");
    take_old_holder_turn(&mut terminal, &dta, 1);
    terminal.answer("PIN:", "");
    for mistake in ["no-such-scan.txt", "reshare.toml"] {
        terminal.answer("Enter to type the words:", mistake);
        terminal.expect("error: ").expect("try: ");
    }
    terminal.answer("Enter to type the words:", "");
    let lines = lines_of_words(&page_in(&dta.path("reshare")));
    terminal
        .answer("line 1:", &lines[1])
        .expect("error: line 1");
    for (number, line) in lines.iter().enumerate() {
        terminal.answer(&format!("line {}", number + 1), line);
    }
    let CommandOutput { code, stdout, .. } = terminal.end();
    assert_eq!(code, 0, "{stdout}");
    assert!(stdout.contains(".paper.html"), "{stdout}");
    assert_plain(&stdout);
    assert_eq!(dta.status()["set"]["epoch"], 2);
}
