//! No acknowledged entry is lost to `kill -9` during appends and checkpoints.
#![allow(clippy::print_stdout)]

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use audit::{AuditEvent, AuditLog, LogOptions};
use auditor::{LogVerifyOptions, verify};
use test_support::kills::{kill_after, kill_delays};

use crate::common::*;

/// The environment variable that makes [`child`] run. It holds the log's directory.
const CHILD: &str = "DTA_TEST_AUDIT_CRASH";

/// Appends and signs until killed, and prints which entries are durable.
#[test]
#[ignore = "another test runs it as a child process"]
fn child() {
    let directory = std::env::var_os(CHILD).unwrap();
    let fixture = LogFixture::new();
    let options = LogOptions {
        reserve_bytes: 4096,
        ..LogOptions::default()
    };
    let (log, recovered) =
        AuditLog::open(Path::new(&directory), &fixture.node.key, options).unwrap();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            loop {
                log.checkpoint(|text| fixture.node.sign(text)).unwrap();
            }
        });
        for writer in 0..4 {
            let log = &log;
            scope.spawn(move || {
                for number in 0..u64::MAX {
                    let number = recovered_number(recovered.size, writer, number);
                    let receipt = log.append_blocking(client_share(number)).unwrap();
                    println!("> {} {number} <", receipt.index);
                }
            });
        }
    });
}

/// A number that no other writer and no other round uses.
fn recovered_number(size: u64, writer: u64, number: u64) -> u64 {
    size * 100_000 + writer * 25_000 + number
}

/// Lets the child run for a while, kills it, and returns what it acknowledged.
fn run_and_kill(directory: &Path, after: Duration) -> BTreeMap<u64, u64> {
    let mut child = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "--ignored", "crash::child", "--nocapture"])
        .env(CHILD, directory)
        .stdout(Stdio::piped())
        .stderr(Stdio::inherit())
        .spawn()
        .unwrap();
    let output = BufReader::new(child.stdout.take().unwrap());
    let killer = std::thread::spawn(move || kill_after(&mut child, after));
    let mut acknowledged = BTreeMap::new();
    for line in output.lines() {
        // Trust only complete lines.
        let line = line.unwrap();
        let Some((_, rest)) = line.split_once("> ") else {
            continue;
        };
        let Some((index, number)) = rest
            .strip_suffix(" <")
            .and_then(|rest| rest.split_once(' '))
        else {
            continue;
        };
        acknowledged.insert(index.parse().unwrap(), number.parse().unwrap());
    }
    killer.join().unwrap();
    acknowledged
}

/// Fake record headers, each claiming a long entry whose checksum must be computed. No crash leaves these.
#[test]
fn an_end_of_made_up_records_is_damage_and_no_torn_tail() {
    let fixture = LogFixture::new();
    let log = fixture.create();
    log.append_blocking(client_share(0)).unwrap();
    drop(log);
    let path = fixture.path("journal");
    let mut journal = std::fs::read(&path).unwrap();
    for _ in 0..8_000 {
        let at = journal.len() as u64;
        journal.extend_from_slice(b"DTAE");
        journal.extend_from_slice(&65_535_u32.to_be_bytes());
        journal.extend_from_slice(&at.to_be_bytes());
        journal.extend_from_slice(&[0xff; 4]);
    }
    std::fs::write(&path, journal).unwrap();
    let error = fixture.open().unwrap_err();
    assert!(matches!(error, audit::OpenLogError::BadEntry(_)), "{error}");
    let error = verify(
        &fixture.dir(),
        &fixture.node.key,
        LogVerifyOptions::default(),
    )
    .unwrap_err();
    assert!(error_chain(&error).contains("entry 1 at byte "), "{error}");
}

mod slow {
    use super::*;

    #[test]
    fn no_acknowledged_entry_is_lost_when_the_process_is_killed() {
        let moments = kill_delays(50, 1000, 10..74);
        let rounds = moments.len();
        let mut total = 0;
        let mut fixture = LogFixture::new();
        drop(fixture.create());
        for (round, after) in moments.enumerate() {
            // Start a fresh log now and then, so that reading it stays quick.
            if round % 25 == 24 {
                fixture = LogFixture::new();
                drop(fixture.create());
            }
            let acknowledged = run_and_kill(&fixture.dir(), after);
            total += acknowledged.len();

            let (log, recovered) = fixture.open().unwrap();
            drop(log);
            let report = verify(
                &fixture.dir(),
                &fixture.node.key,
                LogVerifyOptions::default(),
            )
            .unwrap();
            let repair_entry = u64::from(recovered.repaired.is_some());
            assert_eq!(report.size, recovered.size + repair_entry, "round {round}");
            let shown = entries(&fixture.dir());
            for (index, number) in acknowledged {
                let AuditEvent::ClientShare { request, .. } =
                    &shown[usize::try_from(index).unwrap()].event
                else {
                    panic!("round {round}: entry {index} is another one");
                };
                assert_eq!(
                    request.nonce,
                    format!("nonce-{number:010}"),
                    "round {round}"
                );
            }
        }
        assert!(total > rounds, "only {total} entries in {rounds} rounds");
    }
}
