//! Logs that break one rule of the format, although every checksum and signature is good.

use std::fs;
use std::path::Path;

use audit::shards::LogShard;
use audit::tree::MerkleTree;
use audit::{
    AuditEvent, Checkpoint, InvalidCheckpointError, JournalRecordError, OpenLogError,
    RecordFramingError, SignedNoteError,
};
use auditor::{
    InclusionProof, InvalidProofError, LogVerifyError, LogVerifyOptions, LogVerifyReport,
    SignedEntries, UnverifiedEntries, verify,
};
use base64::prelude::{BASE64_STANDARD, Engine as _};

use crate::common::*;
use crate::forged_entries::edit;

fn check(fixture: &LogFixture) -> Result<LogVerifyReport, LogVerifyError> {
    verify(
        &fixture.dir(),
        &fixture.node.key,
        LogVerifyOptions::default(),
    )
}

/// Reads entry by entry, whereas the verifier reads in blocks.
fn read(fixture: &LogFixture) -> Result<(), LogVerifyError> {
    let mut entries = UnverifiedEntries::open(&fixture.dir(), &[])?;
    while entries.next_entry()?.is_some() {}
    Ok(())
}

/// Signs whatever the journal holds now, and removes the tiles of what it held before.
fn sign_again(fixture: &LogFixture) {
    let mut tree = LogShard::open(&fixture.dir()).unwrap().tree_before;
    for entry in journal_entries(&fixture.path("journal")) {
        tree.push(&entry);
    }
    let checkpoint = fixture.node.checkpoint(tree.head());
    fs::write(fixture.path("checkpoint"), checkpoint.note()).unwrap();
    fs::remove_dir_all(fixture.path("tile")).unwrap();
}

/// Where a header has a digit of its origin, and where a later shard's header has a hash of the earlier entries.
const IN_ORIGIN: usize = 20;
const IN_PEAKS: usize = 100;

/// Flips a bit of the header and corrects its checksum.
fn change_header(journal: &Path, at: usize) {
    let mut bytes = fs::read(journal).unwrap();
    let end = bytes.windows(4).position(|four| four == b"DTAE").unwrap() - 4;
    bytes[at] ^= 1;
    let checksum = crc32c::crc32c(&bytes[..end]);
    bytes[end..end + 4].copy_from_slice(&checksum.to_be_bytes());
    fs::write(journal, bytes).unwrap();
}

#[track_caller]
fn fault(error: LogVerifyError) -> JournalRecordError {
    match error {
        LogVerifyError::BadEntry(bad) => bad.fault,
        other => panic!("{other}"),
    }
}

#[test]
fn a_shard_begins_with_the_checkpoint_of_the_one_before_and_has_no_second_beginning() {
    let good = LogFixture::short();
    let own = journal_entries(&good.path("journal"));

    // A removed HSM may have closed a shard, so an unknown signer alone is no fault.
    let mut forked: serde_json::Value = serde_json::from_slice(&own[0]).unwrap();
    forked["checkpoint"] = SoftwareNodeKey::with_seed(7, 9).fork(10).note().into();
    let forked = serde_json::to_vec(&forked).unwrap();

    let with = |entries: &[&Vec<u8>]| {
        let fixture = good.copy();
        let mut entries = Vec::from_iter(entries.iter().copied().cloned());
        renumber(&mut entries, 10);
        forge(&fixture.path("journal"), &entries);
        sign_again(&fixture);
        fixture
    };
    let control = with(&[&own[0], &own[1]]);
    check(&control).unwrap();
    control.open().unwrap();

    for (fixture, expected) in [
        (with(&[&own[1]]), JournalRecordError::NotContinued),
        (with(&[&forked]), JournalRecordError::NotContinued),
        (with(&[&own[0], &own[0]]), JournalRecordError::ShardWithin),
    ] {
        assert_eq!(fault(check(&fixture).unwrap_err()), expected);
        let error = fixture.open().unwrap_err();
        assert!(
            matches!(&error, OpenLogError::BadEntry(bad) if bad.fault == expected),
            "{error}"
        );
    }
}

#[test]
fn the_first_shard_has_nothing_to_carry_on() {
    let mut opening = journal_entries(&LogFixture::short().path("journal"));
    renumber(&mut opening, 0);
    let fixture = LogFixture::filled(1, 0);
    forge(&fixture.path("journal"), &opening);
    sign_again(&fixture);

    assert_eq!(
        fault(check(&fixture).unwrap_err()),
        JournalRecordError::ShardWithin
    );
    let error = fixture.open().unwrap_err();
    assert!(
        matches!(&error, OpenLogError::BadEntry(bad) if bad.fault == JournalRecordError::ShardWithin),
        "{error}"
    );
}

