//! The holder's checkpoint file, `NAME.holder.seen`: what a holder's tool remembers about the authorities it has
//! answered.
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

use base::{Hex, json};
use operator_protocol::session::SessionLogCheckpoint;
use quorum::{AuthorityId, Epoch, FormatVersion1, Manifest, ManifestHash, Name, SetId};
use serde::{Deserialize, Serialize};

/// The newest manifest seen from each authority.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HolderCheckpointFile {
    v: FormatVersion1,
    authorities: BTreeMap<String, AuthorityCheckpoint>,
    #[serde(skip)]
    dealt: Vec<DealtShareRecord>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct DealtSharesFile {
    v: FormatVersion1,
    dealt: Vec<DealtShareRecord>,
}

/// A manifest under which this holder took a new share. It is not the newest manifest yet, because its ceremony may
/// still fail.
///
/// Without this record, the dismissed holders could sign a second successor of their own manifest, with the new set and
/// a node key of theirs, and ask for the new shares.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct DealtShareRecord {
    authority: AuthorityId,
    epoch: Epoch,
    manifest: ManifestHash,
    set: SetId,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct AuthorityCheckpoint {
    epoch: Epoch,
    manifest: ManifestHash,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    log: Option<SessionLogCheckpoint>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    note: Option<String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    nodes: BTreeMap<String, NodeSelfReport>,
}

/// What a node reports about itself. This is unproven: an attacker who changes the program can make it report the old
/// values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeSelfReport {
    /// SHA-256 of the running program.
    pub binary: Hex<32>,
    /// SHA-256 of its configuration.
    pub config: Hex<32>,
}

/// How a manifest compares with what was seen before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ManifestComparison {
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

impl HolderCheckpointFile {
    /// The size limit of each of the two files, in bytes.
    pub const MAX_FILE_LEN: u64 = 1024 * 1024;

    /// Reads the contents of a `.seen` file.
    pub fn from_json(bytes: &[u8]) -> serde_json::Result<Self> {
        serde_json::from_str(&decode_text(bytes)?)
    }

    /// Reads the contents of a `.seen.dealt` file.
    pub fn from_dealt_json(bytes: &[u8]) -> serde_json::Result<Self> {
        let DealtSharesFile { v, dealt } = serde_json::from_str(&decode_text(bytes)?)?;
        Ok(Self {
            v,
            authorities: BTreeMap::new(),
            dealt,
        })
    }

    /// The contents of the `.seen` file.
    #[must_use]
    pub fn to_json(&self) -> Vec<u8> {
        json::canonical(self)
    }

    /// The contents of the `.seen.dealt` file.
    #[must_use]
    pub fn to_dealt_json(&self) -> Vec<u8> {
        json::canonical(&DealtSharesFile {
            v: self.v,
            dealt: self.dealt.clone(),
        })
    }

    /// Whether the `.seen.dealt` file has anything to keep.
    #[must_use]
    pub fn has_dealt(&self) -> bool {
        !self.dealt.is_empty()
    }

    /// Adds a record that was written later. For each authority the higher epoch wins, and then the later record. The
    /// new shares of both count.
    pub fn merge(&mut self, later: Self) {
        for (id, later) in later.authorities {
            let earlier = self.authorities.get(&id);
            if earlier.is_none_or(|earlier| earlier.epoch <= later.epoch) {
                self.authorities.insert(id, later);
            }
        }

        self.dealt.extend(later.dealt);
        self.prune_dealt();
    }

    /// Each authority's signed note, or `None` where the record has no log of it.
    pub fn notes(&self) -> impl Iterator<Item = (&str, Option<&str>)> {
        let all = self.authorities.iter();
        all.filter(|(_, one)| one.note.is_some() || one.log.is_none())
            .map(|(id, one)| (id.as_str(), one.note.as_deref()))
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
    ) -> ManifestComparison {
        match self.authorities.get(&authority.to_string()) {
            None => ManifestComparison::First,
            Some(seen) if epoch < seen.epoch => ManifestComparison::Older(seen.epoch),
            Some(seen) if epoch > seen.epoch => ManifestComparison::Newer,
            Some(seen) if manifest == seen.manifest => ManifestComparison::Same,
            Some(_) => ManifestComparison::Forked,
        }
    }

    /// Records a manifest: the one that the holder answered, or the result of a reshare.
    pub fn record_manifest(
        &mut self,
        authority: AuthorityId,
        epoch: Epoch,
        manifest: ManifestHash,
    ) {
        let entry = self.authorities.entry(authority.to_string());
        let seen = entry.or_insert_with(|| AuthorityCheckpoint {
            epoch,
            manifest,
            log: None,
            note: None,
            nodes: BTreeMap::new(),
        });
        (seen.epoch, seen.manifest) = (epoch, manifest);
        self.prune_dealt();
    }

    /// Records that the holder takes a share under this proposed manifest.
    pub fn record_dealt_share(&mut self, authority: AuthorityId, manifest: &Manifest) {
        self.dealt.push(DealtShareRecord {
            authority,
            epoch: manifest.unlock.epoch(),
            manifest: manifest.hash(),
            set: manifest.unlock.set_id(),
        });
        self.prune_dealt();
    }

