//! Archived shards: each verifies on its own, nothing is overwritten, and the log can still prove their entries.

use std::fs;
use std::path::{Path, PathBuf};

use audit::{AuditLog, LogOptions, Timestamp};
use auditor::{
    ArchiveError, ArchivedShard, BuildProofError, InclusionProof, LogVerifyError, LogVerifyOptions,
    archive, restore_tiles, verify,
};
use test_support::copy_directory;

use crate::common::*;

/// A time later than every entry that a test writes.
fn later() -> Option<Timestamp> {
    Some("9000-01-01T00:00:00.000Z".parse().unwrap())
}

/// A log whose closed shards have 700 and 300 entries, and an empty directory for the archive.
fn world() -> (LogFixture, PathBuf) {
    let fixture = LogFixture::new();
    let log = fixture.create();
    for size in [700, 1_000] {
        append_up_to(&log, size);
        fixture.rotate(&log);
    }
    append_up_to(&log, 1_010);
    fixture.checkpoint(&log);
    assert!(log.wait_for_tiles(std::time::Duration::from_secs(60)));
    drop(log);
    let to = fixture.root.path().join("archive");
    fs::create_dir(&to).unwrap();
    (fixture, to)
}

fn run(
    fixture: &LogFixture,
    to: &Path,
    before: Option<Timestamp>,
) -> Result<Vec<ArchivedShard>, ArchiveError> {
    archive(&fixture.dir(), &fixture.node.key, to, before, None)
}

#[test]
fn a_closed_shard_is_copied_and_verifies_without_the_log() {
    let (fixture, to) = world();
    let archived = run(&fixture, &to, None).unwrap();
    let ranges: Vec<_> = archived
        .iter()
        .map(|shard| (shard.first, shard.end))
        .collect();
    assert_eq!(ranges, [(0, 700), (700, 1_000)]);
    assert!(
        archived
            .iter()
            .all(|shard| !shard.was_there && !shard.removed)
    );
    let again = run(&fixture, &to, None).unwrap();
    assert!(
        again.iter().all(|shard| shard.was_there),
        "it can be repeated"
    );
    fs::remove_dir_all(fixture.dir()).unwrap();
    let check =
        |shard: &ArchivedShard| verify(&shard.path, &fixture.node.key, LogVerifyOptions::default());
    let second = check(&archived[1]).unwrap();
    assert_eq!(
        (second.begin, second.size, second.signed),
        (700, 1_000, 1_000)
    );

    let journal = archived[0].path.join("journal");
    let mut bytes = fs::read(&journal).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&journal, bytes).unwrap();
    let message = check(&archived[0]).unwrap_err().to_string();
    assert!(message.starts_with("entry "), "{message}");
}

#[test]
fn a_log_whose_shards_were_archived_is_copied_with_all_that_proves_them() {
    let (fixture, to) = world();
    run(&fixture, &to, later()).unwrap();
    let copy = fixture.root.path().join("copy");
    auditor::copy_log(&fixture.dir(), &copy).unwrap();
    let check = |log: &Path| verify(log, &fixture.node.key, LogVerifyOptions::default()).unwrap();
    assert_eq!(check(&copy), check(&fixture.dir()));
    // The removed shards were closed a moment ago, so startup would normally require them.
    let options = LogOptions {
        look_back: std::time::Duration::ZERO,
        ..fixture.options.clone()
    };
    let (log, _) = AuditLog::open(&copy, &fixture.node.key, options).unwrap();
    append_up_to(&log, 1_300);
    fixture.checkpoint(&log);
    assert!(log.wait_for_tiles(std::time::Duration::from_secs(60)));
    drop(log);
    assert_eq!(check(&copy).size, 1_300);
}

#[test]
fn the_shard_itself_is_no_copy_of_it() {
    let (fixture, to) = world();
    let itself = |to: &Path| {
        let error = run(&fixture, to, later()).unwrap_err();
        assert!(matches!(error, ArchiveError::Itself { .. }), "{error}");
        assert!(fixture.path("shards/000000000000/journal").exists());
    };
    itself(&fixture.path("shards"));
    let link = to.join("000000000000");
    std::os::unix::fs::symlink(fixture.path("shards/000000000000"), &link).unwrap();
    itself(&to);
}

#[test]
fn a_shard_that_a_removed_hsm_closed_is_archived_once_the_log_vouches_for_it() {
    let fixture = closed_by_a_removed_hsm();
    let to = fixture.root.path().join("archive");
    fs::create_dir(&to).unwrap();
    let archived = run(&fixture, &to, None).unwrap();
    assert_eq!((archived[0].first, archived[0].end), (0, 10));
    assert!(archived[0].path.join("journal").exists());

    rewrite(&fixture.path("shards/000000000000/journal"), 3);
    fs::remove_dir_all(&archived[0].path).unwrap();
    let error = run(&fixture, &to, None).unwrap_err();
    assert!(matches!(error, ArchiveError::Verify(_)), "{error}");
}

