//! Shared test helpers: a signing key, a log in a temporary directory, and an adjustable clock.

use std::convert::Infallible;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use audit::{
    AuditEvent, AuditLog, Checkpoint, Clock, ClockReading, CustomerChange, Hex,
    IssuanceRequestFields, LogOptions, LogOrigin, OpenLogError, OpenLogReport, RegistryRoots,
    ShardRotationError, Timestamp, TreeHead, VerifierKey,
};
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use tempfile::TempDir;
use test_support::copy_directory;

/// 2026-11-20T18:48:00.123Z.
pub const START_MILLIS: u64 = 1_795_200_480_123;

/// The folder of a log's first closed shard.
pub const FIRST_CLOSED_SHARD: &str = "shards/000000000000";

/// Returns `long` if `DTA_TEST_LONG` is set, otherwise `short`.
pub fn short_or_long(short: usize, long: usize) -> usize {
    if std::env::var_os("DTA_TEST_LONG").is_some() {
        long
    } else {
        short
    }
}

/// A node key in software.
pub struct SoftwareNodeKey {
    pair: Ed25519KeyPair,
    pub key: VerifierKey,
}

impl SoftwareNodeKey {
    pub fn new(authority: u8) -> Self {
        Self::with_seed(authority, authority)
    }

    /// One of several HSMs of an authority.
    pub fn with_seed(authority: u8, seed: u8) -> Self {
        let pair = Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap();
        let public_key = pair.public_key().as_ref().try_into().unwrap();
        let key = VerifierKey::ed25519(LogOrigin::of_authority(&[authority; 32]), public_key);
        Self { pair, key }
    }

    pub fn sign(&self, text: &[u8]) -> Result<Vec<u8>, Infallible> {
        Ok(self.pair.sign(text).as_ref().to_vec())
    }

    /// A signed note with any text, such as an authority would never sign.
    pub fn sign_note(&self, text: &str) -> String {
        let signature = self.pair.sign(text.as_bytes());
        let line = BASE64_STANDARD.encode([&self.key.key_id()[..], signature.as_ref()].concat());
        format!("{text}\n\u{2014} {} {line}\n", self.key.origin())
    }

    /// A signed checkpoint for any tree.
    pub fn checkpoint(&self, head: TreeHead) -> Checkpoint {
        let text = audit::checkpoint::body(self.key.origin(), &head);
        Checkpoint::open(&self.sign_note(&text), &self.key).unwrap()
    }

    /// A signed checkpoint for `size` entries that no log has.
    pub fn fork(&self, size: u64) -> Checkpoint {
        let root = Hex([0xf0; 32]);
        self.checkpoint(TreeHead { size, root })
    }
}

/// A checkpoint that somebody kept in a file.
pub fn stored_checkpoint(path: &Path, key: &VerifierKey) -> (PathBuf, Checkpoint) {
    (path.to_owned(), Checkpoint::read(path, key).unwrap())
}

/// A log's location on disk, and the options for opening it.
pub struct LogFixture {
    pub root: TempDir,
    pub node: SoftwareNodeKey,
    pub options: LogOptions,
}

