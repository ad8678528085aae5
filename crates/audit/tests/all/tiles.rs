//! Tiles and entry bundles match the journal, are rebuilt when missing, and yield proofs.

use std::fs;
use std::path::PathBuf;

use audit::tile_reader::TileReader;
use audit::{Checkpoint, TileError};
use auditor::{
    BuildProofError, ConsistencyProof, InclusionProof, LogVerifyError, LogVerifyOptions,
    LogVerifyReport, verify,
};

use crate::common::*;

fn check(fixture: &LogFixture) -> Result<LogVerifyReport, LogVerifyError> {
    verify(
        &fixture.dir(),
        &fixture.node.key,
        LogVerifyOptions::default(),
    )
}

/// The paths of all tiles, relative to the log's directory.
fn tiles(fixture: &LogFixture) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut folders = vec![fixture.path("tile")];
    while let Some(folder) = folders.pop() {
        for item in fs::read_dir(folder).unwrap() {
            let path = item.unwrap().path();
            match path.is_dir() {
                true => folders.push(path),
                false => found.push(path.strip_prefix(fixture.dir()).unwrap().to_owned()),
            }
        }
    }
    found.sort();
    found
}

fn checkpoint(fixture: &LogFixture) -> Checkpoint {
    Checkpoint::open(
        &fs::read_to_string(fixture.path("checkpoint")).unwrap(),
        &fixture.node.key,
    )
    .unwrap()
}

/// A log with checkpoints at these sizes, and those checkpoints.
fn grown(sizes: &[u64]) -> (LogFixture, Vec<Checkpoint>) {
    let fixture = LogFixture::new();
    let log = fixture.create();
    let mut checkpoints = Vec::new();
    for size in sizes {
        append_up_to(&log, *size);
        fixture.checkpoint(&log);
        checkpoints.push(log.last_checkpoint());
    }
    drop(log);
    (fixture, checkpoints)
}

#[test]
fn a_log_of_600_entries_has_the_files_that_the_specification_names() {
    let (fixture, _) = grown(&[40, 600]);
    let names: Vec<_> = tiles(&fixture)
        .iter()
        .map(|path| path.display().to_string())
        .collect();
    assert_eq!(
        names,
        [
            "tile/0/000",
            "tile/0/001",
            "tile/0/002.p/88",
            "tile/1/000.p/2",
            "tile/entries/000",
            "tile/entries/001",
            "tile/entries/002.p/88",
        ]
    );
    let entries = entries(&fixture.dir());
    let bundle = fs::read(fixture.path("tile/entries/002.p/88")).unwrap();
    let expected: Vec<u8> = entries[512..]
        .iter()
        .flat_map(|entry| {
            [
                &(entry.bytes.len() as u16).to_be_bytes(),
                entry.bytes.as_slice(),
            ]
            .concat()
        })
        .collect();
    assert_eq!(bundle, expected);
    assert_eq!(check(&fixture).unwrap().tiles, Some(7));
}

#[test]
fn partial_tiles_of_each_checkpoint_stay_until_the_tile_is_full() {
    let (fixture, _) = grown(&[3, 200]);
    for width in [3, 200] {
        assert!(fixture.path(&format!("tile/0/000.p/{width}")).exists());
        assert!(
            fixture
                .path(&format!("tile/entries/000.p/{width}"))
                .exists()
        );
    }
    let (log, _) = fixture.open().unwrap();
    append_up_to(&log, 256);
    fixture.checkpoint(&log);
    drop(log);
    assert!(!fixture.path("tile/0/000.p").exists());
    assert!(fixture.path("tile/1/000.p/1").exists());
    check(&fixture).unwrap();
}

