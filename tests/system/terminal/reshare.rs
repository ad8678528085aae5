//! A reshare at a terminal, with one holder after another at the keyboard.

use std::path::{Path, PathBuf};

use super::*;
use crate::reshares::reshare_driver::ReshareDriver;

/// `dta ceremony reshare` with no keys on the command line.
pub(super) fn arguments(dta: &Dta) -> Vec<String> {
    let socket = dta.arg("operator.sock");
    let fixed = ["ceremony", "reshare", "reshare.toml", "--out", "reshare"];
    let socket = ["--socket", &socket];
    fixed
        .iter()
        .chain(&socket)
        .map(|word| (*word).to_owned())
        .collect()
}

/// A path as somebody in the D-TA's own directory types it.
pub(super) fn relative_path(dta: &Dta, path: &Path) -> String {
    path.display().to_string().replace(&dta.arg(""), "")
}

/// An old holder's turn without mistakes.
pub(super) fn take_old_holder_turn(terminal: &mut Pty, dta: &Dta, number: u8) {
    terminal.answer("Key file (", &dta.key_name(number));
    terminal.answer("Passphrase for", PASSPHRASE);
    terminal.expect("Share file: ");
    terminal.confirm_fingerprints(dta).agree();
}

#[test]
fn a_reshare_at_the_terminal_calls_its_holders_one_after_another() {
    let mut dta = Dta::initialise("golden", 2, 3);
    dta.start();
    dta.unlock(&[1, 2]);
    let reshare = ReshareDriver::new(&dta, 2, 2);
    reshare.write_plan();
    let arguments = arguments(&dta);
    let name = |path: PathBuf| relative_path(&dta, &path);
    let old = |terminal: &mut Pty, number: u8| take_old_holder_turn(terminal, &dta, number);
    // The interrupt key, before and after somebody has signed: the old set stays current.
    let mut terminal = dta.on_terminal("vt100", &arguments);
    terminal.expect("Not answered yet: golden-holder-1, ");
    terminal.expect("Key file (").press(CTRL_C);
    assert_eq!(terminal.end().code, 1);
    let on_paper = ["--onto".to_owned(), "golden-new-2:1=paper".to_owned()];
    let mut terminal = dta.on_terminal("vt100", &[&arguments[..], &on_paper].concat());
    old(&mut terminal, 1);
    terminal.answer("PIN:", "").answer("Press Enter", "");
    old(&mut terminal, 2);
    terminal.answer("Press Enter", "");
    terminal.answer("Key file (", &name(reshare.key(2)));
    terminal.answer("Passphrase for", PASSPHRASE);
    terminal.agree().answer("PIN:", "");
    terminal.expect("Enter to type the words:").abort_ceremony();
    let given_up = terminal.end();
    assert_eq!(given_up.code, 1, "{}", given_up.stdout);
    assert!(
        given_up
            .stdout
            .contains("was aborted; the old shares are still valid"),
        "{}",
        given_up.stdout
    );
    assert!(
        given_up.stdout.contains("removed:\n         reshare/"),
        "{}",
        given_up.stdout
    );
    assert!(!dta.path("reshare").exists(), "shares of no set are left");
    assert_eq!(dta.sh("find holders -name '*.share'").ok(), "");

    let mut terminal = dta.on_terminal("vt100", &arguments);
    terminal.expect("unlock set: 2 of 2 instead of 2 of 3; joining: golden-new-2;");
    old(&mut terminal, 1);
    terminal.expect("New unlock share 1 is for golden-holder-1.");
    terminal.answer("PIN:", "").answer("Press Enter", "");
    terminal.expect("Not answered yet: golden-holder-2, golden-holder-3, golden-new-2.");
    // A holder who has already had a turn, and a wrong share.
    terminal.answer("Key file (", &dta.key_name(1));
    terminal.answer("Passphrase for", PASSPHRASE);
    terminal
        .expect("error: the key of golden-holder-1 was decrypted, but that holder has")
        .expect("already");
    dta.sh("mv $SHARE2 renamed.share").ok();
    terminal.answer("Key file (", &dta.key_name(2));
    terminal.answer("Passphrase for", PASSPHRASE);
    terminal.answer("Share file, or paper (", &name(dta.share(3)));
    terminal.expect("is not encrypted to the key of golden-holder-2");
    terminal.answer("Share file, or paper (", "renamed.share");
    terminal.confirm_fingerprints(&dta);
    // Each holder sees the changes on a cleared screen.
    terminal.expect("unlock set: 2 of 2 instead of 2 of 3; joining: golden-new-2;");
    terminal.answer("Continue? [y/N]", "y");
    terminal.answer("Press Enter", "");
    terminal.expect("Not answered yet: golden-new-2.");
    terminal.answer("Key file (", &name(reshare.key(2)));
    terminal.answer("Passphrase for", PASSPHRASE);
    terminal.agree().answer("PIN:", "");
    let CommandOutput { code, stdout, .. } = terminal.end();
    assert_eq!(code, 0, "{stdout}");
    assert_no_secret(&stdout);
    assert_plain(&stdout);
    let printed = format!("$ dta ceremony reshare reshare.toml --out reshare\n{stdout}");
    assert_golden("reshare-at-the-terminal.txt", &shortened(&dta, &printed));
    dta.operator("lock").ok();
    let printed = dta.enter_share(1, &dta.share(1)).failed(4);
    assert!(printed.contains("stale-epoch"), "{printed}");
}
