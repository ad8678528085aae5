//! Compares the costs of a large log and a small one in one run, each figure beside its baseline.
//!
//! `DTA_BENCH_ENTRIES` sets the size of the large log (default 1,000,000). 10,000,000 entries need 12 GB of disk beside
//! the build output.
#![allow(clippy::unwrap_used, clippy::print_stdout, missing_docs)]

mod common;

use std::fs::{self, File};
use std::hint::black_box;
use std::io::{BufWriter, Read, Write};
use std::path::Path;
use std::time::{Duration, Instant};

use audit::{AuditLog, Checkpoint, Timestamp};
use auditor::{InclusionProof, LogVerifyOptions, verify};
use aws_lc_rs::digest::{Context, SHA256};
use common::{BenchNodeKey, event, options};

/// The size of the small log. Like the large one, it spans more than the hour of nonces that startup reads back.
const SMALL: u64 = 100_000;
/// The time between two consecutive entries.
const MILLIS_APART: u64 = 50;
/// How many entries the bench appends to each log.
const APPENDED: usize = 1_000;
/// How many proofs the bench builds, for entries spread across the log.
const PROOFS: u64 = 1_000;

fn main() {
    // Use the build directory, which is on a real disk. /tmp may be in memory.
    let root = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let large = std::env::var("DTA_BENCH_ENTRIES").map_or(1_000_000, |text| text.parse().unwrap());
    for entries in [SMALL, large] {
        let directory = root.path().join(entries.to_string());
        println!("a log of {entries} entries");
        let checkpoint = in_use(&directory, entries);
        reading(&directory, entries);
        prove(&directory, &checkpoint);
    }
}

/// Measures the authority's work: opening the log, deriving its tiles, and appending.
fn in_use(directory: &Path, entries: u64) -> Checkpoint {
    let node = BenchNodeKey::new();
    drop(AuditLog::create(directory, &node.key, options(), |text| node.sign(text)).unwrap());
    write_journal(&directory.join("journal"), entries);
    forget_peak();
    let began = Instant::now();
    let (log, _) = AuditLog::open(directory, &node.key, options()).unwrap();
    let opened = began.elapsed().as_secs_f64();
    log.checkpoint(|text| node.sign(text)).unwrap();
    assert!(log.wait_for_tiles(Duration::from_secs(3_600)));
    let derived = began.elapsed().as_secs_f64();
    for _ in 0..APPENDED {
        log.append_blocking(event()).unwrap();
    }
    log.checkpoint(|text| node.sign(text)).unwrap();
    assert!(log.wait_for_tiles(Duration::from_secs(60)));
    println!("  opened in               {opened:>10.2} s, tiles derived after {derived:.2} s");
    println!("  peak memory in use      {:>10} MiB", peak_mib());
    log.last_checkpoint()
}

/// Measures an auditor's work.
fn reading(directory: &Path, entries: u64) {
    let key = BenchNodeKey::new().key;
    let size = fs::metadata(directory.join("journal")).unwrap().len() as f64 / 1e6;
    // A log too large for the page cache is read from disk every time, so one round is enough.
    let rounds = if entries > 2_000_000 { 1 } else { 3 };
    let alone = seconds(rounds, || {
        let mut file = File::open(directory.join("journal")).unwrap();
        let mut hash = Context::new(&SHA256);
        let mut buffer = vec![0; 1 << 20];
        loop {
            match file.read(&mut buffer).unwrap() {
                0 => break,
                read => hash.update(&buffer[..read]),
            }
        }
        black_box(hash.finish());
    });
    println!("  SHA-256 alone           {:>10.0} MB/s", size / alone);
    forget_peak();
    let verified = seconds(rounds, || {
        verify(directory, &key, LogVerifyOptions::default()).unwrap();
    });
    // The tiles hold a second copy of every entry, and its hash.
    let all = size + bytes_in(&directory.join("tile")) as f64 / 1e6;
    println!(
        "  verify, tiles too       {:>10.0} MB/s: {:.2} x over the same bytes, {:.2} x over those of the journal, peak memory {} MiB",
        all / verified,
        all / size * alone / verified,
        alone / verified,
        peak_mib()
    );
    let hidden = directory.with_extension("tile");
    fs::rename(directory.join("tile"), &hidden).unwrap();
    let verified = seconds(rounds, || {
        verify(directory, &key, LogVerifyOptions::default()).unwrap();
    });
    println!(
        "  verify, the journal     {:>10.0} MB/s: {:.2} x",
        size / verified,
        alone / verified
    );
    fs::rename(&hidden, directory.join("tile")).unwrap();
}