#[test]
fn of_the_partial_bundles_only_the_last_two_stay_and_every_checkpoint_is_still_proved() {
    let sizes: Vec<u64> = (1..=60).map(|number| 4 * number).collect();
    let (fixture, checkpoints) = grown(&sizes);
    let bundles = fs::read_dir(fixture.path("tile/entries/000.p")).unwrap();
    let mut bundles: Vec<_> = bundles.map(|item| item.unwrap().file_name()).collect();
    bundles.sort();
    assert_eq!(bundles, ["236", "240"]);
    let hashes = fs::read_dir(fixture.path("tile/0/000.p")).unwrap();
    assert_eq!(hashes.count(), sizes.len(), "these are small");
    for checkpoint in &checkpoints {
        let last = checkpoint.head().size - 1;
        let proof = InclusionProof::build(&fixture.dir(), checkpoint, last).unwrap();
        proof.check(&fixture.node.key).unwrap();
    }
    // A copy in which the checkpoint was copied first.
    fs::write(fixture.path("checkpoint"), checkpoints[3].note()).unwrap();
    assert_eq!(check(&fixture).unwrap().unsigned_tail, 240 - 16);
}

#[test]
fn tiles_that_are_missing_or_changed_are_named_and_made_again_at_the_next_start() {
    let (fixture, _) = grown(&[530]);
    let whole = tiles(&fixture);
    for tile in &whole {
        let copy = fixture.copy();
        let path = copy.dir().join(tile);
        let named = |outcome: Result<LogVerifyReport, LogVerifyError>, word: &str| {
            let message = outcome.unwrap_err().to_string();
            assert!(message.contains(&*tile.to_string_lossy()), "{message}");
            assert!(message.contains(word), "{message}");
        };
        let good = fs::read(&path).unwrap();
        let mut changed = good.clone();
        changed[good.len() / 2] ^= 4;
        fs::write(&path, changed).unwrap();
        named(check(&copy), "does not match the log's entries");
        fs::write(&path, &good[..good.len() - 1]).unwrap();
        named(check(&copy), "does not match the log's entries");
        fs::remove_file(&path).unwrap();
        // The tile can be derived, so its absence is not a sign of tampering.
        let report = check(&copy).unwrap();
        assert_eq!(report.underived_tile.as_ref(), Some(&path));
        assert_eq!(report.signed, 530);
        start_again(&copy);
        assert_eq!(check(&copy).unwrap().underived_tile, None);
        assert_eq!(fs::read(&path).unwrap(), good);
        check(&copy).unwrap();
    }
    fs::remove_dir_all(fixture.path("tile")).unwrap();
    assert_eq!(check(&fixture).unwrap().tiles, None);
    start_again(&fixture);
    assert_eq!(tiles(&fixture), whole);
    check(&fixture).unwrap();
}

/// Opens the log, waits for its tiles, and closes it.
fn start_again(fixture: &LogFixture) {
    let (log, _) = fixture.open().unwrap();
    assert!(log.wait_for_tiles(std::time::Duration::from_secs(10)));
}

#[test]
fn a_file_of_a_larger_log_is_named() {
    let (fixture, _) = grown(&[300]);
    for stray in ["tile/0/002", "tile/entries/001.p/45", "tile/1/000.p/2"] {
        let path = fixture.path(stray);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, "x").unwrap();
        let message = check(&fixture).unwrap_err().to_string();
        assert!(
            message.ends_with(&format!(
                "{stray} is not a valid tile for a log of 300 entries"
            )),
            "{message}"
        );
        fs::remove_file(&path).unwrap();
    }
    fs::write(fixture.path("tile/0/001.new"), "what a crash left").unwrap();
    check(&fixture).unwrap();
}

#[test]
fn a_file_that_is_no_tile_is_named_while_the_log_grows_too() {
    let fixture = LogFixture::new();
    let log = fixture.create();
    append_up_to(&log, 5);
    fixture.checkpoint(&log);
    let stray = fixture.path("tile/0/README");
    fs::write(&stray, "x").unwrap();
    let mut size = 5;
    let mut grow = |_| {
        size += 1;
        append_up_to(&log, size);
    };
    let options = LogVerifyOptions {
        progress: Some(&mut grow),
        ..LogVerifyOptions::default()
    };
    let report = verify(&fixture.dir(), &fixture.node.key, options).unwrap();
    assert_eq!(report.passed_over, [stray.display().to_string()]);
    assert!(size > 5);
}

