//! An attacker who can write to a stopped D-TA's disk and has every earlier copy of it.

use std::fs;
use std::path::{Path, PathBuf};

use base::time::unix_seconds;
use rusqlite::Connection;
use serde_json::{Value, json};

use super::instance::{InstanceWithHistory, replace, today};

#[derive(Clone, Copy, Debug)]
pub(super) enum Tampering {
    PutBack,
    Cut,
    Doubled,
    Swapped,
    MadeUp,
}

pub(super) const TAMPERINGS: [Tampering; 5] = [
    Tampering::PutBack,
    Tampering::Cut,
    Tampering::Doubled,
    Tampering::Swapped,
    Tampering::MadeUp,
];

/// Files and directories, relative to the disk. The empty path means state and anchor together.
pub(super) const TARGET_PATHS: [&str; 19] = [
    "",
    "anchor",
    "state",
    "state/state.db",
    "state/state.db-wal",
    "state/state.lock",
    "state/key-names.json",
    "state/audit",
    JOURNAL,
    "state/audit/checkpoint",
    "state/audit/tile",
    "state/audit/shards",
    "state/audit/reserve",
    "state/audit/blocked",
    "state/audit/journal.new",
    "state/audit/checkpoint.new",
    "state/state.db-shm",
    "state/state.db.new",
    "state/state.db.new-journal",
];
const JOURNAL: &str = "state/audit/journal";

pub(super) struct DiskForger<'a> {
    instance: &'a InstanceWithHistory,
    random: u64,
    /// The tampering so far, for the message of a failing test.
    pub(super) done: Vec<String>,
}

impl<'a> DiskForger<'a> {
    pub(super) fn new(instance: &'a InstanceWithHistory, seed: u64) -> Self {
        Self {
            instance,
            random: seed,
            done: Vec::new(),
        }
    }

    /// A number below `end`, from Knuth's 64-bit linear congruential generator.
    pub(super) fn random_below(&mut self, end: usize) -> usize {
        self.random = self
            .random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 33) as usize % end.max(1)
    }

    pub(super) fn pick<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.random_below(all.len())].clone()
    }

    fn older(&mut self) -> PathBuf {
        self.pick(self.instance.copies.split_last().unwrap().1)
    }

    /// Applies `tampering` to `location`, or to one file in it.
    pub(super) fn tamper_with_file(&mut self, location: &str, tampering: Tampering) {
        self.done.push(format!("{tampering:?} {location:?}"));
        let path = self.instance.disk().join(location);
        let file = self.pick(&files(&path));
        let mut bytes = fs::read(&file).unwrap_or_default();
        let at = self.random_below(bytes.len());
        match tampering {
            Tampering::PutBack => return replace(&self.older().join(location), &path),
            Tampering::Cut if path.is_dir() => return drop(fs::remove_file(file)),
            Tampering::Cut => bytes.truncate(at),
            Tampering::Doubled => bytes.extend_from_within(at..),
            Tampering::Swapped => {
                bytes = fs::read(self.pick(&files(&self.instance.disk()))).unwrap_or_default()
            }
            Tampering::MadeUp if bytes.is_empty() => bytes = b"made up".to_vec(),
            Tampering::MadeUp => bytes[at] ^= 1 << self.random_below(8),
        }
        // An earlier deed may have removed the file's directory.
        let _ = fs::write(file, bytes);
    }

    /// Applies `tampering` to a table's rows. Fails if an earlier deed destroyed the database.
    pub(super) fn tamper_with_table(
        &mut self,
        table: &str,
        tampering: Tampering,
    ) -> rusqlite::Result<()> {
        self.done.push(format!("{tampering:?} table {table}"));
        let db = Connection::open(self.instance.disk().join("state/state.db"))?;
        let older = self.older().join("state/state.db");
        db.execute("ATTACH ?1 AS older", [older.to_str()])?;
        let columns = texts(
            &db,
            &format!("SELECT name FROM older.pragma_table_info('{table}')"),
        )?;
        let types = texts(
            &db,
            &format!("SELECT type FROM older.pragma_table_info('{table}')"),
        )?;
        let key = &columns[0];
        let rest = columns[1..].join(", ");
        let made_up = types.iter().map(|kind| match kind.as_str() {
            "INTEGER" => "1",
            "TEXT" => "'{}'",
            _ => "zeroblob(32)",
        });
        let made_up = made_up.collect::<Vec<_>>().join(", ");
        let first = format!("(SELECT min({key}) FROM {table})");
        let last = format!("(SELECT max({key}) FROM {table})");
        let sql = match tampering {
            Tampering::PutBack => {
                format!("DELETE FROM {table}; INSERT INTO {table} SELECT * FROM older.{table}")
            }
            Tampering::Cut => format!("DELETE FROM {table} WHERE {key} = {last}"),
            Tampering::Doubled => {
                format!("INSERT OR REPLACE INTO {table} SELECT {key} || '2', {rest} FROM {table}")
            }
            Tampering::Swapped if table == "revocation" => {
                "UPDATE revocation SET key = replace(key, 'active', 'limited')".to_owned()
            }
            Tampering::Swapped => format!(
                "UPDATE {table} SET ({rest}) = (SELECT {rest} FROM {table} WHERE {key} = {first}) WHERE {key} = {last}"
            ),
            Tampering::MadeUp => format!("INSERT OR REPLACE INTO {table} VALUES ({made_up})"),
        };
        db.execute_batch(&format!("PRAGMA ignore_check_constraints = ON; {sql}"))
    }

    /// Appends an entry with a valid checksum, index and time. It names the registry that is on the disk now.
    pub(super) fn append(&mut self, event: &Value) {
        let path = self.instance.disk().join(JOURNAL);
        let mut journal = fs::read(&path).unwrap_or_default();
        let Some(last) = entries(&journal).pop() else {
            return;
        };
        let mut entry = event.clone();
        entry["v"] = json!(1);
        entry["index"] = json!(last["index"].as_u64().unwrap_or(0) + 1);
        entry["time"] = last["time"].clone();
        if entry.get("generation").is_some()
            && let Ok((generation, root)) = self.registry()
        {
            (entry["generation"], entry["registry"]) = (json!(generation), json!(root));
        }
        let bytes = base::json::canonical(&entry);
        let length = bytes.len() as u32;
        let synced = journal.len() as u64;
        let head = [&b"DTAE"[..], &length.to_be_bytes(), &synced.to_be_bytes()].concat();
        let checksum = crc32c::crc32c_append(crc32c::crc32c(&head), &bytes);
        journal.extend([&head[..], &checksum.to_be_bytes(), &bytes].concat());
        fs::write(path, journal).unwrap();
        self.done.push(format!("appended {entry}"));
    }

    fn registry(&self) -> rusqlite::Result<(i64, String)> {
        let db = Connection::open(self.instance.disk().join("state/state.db"))?;
        db.query_row(
            "SELECT generation, lower(hex(mac)) FROM registry",
            [],
            |row| Ok((row.get(0)?, row.get(1)?)),
        )
    }
}

