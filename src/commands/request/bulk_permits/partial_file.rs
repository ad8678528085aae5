//! `OUT.part`: the permits fetched so far, one JSON object per line.
//!
//! | line | members |
//! |---|---|
//! | the first | `v` (1), `list` (SHA-256 of the identities in a row), `identities`, `from`, `days`, `encoding` |
//! | the second | `suite`, `commitment`, `keys` (each `dta`, `key`): what all permits were made with |
//! | a permit | `identity`, `day`, `share` |
//! | instead of an identity's permits | `identity`, `revoked` (from which day on), `dta` |
//!
//! Identities appear in list order, each with its days on consecutive lines. A partial line or identity left by a crash
//! is cut off before resuming.

use std::fs::{File, OpenOptions};
use std::io::{Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use base::files::low_level::sync_parent;
use base::plural::pluralise;
use base::{Error, ExitKind, Result};
use client::{IssuedShare, RevocationNotice};
use rustix::fs::FlockOperation;
use serde::{Deserialize, Serialize};
use wire::api::{IdentityHex, PermitDate};
use zeroize::Zeroizing;

/// The first line, which describes the request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PermitFileHeader {
    pub(super) v: u8,
    pub(super) list: String,
    pub(super) identities: usize,
    pub(super) from: PermitDate,
    pub(super) days: u8,
    pub(super) encoding: String,
}

impl PermitFileHeader {
    /// The first line of a file, if that is a list of permits.
    pub(super) fn from_file(path: &Path) -> Option<Self> {
        let file = path.is_file().then(|| File::open(path).ok())??;
        serde_json::Deserializer::from_reader(file.take(1_024))
            .into_iter()
            .next()?
            .ok()
    }
}

/// The master keys that the permits were made with.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PermitFileKeys {
    suite: String,
    commitment: String,
    keys: Vec<PermitFileKey>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct PermitFileKey {
    dta: String,
    key: String,
}

impl PermitFileKeys {
    pub(super) fn from_issued<T>(issued: &IssuedShare<T>) -> Self {
        let key = |key: &client::DtaKeyVersion| PermitFileKey {
            dta: key.dta.clone(),
            key: key.key.to_string(),
        };
        Self {
            suite: issued.suite.to_string(),
            commitment: issued.commitment.to_string(),
            keys: issued.keys.iter().map(key).collect(),
        }
    }
}

/// A line about an identity. Resuming does not need the share.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PermitFileLine {
    identity: IdentityHex,
    day: Option<PermitDate>,
    #[serde(rename = "share")]
    _share: Option<serde::de::IgnoredAny>,
    revoked: Option<PermitDate>,
    #[serde(rename = "dta")]
    _dta: Option<String>,
}

/// The file, locked against a second command.
#[derive(Debug)]
pub(super) struct PartialPermitFile {
    path: PathBuf,
    file: File,
    replace: bool,
    keys: Option<PermitFileKeys>,
    complete: PermitCounts,
    /// Identities that were already complete when the file was opened.
    resumed_at: usize,
    /// The lines of the current chunk. They are secret.
    chunk: Zeroizing<Vec<u8>>,
    added: PermitCounts,
}

/// The counts for the complete part of the file, or for one chunk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct PermitCounts {
    identities: usize,
    permits: usize,
    revoked: usize,
    /// In bytes.
    length: usize,
}

impl PartialPermitFile {
    /// Creates the file, or resumes one from an earlier run for the same permits.
    pub(super) fn open(
        path: &Path,
        header: &PermitFileHeader,
        list: &[IdentityHex],
        replace: bool,
    ) -> Result<Self> {
        let failed = |error: std::io::Error| failed(path, &error);
        let mut file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            // A link that somebody has planted must not redirect the permits, or have another file truncated.
            .custom_flags(rustix::fs::OFlags::NOFOLLOW.bits() as i32)
            .open(path)
            .map_err(failed)?;
        if rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive).is_err() {
            let error = format!("another command is writing {}", path.display());
            return Err(Error::new(ExitKind::Conflict, error));
        }