#[test]
fn a_log_whose_shard_is_closed_while_it_is_verified_is_not_accused() {
    let fixture = LogFixture::new();
    let log = fixture.create();
    append_up_to(&log, 50);
    fixture.checkpoint(&log);
    let mut turns = 0;
    let mut close = |_| {
        turns += 1;
        append_up_to(&log, 50 + 100 * turns);
        fixture.rotate(&log);
        fixture.checkpoint(&log);
        assert!(log.wait_for_tiles(std::time::Duration::from_secs(60)));
    };
    let options = LogVerifyOptions {
        progress: Some(&mut close),
        ..LogVerifyOptions::default()
    };
    let report = verify(&fixture.dir(), &fixture.node.key, options).unwrap();
    assert!(turns > 0 && report.size >= 50);
}

#[test]
fn a_tile_that_is_damaged_is_no_second_log() {
    let (fixture, checkpoints) = grown(&[100, 600]);
    for (tile, at) in [
        ("tile/0/000", 100),
        ("tile/0/000", 8000),
        ("tile/1/000.p/2", 40),
    ] {
        let good = fs::read(fixture.path(tile)).unwrap();
        let mut bytes = good.clone();
        bytes[at] ^= 1;
        fs::write(fixture.path(tile), bytes).unwrap();
        let proof = ConsistencyProof::make(&fixture.dir(), &checkpoints[0], &checkpoints[1]);
        let Err(error) = proof else {
            panic!("{tile} is not needed");
        };
        assert!(
            matches!(
                error,
                BuildProofError::Unsigned { .. } | BuildProofError::Tile(_)
            ),
            "{error}"
        );
        fs::write(fixture.path(tile), good).unwrap();
    }
}

#[test]
fn every_entry_has_a_proof_and_every_proof_says_what_it_proves() {
    let (fixture, checkpoints) = grown(&[1, 2, 3, 7, 255, 256, 257, 600]);
    let entries = entries(&fixture.dir());
    for checkpoint in &checkpoints {
        let size = checkpoint.head().size;
        for index in (0..size).filter(|index| *index < 20 || index % 37 == 0 || size - index < 4) {
            let proof = InclusionProof::build(&fixture.dir(), checkpoint, index).unwrap();
            let read = InclusionProof::parse(&proof.to_string()).unwrap();
            assert_eq!(read, proof);
            assert_eq!(read.check(&fixture.node.key).unwrap(), *checkpoint);
            assert_eq!(read.entry(), entries[index as usize].bytes);
            assert_eq!(read.index(), index);
        }
        let error = InclusionProof::build(&fixture.dir(), checkpoint, size).unwrap_err();
        assert!(
            matches!(error, BuildProofError::NotCovered { .. }),
            "{error}"
        );
    }
    for old in &checkpoints {
        for new in &checkpoints {
            let proof = ConsistencyProof::make(&fixture.dir(), old, new);
            if old.head().size > new.head().size {
                let message = proof.unwrap_err().to_string();
                assert!(message.contains("cannot grow into one of"), "{message}");
                continue;
            }
            let proof = proof.unwrap();
            let read = ConsistencyProof::parse(&proof.to_string()).unwrap();
            assert_eq!(read, proof);
            assert_eq!(read.check(old.head(), &fixture.node.key).unwrap(), *new);
        }
    }
}

#[test]
fn a_proof_with_any_byte_changed_is_refused() {
    let (fixture, checkpoints) = grown(&[300, 600]);
    let inclusion = InclusionProof::build(&fixture.dir(), &checkpoints[1], 299).unwrap();
    let consistency =
        ConsistencyProof::make(&fixture.dir(), &checkpoints[0], &checkpoints[1]).unwrap();
    let old = checkpoints[0].head();
    let holds = |text: &str| {
        let one =
            InclusionProof::parse(text).is_ok_and(|proof| proof.check(&fixture.node.key).is_ok());
        let other = ConsistencyProof::parse(text)
            .is_ok_and(|proof| proof.check(old, &fixture.node.key).is_ok());
        one || other
    };
    for proof in [inclusion.to_string(), consistency.to_string()] {
        assert!(holds(&proof));
        for at in 0..proof.len() {
            for flip in [1, 2, 0x20] {
                let mut changed = proof.clone().into_bytes();
                changed[at] ^= flip;
                if let Ok(changed) = String::from_utf8(changed) {
                    assert!(!holds(&changed), "byte {at} of {proof}");
                }
            }
        }
        for line in 0..proof.lines().count() {
            let without: Vec<_> = proof
                .lines()
                .enumerate()
                .filter(|(at, _)| *at != line)
                .map(|(_, text)| text)
                .collect();
            assert!(
                !holds(&format!("{}\n", without.join("\n"))),
                "without line {line} of {proof}"
            );
        }
    }
}

