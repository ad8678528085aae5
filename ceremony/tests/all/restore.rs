//! A backup is stored, drilled or restored only if it fits the D-TA's token and log.

use std::fs;

use audit::{AuditEvent, AuditLog, LogOptions, VerifierKey};
use base::{Hex, Result};
use ceremony::drill::DomainDrill;
use ceremony::restore::{
    self, AuditLogSurvival, LaterChangesPolicy, RestoreInputs, RestoreReport, ensure_entries_since,
};
use ceremony::terminal::screens::wall_clock;
use cli_support::operator_client::OperatorSocketArgs;
use operator_protocol::log_names::verifier_key;
use quorum::Epoch;
use serde_json::{Value, json};
use state::backup::StateBackup;
use state::{AnchorObject, checkpoint_label};
use test_ceremony::refusal::{
    RefusalCase, assert_each_refused, assert_refused, mock_authority, other_hash,
};

use crate::lost_hsm_fixture::LostHsmFixture;

const OWN_LOG: &str = "a-state/audit";

#[test]
fn a_backup_goes_only_onto_a_token_with_its_anchor_and_its_keys() {
    let mut lost = LostHsmFixture::new();
    let hsm = lost.machine.hsm.client();
    let chain = lost.backup.chain().clone();

    let with_anchor = |anchor: &AnchorObject| {
        let label = AnchorObject::label(&chain.authority_id());
        hsm.put_data(&label, &anchor.encode()).unwrap();
        restore(&lost, None)
    };
    let rows: &[RefusalCase<AnchorObject>] = &[
        ("the token belongs to authority", |it| {
            it.authority = other_hash()
        }),
        ("*before an HSM was added", |it| it.manifest = other_hash()),
        ("*before a reshare", |it| {
            it.manifest = other_hash();
            it.epoch = Epoch::new(2);
        }),
    ];
    assert_each_refused(&AnchorObject::from_chain(&chain), with_anchor, rows);
    assert_refused(restore(&lost, None), "*a restore never overwrites");
    fs::remove_dir_all(lost.path("b-state")).unwrap();

    // Other keys take the labels of the true ones.
    let seal_key = chain.current().hsm_keys[0].key_label.as_str();
    hsm.destroy_key(seal_key).unwrap();
    hsm.create_seal_key(seal_key).unwrap();
    assert_refused(
        restore(&lost, None),
        "cannot unwrap the HSM's half of the state encryption key",
    );

    hsm.destroy_key(lost.report.node.as_str()).unwrap();
    hsm.create_node_key(lost.report.node.as_str()).unwrap();
    assert_refused(restore(&lost, None), "*is not the node key listed");

    std::mem::swap(&mut lost.machine.hsm, &mut lost.spare);
    assert_refused(restore(&lost, None), "token * is not listed");
}

#[test]
fn a_backup_continues_only_a_log_of_its_own_generation() {
    let lost = LostHsmFixture::new();
    let generation = lost.backup.generation();
    let with_log_at = |generation| {
        extend(&lost, OWN_LOG, backup_made(generation));
        restore(&lost, Some(OWN_LOG))
    };

    assert_refused(with_log_at(generation - 1), "*an older copy of the log");
    with_log_at(generation).unwrap();
    fs::remove_dir_all(lost.path("b-state")).unwrap();
    assert_refused(with_log_at(generation + 1), "*changes would be lost");
}

#[test]
fn a_backup_continues_only_a_log_that_has_every_known_checkpoint() {
    let lost = LostHsmFixture::new();
    let hsm = lost.machine.hsm.client();
    let entry = || backup_made(lost.backup.generation());

    // The backup's checkpoint reveals another history.
    let sign = |bytes: &[u8]| hsm.sign(lost.report.node.as_str(), bytes);
    AuditLog::create(
        &lost.path("fork"),
        &verifier(&lost),
        LogOptions::default(),
        sign,
    )
    .unwrap();
    extend(&lost, "fork", entry());
    assert_refused(
        restore(&lost, Some("fork")),
        "*does not verify*the backup's checkpoint",
    );

    // The token and the anchor directory each reveal an older copy.
    extend(&lost, OWN_LOG, entry());
    auditor::copy_log(&lost.path(OWN_LOG), &lost.path("older")).unwrap();
    let kept = extend(&lost, OWN_LOG, entry()).hsm_checkpoint();
    hsm.put_data(&checkpoint_label(&lost.report.authority_id), &kept)
        .unwrap();
    assert_refused(restore(&lost, Some("older")), "*the checkpoint on the HSM");

    restore(&lost, Some(OWN_LOG)).unwrap();
    fs::remove_dir_all(lost.path("b-state")).unwrap();
    assert_refused(
        restore(&lost, Some("older")),
        "*the copy in the anchor directory",
    );
}

#[test]
fn no_entry_after_the_backup_may_be_archived() {
    ensure_entries_since(5, 5).unwrap();
    assert_refused(ensure_entries_since(5, 6), "entries 5 to 5 * archived");
}