    /// The manifests under which this holder took a share of this unlock set.
    pub fn dealt_under(&self, set: SetId) -> impl Iterator<Item = ManifestHash> {
        let of_set = self.dealt.iter().filter(move |dealt| dealt.set == set);
        of_set.map(|dealt| dealt.manifest)
    }

    /// The latest epoch of which this holder took a share that no session has asked for yet.
    pub(super) fn dealt_epoch_of(&self, authority: AuthorityId) -> Option<Epoch> {
        let of_authority = self
            .dealt
            .iter()
            .filter(|dealt| dealt.authority == authority);
        of_authority.map(|dealt| dealt.epoch).max()
    }

    /// Drops repeats, and the records of epochs that the holder has seen: the newest manifest fixes those epochs' sets.
    fn prune_dealt(&mut self) {
        for dealt in std::mem::take(&mut self.dealt) {
            let is_ahead = self.epoch_of(dealt.authority) < Some(dealt.epoch);
            if is_ahead && !self.dealt.contains(&dealt) {
                self.dealt.push(dealt);
            }
        }
    }

    /// The latest self-report from one of this authority's nodes.
    #[must_use]
    pub fn report_of(&self, authority: AuthorityId, node: &Name) -> Option<NodeSelfReport> {
        let seen = self.authorities.get(&authority.to_string())?;
        seen.nodes.get(node.as_str()).copied()
    }

    /// Records a node's self-report, if a manifest of its authority is already recorded.
    pub fn record_self_report(
        &mut self,
        authority: AuthorityId,
        node: &Name,
        report: NodeSelfReport,
    ) {
        if let Some(seen) = self.authorities.get_mut(&authority.to_string()) {
            seen.nodes.insert(node.to_string(), report);
        }
    }

    /// This authority's audit log as last shown.
    #[must_use]
    pub fn log_of(&self, authority: AuthorityId) -> Option<SessionLogCheckpoint> {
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
    pub fn record_log(
        &mut self,
        authority: AuthorityId,
        log: SessionLogCheckpoint,
        note: Option<String>,
    ) {
        if let Some(seen) = self.authorities.get_mut(&authority.to_string()) {
            (seen.log, seen.note) = (Some(log), note);
        }
    }

    /// Forgets an authority's audit log and keeps the rest of its record. Returns the forgotten checkpoint.
    pub fn forget_log(&mut self, authority: AuthorityId) -> Option<SessionLogCheckpoint> {
        let seen = self.authorities.get_mut(&authority.to_string())?;
        seen.note = None;
        seen.log.take()
    }
}

/// The text of a file, however an editor has saved it.
fn decode_text(bytes: &[u8]) -> serde_json::Result<base::text::ZeroizingText> {
    base::text::decode(bytes).map_err(serde::de::Error::custom)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_older_epoch_and_a_second_manifest_of_one_epoch_are_noticed() {
        let authority = AuthorityId::from_bytes([1; 32]);
        let one = ManifestHash::from_bytes([1; 32]);
        let two = ManifestHash::from_bytes([2; 32]);
        let mut seen = HolderCheckpointFile::default();
        assert_eq!(
            seen.compare(authority, Epoch::new(2), two),
            ManifestComparison::First
        );
        seen.record_manifest(authority, Epoch::new(2), two);
        assert_eq!(
            seen.compare(authority, Epoch::new(2), two),
            ManifestComparison::Same
        );
        assert_eq!(
            seen.compare(authority, Epoch::new(2), one),
            ManifestComparison::Forked
        );
        assert_eq!(
            seen.compare(authority, Epoch::new(1), one),
            ManifestComparison::Older(Epoch::new(2))
        );
        assert_eq!(
            seen.compare(authority, Epoch::new(3), one),
            ManifestComparison::Newer
        );
        assert_eq!(
            seen.compare(AuthorityId::from_bytes([2; 32]), Epoch::new(1), one),
            ManifestComparison::First
        );
    }

    #[test]
    fn the_memory_survives() {
        let mut seen = HolderCheckpointFile::default();
        seen.record_manifest(
            AuthorityId::from_bytes([1; 32]),
            Epoch::new(7),
            ManifestHash::from_bytes([1; 32]),
        );
        let log = SessionLogCheckpoint {
            size: 40,
            root: base::Hex([4; 32]),
        };
        seen.record_log(AuthorityId::from_bytes([1; 32]), log, Some("note".into()));
        let node = "node-1".parse().unwrap();
        let report = NodeSelfReport {
            binary: base::Hex([5; 32]),
            config: base::Hex([6; 32]),
        };
        seen.record_self_report(AuthorityId::from_bytes([1; 32]), &node, report);
        // Recording a later manifest keeps what was already known.
        seen.record_manifest(
            AuthorityId::from_bytes([1; 32]),
            Epoch::new(7),
            ManifestHash::from_bytes([1; 32]),
        );
        let mut again = HolderCheckpointFile::from_json(&seen.to_json()).unwrap();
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
        let old = HolderCheckpointFile::from_json(format!("\u{feff}{old}\r\n").as_bytes()).unwrap();
        assert_eq!(
            old.manifest_of(AuthorityId::from_bytes([1; 32])),
            again.manifest_of(AuthorityId::from_bytes([1; 32]))
        );
        assert_eq!(old.report_of(AuthorityId::from_bytes([1; 32]), &node), None);
    }
}