#[test]
fn a_proof_of_another_place_or_another_log_is_refused_and_the_reason_said() {
    let (fixture, checkpoints) = grown(&[9, 10]);
    let text = InclusionProof::build(&fixture.dir(), &checkpoints[1], 4)
        .unwrap()
        .to_string();
    let message = |text: &str| {
        let proof = InclusionProof::parse(text).unwrap();
        proof.check(&fixture.node.key).unwrap_err().to_string()
    };
    assert_eq!(
        message(&text.replace("index 4", "index 5")),
        "the proof does not show that the entry is number 5 of the 10 signed entries"
    );
    assert_eq!(
        message(&text.replace("index 4", "index 10")),
        "the proof does not show that the entry is number 10 of the 10 signed entries"
    );
    let error = InclusionProof::parse(&text)
        .unwrap()
        .check(&SoftwareNodeKey::new(8).key)
        .unwrap_err();
    assert!(
        error
            .to_string()
            .starts_with("its checkpoint was rejected: it belongs to the log"),
        "{error}"
    );
    assert_eq!(
        InclusionProof::parse("hello\n\nthere")
            .unwrap_err()
            .to_string(),
        "it is not a proof: expected a valid first line"
    );

    let (other, others) = grown(&[9, 10, 12]);
    let error = ConsistencyProof::make(&other.dir(), &checkpoints[0], &others[2]).unwrap_err();
    assert!(
        matches!(error, BuildProofError::Fork { old: 9, new: 12 }),
        "{error}"
    );
    let error = InclusionProof::build(&other.dir(), &checkpoints[1], 4).unwrap_err();
    assert!(
        matches!(error, BuildProofError::Unsigned { size: 10 }),
        "{error}"
    );
    let proof = ConsistencyProof::make(&other.dir(), &others[0], &others[2]).unwrap();
    let error = proof
        .check(checkpoints[0].head(), &fixture.node.key)
        .unwrap_err();
    assert_eq!(
        error.to_string(),
        "the proof does not show that the log of 12 entries begins with the 9 entries of the earlier \
         checkpoint"
    );
    let error = proof
        .check(checkpoints[1].head(), &fixture.node.key)
        .unwrap_err();
    assert_eq!(
        error.to_string(),
        "the proof starts from 9 entries, but the earlier checkpoint covers 10"
    );
    assert_eq!(checkpoint(&fixture), checkpoints[1]);
}

#[test]
fn what_was_verified_before_is_not_read_again() {
    let (fixture, checkpoints) = grown(&[300, 600]);
    let from = fixture.root.path().join("from");
    fs::write(&from, checkpoints[0].note()).unwrap();
    let options = || LogVerifyOptions {
        from: Some(stored_checkpoint(&from, &fixture.node.key)),
        ..LogVerifyOptions::default()
    };
    let report = verify(&fixture.dir(), &fixture.node.key, options()).unwrap();
    assert_eq!((report.begin, report.size), (300, 600));

    // For earlier entries, verification reads only the hashes.
    let mut journal = fs::read(fixture.path("journal")).unwrap();
    let offsets: Vec<u64> = entries(&fixture.dir())
        .iter()
        .map(|entry| entry.offset)
        .collect();
    journal[offsets[100] as usize + 60] ^= 1;
    fs::write(fixture.path("journal"), &journal).unwrap();
    assert_eq!(
        verify(&fixture.dir(), &fixture.node.key, options())
            .unwrap()
            .begin,
        300
    );
    journal[offsets[400] as usize + 60] ^= 1;
    fs::write(fixture.path("journal"), &journal).unwrap();
    let error = verify(&fixture.dir(), &fixture.node.key, options()).unwrap_err();
    assert!(
        error.to_string().starts_with("entry 400 at byte "),
        "{error}"
    );
    let tile = fixture.path("tile/0/000");
    let mut bytes = fs::read(&tile).unwrap();
    bytes[40] ^= 1;
    fs::write(&tile, bytes).unwrap();
    assert!(verify(&fixture.dir(), &fixture.node.key, options()).is_err());
    fs::remove_dir_all(fixture.path("tile")).unwrap();
    let error = verify(&fixture.dir(), &fixture.node.key, options()).unwrap_err();
    assert!(
        error.to_string().starts_with("entry 100 at byte "),
        "everything is read instead: {error}"
    );
}

