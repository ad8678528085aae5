//! Records of a customer's own requests, by which it recognises them in a D-TA's log.
//!
//! A request is recorded durably before it is sent. So a logged request without a record was made by somebody else, and
//! a record without an entry is only a request that failed.

use std::collections::{BTreeMap, HashSet};
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use base::files::low_level::{self, NewFileOwner};
use base::sync::lock;
use base::time::unix_seconds;
use serde::{Deserialize, Serialize};
use wire::api::AuthorityIdHex;

const RECORDS_DIR: &str = "notes";
const DAY: u64 = 86_400;
/// How many records may wait in memory while they cannot be written.
const MAX_UNWRITTEN: usize = 10_000;

/// What identifies a request in the log. The nonce alone would not, since it is free again once it has expired.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestRecord {
    /// The D-TA's authority id.
    pub authority: AuthorityIdHex,
    /// The key that signed the request or its ticket.
    pub keyid: String,
    /// The request's nonce, or the ticket's id.
    pub nonce: String,
    /// When the signature or the ticket expires, in seconds since 1970.
    pub expires: u64,
    /// The call, such as `/v1/client-shares`.
    pub path: String,
}

impl RequestRecord {
    /// The record of a key request with this hash, which the key `keyid` has signed. Nothing else in the log identifies
    /// a key request.
    pub fn of_key_order(authority: AuthorityIdHex, keyid: &str, request_hash: base::Hash) -> Self {
        Self {
            authority,
            keyid: keyid.to_owned(),
            nonce: request_hash.to_string(),
            expires: 0,
            path: "key-order".to_owned(),
        }
    }

    fn line(&self) -> String {
        let Self {
            keyid,
            nonce,
            expires,
            path,
            ..
        } = self;
        format!("{keyid} {nonce} {expires} {path}")
    }

    /// A hash of all that identifies the request.
    pub fn digest(&self) -> base::Hash {
        base::sha256(format!("{} {}", self.authority, self.line()).as_bytes())
    }
}

/// Where a client stores the records of its requests. By default that is [`RequestRecordFiles`] in `seen_dir`.
pub trait RequestRecordStore: Send + Sync {
    /// Writes a record, and returns once it is durable. May block.
    ///
    /// # Errors
    /// Why the record is not durable. The client then sends the request anyway, and offers the record again later.
    fn write(&self, note: &RequestRecord) -> Result<(), String>;
}

/// The request records in a `seen_dir`: one file for each D-TA and day, to which any number of processes append.
#[derive(Clone, Debug)]
pub struct RequestRecordFiles {
    directory: PathBuf,
}

impl RequestRecordFiles {
    /// How long records are retained, in seconds. Older ones may be removed, so older requests are not checked.
    pub const KEPT_FOR: u64 = 400 * DAY;

    /// The records in this `seen_dir`.
    pub fn of(seen_dir: &Path) -> Self {
        Self {
            directory: seen_dir.join(RECORDS_DIR),
        }
    }

    fn file_of(&self, record: &RequestRecord) -> PathBuf {
        let day = record.expires / DAY;
        self.directory
            .join(format!("dta-{}.{day}", record.authority))
    }

    fn append(&self, record: &RequestRecord) -> io::Result<()> {
        let path = self.file_of(record);
        low_level::create_directories(&self.directory, NewFileOwner::DirectoryOwner)?;
        // Only a file that is surely new changes its owner, since the name could be a link.
        let is_new = match low_level::create_private(&path) {
            Ok(file) => NewFileOwner::DirectoryOwner
                .apply(&file, &path)
                .map(|()| true)?,
            Err(error) if error.kind() == ErrorKind::AlreadyExists => false,
            Err(error) => return Err(error),
        };

        let mut file = File::options().append(true).open(&path)?;
        // The first line feed ends a line that a full disk has cut off.
        file.write_all(format!("\n{}\n", record.line()).as_bytes())?;
        file.sync_data()?;
        if is_new {
            low_level::sync_parent(&path)?;
        }
        Ok(())
    }

