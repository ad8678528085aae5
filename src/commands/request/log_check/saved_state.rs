//! What `dta request log` keeps between its runs.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use base::error::{failed, usage};
use base::files::low_level::{self, NewFileOwner};
use base::files::{self, DraftFile, FileVisibility};
use base::text::MAX_FILE_LEN;
use base::time::{Timestamp, unix_seconds};
use base::{Result, sha256};
use cli_support::instance_files::{entries, may_exist};
use client::LoggedRequest;
use serde::{Deserialize, Serialize};
use wire::api::AuthorityIdHex;

const DECLARED_KEYS_FILE: &str = "declared-keys";

/// Since when each signing key is used only by clients that keep notes, in seconds since 1970.
pub(in crate::commands::request) struct DeclaredKeys {
    by_flag: BTreeMap<String, u64>,
    /// When `dta request new-key` has generated the key.
    at_generation: BTreeMap<String, u64>,
}

impl DeclaredKeys {
    /// Reads the declarations in these directories, and the one beside `key_file`.
    pub(super) fn read(directories: &[PathBuf], key_file: Option<&Path>) -> Result<Self> {
        let in_directories = directories.iter().map(|it| it.join(DECLARED_KEYS_FILE));
        Ok(Self {
            by_flag: Self::read_files(in_directories)?,
            at_generation: Self::read_files(key_file.map(Self::file_beside))?,
        })
    }

    /// The file that declares a generated key. It is not in `seen_dir`, because that directory is not known yet, and
    /// must belong to the user who will sign with the key.
    pub(in crate::commands::request) fn file_beside(key_file: &Path) -> PathBuf {
        key_file.with_extension("declared")
    }

    /// Declares a key that was just generated.
    pub(in crate::commands::request) fn add_generated(key_file: &Path, keyid: &str) -> Result {
        let text = line(keyid, unix_seconds());
        let file = Self::file_beside(key_file);
        Ok(files::replace(
            &file,
            text.as_bytes(),
            FileVisibility::Public,
        )?)
    }

    /// If the files disagree, the later time counts.
    fn read_files(paths: impl IntoIterator<Item = PathBuf>) -> Result<BTreeMap<String, u64>> {
        let mut all = BTreeMap::new();
        for file in paths.into_iter().filter(|file| may_exist(file)) {
            let text = files::read_text(&file, MAX_FILE_LEN)?;
            for (number, line) in (1..)
                .zip(text.lines())
                .filter(|(_, line)| !line.trim().is_empty())
            {
                let (keyid, since) = parse(line).ok_or_else(|| {
                    failed(format!(
                        "line {number} of {} is not a key id and a time",
                        file.display()
                    ))
                    .remedy_is("remove that line, and declare the key again with --declare")
                })?;
                let known: &mut u64 = all.entry(keyid.to_owned()).or_default();
                *known = since.max(*known);
            }
        }

        Ok(all)
    }

    /// A key that is declared already keeps its time.
    pub(super) fn add(directory: &Path, keyid: &str) -> Result {
        if !is_keyid(keyid) {
            return Err(usage(format!("{keyid:?} is not a key id"))
                .remedy_is("`dta request key` prints the key id on its `signing key` line"));
        }

        let mut all = Self::read_files([directory.join(DECLARED_KEYS_FILE)])?;
        all.entry(keyid.to_owned()).or_insert_with(unix_seconds);
        let text = String::from_iter(all.iter().map(|(keyid, since)| line(keyid, *since)));

        low_level::create_directories(directory, NewFileOwner::DirectoryOwner)
            .map_err(|error| failed(format!("cannot create {}: {error}", directory.display())))?;
        Ok(
            DraftFile::for_directory_owner(&directory.join(DECLARED_KEYS_FILE), text.as_bytes())?
                .replace()?,
        )
    }

    /// A generated key has signed nothing before its declaration, so that declaration covers all its requests.
    pub(super) fn since(&self, keyid: &str) -> Option<u64> {
        let generated = self.at_generation.get(keyid).map(|_| 0);
        self.by_flag.get(keyid).copied().or(generated)
    }

    pub(super) fn earliest(&self) -> Option<u64> {
        let all = self.by_flag.values().chain(self.at_generation.values());
        all.min().copied()
    }
}

fn line(keyid: &str, since: u64) -> String {
    format!("{keyid} {}\n", Timestamp::from_unix_millis(since * 1_000))
}

fn parse(line: &str) -> Option<(&str, u64)> {
    let [keyid, since] = Vec::from_iter(line.split_whitespace())[..] else {
        return None;
    };
    let since = base::time::parse_since(since).ok()?.unix_seconds();
    is_keyid(keyid).then_some((keyid, since))
}

fn is_keyid(text: &str) -> bool {
    text.len() == 22
        && text
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
}

/// Where the last run has ended in one D-TA's log, and what it has left open.
#[derive(Serialize, Deserialize)]
pub(super) struct LogCheckProgress {
    /// How many new logs had been accepted.
    pub(super) log: usize,
    pub(super) next: u64,
    pub(super) unknown: Vec<LoggedRequest>,
    pub(super) unlisted: u64,
    /// The digests of the latest acknowledged requests. A log that was accepted as new is read again from its start.
    #[serde(default)]
    pub(super) acknowledged: Vec<base::Hash>,
    /// For each signing key that was not declared, how many unrecorded requests have failed a run.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) unexplained: BTreeMap<String, u64>,
}

/// The file with a [`LogCheckProgress`].
pub(super) struct LogProgressFile(PathBuf);

impl LogProgressFile {
    /// Several customers may share a `seen_dir`. The name comes from the D-TA, so only its hash is used.
    pub(super) fn for_customer(seen_dir: &Path, authority: AuthorityIdHex, customer: &str) -> Self {
        let customer = hex::encode(&sha256(customer.as_bytes()).0[..4]);
        Self(seen_dir.join(format!("dta-{authority}.{customer}.statement")))
    }

    /// The files of all customers, for when the D-TA cannot say which one this is.
    pub(super) fn list(seen_dir: &Path, authority: AuthorityIdHex) -> Result<Vec<Self>> {
        let start = format!("dta-{authority}.");
        let mut found = entries(seen_dir)?;
        found.retain(|file| {
            let name = file.file_name().unwrap_or_default().to_string_lossy();
            name.starts_with(&start) && name.ends_with(".statement")
        });
        Ok(found.into_iter().map(Self).collect())
    }

    pub(super) fn read(&self) -> Result<Option<LogCheckProgress>> {
        if !files::exists(&self.0)? {
            return Ok(None);
        }
        serde_json::from_slice(&files::read(&self.0, MAX_FILE_LEN)?).map_err(|error| {
            failed(format!("{} is damaged: {error}", self.0.display()))
                .remedy_is("move the file elsewhere. The next run then reads the log again")
        })
    }

    pub(super) fn write(&self, progress: &LogCheckProgress) -> Result {
        let text = serde_json::json!(progress).to_string();
        Ok(DraftFile::for_directory_owner(&self.0, text.as_bytes())?.replace()?)
    }
}
