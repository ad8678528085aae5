//! Rehearsals of a reshare and a recovery: the real commands on a stand-in D-TA.

use rustix::process::Signal;

use crate::ceremonies::init_ceremony::run_in_dir_with;
use crate::ceremonies::rehearsals::{RehearsalProcess, assert_nothing_is_left};
use crate::common::Dta;
use crate::common::fingerprints::FINGERPRINT_PROMPT;
use crate::common::golden::assert_golden;
use crate::common::process::CommandOutput;
use crate::reshares::reshare_driver::ReshareDriver;
use crate::storage::recover::RecoverableDta;
use crate::terminal::{CLEARED, PIN};

const RESHARE: [&str; 5] = [
    "ceremony",
    "rehearse",
    "reshare.toml",
    "--manifest",
    "out/manifest.json",
];

/// A stopped D-TA, with a plan for new holders that needs two approvals.
fn at_rest(name: &str) -> Dta {
    let mut dta = Dta::initialise(name, 2, 3);
    dta.start();
    let mut reshare = ReshareDriver::new(&dta, 2, 2);
    for approver in ["xena", "yves"] {
        let words = format!("holder new {approver:?} --passphrase-file passphrase");
        run_in_dir_with(&dta, &words, &[]).ok();
        let public = dta.arg(&format!("{approver}.holder.pub"));
        reshare
            .plan_arguments
            .extend(["--approver-pub".to_owned(), public]);
    }
    reshare.write_plan();
    dta.authority.as_mut().unwrap().terminate();
    dta
}

#[test]
fn a_reshare_is_rehearsed_with_its_commands_and_the_d_ta_itself_is_not_touched() {
    let dta = at_rest("standing");
    let temporary = tempfile::tempdir().unwrap();
    let before = dta.audit_entries();
    let output = run_in_dir_with(&dta, &RESHARE, &[("TMPDIR", temporary.path())]);
    assert_golden(
        "rehearse-reshare.txt",
        &format!("$ dta {}\n{}", RESHARE.join(" "), output.ok()),
    );
    assert_nothing_is_left(temporary.path());
    assert_eq!(dta.audit_entries(), before);
    let quiet = run_in_dir_with(&dta, &[&RESHARE[..], &["--json"]].concat(), &[]);
    assert!(
        quiet.stderr.starts_with("note: All 2 shares are needed"),
        "{quiet:?}"
    );
    assert!(!quiet.stderr.contains("throw-away D-TA"), "{quiet:?}");
    assert!(quiet.ok().contains("\"rehearsed\":true"));
}

#[test]
fn a_recovery_is_rehearsed_with_a_backup_and_another_token_of_its_own() {
    let mut fixture = RecoverableDta::initialised("ready");
    fixture.dta.start();
    for number in 1..=2 {
        let share = fixture.dta.path(&fixture.share("unlock", number));
        fixture.dta.enter_share(number, &share).ok();
    }
    let out = fixture.dta.arg("one.backup");
    fixture.dta.operator(&format!("backup --out {out:?}")).ok();
    fixture.write_recovery_plan("one.backup");
    let temporary = tempfile::tempdir().unwrap();
    let words = "ceremony rehearse recover.toml --for recover --manifest out/manifest.json";
    let printed = run_in_dir_with(&fixture.dta, words, &[("TMPDIR", temporary.path())]).ok();
    for step in [
        "$ dta ceremony recover plan.toml",
        "the D-TA is recovered",
        "pinned keys: 1 was given",
        "$ dta unlock \\\n    --share recovery/",
        "\nunlocked\n",
        "REHEARSAL passed",
    ] {
        assert!(printed.contains(step), "{step}: {printed}");
    }
    assert_nothing_is_left(temporary.path());
    assert_eq!(fixture.dta.status()["state"], "unlocked");
}