#[test]
fn a_share_after_the_stop_is_refused() {
    let fixture = LogFixture::new();
    let log = fixture.create();
    let reason = "signal".to_owned();
    log.append_blocking(AuditEvent::Stop { reason }).unwrap();
    fixture.checkpoint(&log);
    check(&fixture).unwrap();
    log.append_blocking(client_share(0)).unwrap();
    drop(log);

    assert_eq!(
        fault(check(&fixture).unwrap_err()),
        JournalRecordError::AfterStop
    );
    assert!(matches!(fixture.open(), Err(OpenLogError::OutOfPlace(_))));
}

#[test]
fn time_does_not_go_back_between_shards() {
    let fixture = LogFixture::short();
    edit(&fixture, 0, r#""time":"2026"#, r#""time":"2025"#);
    sign_again(&fixture);

    for error in [check(&fixture).unwrap_err(), read(&fixture).unwrap_err()] {
        assert!(matches!(fault(error), JournalRecordError::Time { .. }));
    }
}

#[test]
fn a_closed_shard_has_no_torn_end() {
    let fixture = LogFixture::short();
    read(&fixture).unwrap();
    let journal = fixture.path(FIRST_CLOSED_SHARD).join("journal");
    fs::write(&journal, [fs::read(&journal).unwrap(), vec![0]].concat()).unwrap();

    for error in [check(&fixture).unwrap_err(), read(&fixture).unwrap_err()] {
        assert_eq!(
            fault(error),
            JournalRecordError::Frame(RecordFramingError::Incomplete)
        );
    }
}

#[test]
fn every_header_names_the_log_and_the_entries_before_it() {
    let first = LogFixture::filled(3, 0);
    let later = LogFixture::short();
    change_header(&first.path("journal"), IN_ORIGIN);
    change_header(&later.path("journal"), IN_ORIGIN);
    for error in [
        check(&first).unwrap_err(),
        SignedEntries::open(&first.dir(), &first.node.key, &[]).unwrap_err(),
        check(&later).unwrap_err(),
    ] {
        assert!(
            matches!(error, LogVerifyError::OtherOrigin { .. }),
            "{error}"
        );
    }

    let fixture = LogFixture::short();
    change_header(&fixture.path("journal"), IN_PEAKS);
    assert!(matches!(
        check(&fixture),
        Err(LogVerifyError::NotContinued { .. })
    ));
}

#[test]
fn a_closed_shard_holds_the_checkpoint_that_closed_it() {
    let fixture = LogFixture::short();
    fs::copy(
        fixture.path("checkpoint"),
        fixture.path(FIRST_CLOSED_SHARD).join("checkpoint"),
    )
    .unwrap();
    assert!(matches!(
        check(&fixture),
        Err(LogVerifyError::Closing { .. })
    ));
}

#[test]
fn a_file_in_place_of_the_tiles_is_not_taken_for_missing_tiles() {
    let fixture = LogFixture::short();
    fs::remove_dir_all(fixture.path("tile")).unwrap();
    check(&fixture).unwrap();

    fs::write(fixture.path("tile"), "").unwrap();
    assert!(matches!(
        check(&fixture),
        Err(LogVerifyError::Tile(audit::TileError::Stray { .. }))
    ));
}

#[test]
fn a_signed_text_is_a_checkpoint_only_in_its_one_spelling() {
    let node = SoftwareNodeKey::new(7);
    let good = audit::checkpoint::body(node.key.origin(), &MerkleTree::default().head());
    let open = |text: &str| Checkpoint::open(&node.sign_note(text), &node.key);
    open(&format!("{good}extension\n")).unwrap();

    for (text, expected) in [
        (
            good.replace("\n0\n", "\n00\n"),
            InvalidCheckpointError::Body,
        ),
        (format!("{good}\nextension\n"), InvalidCheckpointError::Body),
        (format!("{good}\u{1b}[2J\n"), SignedNoteError::Form.into()),
    ] {
        assert_eq!(open(&text), Err(expected), "{text:?}");
    }
    assert!(matches!(
        open(&format!("other-{good}")),
        Err(InvalidCheckpointError::OtherOrigin { .. })
    ));
}

#[test]
fn a_proven_leaf_must_be_an_entry_with_the_proven_index() {
    let fixture = LogFixture::filled(2, 0);
    let entries = journal_entries(&fixture.path("journal"));
    let prove_as_first = |leaf: &[u8]| {
        let mut tree = MerkleTree::default();
        tree.push(leaf);
        let text = format!(
            "c2sp.org/tlog-proof@v1\nextra {}\nindex 0\n\n{}",
            BASE64_STANDARD.encode(leaf),
            fixture.node.checkpoint(tree.head()).note()
        );
        InclusionProof::parse(&text)
            .unwrap()
            .check(&fixture.node.key)
    };

    prove_as_first(&entries[0]).unwrap();
    assert_eq!(
        prove_as_first(&entries[1]),
        Err(InvalidProofError::Index { said: 1, index: 0 })
    );
    assert!(matches!(
        prove_as_first(b"{}"),
        Err(InvalidProofError::Entry(_))
    ));
}
