//! A mirror is verified, and says whether it continues the mirror before it.

use auditor::{ArchiveError, MirrorOutcome, mirror};
use test_support::copy_directory;

use crate::common::*;

fn run(log: &LogFixture, earlier: &LogFixture) -> Result<MirrorOutcome, ArchiveError> {
    let target = LogFixture::new();
    mirror(
        &log.dir(),
        &log.node.key,
        &earlier.dir(),
        &log.node.key,
        &target.dir(),
    )
}

#[test]
fn a_forked_or_shorter_log_departs_from_its_earlier_mirror() {
    let earlier = LogFixture::short();
    assert_eq!(
        run(&earlier.copy(), &earlier).unwrap(),
        MirrorOutcome::Continued
    );

    for log in [LogFixture::short_fork(), LogFixture::filled(3, 0)] {
        assert_eq!(run(&log, &earlier).unwrap(), MirrorOutcome::Diverged);
    }
}

#[test]
fn a_rewritten_log_is_not_mirrored_from_scratch() {
    let log = LogFixture::short();
    let none = LogFixture::new();
    let damaged = log.copy();
    copy_directory(
        &LogFixture::short_fork().path("tile"),
        &damaged.path("tile"),
    );

    for earlier in [&none, &damaged] {
        run(&log, earlier).unwrap();
    }
    rewrite(&log.path(FIRST_CLOSED_SHARD).join("journal"), 3);
    rewrite(&log.path("journal"), 3);
    for earlier in [&none, &damaged] {
        let error = run(&log, earlier).unwrap_err();
        assert!(matches!(error, ArchiveError::Verify(_)), "{error}");
    }
}

/// The caller replaces the earlier mirror with the new one, and would lose the last good copy.
#[test]
fn an_entry_that_changed_after_it_was_mirrored_fails_the_next_mirror() {
    let changes: [fn(&LogFixture); 3] = [
        |log| rewrite(&log.path("journal"), 3),
        |log| {
            let opened = log.open_settled();
            log.rotate(&opened);
            log.checkpoint(&opened);
            rewrite(&log.path("shards/000000000010/journal"), 3);
        },
        |log| forge(&log.path(FIRST_CLOSED_SHARD).join("journal"), &[]),
    ];
    let earlier = LogFixture::short();
    for (number, change) in changes.iter().enumerate() {
        let log = earlier.copy();
        change(&log);
        let outcome = run(&log, &earlier);
        assert!(
            matches!(outcome, Err(ArchiveError::Verify(_))),
            "{number}: {outcome:?}"
        );
    }
}

#[test]
fn a_shard_that_two_mirrors_share_is_not_read_again() {
    let log = LogFixture::short();
    let earlier = log.copy();
    // Reading this entry would end in `Diverged`.
    rewrite(&earlier.path(FIRST_CLOSED_SHARD).join("journal"), 3);
    assert_eq!(run(&log, &earlier).unwrap(), MirrorOutcome::Continued);
}
