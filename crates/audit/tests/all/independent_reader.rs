//! `reader/audit_reader.py`, written from the specification alone, gets the same results as this crate.

use std::fs;
use std::path::Path;
use std::process::Command;

use audit::Checkpoint;
use auditor::{ConsistencyProof, InclusionProof, LogVerifyOptions, verify};

use crate::common::*;

/// Runs the Python reader. Returns whether it succeeded, and its output.
fn read(arguments: &[&Path], command: &str) -> (bool, String) {
    let reader = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/reader/audit_reader.py");
    let output = Command::new("python3")
        .arg(reader)
        .arg(command)
        .args(arguments)
        .output()
        .unwrap();
    let message = [output.stdout, output.stderr].concat();
    (
        output.status.success(),
        String::from_utf8(message).unwrap().trim_end().to_owned(),
    )
}

/// A log of two shards with tiles, and its key in a file.
fn world() -> (LogFixture, std::path::PathBuf, Vec<Checkpoint>) {
    let fixture = LogFixture::new();
    let log = fixture.create();
    append_up_to(&log, 20);
    fixture.checkpoint(&log);
    let mut checkpoints = vec![log.last_checkpoint()];
    append_up_to(&log, 300);
    checkpoints.push(fixture.rotate(&log));
    append_up_to(&log, 310);
    fixture.checkpoint(&log);
    checkpoints.push(log.last_checkpoint());
    drop(log);
    let vkey = fixture.root.path().join("authority.vkey");
    fs::write(&vkey, fixture.node.key.to_file()).unwrap();
    (fixture, vkey, checkpoints)
}

#[test]
fn an_independent_reader_verifies_log_tiles_and_checkpoint() {
    let (fixture, vkey, _) = world();
    let (good, message) = read(&[&fixture.dir(), &vkey], "log");
    assert!(good, "{message}");
    assert_eq!(
        message,
        "verified: 310 entries, 310 signed, 5 tiles, 2 journals"
    );
    let vectors = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/vectors/log");
    let (good, message) = read(&[&vectors, &vectors.join("authority.vkey")], "log");
    assert!(good, "{message}");
}

#[test]
fn both_readers_tell_a_half_written_entry_from_a_damaged_one() {
    let (fixture, vkey, _) = world();
    let journal = fixture.path("journal");
    let good = fs::read(&journal).unwrap();
    // The start of one more record, as a crash would leave it.
    fs::write(&journal, [&good[..], b"DTAE\0\0"].concat()).unwrap();
    let (content, message) = read(&[&fixture.dir(), &vkey], "log");
    assert!(content, "{message}");
    assert_eq!(
        message,
        "verified: 310 entries, 6 bytes of one half written, 310 signed, 5 tiles, 2 journals"
    );
    let report = verify(
        &fixture.dir(),
        &fixture.node.key,
        LogVerifyOptions::default(),
    )
    .unwrap();
    assert_eq!(report.torn_bytes, 6);
    // Later records prove that this one had reached the disk.
    let offset = usize::try_from(entries(&fixture.dir())[302].offset).unwrap();
    let mut damaged = good;
    damaged[offset + 30] ^= 1;
    fs::write(&journal, damaged).unwrap();
    let (_, message) = read(&[&fixture.dir(), &vkey], "log");
    assert!(
        message.ends_with(&format!("entry 302 at byte {offset}: checksum")),
        "{message}"
    );
}

mod slow {
    use super::*;

    #[test]
    fn an_independent_reader_checks_proofs_and_refuses_changed_ones() {
        let (fixture, vkey, checkpoints) = world();
        let proof = fixture.root.path().join("proof");
        let old = fixture.root.path().join("old");
        for index in [0, 19, 255, 256, 299, 300, 309] {
            let made = InclusionProof::build(&fixture.dir(), &checkpoints[2], index)
                .unwrap()
                .to_string();
            fs::write(&proof, &made).unwrap();
            assert_eq!(
                read(&[&proof, &vkey], "inclusion"),
                (true, format!("proved: entry {index} of 310"))
            );
            fs::write(
                &proof,
                made.replace(&format!("index {index}"), &format!("index {}", index ^ 1)),
            )
            .unwrap();
            assert!(!read(&[&proof, &vkey], "inclusion").0);
        }
        for (from, to) in [(0, 1), (0, 2), (1, 2), (2, 2)] {
            let made = ConsistencyProof::make(&fixture.dir(), &checkpoints[from], &checkpoints[to])
                .unwrap();
            fs::write(&proof, made.to_string()).unwrap();
            fs::write(&old, checkpoints[from].note()).unwrap();
            let (good, message) = read(&[&proof, &old, &vkey], "consistency");
            assert!(good, "{from} {to}: {message}");
            if from != to {
                fs::write(&old, checkpoints[to].note()).unwrap();
                assert!(!read(&[&proof, &old, &vkey], "consistency").0);
            }
        }
    }

    #[test]
    fn both_readers_notice_every_changed_byte() {
        let (fixture, vkey, _) = world();
        let copy = fixture.copy();
        let files = [
            "journal",
            "checkpoint",
            "shards/000000000000/journal",
            "tile/0/000",
            "tile/entries/000",
            "tile/1/000.p/1",
        ];
        for round in 0..short_or_long(18, 600) {
            let path = copy.path(files[round % files.len()]);
            let good = fs::read(&path).unwrap();
            let mut random = [0; 5];
            getrandom::fill(&mut random).unwrap();
            let at = u32::from_le_bytes(random[..4].try_into().unwrap()) as usize % good.len();
            let mut changed = good.clone();
            changed[at] ^= random[4] | 1;
            fs::write(&path, changed).unwrap();
            let (good_there, message) = read(&[&copy.dir(), &vkey], "log");
            assert!(!good_there, "{} byte {at}: {message}", path.display());
            assert!(
                verify(&copy.dir(), &copy.node.key, LogVerifyOptions::default()).is_err(),
                "{} byte {at}",
                path.display()
            );
            fs::write(&path, good).unwrap();
        }
        assert!(read(&[&copy.dir(), &vkey], "log").0);
    }
}
