//! A backup's index. It names the backup's other files by hash, and is written after them.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};

use auditor::{LogPieces, Piece, PiecedFile};
use base::error::refused;
use base::{Hash, Hex, Result, sha256};
use operator_protocol::operator::INDEX_PURPOSE;
use quorum::ManifestChain;
use serde::{Deserialize, Serialize};

pub(super) const MAX_INDEX_LEN: u64 = 64 << 20;
const VERSION_PREFIX: &str = "dta backup index v";
const VERSION_LINE: &str = "dta backup index v1";

/// Tells two backups with one name apart, such as those of two machines.
pub(super) type BackupId = Hex<8>;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BackupIndex {
    /// The hash of the state's file.
    pub(crate) state: Hash,
    /// The hash of the configuration's file, unless the backup has none.
    pub(crate) config: Option<Hash>,
    /// The state digest, as in a stamp.
    pub(crate) fingerprint: Hash,
    /// Every backup that the folder has ever had before this one, by the time in its name.
    pub(super) earlier: BTreeMap<String, BackupId>,
    /// A D-TA's logs, oldest first. All but the last have ended.
    pub(crate) logs: Vec<LogPieces>,
    /// The records of a D-TA's ceremonies, by their path below `records`.
    pub(crate) records: BTreeMap<PathBuf, PiecedFile>,
}

/// The contents of an index's file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignedIndex {
    pub index: BackupIndex,
    /// Covers the first two lines.
    sha256: Hash,
    /// `None` for a login service, and if the authority could not sign.
    signature: Option<Hex<64>>,
}

impl BackupIndex {
    /// The file's text. `sign` gets the hash of its first two lines.
    pub fn to_text(&self, sign: impl FnOnce(Hash) -> Option<Hex<64>>) -> String {
        let json = serde_json::to_string(self).expect("its paths are text");
        let body = format!("{VERSION_LINE}\n{json}\n");
        let hash = sha256(body.as_bytes());
        match sign(hash) {
            Some(signature) => format!("{body}{hash} {signature}\n"),
            None => format!("{body}{hash}\n"),
        }
    }

    /// The pieces that a restore of this backup reads.
    pub fn needed_pieces(&self) -> impl Iterator<Item = Piece> {
        let records = self.records.values().flat_map(PiecedFile::pieces);
        (self.logs.last().into_iter().flat_map(LogPieces::pieces)).chain(records)
    }

    /// The pieces that only auditors need: those of ended logs, and of archived shards.
    pub fn archived_pieces(&self) -> impl Iterator<Item = Piece> {
        let ended = self.logs.iter().rev().skip(1).flat_map(LogPieces::pieces);
        ended.chain(self.logs.iter().flat_map(LogPieces::archived_pieces))
    }
}

impl SignedIndex {
    /// Parses an index, and checks its hash and its names. It does not check the signature.
    pub fn parse(bytes: &[u8]) -> Result<Self> {
        let damaged = || refused("it is truncated or modified");
        let text = str::from_utf8(bytes).map_err(|_| damaged())?;
        let [version, json, trailer, ""] = Vec::from_iter(text.splitn(4, '\n'))[..] else {
            return Err(damaged());
        };

        let (hash, signature) = match trailer.split_once(' ') {
            Some((hash, signature)) => (hash, Some(signature.parse().map_err(|_| damaged())?)),
            None => (trailer, None),
        };
        let sha256 = sha256(&bytes[..version.len() + json.len() + 2]);
        if hash.parse() != Ok(sha256) || !version.starts_with(VERSION_PREFIX) {
            return Err(damaged());
        }

        let index = serde_json::from_str::<BackupIndex>(json).ok();
        let index = (index.filter(|_| version == VERSION_LINE))
            .ok_or_else(|| refused("it is from a later release"))?;

        // A restore runs as root, and must stay within the folder and the directory of the records.
        let is_valid_record = |(path, file): (&PathBuf, &PiecedFile)| {
            let is_plain = |part| matches!(part, Component::Normal(_));
            path != Path::new("") && path.components().all(is_plain) && file.is_valid()
        };
        if !index.logs.iter().all(LogPieces::is_valid) || !index.records.iter().all(is_valid_record)
        {
            return Err(refused("it names a file outside the backup"));
        }

        Ok(Self {
            index,
            sha256,
            signature,
        })
    }

    /// Whether a current node of `chain` has signed the index. A signature by anybody else is an error.
    pub(crate) fn is_signed_by(&self, chain: &ManifestChain) -> Result<bool> {
        let Some(signature) = self.signature else {
            return Ok(false);
        };

        let message = INDEX_PURPOSE.frame(&self.sha256.0);
        let mut nodes = chain.current().node_keys.iter();
        match nodes.any(|node| node.verify(&message, &signature.0).is_ok()) {
            true => Ok(true),
            false => Err(refused("it is not signed by the D-TA in this backup")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::assert_refused;

    const VERSION_1: &str = include_str!("../../../tests/fuzz/seeds/backup_index/two-shards");

    /// The pinned index with one change, and with the hash that fits it.
    fn changed(old: &str, new: &str) -> Result<SignedIndex> {
        let (body, _) = VERSION_1.trim_end().rsplit_once('\n').unwrap();
        let body = body.replace(old, new) + "\n";
        SignedIndex::parse(format!("{body}{}\n", sha256(body.as_bytes())).as_bytes())
    }

    #[test]
    fn version_1_is_pinned() {
        let parsed = SignedIndex::parse(VERSION_1.as_bytes()).unwrap();
        assert_eq!(parsed.index.to_text(|_| parsed.signature), VERSION_1);

        let names = Vec::from_iter(parsed.index.archived_pieces().map(|piece| piece.name));
        let hash = "07".repeat(32);
        assert_eq!(
            names,
            ["000", "700"].map(|at| format!("2027-03-02T091407-000000000000-000000000{at}-{hash}"))
        );
    }

    #[test]
    fn no_part_of_an_index_passes_for_one() {
        for len in 0..VERSION_1.len() {
            assert_refused(
                SignedIndex::parse(&VERSION_1.as_bytes()[..len]),
                "truncated",
            );
        }
        let edited = VERSION_1.replace("plan.toml", "plan.json");
        assert_refused(SignedIndex::parse(edited.as_bytes()), "modified");
        assert_refused(changed("index v1", "index v2"), "a later release");
    }

    #[test]
    fn an_index_names_no_file_outside_the_backup() {
        changed("plan.toml", "plan.json").unwrap();
        for (old, new) in [
            ("1-init/plan.toml", "../state.db"),
            ("1-init/plan.toml", "/etc/passwd"),
            ("1-init/plan.toml", ""),
            (r#""record""#, r#""../record""#),
            ("T091407-hashes", "/hashes"),
            ("T091407\",\"key", "/..\",\"key"),
        ] {
            assert_refused(changed(old, new), "outside the backup");
        }
    }
}
