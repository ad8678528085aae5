//! What a holder's tool remembers of the authorities it has answered: `NAME.holder.seen`.
//!
//! Canonical JSON `{"v":1,"authorities":{"AUTHORITY ID":{"epoch":1,"manifest":"HASH","log":{"size":40,"root":"HASH"},
//! "note":"SIGNED NOTE","nodes":{"NODE":{"binary":"HASH","config":"HASH"}}}}}`, `log` and `note` once one was shown. It holds no secret; its loss means that an
//! older manifest, a shorter log or another program would not be noticed by this holder until the newer one was seen again.

use std::collections::BTreeMap;
use std::path::Path;
use std::path::PathBuf;

use base::{Hex, json};
use quorum::{AuthorityId, Epoch, ManifestHash, Name, Version1};
use serde::{Deserialize, Serialize};

use super::document::Checkpoint;
use crate::files::{self, FileError, Privacy};

const LONGEST_FILE: u64 = 1024 * 1024;

/// The newest manifest seen of each authority.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Seen {
    v: Version1,
    authorities: BTreeMap<String, SeenManifest>,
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

/// Why the memory of an authority cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SeenError {
    #[error("the file that remembers the epochs seen cannot be used")]
    File(#[from] FileError),
    #[error("the file that remembers the epochs seen is damaged")]
    Damaged(#[from] serde_json::Error),
}

impl SeenError {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::File(_) => Some(
                "name a file that you may write with --seen, or a directory with XDG_STATE_HOME",
            ),
            Self::Damaged(_) => {
                Some("compare the epoch on screen with a colleague's, then remove NAME.holder.seen")
            }
        }
    }
}

/// Where one holder's memory is kept.
#[derive(Clone, Debug)]
pub struct SeenFile {
    beside_key: PathBuf,
    /// Where it goes if it cannot be written beside the key, or if the holder says so.
    elsewhere: Option<PathBuf>,
    is_named: bool,
}

impl SeenFile {
    /// `named` is the file of `--seen`. Without it, a key on a write-protected medium has its memory in the user's state directory.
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

    /// What both places remember. Of one authority the higher epoch counts, and then the file that was written last.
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
            for (id, later) in Seen::load(path)?.authorities {
                if seen
                    .authorities
                    .get(&id)
                    .is_none_or(|earlier| earlier.epoch <= later.epoch)
                {
                    seen.authorities.insert(id, later);
                }
            }
        }
        Ok(seen)
    }

    pub fn save(&self, seen: &Seen) -> Result<(), SeenError> {
        match &self.elsewhere {
            Some(named) if self.is_named => seen.save(named),
            Some(usual) => seen.save(&self.beside_key).or_else(|_| {
                usual.parent().map(files::make_directories).transpose()?;
                seen.save(usual)
            }),
            None => seen.save(&self.beside_key),
        }
    }
}

/// How a manifest compares with what was seen before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Compared {
    /// This holder has not seen the authority before.
    First,
    /// The same manifest as last time.
    Same,
    /// A later epoch.
    Newer,
    /// An earlier epoch than the one given here, which was seen.
    Older(Epoch),
    /// Another manifest of the same epoch.
    Forked,
}

impl Seen {
    /// Reads the memory at `path`; a file that is not there remembers nothing.
    pub fn load(path: &Path) -> Result<Self, SeenError> {
        match files::read(path, LONGEST_FILE) {
            Ok(bytes) => Ok(serde_json::from_slice(&bytes)?),
            Err(FileError::Io { source, .. }) if source.kind() == std::io::ErrorKind::NotFound => {
                Ok(Self::default())
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Puts the memory at `path`, in one step.
    pub fn save(&self, path: &Path) -> Result<(), SeenError> {
        files::replace(path, &json::canonical(self), Privacy::Secret)?;
        Ok(())
    }

    /// The highest epoch seen of this authority.
    #[must_use]
    pub fn epoch_of(&self, authority: AuthorityId) -> Option<Epoch> {
        self.authorities
            .get(&authority.to_string())
            .map(|seen| seen.epoch)
    }

    /// The newest manifest seen of this authority.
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

    /// Remembers a manifest: the one answered to, or the one that a reshare brought.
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
    }

    /// What a node of this authority said of itself last.
    #[must_use]
    pub fn report_of(&self, authority: AuthorityId, node: &Name) -> Option<SelfReport> {
        let seen = self.authorities.get(&authority.to_string())?;
        seen.nodes.get(node.as_str()).copied()
    }

    /// Remembers what a node says of itself, of an authority of which a manifest is remembered.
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

    /// The audit log of this authority as it was shown last.
    #[must_use]
    pub fn log_of(&self, authority: AuthorityId) -> Option<Checkpoint> {
        self.authorities.get(&authority.to_string())?.log
    }

    /// The signed note of that log. `None` when there was none, or one that no node of the authority had signed.
    #[must_use]
    pub fn note_of(&self, authority: AuthorityId) -> Option<&str> {
        self.authorities
            .get(&authority.to_string())?
            .note
            .as_deref()
    }

    /// Remembers the audit log of an authority of which a manifest is remembered, with its signed note.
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

    /// Forgets the audit log of an authority, and nothing else of it: what was remembered.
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
        // A later manifest is remembered beside what was known.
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
            "the file that remembers the epochs seen is damaged"
        );
    }
}
