//! An attacker who can write to the disk can forge unsigned entries. These cannot roll the state back or hide signed
//! entries.

use std::fs;

use audit::{AuditEvent, OpenLogError};
use auditor::{LogVerifyOptions, LogVerifyReport, verify};

use crate::common::*;

fn suspended(generation: u64) -> AuditEvent {
    AuditEvent::CustomerSuspended(customer_change("acme", generation))
}

/// A log with five registry changes in a closed shard. No checkpoint covers the next shard yet.
fn just_rotated() -> LogFixture {
    let fixture = LogFixture::with_anchor();
    let log = fixture.create();
    for generation in 1..=5 {
        log.append_blocking(suspended(generation)).unwrap();
    }
    fixture.checkpoint(&log);
    fixture.rotate(&log);
    assert!(log.wait_for_tiles(std::time::Duration::from_secs(60)));
    drop(log);
    fixture
}

fn check(fixture: &LogFixture) -> LogVerifyReport {
    verify(
        &fixture.dir(),
        &fixture.node.key,
        LogVerifyOptions::default(),
    )
    .unwrap()
}

/// Replaces a text in one entry of the journal.
pub fn edit(fixture: &LogFixture, at: usize, from: &str, to: &str) {
    let journal = fixture.path("journal");
    let mut entries = journal_entries(&journal);
    let text = String::from_utf8(entries[at].clone()).unwrap();
    assert!(text.contains(from), "{text}");
    entries[at] = text.replace(from, to).into_bytes();
    forge(&journal, &entries);
}

#[test]
fn a_shard_that_carries_on_an_older_generation_is_refused() {
    let fixture = just_rotated();
    let good = fs::read(fixture.path("journal")).unwrap();
    let refused = |what: &str| {
        let error = fixture.open().unwrap_err();
        assert!(
            matches!(error, OpenLogError::UnsignedShard { index: 6 }),
            "{what}: {error}"
        );
        fs::write(fixture.path("journal"), &good).unwrap();
    };
    edit(&fixture, 0, "\"generation\":5", "\"generation\":3");
    refused("an older generation");
    forge(&fixture.path("journal"), &[]);
    refused("nothing is carried on");

    let shard = fixture.path("shards");
    fs::rename(&shard, fixture.root.path().join("away")).unwrap();
    assert!(fixture.open().is_err(), "it cannot be compared");
    fs::rename(fixture.root.path().join("away"), &shard).unwrap();

    let (log, recovered) = fixture.open().unwrap();
    assert_eq!(recovered.registry.latest, Some(5));
    fixture.checkpoint(&log);
}

#[test]
fn a_log_without_its_signed_entries_is_said_to_lack_them_whatever_the_others_say() {
    let fixture = just_rotated();
    assert!(!check(&fixture).lacks_shards);
    fs::remove_dir_all(fixture.path("shards")).unwrap();
    let report = check(&fixture);
    assert_eq!((report.begin, report.signed), (6, 6));
    assert!(report.lacks_shards, "none of the signed entries is here");

    let fixture = just_rotated();
    let (log, _) = fixture.open().unwrap();
    log.append_blocking(suspended(6)).unwrap();
    fixture.checkpoint(&log);
    log.append_blocking(suspended(7)).unwrap();
    drop(log);
    fs::remove_dir_all(fixture.path("shards")).unwrap();
    let year = entries(&fixture.dir())[0].time[..4].to_owned();
    edit(
        &fixture,
        2,
        &format!("\"time\":\"{year}"),
        "\"time\":\"9000",
    );
    assert!(check(&fixture).lacks_shards, "nobody signed that time");
}

#[test]
fn an_unsigned_opening_needs_a_signed_checkpoint_a_later_time_and_the_true_closed_shard() {
    // A day later, a start reads the closed shard for no other reason.
    let mut good = just_rotated();
    good.options.clock = ManualClock::at(good.options.clock.now().wall.unix_millis() + 86_400_000);
    good.copy().open().unwrap();

    let forgeries: [fn(&LogFixture); 3] = [
        |fixture| {
            let (_, closing) = stored_checkpoint(&fixture.path("checkpoint"), &fixture.node.key);
            let forged = SoftwareNodeKey::with_seed(7, 9).checkpoint(closing.head());
            let quoted = |note: &str| serde_json::to_string(note).unwrap();
            edit(fixture, 0, &quoted(closing.note()), &quoted(forged.note()));
        },
        |fixture| {
            let time = entries(&fixture.dir()).pop().unwrap().time;
            edit(fixture, 0, &time, "2001-01-01T00:00:00.000Z");
        },
        |fixture| rewrite(&fixture.path(FIRST_CLOSED_SHARD).join("journal"), 1),
    ];
    for (number, forgery) in forgeries.iter().enumerate() {
        let fixture = good.copy();
        forgery(&fixture);
        let error = fixture.open().unwrap_err();
        assert!(
            matches!(error, OpenLogError::UnsignedShard { index: 6 }),
            "{number}: {error}"
        );
    }

    fs::remove_dir_all(good.path("shards")).unwrap();
    assert!(matches!(
        good.open(),
        Err(OpenLogError::ShardMissing { first: 6, .. })
    ));
}