pub(super) fn tables(instance: &InstanceWithHistory) -> Vec<String> {
    let db = Connection::open(instance.copies[0].join("state/state.db")).unwrap();
    texts(&db, "SELECT name FROM sqlite_schema WHERE type = 'table'").unwrap()
}

/// An entry of every kind, taken from the D-TA's log or else from the pinned vectors, plus some crafted for this D-TA.
pub(super) fn events(instance: &InstanceWithHistory) -> Vec<Value> {
    let journals = files(instance.copies.last().unwrap())
        .into_iter()
        .filter(|path| path.ends_with("journal"));
    let mut events: Vec<_> = journals
        .flat_map(|path| entries(&fs::read(path).unwrap()))
        .collect();
    let vectors =
        files(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../crates/audit/tests/vectors"));
    for path in vectors
        .iter()
        .filter(|path| path.extension().is_some_and(|end| end == "ndjson"))
    {
        let text = fs::read_to_string(path).unwrap();
        events.extend(
            text.lines()
                .map(|line| serde_json::from_str::<Value>(line).unwrap()),
        );
    }
    events.sort_by_key(|event| event["event"].to_string());
    events.dedup_by_key(|event| event["event"].clone());
    assert_eq!(events.len(), audit::AuditEvent::NAMES.len());
    let permits = |from: &str| json!({ "customer": "active", "identities": [instance.known["tag"]], "from": from });
    for (name, fields) in [
        ("time-permits", permits("2099-12-31")),
        ("time-permits", permits(&today().to_string())),
        (
            "drill",
            json!({ "set": instance.known["set"], "outcome": "good", "held": unix_seconds() }),
        ),
        ("identity-revoked", json!({ "event": "revocation-lifted" })),
        ("start", json!({ "unsigned": 0 })),
    ] {
        let mut event = events
            .iter()
            .find(|event| event["event"] == name)
            .unwrap()
            .clone();
        event
            .as_object_mut()
            .unwrap()
            .extend(fields.as_object().unwrap().clone());
        events.push(event);
    }
    events
}

fn texts(db: &Connection, sql: &str) -> rusqlite::Result<Vec<String>> {
    db.prepare(sql)?.query_map([], |row| row.get(0))?.collect()
}

/// The entries of a journal that can still be read.
fn entries(journal: &[u8]) -> Vec<Value> {
    let starts = (0..journal.len()).filter(|at| journal[*at..].starts_with(b"DTAE"));
    let entry = |at: usize| {
        serde_json::Deserializer::from_slice(journal.get(at + 20..)?)
            .into_iter()
            .next()?
            .ok()
    };
    starts.filter_map(entry).filter(Value::is_object).collect()
}

/// The files below `path` in order, or `path` itself if there are none.
fn files(path: &Path) -> Vec<PathBuf> {
    let inside = fs::read_dir(path).into_iter().flatten();
    let mut found: Vec<_> = inside
        .flat_map(|entry| files(&entry.unwrap().path()))
        .collect();
    found.sort();
    if found.is_empty() {
        found.push(path.to_owned());
    }
    found
}
