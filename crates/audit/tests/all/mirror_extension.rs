//! A mirror takes a log's new entries in place, and only if they continue it.

use std::fs;
use std::io::Write;

use audit::{AuditEvent, Checkpoint};
use auditor::{JournalTail, LogVerifyOptions, MirrorExtension, verify};

use crate::common::*;

fn grow(log: &LogFixture, size: u64) {
    let opened = log.open_settled();
    append_up_to(&opened, size);
    log.checkpoint(&opened);
}

fn log_of(size: u64) -> LogFixture {
    let log = LogFixture::filled(3, 0);
    grow(&log, size);
    log
}

/// Returns whether the mirror was extended.
fn extend(log: &LogFixture, mirror: &LogFixture) -> bool {
    let draft = mirror.root.path().join("draft");
    let extension = MirrorExtension::prepare(&log.dir(), &log.node.key, &mirror.dir(), &draft);
    extension.map(|it| it.commit().unwrap()).is_some()
}

fn journal(log: &LogFixture) -> Vec<u8> {
    fs::read(log.path("journal")).unwrap()
}

fn append(log: &LogFixture, bytes: &[u8]) {
    let mut file = fs::File::options()
        .append(true)
        .open(log.path("journal"))
        .unwrap();
    file.write_all(bytes).unwrap();
}

/// The bytes that this thread reads and writes during `work`, and its calls that do so.
fn io_during(work: impl FnOnce()) -> [u64; 4] {
    let counters = || -> [u64; 4] {
        let text = fs::read_to_string("/proc/thread-self/io").unwrap();
        let mut numbers = text.split_whitespace().filter_map(|it| it.parse().ok());
        std::array::from_fn(|_| numbers.next().unwrap())
    };
    let before = counters();
    work();
    let after = counters();
    std::array::from_fn(|at| after[at] - before[at])
}

#[test]
fn an_extended_mirror_verifies_and_keeps_no_outdated_bundle() {
    let log = LogFixture::short();
    let mirror = log.copy();

    for size in [15, 20, 256, 257, 600, 610] {
        grow(&log, size);
        assert!(extend(&log, &mirror), "{size}");

        let report = verify(&mirror.dir(), &log.node.key, LogVerifyOptions::default()).unwrap();
        assert_eq!((report.signed, report.underived_tile), (size, None));
        assert_eq!(journal(&mirror), journal(&log));
    }

    let names = |folder| {
        let found = base::files::low_level::entries(&mirror.path(folder)).unwrap();
        Vec::from_iter(found.iter().map(|it| it.file_name().unwrap().to_owned()))
    };
    assert_eq!(names("tile/entries"), ["000", "001", "002.p"]);
    assert_eq!(names("tile/entries/002.p"), ["98"]);
}

#[test]
fn extending_a_long_log_reads_and_writes_no_more_than_a_short_one() {
    // Both end at the same place in a tile.
    let [short, long] = [256 + 100, 16 * 256 + 100].map(|size| {
        let log = log_of(size);
        let [mirror, off_site] = [log.copy(), log.copy()];
        let copied = Checkpoint::read(&log.path("checkpoint"), &log.node.key).unwrap();
        grow(&log, size + 2);

        let counts = io_during(|| {
            assert!(extend(&log, &mirror));
            let tail = JournalTail::open(&mirror.dir(), &off_site.dir(), copied.head(), &|| Ok(()));
            tail.unwrap().append(&|| Ok(())).unwrap();
        });
        assert_eq!(journal(&off_site), journal(&log));
        counts
    });

    for (short, long) in short.into_iter().zip(long) {
        assert!(0 < short && 2 * long <= 3 * short, "{short} and {long}");
    }
}

#[test]
fn unsigned_entries_are_mirrored_and_half_a_record_is_completed() {
    let log = LogFixture::short();
    let mirror = log.copy();
    append_up_to(&log.open_settled(), 18);
    assert!(extend(&log, &mirror));
    assert_eq!(journal(&mirror), journal(&log));

    let held = journal(&mirror).len();
    grow(&log, 25);
    append(&mirror, &journal(&log)[held..held + 30]);
    let whole = journal(&log);
    append(&log, b"DTAE");
    assert!(extend(&log, &mirror));
    assert_eq!(journal(&mirror), whole);
}