impl LogFixture {
    pub fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("anchor")).unwrap();
        // Allow for a disk that other tests keep busy. Tests that need a short timeout set their own.
        let options = LogOptions {
            reserve_bytes: 4096,
            max_wait: Duration::from_secs(60),
            ..LogOptions::default()
        };
        Self {
            root,
            node: SoftwareNodeKey::new(7),
            options,
        }
    }

    pub fn with_anchor() -> Self {
        let mut fixture = Self::new();
        fixture.options.anchor_dir = Some(fixture.root.path().join("anchor"));
        fixture
    }

    pub fn dir(&self) -> PathBuf {
        self.root.path().join("audit")
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir().join(name)
    }

    /// The copy of the checkpoint in the anchor directory.
    pub fn anchor_file(&self) -> PathBuf {
        let mut files = fs::read_dir(self.root.path().join("anchor")).unwrap();
        files.next().unwrap().unwrap().path()
    }

    pub fn create(&self) -> AuditLog {
        let sign = |text: &[u8]| self.node.sign(text);
        AuditLog::create(&self.dir(), &self.node.key, self.options.clone(), sign).unwrap()
    }

    pub fn open(&self) -> Result<(AuditLog, OpenLogReport), OpenLogError> {
        AuditLog::open(&self.dir(), &self.node.key, self.options.clone())
    }

    pub fn checkpoint(&self, log: &AuditLog) {
        log.checkpoint(|text| self.node.sign(text)).unwrap();
        // The log itself waits only briefly for them, which is not enough on a busy disk.
        assert!(log.wait_for_tiles(std::time::Duration::from_secs(60)));
    }

    /// Closes the shard and starts the next. Retries if a busy disk makes that too slow, as the authority does.
    pub fn rotate(&self, log: &AuditLog) -> Checkpoint {
        loop {
            match log.rotate(|text| self.node.sign(text)) {
                Err(ShardRotationError::TooSlow) => {}
                outcome => return outcome.unwrap(),
            }
        }
    }

    /// A log of 300 entries in a closed shard and 100 in the next, with a checkpoint over all.
    pub fn with_two_shards() -> Self {
        let fixture = Self::new();
        let log = fixture.create();
        append_up_to(&log, 300);
        fixture.rotate(&log);
        append_up_to(&log, 400);
        fixture.checkpoint(&log);
        drop(log);
        fixture
    }

    /// A log of 15 signed entries, of which the first 10 are in the shard [`FIRST_CLOSED_SHARD`].
    pub fn short() -> Self {
        Self::short_at(START_MILLIS)
    }

    /// A log with the name, key and sizes of [`LogFixture::short`], but other entries.
    pub fn short_fork() -> Self {
        Self::short_at(START_MILLIS + 1)
    }

    fn short_at(wall: u64) -> Self {
        let mut fixture = Self::new();
        fixture.options.clock = ManualClock::at(wall);
        let log = fixture.create();
        append_up_to(&log, 10);
        fixture.rotate(&log);
        append_up_to(&log, 15);
        fixture.checkpoint(&log);
        drop(log);
        fixture
    }

    /// Sets the clock to a time at which the log opens without its present closed shards.
    pub fn after_retention(mut self) -> Self {
        let days = audit::SHARD_RETENTION_DAYS + 1;
        self.options.clock = ManualClock::at((base::time::unix_seconds() + days * 86_400) * 1_000);
        self
    }

    /// Opens the log and waits for its tiles, so that nothing repairs a tile that the test changes.
    pub fn open_settled(&self) -> AuditLog {
        let (log, _) = self.open().unwrap();
        assert!(log.wait_for_tiles(Duration::from_secs(60)));
        log
    }

    /// A copy of the log's directory, to be tampered with.
    pub fn copy(&self) -> Self {
        let copy = Self {
            options: self.options.clone(),
            ..Self::new()
        };
        copy_directory(&self.dir(), &copy.dir());
        copy
    }

    /// A log of some entries, each in its own batch, with a checkpoint over all but the last `tail`.
    pub fn filled(entries: u64, tail: u64) -> Self {
        let fixture = Self::new();
        let log = fixture.create();
        for number in 0..entries {
            if number == entries - tail {
                fixture.checkpoint(&log);
            }
            log.append_blocking(client_share(number)).unwrap();
        }
        if tail == 0 {
            fixture.checkpoint(&log);
        }
        drop(log);
        fixture
    }
}

/// An issuing event whose nonce contains `number`.
pub fn client_share(number: u64) -> AuditEvent {
    AuditEvent::ClientShare {
        request: request(number),
        identity: Hex([0x1d; 32]),
    }
}

pub fn request(number: u64) -> IssuanceRequestFields {
    IssuanceRequestFields {
        customer: "acme".to_owned(),
        key: "k1".to_owned(),
        keyid: "BhJw2PE3zR6qJZvIb0oMcA".to_owned(),
        nonce: format!("nonce-{number:010}"),
        expires: START_MILLIS / 1000 + 60,
        ticket: None,
    }
}

pub fn customer_change(customer: &str, generation: u64) -> CustomerChange {
    CustomerChange {
        customer: customer.to_owned(),
        generation,
        roots: RegistryRoots::default(),
        operator: Some(1000.into()),
    }
}

pub fn locked() -> AuditEvent {
    AuditEvent::Locked {
        reason: "operator".to_owned(),
        operator: Some(1000.into()),
    }
}

/// A clock that the test controls.
#[derive(Default)]
pub struct ManualClock {
    wall: AtomicU64,
    monotonic: AtomicU64,
}

impl ManualClock {
    pub fn at(wall: u64) -> Arc<Self> {
        let clock = Self::default();
        clock.wall.store(wall, Ordering::SeqCst);
        Arc::new(clock)
    }

    /// Advances both clocks.
    pub fn advance(&self, millis: u64) {
        self.wall.fetch_add(millis, Ordering::SeqCst);
        self.monotonic.fetch_add(millis, Ordering::SeqCst);
    }

    /// Sets only the wall clock.
    pub fn set(&self, wall: u64) {
        self.wall.store(wall, Ordering::SeqCst);
    }
}

impl Clock for ManualClock {
    fn now(&self) -> ClockReading {
        ClockReading {
            wall: Timestamp::from_unix_millis(self.wall.load(Ordering::SeqCst)),
            monotonic_millis: self.monotonic.load(Ordering::SeqCst),
        }
    }
}

/// An entry in the form that tests compare.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ComparableEntry {
    pub index: u64,
    pub offset: u64,
    pub time: String,
    pub event: AuditEvent,
    pub bytes: Vec<u8>,
}

