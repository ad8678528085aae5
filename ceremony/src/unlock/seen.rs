//! What a holder's tool remembers about the authorities it has answered: `NAME.holder.seen`.
//!
//! The format is canonical JSON: `{"v":1,"authorities":{"AUTHORITY
//! ID":{"epoch":1,"manifest":"HASH","log":{"size":40,"root":"HASH"}, "note":"SIGNED
//! NOTE","nodes":{"NODE":{"binary":"HASH","config":"HASH"}}}}}`. `log` and `note` appear once the authority has shown
//! them.
//!
//! `NAME.holder.seen.dealt` lists the manifests under which the holder took a share that no session has asked for yet.
//! It is a file of its own, because earlier releases call a `.seen` file with a further member damaged.
//!
//! The file contains no secret. If it is lost, this holder cannot detect an older manifest, a shorter log or a changed
//! program until they have seen the newer state again.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use base::files::{self, FileError, Privacy};
use base::{Hex, json};
use control::session::Checkpoint;
use quorum::{AuthorityId, Epoch, Manifest, ManifestHash, Name, SetId, Version1};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::history;

const LONGEST_FILE: u64 = 1024 * 1024;
const DEALT: &str = "dealt";

/// The newest manifest seen from each authority.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Seen {
    v: Version1,
    authorities: BTreeMap<String, SeenManifest>,
    #[serde(skip)]
    dealt: Vec<Dealt>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct DealtFile {
    v: Version1,
    dealt: Vec<Dealt>,
}

/// A manifest under which this holder took a new share. It is not the newest manifest yet, because its ceremony may
/// still fail.
///
/// Without this record, the dismissed holders could sign a second successor of their own manifest, with the new set and
/// a node key of theirs, and ask for the new shares.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Dealt {
    authority: AuthorityId,
    epoch: Epoch,
    manifest: ManifestHash,
    set: SetId,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct SeenManifest {
    epoch: Epoch,
    manifest: ManifestHash,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    log: Option<Checkpoint>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    note: Option<String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    nodes: BTreeMap<String, SelfReport>,
}

/// What a node reports about itself. This is unproven: an attacker who changes the program can make it report the old
/// values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SelfReport {
    /// SHA-256 of the running program.
    pub binary: Hex<32>,
    /// SHA-256 of its configuration.
    pub config: Hex<32>,
}

/// Why the `.seen` file cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SeenError {
    #[error("cannot use the file that records the epochs you have seen")]
    File(#[from] FileError),
    #[error("the file that records the epochs you have seen is damaged: {}", .0.display())]
    Damaged(PathBuf, #[source] serde_json::Error),
    #[error("line {} of {} is damaged", .1, .0.display())]
    DamagedLine(PathBuf, usize),
}

base::into_error!(SeenError => |_| base::Exit::Failed);

impl SeenError {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::File(_) => Some(
                "pass a writable file with --seen, or set XDG_STATE_HOME to a writable directory",
            ),
            Self::Damaged(..) => Some(
                "remove only that file; at the next request, compare the manifest's hash with another holder's \
                 before you answer",
            ),
            Self::DamagedLine(..) => {
                Some("copy the file, remove that line from the copy, and pass the copy")
            }
        }
    }
}

/// The location of one holder's `.seen` file.
#[derive(Clone, Debug)]
pub struct SeenFile {
    beside_key: PathBuf,
    /// The location to use if the file cannot be written beside the key, or if the holder names one.
    elsewhere: Option<PathBuf>,
    is_named: bool,
}

impl SeenFile {
    /// `named` is the file passed with `--seen`. Without it, a key on a write-protected medium keeps its record in the
    /// user's state directory.
    #[must_use]
    pub fn of(key_file: &Path, named: Option<&Path>) -> Self {
        let beside_key = key_file.with_added_extension("seen");
        let usual = || Some(base::paths::user_state()?.join(beside_key.file_name()?));
        Self {
            elsewhere: named.map(PathBuf::from).or_else(usual),
            is_named: named.is_some(),
            beside_key,
        }
    }

