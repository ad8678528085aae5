//! What a recovery can learn about the lost log: from the backup's checkpoint, a witness's checkpoint, or a copy of the
//! log.

use std::fs;
use std::path::Path;

use audit::{AuditEvent, AuditLog, Checkpoint, LogOptions, VerifierKey};
use ceremony::failure::CeremonyFailure;
use ceremony::recover::RecoveryReport;
use test_ceremony::refusal::assert_refused;

use crate::lost_hsm_fixture::LostHsmFixture;

fn verifier(lost: &LostHsmFixture) -> VerifierKey {
    let text = fs::read_to_string(&lost.report.verifier_key).unwrap();
    text.trim().parse().unwrap()
}

/// Appends this many entries to the log in `directory`, signed by the D-TA's own node. Returns the checkpoint over
/// them.
fn grow(lost: &LostHsmFixture, log: &AuditLog, entries: u64, name: &str) -> String {
    for _ in 0..entries {
        let event = AuditEvent::SessionClosed {
            session: name.to_owned(),
            reason: "expired".to_owned(),
        };
        log.append_blocking(event).unwrap();
    }
    let hsm = lost.machine.hsm.client();
    log.checkpoint(|bytes| hsm.sign(lost.report.node.as_str(), bytes))
        .unwrap();
    log.last_checkpoint().note().to_owned()
}

fn recover(
    lost: &LostHsmFixture,
    name: &str,
    note: Option<&str>,
    copy: Option<&Path>,
) -> Result<RecoveryReport, CeremonyFailure> {
    lost.recover_with(name, &mut lost.prompter(&[0, 1]), |inputs| {
        // Leak the inputs, so that they outlive the order in every test.
        inputs.checkpoint = note.map(|note| &*Box::leak(note.to_owned().into_boxed_str()));
        inputs.log = copy.map(|copy| &*Box::leak(copy.to_owned().into_boxed_path()));
    })
}

/// The transcript's line for the comparison step.
fn compared(recovered: &RecoveryReport) -> String {
    let bytes = fs::read(&recovered.transcript).unwrap();
    let signed = operator_protocol::transcript::SignedTranscript::parse(&bytes).unwrap();
    let mut steps = signed.transcript.steps.into_iter();
    let step = steps.find(|step| step.step == "compare").unwrap();
    step.detail
}

/// A lost D-TA whose log grew after the backup, with a witness's checkpoint and the last one.
fn gone_on() -> (LostHsmFixture, String, String) {
    let lost = LostHsmFixture::new();
    let directory = lost.path("a-state/audit");
    let (log, _) = AuditLog::open(&directory, &verifier(&lost), LogOptions::default()).unwrap();
    let witnessed = grow(&lost, &log, 2, "bank");
    let last = grow(&lost, &log, 3, "bank");
    (lost, witnessed, last)
}

#[test]
fn a_later_checkpoint_counts_but_nothing_shows_that_it_is_of_the_same_log() {
    let (lost, witnessed, _) = gone_on();
    let recovered = recover(&lost, "b", Some(&witnessed), None).unwrap();
    // Two entries from the founding and two after the backup.
    assert_eq!(recovered.lost_log_head.size, 4);
    assert_eq!(
        compared(&recovered),
        "compared with no pins of customers; the last known checkpoint shows 4 entries in the lost log; only a \
         copy of the log could prove that it extends the backup's checkpoint"
    );
}

#[test]
fn a_copy_of_the_log_shows_that_every_checkpoint_is_of_it_and_its_own_may_be_the_last() {
    let (lost, witnessed, last) = gone_on();
    let copy = lost.path("a-state/audit");
    let recovered = recover(&lost, "b", Some(&witnessed), Some(&copy)).unwrap();
    let head = Checkpoint::open(&last, &verifier(&lost)).unwrap().head();
    assert_eq!(recovered.lost_log_head, head);
    assert_eq!(
        compared(&recovered),
        "compared with no pins of customers; a copy of the lost log, which matches every checkpoint; the last \
         known one shows 7 entries"
    );
}

#[test]
fn a_checkpoint_that_the_node_key_signed_over_another_history_is_found_by_a_copy_of_the_log() {
    let lost = LostHsmFixture::new();
    let directory = lost.path("a-state/audit");
    let hsm = lost.machine.hsm.client();
    let sign = |bytes: &[u8]| hsm.sign(lost.report.node.as_str(), bytes);
    let forked = AuditLog::create(
        &lost.path("fork"),
        &verifier(&lost),
        LogOptions::default(),
        sign,
    )
    .unwrap();
    let made_up = grow(&lost, &forked, 3, "nobody");
    let failure = recover(&lost, "b", Some(&made_up), Some(&directory)).unwrap_err();
    let message = format!(
        "{failure}: {}",
        std::error::Error::source(&failure.error).unwrap()
    );
    assert!(
        message.ends_with(
            "is damaged or does not match the known checkpoints: the log ends after 2 entries, but the checkpoint that you passed covers 3: entry 2 is the first one missing"
        ),
        "{message}"
    );
    crate::recover::assert_rolled_back(&lost, &failure);

    let (log, _) = AuditLog::open(&directory, &verifier(&lost), LogOptions::default()).unwrap();
    grow(&lost, &log, 4, "bank");
    drop(log);
    let failure = recover(&lost, "b", Some(&made_up), Some(&directory)).unwrap_err();
    let why = std::error::Error::source(&failure.error)
        .unwrap()
        .to_string();
    assert!(
        why.starts_with("entries 0 to 2 are well formed but do not match"),
        "{why}"
    );
    crate::recover::assert_rolled_back(&lost, &failure);
}

#[test]
fn a_checkpoint_or_a_copy_of_another_history_than_the_backups_is_refused() {
    let lost = LostHsmFixture::new();
    let hsm = lost.machine.hsm.client();
    let sign = |bytes: &[u8]| hsm.sign(lost.report.node.as_str(), bytes);
    let fork = lost.path("fork");
    let log = AuditLog::create(&fork, &verifier(&lost), LogOptions::default(), sign).unwrap();
    let note = grow(&lost, &log, 2, "nobody");
    drop(log);

    let with_note = recover(&lost, "b", Some(&note), None).map_err(|it| it.error);
    assert_refused(with_note, "*two different logs, both with 2 entries");

    let with_copy = recover(&lost, "b", None, Some(&fork)).map_err(|it| it.error);
    assert_refused(with_copy, "the copy of the lost log * do not match");
}