/// The total size of all files in a directory.
fn bytes_in(directory: &Path) -> u64 {
    let bytes = |item: std::io::Result<fs::DirEntry>| {
        let found = item.unwrap();
        match found.metadata().unwrap() {
            folder if folder.is_dir() => bytes_in(&found.path()),
            file => file.len(),
        }
    };
    fs::read_dir(directory).unwrap().map(bytes).sum()
}

/// Builds proofs for entries spread across the log.
fn prove(directory: &Path, checkpoint: &Checkpoint) {
    let entries = checkpoint.head().size;
    let mut took: Vec<f64> = (0..PROOFS)
        .map(|number| {
            let index = number * 7_919 * 1_009 % entries;
            let began = Instant::now();
            let proof = InclusionProof::build(directory, checkpoint, index).unwrap();
            assert!(proof.index() == index);
            began.elapsed().as_secs_f64() * 1e3
        })
        .collect();
    took.sort_by(f64::total_cmp);
    let at = |percent: usize| took[took.len() * percent / 100];
    println!(
        "  a proof: median, p99    {:>10.3} ms, {:.3} ms",
        at(50),
        at(99)
    );
}

/// The fastest time out of `rounds` runs.
fn seconds(rounds: usize, work: impl Fn()) -> f64 {
    let took = |_| {
        let began = Instant::now();
        work();
        began.elapsed().as_secs_f64()
    };
    (0..rounds).map(took).fold(f64::INFINITY, f64::min)
}

/// Writes a journal directly, in the format of docs/specification/audit-log.md. Appending this many entries would take too long.
fn write_journal(path: &Path, entries: u64) {
    let header = fs::read(path).unwrap();
    let mut out = BufWriter::with_capacity(1 << 20, File::create(path).unwrap());
    out.write_all(&header).unwrap();
    let mut at = header.len() as u64;
    let serde_json::Value::Object(mut fields) = serde_json::to_value(event()).unwrap() else {
        unreachable!("an event is an object")
    };
    fields.insert("v".to_owned(), 1.into());
    for index in 0..entries {
        // Nonces expire over time, as in a real log.
        let time = Timestamp::from_unix_millis(1_795_200_480_123 + MILLIS_APART * index);
        fields["expires"] = (time.unix_seconds() + 60).into();
        fields.insert("time".to_owned(), time.to_string().into());
        fields.insert("index".to_owned(), index.into());
        let entry = serde_json::to_vec(&fields).unwrap();
        let mut head = b"DTAE".to_vec();
        head.extend_from_slice(&(entry.len() as u32).to_be_bytes());
        head.extend_from_slice(&at.to_be_bytes());
        let checksum = crc32c::crc32c_append(crc32c::crc32c(&head), &entry);
        head.extend_from_slice(&checksum.to_be_bytes());
        out.write_all(&head).unwrap();
        out.write_all(&entry).unwrap();
        at += (head.len() + entry.len()) as u64;
    }
    out.into_inner().unwrap().sync_all().unwrap();
}

/// Resets the peak that [`peak_mib`] reports.
fn forget_peak() {
    fs::write("/proc/self/clear_refs", "5").unwrap();
}

fn peak_mib() -> u64 {
    let text = fs::read_to_string("/proc/self/status").unwrap();
    let line = text.lines().find(|line| line.starts_with("VmHWM")).unwrap();
    line.split_whitespace()
        .nth(1)
        .unwrap()
        .parse::<u64>()
        .unwrap()
        / 1024
}