    /// Merges the records from both locations. For each authority the higher epoch wins, then the more recently written
    /// file. The new shares of both count.
    pub fn load(&self) -> Result<Seen, SeenError> {
        let mut paths = vec![&self.beside_key];
        paths.extend(
            self.elsewhere
                .iter()
                .filter(|path| self.is_named || path.exists()),
        );
        paths.sort_by_cached_key(|path| path.metadata().and_then(|facts| facts.modified()).ok());
        let mut seen = Seen::default();
        for path in paths {
            let record = Seen::load(path)?;
            seen.dealt.extend(record.dealt);
            for (id, later) in record.authorities {
                if seen
                    .authorities
                    .get(&id)
                    .is_none_or(|earlier| earlier.epoch <= later.epoch)
                {
                    seen.authorities.insert(id, later);
                }
            }
        }
        seen.tidy_dealt();
        Ok(seen)
    }

    pub fn save(&self, seen: &Seen) -> Result<(), SeenError> {
        let save = |path: &Path| {
            // The record may be the only copy of the note that it is about to replace.
            for record in [&Seen::load(path).unwrap_or_default(), seen] {
                let logs = record.authorities.iter();
                let logs = logs.filter(|(_, one)| one.note.is_some() || one.log.is_none());
                history::extend(
                    path,
                    logs.map(|(id, one)| (id.as_str(), one.note.as_deref())),
                )?;
            }
            seen.save(path)
        };
        match &self.elsewhere {
            Some(named) if self.is_named => save(named),
            Some(usual) => save(&self.beside_key).or_else(|_| {
                usual.parent().map(files::make_directories).transpose()?;
                save(usual)
            }),
            None => save(&self.beside_key),
        }
    }
}

/// How a manifest compares with what was seen before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Compared {
    /// This holder has not seen the authority before.
    First,
    /// The manifest has not changed since last time.
    Same,
    /// A later epoch.
    Newer,
    /// An earlier epoch than this one, which the holder has seen.
    Older(Epoch),
    /// A different manifest of the same epoch.
    Forked,
}

fn read<T: Default + DeserializeOwned>(path: &Path) -> Result<T, SeenError> {
    match files::read(path, LONGEST_FILE) {
        Ok(bytes) => serde_json::from_slice(&bytes)
            .map_err(|error| SeenError::Damaged(path.to_owned(), error)),
        Err(FileError::Io { source, .. }) if source.kind() == std::io::ErrorKind::NotFound => {
            Ok(T::default())
        }
        Err(error) => Err(error.into()),
    }
}

impl Seen {
    /// Reads the record at `path`. A missing file counts as empty.
    pub fn load(path: &Path) -> Result<Self, SeenError> {
        let DealtFile { dealt, .. } = read(&path.with_added_extension(DEALT))?;
        let mut seen = Self {
            dealt,
            ..read(path)?
        };
        seen.tidy_dealt();
        Ok(seen)
    }

    /// Writes the record to `path`, each file atomically. The newest manifest is on the disk before the list of new shares
    /// loses the entry that it replaces.
    pub fn save(&self, path: &Path) -> Result<(), SeenError> {
        files::replace(path, &json::canonical(self), Privacy::Secret)?;
        let beside = path.with_added_extension(DEALT);
        if beside.exists() || !self.dealt.is_empty() {
            let (v, dealt) = (self.v, self.dealt.clone());
            files::replace(
                &beside,
                &json::canonical(&DealtFile { v, dealt }),
                Privacy::Secret,
            )?;
        }
        Ok(())
    }

    /// The highest epoch seen from this authority.
    #[must_use]
    pub fn epoch_of(&self, authority: AuthorityId) -> Option<Epoch> {
        self.authorities
            .get(&authority.to_string())
            .map(|seen| seen.epoch)
    }

    /// The newest manifest seen from this authority.
    #[must_use]
    pub fn manifest_of(&self, authority: AuthorityId) -> Option<ManifestHash> {
        self.authorities
            .get(&authority.to_string())
            .map(|seen| seen.manifest)
    }