#[test]
fn a_log_that_does_not_continue_the_journal_leaves_the_mirror_unchanged() {
    let earlier = LogFixture::short();
    let grown = || {
        let log = earlier.copy();
        grow(&log, 20);
        log
    };
    let assert_declined = |case: &str, log: &LogFixture, mirror: LogFixture| {
        let before = journal(&mirror);
        assert!(!extend(log, &mirror), "{case}");
        assert_eq!(journal(&mirror), before, "{case}");
    };

    let fork = LogFixture::short_fork();
    assert_declined("a fork", &fork, earlier.copy());
    grow(&fork, 20);
    assert_declined("a longer fork", &fork, earlier.copy());
    assert_declined("a shorter log", &earlier, grown());

    let rewritten = grown();
    rewrite(&rewritten.path("journal"), 7);
    assert_declined("a rewritten new entry", &rewritten, earlier.copy());

    let rotated = grown();
    rotated.rotate(&rotated.open_settled());
    assert_declined("a new shard", &rotated, earlier.copy());

    let with_other_tail = earlier.copy();
    append(&with_other_tail, &[0; 40]);
    assert_declined("a tail that the log lacks", &grown(), with_other_tail);
}

#[test]
fn an_old_entry_that_changes_in_the_log_stays_as_it_was_in_the_mirror() {
    let log = log_of(40);
    let mirror = log.copy();
    grow(&log, 45);
    let genuine = journal(&log);

    let mut damaged = genuine.clone();
    damaged[500] ^= 1;
    fs::write(log.path("journal"), damaged).unwrap();
    assert!(extend(&log, &mirror));
    assert_eq!(journal(&mirror), genuine);
}

#[test]
fn an_entry_that_is_out_of_place_is_not_mirrored() {
    let log = LogFixture::short();
    let mirror = log.copy();
    let opened = log.open_settled();
    opened
        .append_blocking(AuditEvent::Stop {
            reason: "test".to_owned(),
        })
        .unwrap();
    drop(opened);

    // No authority issues a share after its stop.
    let path = log.path("journal");
    let mut entries = journal_entries(&path);
    let stop: serde_json::Value = serde_json::from_slice(entries.last().unwrap()).unwrap();
    let mut share: serde_json::Value = serde_json::from_slice(&entries[1]).unwrap();
    share["time"] = stop["time"].clone();
    entries.push(serde_json::to_vec(&share).unwrap());
    renumber(&mut entries, 10);
    forge(&path, &entries);

    assert!(!extend(&log, &mirror));
}

#[test]
fn a_tail_is_only_for_a_copy_that_has_the_same_journal_up_to_its_checkpoint() {
    let log = LogFixture::short();
    let head_of = |log: &LogFixture| {
        Checkpoint::read(&log.path("checkpoint"), &log.node.key)
            .unwrap()
            .head()
    };
    let has_tail = |copy: &LogFixture| {
        JournalTail::open(&log.dir(), &copy.dir(), head_of(copy), &|| Ok(())).is_some()
    };
    let [intact, cut, of_another_log] = [(); 3].map(|()| log.copy());
    grow(&log, 20);
    assert!(has_tail(&intact));

    assert!(!has_tail(&LogFixture::short_fork()));

    let bytes = journal(&cut);
    fs::write(cut.path("journal"), &bytes[..bytes.len() - 1]).unwrap();
    assert!(!has_tail(&cut));

    let forked = LogFixture::short_fork();
    fs::copy(forked.path("journal"), of_another_log.path("journal")).unwrap();
    assert!(!has_tail(&of_another_log));

    // The journal is this log's, but its checkpoint is a fork's.
    let fork = log.node.fork(15);
    fs::write(intact.path("checkpoint"), fork.note()).unwrap();
    assert!(!has_tail(&intact));
}

#[test]
fn a_tail_that_the_disk_does_not_keep_is_an_error() {
    let log = LogFixture::short();
    let copy = log.copy();
    let copied = Checkpoint::read(&log.path("checkpoint"), &log.node.key).unwrap();
    grow(&log, 20);

    let tail = JournalTail::open(&log.dir(), &copy.dir(), copied.head(), &|| Ok(())).unwrap();
    let damage = || {
        let mut bytes = journal(&copy);
        *bytes.last_mut().unwrap() = 0;
        fs::write(copy.path("journal"), bytes)
    };
    test_support::assert_refused(tail.append(&damage), "it differs from the original");
}