/// All entries of a log on the disk.
pub fn entries(directory: &Path) -> Vec<ComparableEntry> {
    let mut all = Vec::new();
    auditor::show(directory, &auditor::EntryFilter::default(), |entry| {
        all.push(ComparableEntry {
            index: entry.index,
            offset: entry.offset,
            time: entry.time.to_string(),
            event: entry.event().unwrap(),
            bytes: entry.bytes.to_vec(),
        });
        std::ops::ControlFlow::Continue(())
    })
    .unwrap();
    all
}

/// The names of the events of a log on the disk.
pub fn event_names(directory: &Path) -> Vec<&'static str> {
    entries(directory)
        .iter()
        .map(|entry| entry.event.name())
        .collect()
}

/// An error and its causes in one line.
pub fn error_chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(source) = cause {
        text = format!("{text}: {source}");
        cause = source.source();
    }
    text
}

/// Appends in large batches until the log has `size` entries.
pub fn append_up_to(log: &AuditLog, size: u64) {
    let from = log.tree_head().size;
    std::thread::scope(|scope| {
        for part in 0..8 {
            scope.spawn(move || {
                for number in (from..size).filter(|number| number % 8 == part) {
                    log.append_blocking(client_share(number)).unwrap();
                }
            });
        }
    });
}

/// Writes these entries after the journal's existing header, with valid lengths and checksums.
pub fn forge(path: &Path, entries: &[Vec<u8>]) {
    let mut journal = fs::read(path).unwrap();
    let header = journal.windows(4).position(|four| four == b"DTAE").unwrap();
    journal.truncate(header);
    for entry in entries {
        let mut head = b"DTAE".to_vec();
        head.extend_from_slice(&(entry.len() as u32).to_be_bytes());
        head.extend_from_slice(&(journal.len() as u64).to_be_bytes());
        let checksum = crc32c::crc32c_append(crc32c::crc32c(&head), entry);
        journal.extend_from_slice(&head);
        journal.extend_from_slice(&checksum.to_be_bytes());
        journal.extend_from_slice(entry);
    }
    fs::write(path, journal).unwrap();
}

/// The entries in one journal, as bytes.
pub fn journal_entries(path: &Path) -> Vec<Vec<u8>> {
    let journal = fs::read(path).unwrap();
    let mut at = journal.windows(4).position(|four| four == b"DTAE").unwrap();
    let mut entries = Vec::new();
    while at < journal.len() {
        let length = u32::from_be_bytes(journal[at + 4..at + 8].try_into().unwrap());
        let end = at + 20 + length as usize;
        entries.push(journal[at + 20..end].to_vec());
        at = end;
    }
    entries
}

/// Rewrites the entry at this position in a journal, and fixes its checksum.
pub fn rewrite(path: &Path, at: usize) {
    let mut entries = journal_entries(path);
    let text = String::from_utf8(entries[at].clone()).unwrap();
    assert!(text.contains("acme"), "{text}");
    entries[at] = text.replace("acme", "evil").into_bytes();
    forge(path, &entries);
}

/// Renumbers a journal's entries, starting at `first`.
pub fn renumber(entries: &mut [Vec<u8>], first: u64) {
    for (index, entry) in (first..).zip(entries) {
        let mut fields: serde_json::Map<_, _> = serde_json::from_slice(entry).unwrap();
        fields.insert("index".to_owned(), index.into());
        *entry = serde_json::to_vec(&fields).unwrap();
    }
}

/// A log of 20 entries. The first 10 are in a shard closed by an HSM that is no longer in the verifier key.
pub fn closed_by_a_removed_hsm() -> LogFixture {
    let mut fixture = LogFixture::new();
    let removed = SoftwareNodeKey::with_seed(7, 9);
    let left = SoftwareNodeKey::new(7);
    fixture.node = removed;
    let log = fixture.create();
    append_up_to(&log, 10);
    fixture.rotate(&log);
    drop(log);
    let both = left.key.clone().or([fixture.node.key.clone()]).unwrap();
    fixture.node = left;
    let (log, _) = AuditLog::open(&fixture.dir(), &both, fixture.options.clone()).unwrap();
    append_up_to(&log, 20);
    fixture.checkpoint(&log);
    drop(log);
    fixture
}

/// Each event is written as its line of `pinned`, and is read back from it.
#[track_caller]
pub fn assert_events_pinned(events: &[AuditEvent], pinned: &str) {
    assert_eq!(pinned.lines().count(), events.len());
    for (line, event) in pinned.lines().zip(events) {
        let value = serde_json::to_value(event).unwrap();
        assert_eq!(line, value.to_string());
        assert_eq!(value["event"], event.name());
        assert_eq!(&serde_json::from_str::<AuditEvent>(line).unwrap(), event);
    }
}