    pub(super) fn compare(
        &self,
        authority: AuthorityId,
        epoch: Epoch,
        manifest: ManifestHash,
    ) -> Compared {
        match self.authorities.get(&authority.to_string()) {
            None => Compared::First,
            Some(seen) if epoch < seen.epoch => Compared::Older(seen.epoch),
            Some(seen) if epoch > seen.epoch => Compared::Newer,
            Some(seen) if manifest == seen.manifest => Compared::Same,
            Some(_) => Compared::Forked,
        }
    }

    /// Records a manifest: the one that the holder answered, or the result of a reshare.
    pub fn remember(&mut self, authority: AuthorityId, epoch: Epoch, manifest: ManifestHash) {
        let entry = self.authorities.entry(authority.to_string());
        let seen = entry.or_insert_with(|| SeenManifest {
            epoch,
            manifest,
            log: None,
            note: None,
            nodes: BTreeMap::new(),
        });
        (seen.epoch, seen.manifest) = (epoch, manifest);
        self.tidy_dealt();
    }

    /// Records that the holder takes a share under this proposed manifest.
    pub fn remember_dealt(&mut self, authority: AuthorityId, manifest: &Manifest) {
        self.dealt.push(Dealt {
            authority,
            epoch: manifest.unlock.epoch(),
            manifest: manifest.hash(),
            set: manifest.unlock.set_id(),
        });
        self.tidy_dealt();
    }

    /// The manifests under which this holder took a share of this unlock set.
    pub(super) fn dealt_under(&self, set: SetId) -> impl Iterator<Item = ManifestHash> {
        let of_set = self.dealt.iter().filter(move |dealt| dealt.set == set);
        of_set.map(|dealt| dealt.manifest)
    }

    /// Drops repeats, and the records of epochs that the holder has seen: the newest manifest fixes those epochs' sets.
    fn tidy_dealt(&mut self) {
        for dealt in std::mem::take(&mut self.dealt) {
            let is_ahead = self.epoch_of(dealt.authority) < Some(dealt.epoch);
            if is_ahead && !self.dealt.contains(&dealt) {
                self.dealt.push(dealt);
            }
        }
    }

    /// The latest self-report from one of this authority's nodes.
    #[must_use]
    pub fn report_of(&self, authority: AuthorityId, node: &Name) -> Option<SelfReport> {
        let seen = self.authorities.get(&authority.to_string())?;
        seen.nodes.get(node.as_str()).copied()
    }

    /// Records a node's self-report, if a manifest of its authority is already recorded.
    pub(super) fn remember_report(
        &mut self,
        authority: AuthorityId,
        node: &Name,
        report: SelfReport,
    ) {
        if let Some(seen) = self.authorities.get_mut(&authority.to_string()) {
            seen.nodes.insert(node.to_string(), report);
        }
    }

    /// This authority's audit log as last shown.
    #[must_use]
    pub fn log_of(&self, authority: AuthorityId) -> Option<Checkpoint> {
        self.authorities.get(&authority.to_string())?.log
    }

    /// That log's signed note. `None` if there was no note, or if no node of the authority signed it.
    #[must_use]
    pub fn note_of(&self, authority: AuthorityId) -> Option<&str> {
        self.authorities
            .get(&authority.to_string())?
            .note
            .as_deref()
    }

    /// Records an authority's audit log and its signed note, if a manifest of that authority is already recorded.
    pub(super) fn remember_log(
        &mut self,
        authority: AuthorityId,
        log: Checkpoint,
        note: Option<String>,
    ) {
        if let Some(seen) = self.authorities.get_mut(&authority.to_string()) {
            (seen.log, seen.note) = (Some(log), note);
        }
    }