#[test]
fn what_file_managers_and_editors_leave_is_named_and_passed_over() {
    let fixture = LogFixture::with_two_shards();
    let strays = [
        ".DS_Store",
        "checkpoint~",
        "journal (1)",
        "shards/.DS_Store",
        "shards/000000000000/Thumbs.db",
        "shards/000000000000 copy",
        "tile/.DS_Store",
        "tile/0/._000",
        "tile/0/000 (1)",
        "tile/0/001.p/144.bak",
        "tile/0 (1)/009",
    ]
    .map(|name| fixture.path(name));
    for path in &strays {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, "x").unwrap();
    }
    let report = verify(
        &fixture.dir(),
        &fixture.node.key,
        LogVerifyOptions::default(),
    )
    .unwrap();
    assert_eq!(
        report.passed_over,
        strays.map(|path| path.display().to_string())
    );
    assert_eq!(fixture.open().unwrap().1.size, 400);
}

#[test]
fn a_tile_of_the_wrong_length_is_not_read() {
    let fixture = LogFixture::filled(3, 0);
    let path = fixture.path("tile/0/000.p/3");
    let leaf = || TileReader::new(&fixture.dir(), 3).leaf(0);
    leaf().unwrap();

    for length in [2 * 32, 3 * 32 + 1, 4 * 32] {
        fs::write(&path, vec![0; length]).unwrap();
        assert!(matches!(leaf(), Err(TileError::Damaged { .. })), "{length}");
    }
}

#[test]
fn a_proof_has_plain_numbers_at_most_64_hashes_and_a_bounded_length() {
    let hash = format!("{}=\n", "A".repeat(43));
    let parse = |old: &str, hashes: usize, note: usize| {
        let text = format!("old {old}\n{}\n{}", hash.repeat(hashes), "x".repeat(note));
        ConsistencyProof::parse(&text)
    };
    parse("1", 64, 1).unwrap();

    for (outcome, expected) in [
        (parse("01", 64, 1), "followed by a number"),
        (parse("1", 65, 1), "at most 64 lines"),
        (parse("1", 64, auditor::MAX_PROOF_BYTES), "bytes"),
    ] {
        let error = outcome.unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn an_upper_tile_of_archived_entries_is_neither_missing_nor_a_folder() {
    let fixture = LogFixture::with_two_shards();
    fs::remove_dir_all(fixture.path("shards")).unwrap();
    check(&fixture).unwrap();

    let tile = fixture.path("tile/1/000.p/1");
    fs::remove_file(&tile).unwrap();
    assert!(matches!(
        check(&fixture),
        Err(LogVerifyError::ArchivedTile(TileError::Missing { .. }))
    ));
    fs::create_dir(&tile).unwrap();
    assert!(matches!(
        check(&fixture),
        Err(LogVerifyError::ArchivedTile(TileError::Wrong { .. }))
    ));
}

mod slow {
    use super::*;

    #[test]
    fn a_log_verifies_again_and_again_while_it_grows() {
        let fixture = LogFixture::new();
        let log = fixture.create();
        append_up_to(&log, 5);
        fixture.checkpoint(&log);
        std::thread::scope(|scope| {
            let writer = scope.spawn(|| {
                for size in 6..600 {
                    append_up_to(&log, size);
                    fixture.checkpoint(&log);
                }
            });
            while !writer.is_finished() {
                check(&fixture).unwrap();
            }
        });
        check(&fixture).unwrap();
    }
}