#[test]
fn what_is_in_the_archive_is_never_overwritten() {
    let (fixture, to) = world();
    let path = to.join("000000000000");
    fs::create_dir(&path).unwrap();
    fs::write(path.join("journal"), "somebody else's").unwrap();
    let error = run(&fixture, &to, later()).unwrap_err();
    assert!(matches!(error, ArchiveError::Occupied { .. }), "{error}");
    assert!(
        error
            .to_string()
            .ends_with("already exists and is not a copy of the shard")
    );
    assert_eq!(fs::read(path.join("journal")).unwrap(), b"somebody else's");
    assert!(
        fixture.path("shards/000000000000").exists(),
        "and nothing is removed"
    );
}

#[test]
fn a_shard_leaves_the_log_once_it_is_old_enough_and_its_entries_stay_provable() {
    let (fixture, to) = world();
    let young = Some(Timestamp::from_unix_millis(0));
    let archived = run(&fixture, &to, young).unwrap();
    assert!(archived.iter().all(|shard| !shard.removed));

    let archived = run(&fixture, &to, later()).unwrap();
    assert!(
        archived
            .iter()
            .all(|shard| shard.was_there && shard.removed)
    );
    assert_eq!(fs::read_dir(fixture.path("shards")).unwrap().count(), 0);
    assert!(!fixture.path("tile/entries/000").exists());
    assert!(fixture.path("tile/0/000").exists(), "the hashes stay");
    assert_eq!(run(&fixture, &to, later()).unwrap(), [], "it is done once");

    let check = |shards: Vec<PathBuf>| {
        let options = LogVerifyOptions {
            shards,
            ..LogVerifyOptions::default()
        };
        verify(&fixture.dir(), &fixture.node.key, options).unwrap()
    };
    assert_eq!(check(Vec::new()).begin, 1_000);
    let all = check(archived.iter().map(|shard| shard.path.clone()).collect());
    assert_eq!((all.begin, all.shards), (0, 3));

    let note = fs::read_to_string(fixture.path("checkpoint")).unwrap();
    let last = audit::Checkpoint::open(&note, &fixture.node.key).unwrap();
    let make = |index, shard: &ArchivedShard| {
        InclusionProof::build_from_shard(&fixture.dir(), &last, index, &shard.path)
    };
    for index in [0, 255, 256, 699] {
        let proof = make(index, &archived[0]).unwrap();
        assert_eq!(proof.check(&fixture.node.key).unwrap(), last);
    }
    assert!(matches!(
        make(700, &archived[0]),
        Err(BuildProofError::OtherShard { .. })
    ));
    assert!(matches!(
        make(699, &archived[1]),
        Err(BuildProofError::OtherShard { .. })
    ));
    make(700, &archived[1]).unwrap();
    let changed = fixture.root.path().join("changed");
    copy_directory(&archived[0].path, &changed);
    rewrite(&changed.join("journal"), 5);
    let error = InclusionProof::build_from_shard(&fixture.dir(), &last, 5, &changed).unwrap_err();
    assert!(
        matches!(error, BuildProofError::OtherEntry { index: 5 }),
        "{error}"
    );
    let error = InclusionProof::build(&fixture.dir(), &last, 0).unwrap_err();
    assert!(
        error
            .remedy()
            .unwrap()
            .ends_with("pass its shard with --shard"),
        "{error}"
    );
}

#[test]
fn the_tiles_of_an_archived_log_are_to_be_kept_and_can_be_made_again_from_the_archive() {
    let (mut fixture, to) = world();
    fixture.options.look_back = std::time::Duration::ZERO;
    let archived = run(&fixture, &to, later()).unwrap();
    let shards: Vec<PathBuf> = archived.iter().map(|shard| shard.path.clone()).collect();
    let before = fixture.copy();
    let check = || {
        verify(
            &fixture.dir(),
            &fixture.node.key,
            LogVerifyOptions::default(),
        )
    };
    let tile = fixture.path("tile/0/001");
    let good = fs::read(&tile).unwrap();
    for damage in [None, Some(vec![0; good.len()])] {
        match damage {
            None => fs::remove_file(&tile).unwrap(),
            Some(damage) => fs::write(&tile, damage).unwrap(),
        }
        let error = check().unwrap_err();
        assert!(matches!(error, LogVerifyError::ArchivedTile(_)), "{error}");
        assert!(error.is_verdict());
        let remedy = error.remedy().unwrap();
        assert!(
            remedy.starts_with("keep the `tile` folder, because it is the log's only record"),
            "{remedy}"
        );
        assert!(
            remedy.contains("Restore the reported file from a copy"),
            "{remedy}"
        );
    }

    let restore =
        |shards: &[PathBuf]| restore_tiles(&fixture.dir(), &fixture.node.key, shards, None);
    fs::remove_dir_all(fixture.path("tile")).unwrap();
    let error = restore(&shards[1..]).unwrap_err().to_string();
    assert_eq!(
        error,
        "the log begins with entry 700; the earlier shards are needed too"
    );
    let (log, _) = fixture.open().unwrap();
    let error = restore(&shards).unwrap_err();
    assert!(error.to_string().ends_with("is in use by another process"));
    drop(log);
    assert!(!fixture.path("tile").exists(), "nothing was written");
    assert_eq!(restore(&shards).unwrap(), 1_010);
    assert_eq!(check().unwrap().begin, 1_000);
    let tiles = files(&fixture.path("tile"));
    assert_eq!(tiles, files(&before.path("tile")), "no more and no fewer");
    for tile in &tiles {
        let read = |fixture: &LogFixture| fs::read(fixture.path("tile").join(tile)).unwrap();
        assert!(read(&fixture) == read(&before), "{}", tile.display());
    }
    let (log, _) = fixture.open().unwrap();
    append_up_to(&log, 1_100);
    fixture.checkpoint(&log);
    drop(log);
    check().unwrap();

    fs::write(&tile, "wrong").unwrap();
    rewrite(&fixture.path("journal"), 5);
    let error = restore(&shards).unwrap_err();
    assert!(
        error.to_string().starts_with("entries 0 to 1099 are"),
        "{error}"
    );
    assert_eq!(fs::read(&tile).unwrap(), b"wrong", "nothing was written");
}

