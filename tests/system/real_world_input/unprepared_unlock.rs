//! Unlocking with nothing to look up, and with holders who are late.

use crate::common::shell_commands::assert_contains;
use crate::common::{Dta, PASSPHRASE};

#[test]
fn unlock_without_flags_says_who_asks_and_offers_the_files_at_home() {
    let mut dta = Dta::initialise("night", 2, 2);
    dta.start();
    assert_contains(dta.sh("dta unlock").failed(2), "--holder-key");
    dta.enter_share(1, &dta.share(1)).ok();
    let status = dta.sh("dta status").stdout;
    assert_contains(&status, "holders   night-holder-1, night-holder-2\n");
    assert_contains(&status, "accepted  1 night-holder-1\n");
    dta.sh("mkdir -p .home/keys; mv $SHARE2 holders/*-2.holder .home/keys")
        .ok();
    let home = dta.arg(".home");
    let socket = dta.arg("operator.sock");
    let mut terminal = dta.on_terminal_with(
        "vt100",
        "unlock",
        &[("HOME", &home), ("DTA_SOCKET", &socket)],
    );
    terminal
        .expect("The D-TA night is sealed")
        .expect("Not answered yet: night-holder-2.");
    terminal
        .answer("[1]:", "2")
        .answer("Passphrase for", PASSPHRASE)
        // The message wraps near its end.
        .expect("that holder has")
        .expect("already");
    terminal
        .answer("[1]:", "")
        .answer("Passphrase for", "a slip")
        .answer("Passphrase for", PASSPHRASE);
    terminal
        .expect("Share file: ")
        .expect("keys/night-unlock-night-holder-2-")
        .answer("Give your share?", "Yes");
    assert_contains(terminal.end().ok(), "\nunlocked\n");
}

#[test]
fn a_holder_whose_share_is_damaged_is_asked_for_another_copy() {
    let mut dta = Dta::initialise("solo", 1, 2);
    dta.start();
    dta.sh("cp $SHARE1 spare.share; truncate -s -20 $SHARE1")
        .ok();
    let mut terminal = dta.on_terminal("vt100", "unlock --socket operator.sock");
    terminal
        .answer("[1]:", &dta.key_name(1))
        .answer("Passphrase for", PASSPHRASE);
    terminal.expect("Share file: ").expect("is damaged");
    terminal
        .answer("[1]:", "'out/*-holder-2-*.share'")
        .expect("error:");
    terminal
        .answer("[1]:", "spare.share")
        .answer("Give your share?", "y");
    assert_contains(terminal.end().ok(), "\nunlocked\n");
}

#[test]
fn an_extended_session_keeps_its_shares_and_takes_answers_to_the_earlier_request() {
    let mut dta = Dta::initialise("solo", 3, 3);
    dta.start();
    dta.sh("dta unlock --share $SHARE1 $KEY1; dta session request | dta answer - --purpose unlock --share $SHARE2 $KEY2 >answer").ok();
    let session = |member: &str| dta.status()["session"][member].as_u64().unwrap();
    let end = session("expires");
    dta.sh("dta session extend --minutes 600").ok();
    assert_eq!(session("expires"), end + 36_000);
    assert!(session("left") > 30_000);
    assert_contains(
        dta.sh("dta session extend --minutes 900").failed(6),
        "24 hours",
    );
    assert_contains(
        dta.sh("dta session submit answer; dta unlock --share $SHARE3 $KEY3")
            .ok(),
        "\nunlocked",
    );
    let entries = dta.audit_entries();
    let extended: Vec<_> = entries
        .iter()
        .filter(|entry| entry["event"] == "session-extended")
        .map(|entry| &entry["expires"])
        .collect();
    assert_eq!(extended, [end + 36_000]);
    assert_contains(
        dta.sh("dta session submit answer").failed(4),
        "nothing is left to do",
    );
    assert_contains(
        dta.sh("dta lock; dta session submit answer").failed(4),
        "must all answer again",
    );
}

#[test]
fn a_key_on_a_write_protected_medium_answers_and_remembers_elsewhere() {
    let mut dta = Dta::initialise("solo", 1, 1);
    dta.start();
    // Not even root can create files in /dev/fd.
    let unlock = |more: &str| {
        dta.sh(&format!("dta unlock --share $SHARE1 --holder-key /dev/fd/7 --passphrase-file passphrase {more} 7<holders/*.holder; dta lock")).ok()
    };
    for (flag, file) in [("", ".local/state/dta/7.seen"), ("--seen mine", "mine")] {
        assert_contains(unlock(flag), "There is no record");
        assert!(dta.path(file).is_file() && !unlock(flag).contains("There is no record"));
    }
}