        let length = file.metadata().map_err(failed)?.len();

        // Allocate once: a vector that grows leaves copies of the permits behind.
        let mut text = Zeroizing::new(Vec::with_capacity(usize::try_from(length).unwrap_or(0) + 1));
        file.read_to_end(&mut text).map_err(failed)?;

        // `--replace` discards only another list of permits. Any other file is refused below.
        if replace && PermitFileHeader::from_file(path).is_some_and(|earlier| earlier != *header) {
            text.clear();
        }

        let (keys, complete) = read(&text, header, list).map_err(|error| {
            let error = format!("{}: {error}", path.display());
            let remedy = "choose another --out, or delete that file to start over; in a nightly job, pass --replace";
            Error::new(ExitKind::Conflict, error).remedy_is(remedy)
        })?;

        // Cut off what an interrupted run has left incomplete.
        file.set_len(complete.length as u64).map_err(failed)?;
        file.seek(SeekFrom::End(0)).map_err(failed)?;

        let mut part = Self {
            path: path.to_owned(),
            file,
            replace,
            keys,
            resumed_at: complete.identities,
            complete,
            chunk: Zeroizing::default(),
            added: PermitCounts::default(),
        };

        if complete.length == 0 {
            part.append(&json_line(header))?;
            sync_parent(path).map_err(failed)?;
        }
        Ok(part)
    }

    pub(super) fn identities(&self) -> usize {
        self.complete.identities
    }

    pub(super) fn permits(&self) -> usize {
        self.complete.permits
    }

    pub(super) fn revoked(&self) -> usize {
        self.complete.revoked
    }

    /// How many identities this command has added.
    pub(super) fn added_identities(&self) -> usize {
        self.complete.identities - self.resumed_at
    }

    /// Begins a chunk made with these keys. They must match the keys of all earlier chunks.
    pub(super) fn begin_chunk(&mut self, keys: &PermitFileKeys) -> Result {
        match &self.keys {
            Some(before) if before == keys => {}
            Some(_) => {
                let error = format!(
                    "{} was started with different master keys",
                    self.path.display()
                );
                let remedy =
                    "select those keys with --key or --together, or delete the file to start over";
                return Err(Error::new(ExitKind::Conflict, error).remedy_is(remedy));
            }
            None => {
                self.append(&json_line(keys))?;
                self.keys = Some(keys.clone());
            }
        }

        self.chunk = Zeroizing::new(Vec::new());
        self.added = PermitCounts::default();
        Ok(())
    }

    pub(super) fn add_permit(&mut self, identity: &IdentityHex, day: PermitDate, share: &str) {
        self.add(&[
            r#"{"identity":""#,
            &identity.to_string(),
            r#"","day":""#,
            &day.to_string(),
            r#"","share":""#,
            share,
            "\"}\n",
        ]);
        self.added.permits += 1;
    }

    pub(super) fn add_revoked(&mut self, revoked: &RevocationNotice) {
        let dta = serde_json::to_string(&revoked.dta).expect("a name is a string");
        self.add(&[
            r#"{"identity":""#,
            &revoked.identity.to_string(),
            r#"","revoked":""#,
            &revoked.from.to_string(),
            r#"","dta":"#,
            &dta,
            "}\n",
        ]);
        self.added.revoked += 1;
    }

    /// Makes the chunk durable.
    pub(super) fn end_chunk(&mut self, identities: usize) -> Result {
        let chunk = std::mem::take(&mut self.chunk);
        self.append(&chunk)?;
        self.complete.identities += identities;
        self.complete.permits += self.added.permits;
        self.complete.revoked += self.added.revoked;
        Ok(())
    }

    /// Renames the file to `out`.
    pub(super) fn finish(self, out: &Path) -> Result {
        if self.replace {
            return std::fs::rename(&self.path, out)
                .and_then(|()| sync_parent(out))
                .map_err(|error| failed(out, &error));
        }

        let renamed =
            base::files::low_level::rename_to_new(&self.path, out).and_then(|()| sync_parent(out));
        renamed.map_err(|error| match error.kind() {
            std::io::ErrorKind::AlreadyExists => {
                let text = format!(
                    "{} already exists; all permits are in {}",
                    out.display(),
                    self.path.display()
                );
                Error::new(ExitKind::Conflict, text)
            }
            _ => failed(out, &error),
        })
    }

    /// Reserves space up front, because a growing vector leaves copies of shares behind.
    fn add(&mut self, texts: &[&str]) {
        let more: usize = texts.iter().map(|text| text.len()).sum();
        if self.chunk.capacity() - self.chunk.len() < more {
            let mut larger = Zeroizing::new(Vec::with_capacity(2 * self.chunk.len() + 64 * 1024));
            larger.extend_from_slice(&self.chunk);
            self.chunk = larger;
        }

        for text in texts {
            self.chunk.extend_from_slice(text.as_bytes());
        }
    }

    fn append(&mut self, bytes: &[u8]) -> Result {
        let written = self.file.write_all(bytes);
        written
            .and_then(|()| self.file.sync_data())
            .map_err(|error| failed(&self.path, &error))?;
        self.complete.length += bytes.len();
        Ok(())
    }
}

