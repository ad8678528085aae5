//! Verification detects any change to any file of a log, and names the entry or file.

use std::fs;
use std::path::{Path, PathBuf};

use auditor::{LogVerifyOptions, verify};
use test_support::copy_directory;

use crate::common::*;

/// A fully signed log of two shards, with both full and partial tiles.
fn world() -> LogFixture {
    let fixture = LogFixture::new();
    let log = fixture.create();
    append_up_to(&log, 9);
    fixture.checkpoint(&log);
    append_up_to(&log, 200);
    fixture.rotate(&log);
    append_up_to(&log, 520);
    fixture.checkpoint(&log);
    fixture
}

/// Every file with log data. `reserve` only holds space.
fn files(fixture: &LogFixture) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut folders = vec![fixture.dir()];
    while let Some(folder) = folders.pop() {
        for item in fs::read_dir(folder).unwrap() {
            let path = item.unwrap().path();
            match path.is_dir() {
                true => folders.push(path),
                false if path.ends_with("reserve") => {}
                false => found.push(path),
            }
        }
    }
    found.sort();
    found
}

fn random(below: usize) -> usize {
    let mut bytes = [0; 8];
    getrandom::fill(&mut bytes).unwrap();
    (u64::from_le_bytes(bytes) % below as u64) as usize
}

/// One mutation of these bytes, with its name. `None` means that the file is deleted.
fn mutate(good: &[u8]) -> (&'static str, Option<Vec<u8>>) {
    let mut bytes = good.to_vec();
    let at = random(bytes.len());
    let other = random(bytes.len());
    let length = 1 + random((bytes.len() - at.max(other)).min(600));
    match random(7) {
        0 => ("dropped", None),
        1 => {
            bytes.truncate(at);
            ("truncated", Some(bytes))
        }
        2 => {
            bytes.drain(at..at + length);
            ("cut", Some(bytes))
        }
        3 => {
            let part = bytes[at..at + length].to_vec();
            bytes.splice(other..other, part);
            ("duplicated", Some(bytes))
        }
        4 => {
            for offset in 0..length.min(at.abs_diff(other)) {
                bytes.swap(at + offset, other + offset);
            }
            ("swapped", Some(bytes))
        }
        _ => {
            bytes[at] ^= 1 << random(8);
            ("flipped", Some(bytes))
        }
    }
}

/// What the error must name: the file's path or, for a change after a journal's header, the first changed entry.
fn names(path: &Path, good: &[u8], changed: Option<&[u8]>) -> Vec<String> {
    let file = path.display().to_string();
    let Some(changed) = changed.filter(|_| path.ends_with("journal")) else {
        return vec![file];
    };
    let same = good
        .iter()
        .zip(changed)
        .take_while(|(one, other)| one == other);
    let at = same.count();
    let (first, ends) = journal_ends(good);
    match ends.iter().rposition(|end| *end <= at) {
        None => vec![file],
        Some(before) => {
            let index = first + before as u64;
            vec![
                format!("entry {index} at byte {} of {file}", ends[before]),
                format!("the log ends after {index} entries"),
                format!("{file} ends before entry {index}"),
            ]
        }
    }
}

/// The index of a journal's first entry, and the offsets at which its header and each entry end.
fn journal_ends(journal: &[u8]) -> (u64, Vec<usize>) {
    let mut ends = vec![journal.windows(4).position(|four| four == b"DTAE").unwrap()];
    while let Some(head) = journal
        .get(*ends.last().unwrap()..)
        .and_then(|rest| rest.get(..8))
    {
        let length = u32::from_be_bytes(head[4..].try_into().unwrap());
        ends.push(ends.last().unwrap() + 20 + length as usize);
    }
    let entry: serde_json::Value = serde_json::from_slice(&journal[ends[0] + 20..ends[1]]).unwrap();
    (entry["index"].as_u64().unwrap(), ends)
}