/// All files under a folder, as relative paths.
fn files(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut folders = vec![folder.to_owned()];
    while let Some(next) = folders.pop() {
        for item in fs::read_dir(next).unwrap() {
            let path = item.unwrap().path();
            match path.is_dir() {
                true => folders.push(path),
                false => found.push(path.strip_prefix(folder).unwrap().to_owned()),
            }
        }
    }
    found.sort();
    found
}

#[test]
fn a_log_that_does_not_verify_or_has_no_tiles_loses_no_shard() {
    let (fixture, to) = world();
    let tile = fixture.path("tile/0/001");
    let good = fs::read(&tile).unwrap();
    fs::write(&tile, vec![0; good.len()]).unwrap();
    let error = run(&fixture, &to, later()).unwrap_err();
    assert!(
        error_chain(&error).contains("tile/0/001"),
        "{}",
        error_chain(&error)
    );
    fs::remove_dir_all(fixture.path("tile")).unwrap();
    let error = run(&fixture, &to, later()).unwrap_err();
    assert!(matches!(error, ArchiveError::NoTiles { .. }), "{error}");
    assert_eq!(fs::read_dir(fixture.path("shards")).unwrap().count(), 2);
}

#[test]
fn a_copy_that_was_interrupted_is_begun_again() {
    let (fixture, to) = world();
    let draft = to.join("000000000000.new");
    fs::create_dir(&draft).unwrap();
    fs::write(draft.join("journal"), "half").unwrap();
    assert_eq!(run(&fixture, &to, None).unwrap().len(), 2);
    assert!(!draft.exists());
}

#[test]
fn a_shard_stays_if_a_file_of_its_copy_is_cut_changed_or_missing() {
    let damages: [fn(&Path); 3] = [
        |file| fs::write(file, &fs::read(file).unwrap()[..100]).unwrap(),
        |file| fs::write(file, fs::read(file).unwrap().to_ascii_uppercase()).unwrap(),
        |file| fs::remove_file(file).unwrap(),
    ];
    let fixture = LogFixture::short();
    for name in ["journal", "checkpoint"] {
        for damage in damages {
            let to = tempfile::tempdir().unwrap();
            let archived = run(&fixture, to.path(), None).unwrap();
            damage(&archived[0].path.join(name));

            let error = run(&fixture, to.path(), later()).unwrap_err();
            assert!(
                matches!(error, ArchiveError::Occupied { .. }),
                "{name}: {error}"
            );
            assert!(fixture.path(FIRST_CLOSED_SHARD).exists());
        }
    }
}

#[test]
fn a_shard_stays_if_only_some_tiles_are_missing() {
    let fixture = LogFixture::short();
    fs::remove_dir_all(fixture.path("tile/0")).unwrap();
    let error = run(&fixture, fixture.root.path(), later()).unwrap_err();
    assert!(matches!(error, ArchiveError::NoTiles { .. }), "{error}");
}

#[test]
fn a_shard_is_removed_although_a_full_disk_has_kept_later_tiles_from_being_written() {
    let (fixture, to) = world();
    for tile in ["tile/0/003.p/242", "tile/entries/003.p/242"] {
        fs::remove_file(fixture.path(tile)).unwrap();
    }
    let archived = run(&fixture, &to, later()).unwrap();
    assert!(archived.iter().all(|shard| shard.removed));
    drop(fixture.after_retention().open_settled());
}

#[test]
fn a_rewritten_shard_is_not_reported_as_archived() {
    let fixture = LogFixture::short();
    rewrite(&fixture.path(FIRST_CLOSED_SHARD).join("journal"), 3);
    let error = run(&fixture, fixture.root.path(), None).unwrap_err();
    assert!(
        matches!(error, ArchiveError::Verify(LogVerifyError::Differs { .. })),
        "{error}"
    );
}