    /// Removes the files that are older than [`Self::KEPT_FOR`]. One that stays does no harm.
    pub fn remove_old(&self) {
        let oldest = unix_seconds().saturating_sub(Self::KEPT_FOR) / DAY;

        for file in fs::read_dir(&self.directory)
            .into_iter()
            .flatten()
            .flatten()
        {
            let path = file.path();
            let day = path
                .extension()
                .and_then(|day| day.to_str()?.parse::<u64>().ok());
            if day.is_some_and(|day| day < oldest) {
                let _ = fs::remove_file(path);
            }
        }
    }
}

impl RequestRecordStore for RequestRecordFiles {
    fn write(&self, record: &RequestRecord) -> Result<(), String> {
        (self.append(record))
            .map_err(|error| format!("cannot write {}: {error}", self.file_of(record).display()))
    }
}

/// Looks requests up in the records of several directories. It reads each day only once, so create it after the log's
/// end is fixed.
#[derive(Debug)]
pub struct RequestRecordIndex {
    sources: Vec<RequestRecordFiles>,
    /// The digests of the last few days that were looked at, by the name of their files.
    days: BTreeMap<(u64, AuthorityIdHex), HashSet<base::Hash>>,
}

impl RequestRecordIndex {
    /// An index of the records in all these directories.
    pub fn of(sources: Vec<RequestRecordFiles>) -> Self {
        let days = BTreeMap::new();
        Self { sources, days }
    }

    /// Whether any of the directories has this record.
    ///
    /// # Errors
    /// If a file exists and cannot be read. The error names it.
    pub fn has(&mut self, record: &RequestRecord) -> io::Result<bool> {
        let day = (record.expires / DAY, record.authority);
        if !self.days.contains_key(&day) {
            // Around midnight, the entries of two days alternate.
            if self.days.len() > 2 {
                self.days.pop_first();
            }

            let mut digests = HashSet::new();
            for path in self.sources.iter().map(|source| source.file_of(record)) {
                read_digests(&path, record.authority, &mut digests).map_err(|error| {
                    io::Error::new(
                        error.kind(),
                        format!("cannot read {}: {error}", path.display()),
                    )
                })?;
            }
            self.days.insert(day, digests);
        }

        Ok(self.days[&day].contains(&record.digest()))
    }
}

fn read_digests(
    path: &Path,
    authority: AuthorityIdHex,
    digests: &mut HashSet<base::Hash>,
) -> io::Result<()> {
    let file = match File::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        file => file?,
    };

    let prefix = format!("{authority} ");
    for line in BufReader::new(file).split(b'\n') {
        // A copy may have come through Windows.
        digests.insert(base::sha256(
            &[prefix.as_bytes(), line?.trim_ascii()].concat(),
        ));
    }
    Ok(())
}

/// A client's record store, and the records that it could not write yet.
pub(crate) struct RequestRecorder {
    store: Mutex<Arc<dyn RequestRecordStore>>,
    unwritten: Mutex<Vec<RequestRecord>>,
}

impl RequestRecorder {
    pub(crate) fn in_files(seen_dir: &Path) -> Arc<Self> {
        Arc::new(Self {
            store: Mutex::new(Arc::new(RequestRecordFiles::of(seen_dir))),
            unwritten: Mutex::default(),
        })
    }

    pub(crate) fn set_store(&self, store: Arc<dyn RequestRecordStore>) {
        *lock(&self.store) = store;
    }

    /// Writes this record and the pending ones. Ignores a failure, which must not stop a request, least of all a
    /// revocation.
    pub(crate) fn record(&self, record: RequestRecord) {
        let _ = self.write(Some(record));
    }

    pub(crate) fn write(&self, new: Option<RequestRecord>) -> Result<(), String> {
        let store = Arc::clone(&lock(&self.store));
        let mut waiting = std::mem::take(&mut *lock(&self.unwritten));
        waiting.extend(new);

        while let Some(record) = waiting.last() {
            if let Err(why) = store.write(record) {
                let mut unwritten = lock(&self.unwritten);
                unwritten.extend(waiting);
                unwritten.truncate(MAX_UNWRITTEN);
                return Err(why);
            }
            waiting.pop();
        }
        Ok(())
    }
}