#[test]
fn two_files_that_changed_places_are_noticed() {
    let fixture = world();
    let files = files(&fixture);
    let check = || {
        verify(
            &fixture.dir(),
            &fixture.node.key,
            LogVerifyOptions::default(),
        )
    };
    for (number, one) in files.iter().enumerate() {
        for other in &files[number + 1..] {
            let aside = fixture.root.path().join("aside");
            let swap = || {
                fs::rename(one, &aside).unwrap();
                fs::rename(other, one).unwrap();
                fs::rename(&aside, other).unwrap();
            };
            swap();
            assert!(
                check().is_err(),
                "{} and {}",
                one.display(),
                other.display()
            );
            swap();
        }
    }
    check().unwrap();
}

#[test]
fn a_folder_that_is_gone_doubled_or_renamed_is_noticed() {
    let fixture = world();
    let check = |fixture: &LogFixture| {
        verify(
            &fixture.dir(),
            &fixture.node.key,
            LogVerifyOptions::default(),
        )
    };
    let report = check(&fixture).unwrap();
    assert_eq!((report.begin, report.lacks_shards), (0, false));
    let shard = "shards/000000000000";

    for gone in [shard, "shards"] {
        let copy = fixture.copy();
        fs::remove_dir_all(copy.path(gone)).unwrap();
        let report = check(&copy).unwrap();
        assert_eq!((report.begin, report.size), (200, 520), "{gone}");
        assert!(report.lacks_shards, "they were closed a moment ago");
        // The tiles are now the only record of those entries.
        fs::remove_dir_all(copy.path("tile")).unwrap();
        let message = check(&copy).unwrap_err().to_string();
        assert!(message.ends_with("/tile is missing"), "{message}");
    }
    // A closed shard is complete on its own.
    let report = verify(
        &fixture.path(shard),
        &fixture.node.key,
        LogVerifyOptions::default(),
    )
    .unwrap();
    assert_eq!((report.lacks_shards, report.underived_tile), (false, None));

    let copy = fixture.copy();
    fs::remove_dir_all(copy.path("tile")).unwrap();
    let report = check(&copy).unwrap();
    assert_eq!(report.underived_tile, Some(copy.path("tile")));

    for name in ["000000000001", "0", "000000000200", "999999999999"] {
        for is_doubled in [false, true] {
            let copy = fixture.copy();
            let other = copy.path("shards").join(name);
            match is_doubled {
                true => copy_directory(&copy.path(shard), &other),
                false => fs::rename(copy.path(shard), &other).unwrap(),
            }
            let message = check(&copy).unwrap_err().to_string();
            let expected = other.join("journal").display().to_string();
            assert!(message.starts_with(&expected), "{message}");
            assert!(message.ends_with("it begins with entry 0"), "{message}");
        }
    }
}

mod slow {
    use super::*;

    #[test]
    fn any_change_of_any_file_is_noticed_and_the_entry_or_the_file_is_named() {
        let fixture = world();
        let files = files(&fixture);
        assert_eq!(files.len(), 11, "{files:?}");
        let check = || {
            verify(
                &fixture.dir(),
                &fixture.node.key,
                LogVerifyOptions::default(),
            )
        };
        check().unwrap();
        let mut changes = 0;
        while changes < short_or_long(400, 10_000) {
            // Every file in turn: the small ones matter as much as the large ones.
            let path = &files[changes % files.len()];
            let good = fs::read(path).unwrap();
            let (what, changed) = mutate(&good);
            match &changed {
                Some(changed) if *changed == good => continue,
                Some(changed) => fs::write(path, changed).unwrap(),
                None => fs::remove_file(path).unwrap(),
            }
            changes += 1;
            let name = path
                .strip_prefix(fixture.dir())
                .unwrap()
                .display()
                .to_string();
            match check() {
                // A missing tile can be derived from the entries, which are still present.
                Ok(report) if changed.is_none() && report.underived_tile.as_ref() == Some(path) => {
                }
                Ok(report) => panic!("{name} {what}: {report:?}"),
                Err(error) => {
                    let message = error_chain(&error);
                    let expected = names(path, &good, changed.as_deref());
                    let named = expected.iter().any(|name| message.contains(name));
                    assert!(
                        named,
                        "{name} {what}: {message}, expected one of {expected:?}"
                    );
                }
            }
            fs::write(path, good).unwrap();
        }
        check().unwrap();
    }
}