#[test]
fn a_backup_with_a_checkpoint_that_no_node_signed_is_not_used() {
    let mut lost = LostHsmFixture::new();
    let shorter = lost.backup.checkpoint().replace("\n2\n", "\n1\n");
    fs::write(lost.path(OWN_LOG).join("checkpoint"), shorter).unwrap();
    // This makes a new backup.
    lost.retire();

    let refusal = "the backup's checkpoint does not belong";
    assert_refused(restore(&lost, None), refusal);
    assert_refused(lost.recover("b").map_err(|it| it.error), refusal);
}

#[test]
fn a_backup_with_a_false_mac_passes_no_drill_and_no_recovery() {
    let mut lost = LostHsmFixture::new();
    let drill = |lost: &LostHsmFixture| {
        let mut drill = DomainDrill::begin(&lost.backup, wall_clock()).unwrap();
        drill.call_holders(&mut lost.prompter(&[0, 1])).unwrap();
        drill.finish()
    };
    drill(&lost).unwrap();

    let (document, trailer) = lost.backup.lines();
    let mut trailer: Value = serde_json::from_slice(trailer).unwrap();
    trailer["mac"] = json!(Hex([7; 32]));
    lost.backup = StateBackup::parse(&StateBackup::join_lines(
        document,
        &base::json::canonical(&trailer),
    ))
    .unwrap();

    let refusal = format!("*{}", state::backup::BackupError::Forged);
    assert_refused(drill(&lost), &refusal);
    assert_refused(lost.recover("b").map_err(|it| it.error), &refusal);
}

#[test]
fn only_the_backup_that_the_authority_logged_is_stored() {
    let lost = LostHsmFixture::new();
    let (document, trailer) = lost.backup.lines();
    let parse = |line: &[u8]| serde_json::from_slice::<Value>(line).unwrap();
    let reply = |logged: [u8; 32]| json!({ "document": parse(document), "trailer": parse(trailer), "sha256": Hex(logged) });
    mock_authority(
        &lost.path("socket"),
        vec![reply([7; 32]), reply(lost.backup.sha256())],
    );

    let socket = OperatorSocketArgs::from_path(lost.path("socket"));
    let store = || ceremony::cli::backup::create(&socket, &lost.path("backup"));
    assert_refused(store(), "*differs from the one it logged");
    store().unwrap();
}

#[test]
fn a_new_log_takes_nothing_from_an_unsigned_entry_of_the_old_one() {
    let lost = LostHsmFixture::new();
    let destroyed = |key: &str| AuditEvent::SealKeyDestroyed {
        hsm: "7f3a".to_owned(),
        key: key.to_owned(),
        reason: "removed".to_owned(),
    };
    let log = extend(&lost, OWN_LOG, destroyed("signed-key"));
    log.append_blocking(destroyed("forged-key")).unwrap();
    drop(log);
    // The next checkpoint covers the forged entry too, and the report that it was unsigned.
    drop(extend(&lost, OWN_LOG, destroyed("later-key")));

    let inputs = RestoreInputs {
        backup: &lost.backup,
        history: None,
        hsm: &lost.machine.hsm.client(),
        spares: &[],
        state_dir: &lost.path("b-state"),
        log: AuditLogSurvival::CopySurvives(&lost.path(OWN_LOG)),
        anchor_dir: None,
        later_changes: LaterChangesPolicy::Keep,
    };
    restore::run(inputs, &mut |_| {})
        .map_err(|failure| failure.error)
        .unwrap();

    let journal = fs::read(lost.path("b-state/audit/journal")).unwrap();
    let journal = String::from_utf8_lossy(&journal);
    assert!(
        journal.contains("signed-key") && !journal.contains("forged-key"),
        "{journal}"
    );
}

/// Restores into `b-state`, with the log in this directory or without one.
fn restore(lost: &LostHsmFixture, log: Option<&str>) -> Result<RestoreReport> {
    let log = log.map(|name| lost.path(name));
    let anchor_dir = lost.path("anchor");
    fs::create_dir_all(&anchor_dir).unwrap();

    let inputs = RestoreInputs {
        backup: &lost.backup,
        history: None,
        hsm: &lost.machine.hsm.client(),
        spares: &[],
        state_dir: &lost.path("b-state"),
        log: log
            .as_deref()
            .map_or(AuditLogSurvival::Lost, AuditLogSurvival::Survives),
        anchor_dir: Some(&anchor_dir),
        later_changes: LaterChangesPolicy::Keep,
    };
    restore::run(inputs, &mut |_| {}).map_err(|failure| failure.error)
}

/// Appends an entry to the log in this directory, and signs a checkpoint.
fn extend(lost: &LostHsmFixture, log: &str, entry: AuditEvent) -> AuditLog {
    let (log, _) = AuditLog::open(&lost.path(log), &verifier(lost), LogOptions::default()).unwrap();
    log.append_blocking(entry).unwrap();

    let hsm = lost.machine.hsm.client();
    log.checkpoint(|bytes| hsm.sign(lost.report.node.as_str(), bytes))
        .unwrap();
    log
}

fn backup_made(generation: u64) -> AuditEvent {
    AuditEvent::BackupMade {
        backup: Hex([7; 32]),
        size: 1,
        generation,
        operator: 0.into(),
    }
}

fn verifier(lost: &LostHsmFixture) -> VerifierKey {
    verifier_key(lost.report.authority_id, lost.backup.node_key())
}
