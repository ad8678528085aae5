//! Holders of the domain or admin set take turns in a recovery, a drill or a use of the SO PIN. A holder who fails is
//! skipped.

use super::*;
use crate::ceremonies::admin;
use crate::ceremonies::admin_terminal::answer_attendance;
use crate::storage::recover::RecoverableDta;

const KEY_PROMPT: &str = "Key file (Enter: no more holders):";

/// One holder's turn: key file and passphrase.
fn come<'t>(terminal: &'t mut Pty, key: &str) -> &'t mut Pty {
    terminal
        .answer(KEY_PROMPT, key)
        .answer("Passphrase for", PASSPHRASE)
}

/// The holder of `key` forgets the passphrase, types it at the wrong prompts, and finds no share.
fn fail(terminal: &mut Pty, key: &str) {
    terminal.expect("Next holder, please.");
    terminal.answer(KEY_PROMPT, key);
    for _ in 0..4 {
        terminal.answer("Passphrase for", WRONG_PASSPHRASE);
    }
    terminal.answer("Passphrase for", "");

    terminal.answer(KEY_PROMPT, MISPLACED);
    assert_not_repeated(terminal, KEY_PROMPT).type_line(key);
    terminal.answer("Passphrase for", PASSPHRASE);
    terminal.answer("Share file, or paper (", MISPLACED);
    assert_not_repeated(terminal, "Share file, or paper (").type_line("none");
}

/// A D-TA with a recovery quorum of fred, gina and hans, sealed, and a backup of it.
fn backed_up(name: &str) -> RecoverableDta {
    let mut fixture = RecoverableDta::initialised(name);
    fixture.dta.start();
    for number in [1, 2] {
        let share = fixture.dta.path(&fixture.share("unlock", number));
        fixture.dta.enter_share(number, &share).ok();
    }
    let backup = fixture.dta.arg("one.backup");
    fixture
        .dta
        .operator(&format!("backup --out {backup:?}"))
        .ok();
    fixture
}

#[test]
fn a_domain_holder_who_fails_ends_neither_a_recovery_nor_a_drill() {
    let fixture = backed_up("passed");
    let dta = &fixture.dta;
    let share = |index| fixture.share("domain", index);
    let drill = "ceremony drill --domain --backup one.backup";
    let mut terminal = dta.on_terminal("vt100", drill);
    // Fred has two copies, so he chooses.
    come(&mut terminal, "fred.holder").answer("Share file, or paper (", &share(1));
    terminal.answer("own copy? [y/N]", "n");
    terminal.expect("try: copy the share").kill();

    // The machine's copies are deleted, and Fred has lost his own.
    dta.sh("rm out/*-domain-*.share *-fred-*.share").ok();
    let mut terminal = dta.on_terminal("vt100", drill);
    fail(&mut terminal, "fred.holder");
    // A holder of another set is refused by name, and nothing else is lost.
    let key = dta.key_name(1);
    come(&mut terminal, "gina.holder").expect("Share file: ");
    terminal.agree();
    terminal.expect("share 2 of gina is accepted");
    terminal.answer("Press Enter, then leave the keyboard.", "");
    terminal.expect("1 of 2 shares accepted");
    terminal
        .answer(KEY_PROMPT, "")
        .answer("the operator types end:", "");
    terminal
        .answer(KEY_PROMPT, &key)
        .answer("Passphrase for", PASSPHRASE);
    terminal.expect("error: the key of passed-holder-1 does not belong to any holder of this");
    come(&mut terminal, "hans.holder").expect("Share file: ");
    terminal.agree();
    let CommandOutput { code, stdout, .. } = terminal.end();
    assert_eq!(code, 0, "{stdout}");
    assert!(stdout.contains("signed    gina, hans"), "{stdout}");
    assert_cleared(&stdout);

    fixture.write_recovery_plan("one.backup");
    let hsm = fixture.spare.config_path().display().to_string();
    let arguments = format!(
        "ceremony recover recover.toml --backup one.backup --without-pins --state-dir recovered \
         --hsm-config {hsm:?} --out recovery"
    );
    let (name, value) = fixture.spare.environment();
    let spare = (name.to_str().unwrap(), value.to_str().unwrap());
    let mut terminal = dta.on_terminal_with("vt100", &arguments, &[spare]);
    fail(&mut terminal, "fred.holder");
    come(&mut terminal, "gina.holder").expect("Share file: ");
    terminal.agree();
    terminal.answer("Press Enter, then leave the keyboard.", "");
    come(&mut terminal, "hans.holder").expect("Share file: ");
    terminal.agree();
    terminal.answer("Press Enter, then leave the keyboard.", "");
    take_turn(&mut terminal, dta, 1);
    terminal.answer("Press Enter", "");
    take_turn(&mut terminal, dta, 2);
    let CommandOutput { code, stdout, .. } = terminal.end();
    assert_eq!(code, 0, "{stdout}");
    assert!(stdout.contains("The D-TA is recovered"), "{stdout}");
    assert_cleared(&stdout);
}

#[test]
fn an_admin_holder_who_fails_does_not_end_a_use_of_the_so_pin() {
    let dta = admin::initialised_dta("blues");
    let hsm = dta.hsm.config_path().display().to_string();
    let arguments =
        format!("ceremony admin renew --state-dir state --hsm-config {hsm:?} --out admin-2");
    dta.sh("rm *-ann-*.share admin-1/*-ann-*.share").ok();
    let mut terminal = dta.on_terminal("vt100", &arguments);
    // Ann is not here for her new share; the others take theirs without a PIN.
    answer_attendance(&mut terminal, &["n", "y", "y"]);
    fail(&mut terminal, "ann.holder");
    come(&mut terminal, "bea.holder");
    terminal.agree().answer("PIN:", "");
    terminal.answer("Press Enter, then leave the keyboard.", "");
    // The copy beside Cleo's key file comes first, and her new share joins it.
    dta.sh("mkdir stick; cp cleo.holder admin-1/*-cleo-*.share stick")
        .ok();
    terminal.answer(KEY_PROMPT, "stick/cleo.holder");
    terminal
        .answer("Passphrase for", PASSPHRASE)
        .expect("Share file: stick/");
    terminal.agree().answer("PIN:", "");
    let CommandOutput { code, stdout, .. } = terminal.end();
    assert_eq!(code, 0, "{stdout}");
    assert_eq!(dta.sh("ls stick/*.share").ok().lines().count(), 2);
    assert_no_secret(&stdout);
}

/// Asserts that the screen is scrolled clear between the first and second holder.
#[track_caller]
fn assert_cleared(screen: &str) {
    assert_no_secret(screen);
    let (_, after) = screen.split_once("leave the keyboard.").unwrap();
    assert!(
        after.trim_start_matches(' ').starts_with(&"\n".repeat(24)),
        "{after:?}"
    );
}