#[test]
fn a_plan_for_another_moment_is_refused_before_anything_is_rehearsed() {
    let dta = at_rest("elsewhere");
    let printed = run_in_dir_with(&dta, &RESHARE[..3], &[]).failed(2);
    assert!(printed.contains("try: pass --manifest"), "{printed}");
    let other = Dta::initialise("another", 1, 1);
    let manifest = other.arg("out/manifest.json");
    let words = format!("ceremony rehearse reshare.toml --manifest {manifest:?}");
    let printed = run_in_dir_with(&dta, &words, &[]).failed(4);
    assert!(printed.contains("authority differs"), "{printed}");
    let founding = format!("ceremony rehearse plan.toml --manifest {manifest:?}");
    let printed = run_in_dir_with(&dta, &founding, &[]).failed(2);
    assert!(printed.contains("the plan has no `succeeds`"), "{printed}");
}

#[test]
fn a_signal_ends_the_rehearsal_of_a_reshare_and_kills_its_processes_too() {
    let dta = at_rest("broken-off");
    let temporary = tempfile::tempdir().unwrap();
    for (signal, code) in [(Signal::TERM, 1), (Signal::KILL, -1)] {
        let mut rehearsal = RehearsalProcess::begin_with(&dta, &RESHARE, temporary.path());
        rehearsal.wait_for("$ dta ceremony reshare");
        rehearsal.signal(signal);
        assert_eq!(rehearsal.end().code, code);
        if signal == Signal::KILL {
            crate::ceremonies::rehearsals::wait_for_the_processes_of(temporary.path());
            // The next rehearsal removes the leftovers.
            run_in_dir_with(&dta, &RESHARE, &[("TMPDIR", temporary.path())]).ok();
        }
        assert_nothing_is_left(temporary.path());
    }
}

#[test]
fn holders_practise_a_reshare_at_the_terminal_and_the_drill_asks_for_their_pins() {
    let dta = at_rest("practising");
    // The holders' own keys are at home.
    std::fs::rename(dta.path("holders"), dta.path("at-home")).unwrap();
    let temporary = tempfile::tempdir().unwrap();
    let place = temporary.path().display().to_string();
    let mut terminal = dta.on_terminal_with("xterm", &RESHARE, &[("TMPDIR", &place)]);
    terminal.expect("The passphrase of");
    terminal.expect("every key is the word rehearsal");
    for number in [1, 3] {
        terminal.expect("Not answered yet: ");
        terminal.answer("Key file (", &format!("practising-holder-{number}.holder"));
        terminal.answer("Passphrase for", "rehearsal");
        terminal.expect("Share file: ");
        for name in ["practising-new-2", "xena", "yves"] {
            terminal
                .expect(&format!("The fingerprint of {name}"))
                .expect("fingerprint is:");
            let (_, words) = terminal.expect_any(&[FINGERPRINT_PROMPT]).unwrap();
            terminal.type_line(words.trim());
        }
        terminal.agree();
        if number == 1 {
            terminal.answer("PIN:", PIN).answer("Type it again:", PIN);
        }
        terminal.answer("Press Enter, then leave the keyboard.", "");
    }
    terminal.answer("Key file (", "practising-new-2.holder");
    terminal.answer("Passphrase for", "rehearsal");
    terminal.agree().answer("PIN:", "");
    terminal.expect("drill, as after a restart");
    terminal.answer("Passphrase for", "rehearsal").agree();
    terminal.expect("sealed, 1 of 2");
    terminal.answer("Passphrase for", "rehearsal");
    terminal.answer("PIN of this copy:", PIN).agree();
    let CommandOutput { code, stdout, .. } = terminal.end();
    assert_eq!(code, 0, "{stdout}");
    assert!(stdout.contains("REHEARSAL passed"), "{stdout}");
    assert!(stdout.contains(CLEARED), "{stdout}");
    assert!(!stdout.contains(PIN), "{stdout}");
    assert_nothing_is_left(temporary.path());
}