    /// Forgets an authority's audit log and keeps the rest of its record. Returns the forgotten checkpoint.
    pub fn forget_log(&mut self, authority: AuthorityId) -> Option<Checkpoint> {
        let seen = self.authorities.get_mut(&authority.to_string())?;
        seen.note = None;
        seen.log.take()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn an_older_epoch_and_a_second_manifest_of_one_epoch_are_noticed() {
        let authority = AuthorityId::from_bytes([1; 32]);
        let (one, two) = (
            ManifestHash::from_bytes([1; 32]),
            ManifestHash::from_bytes([2; 32]),
        );
        let mut seen = Seen::default();
        assert_eq!(seen.compare(authority, Epoch::new(2), two), Compared::First);
        seen.remember(authority, Epoch::new(2), two);
        assert_eq!(seen.compare(authority, Epoch::new(2), two), Compared::Same);
        assert_eq!(
            seen.compare(authority, Epoch::new(2), one),
            Compared::Forked
        );
        assert_eq!(
            seen.compare(authority, Epoch::new(1), one),
            Compared::Older(Epoch::new(2))
        );
        assert_eq!(seen.compare(authority, Epoch::new(3), one), Compared::Newer);
        assert_eq!(
            seen.compare(AuthorityId::from_bytes([2; 32]), Epoch::new(1), one),
            Compared::First
        );
    }

    #[test]
    fn the_memory_survives_and_damage_is_said() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("alice.holder.seen");
        let mut seen = Seen::load(&path).unwrap();
        seen.remember(
            AuthorityId::from_bytes([1; 32]),
            Epoch::new(7),
            ManifestHash::from_bytes([1; 32]),
        );
        let log = Checkpoint {
            size: 40,
            root: base::Hex([4; 32]),
        };
        seen.remember_log(AuthorityId::from_bytes([1; 32]), log, Some("note".into()));
        let (node, report) = (
            "node-1".parse().unwrap(),
            SelfReport {
                binary: base::Hex([5; 32]),
                config: base::Hex([6; 32]),
            },
        );
        seen.remember_report(AuthorityId::from_bytes([1; 32]), &node, report);
        // Recording a later manifest keeps what was already known.
        seen.remember(
            AuthorityId::from_bytes([1; 32]),
            Epoch::new(7),
            ManifestHash::from_bytes([1; 32]),
        );
        seen.save(&path).unwrap();
        seen.save(&path).unwrap();
        let mut again = Seen::load(&path).unwrap();
        let reported = again.report_of(AuthorityId::from_bytes([1; 32]), &node);
        assert_eq!(reported, Some(report));
        assert_eq!(again.log_of(AuthorityId::from_bytes([1; 32])), Some(log));
        assert_eq!(
            again.note_of(AuthorityId::from_bytes([1; 32])),
            Some("note")
        );
        assert_eq!(
            again.forget_log(AuthorityId::from_bytes([1; 32])),
            Some(log)
        );
        assert_eq!(again.log_of(AuthorityId::from_bytes([1; 32])), None);
        assert_eq!(again.note_of(AuthorityId::from_bytes([1; 32])), None);
        assert_eq!(
            again.epoch_of(AuthorityId::from_bytes([1; 32])),
            Some(Epoch::new(7))
        );
        // As an earlier version wrote it, without a log and without nodes.
        let authority = format!(r#"{{"epoch":7,"manifest":"{}"}}"#, "01".repeat(32));
        let old = format!(
            r#"{{"authorities":{{"{}":{authority}}},"v":1}}"#,
            "01".repeat(32)
        );
        std::fs::write(&path, old).unwrap();
        let old = Seen::load(&path).unwrap();
        assert_eq!(
            old.manifest_of(AuthorityId::from_bytes([1; 32])),
            again.manifest_of(AuthorityId::from_bytes([1; 32]))
        );
        assert_eq!(old.report_of(AuthorityId::from_bytes([1; 32]), &node), None);
        std::fs::write(&path, "{").unwrap();
        let error = Seen::load(&path).unwrap_err();
        assert_eq!(
            error.to_string(),
            format!(
                "the file that records the epochs you have seen is damaged: {}",
                path.display()
            )
        );
    }
}