impl Drop for PartialPermitFile {
    /// Closing the file is not enough: a child process that is just starting holds a copy of the descriptor. Failure
    /// here is harmless.
    fn drop(&mut self) {
        let _ = rustix::fs::flock(&self.file, FlockOperation::Unlock);
    }
}

/// Reads the complete part of a file.
///
/// # Errors
/// If its contents do not match this request.
fn read(
    text: &[u8],
    header: &PermitFileHeader,
    list: &[IdentityHex],
) -> Result<(Option<PermitFileKeys>, PermitCounts), String> {
    // An interrupted run may have left half a line.
    let mut lines = text
        .split_inclusive(|byte| *byte == b'\n')
        .filter(|line| line.ends_with(b"\n"));
    let mut complete = PermitCounts::default();

    let Some(first) = lines.next() else {
        return Ok((None, complete));
    };
    let found: PermitFileHeader =
        serde_json::from_slice(first).map_err(|_| "the file is not a list of permits")?;
    if found != *header {
        return Err(format!(
            "the file was started for a different list, days or encoding: {}, {} from {}, {}",
            pluralise(found.identities, "identity"),
            pluralise(found.days, "day"),
            found.from,
            found.encoding
        ));
    }
    complete.length = first.len();

    let Some(second) = lines.next() else {
        return Ok((None, complete));
    };
    let keys: PermitFileKeys =
        serde_json::from_slice(second).map_err(|_| "the second line does not list the keys")?;
    complete.length += second.len();

    let mut days = 0;
    let mut length = complete.length;
    for (number, line) in (3..).zip(lines) {
        length += line.len();
        let other = || format!("line {number} does not match this list");
        let due = list.get(complete.identities).ok_or_else(other)?;
        let line: PermitFileLine = serde_json::from_slice(line).map_err(|_| other())?;
        let day = header.from.plus_days(days);

        match (line.day, line.revoked) {
            _ if line.identity != *due => return Err(other()),
            (Some(found), None) if Some(found) == day => days += 1,
            (None, Some(_)) if days == 0 => {
                complete.revoked += 1;
                complete.identities += 1;
                complete.length = length;
                continue;
            }
            _ => return Err(other()),
        }

        // An identity counts only with all its days, so a resumed run fetches a partial one again.
        if days == u32::from(header.days) {
            complete.permits += usize::from(header.days);
            complete.identities += 1;
            complete.length = length;
            days = 0;
        }
    }

    Ok((Some(keys), complete))
}

fn json_line(value: &impl Serialize) -> Vec<u8> {
    let mut line = serde_json::to_vec(value).expect("strings and numbers");
    line.push(b'\n');
    line
}

fn failed(path: &Path, error: &std::io::Error) -> Error {
    let text = format!("cannot write {}: {error}", path.display());
    Error::new(ExitKind::Failed, text)
}

#[cfg(test)]
mod tests;
