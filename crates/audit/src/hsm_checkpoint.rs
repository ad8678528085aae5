//! The copy of the log's last checkpoint that an HSM keeps.
//!
//! A machine snapshot can roll back the state directory and the anchor directory together. The token is not in that
//! snapshot, so its checkpoint covers entries that the older log lacks.

use std::path::PathBuf;

use base::sync::lock;
use serde::{Deserialize, Serialize};

use crate::earlier_shards::earlier_heads;
use crate::journal_reader::JournalItem;
use crate::shards::LogShard;
use crate::tile_reader::TileReader;
use crate::{AuditLog, Checkpoint, OpenLogError, Timestamp, TreeHead, VerifierKey, merkle};

/// How many heads are remembered. Each HSM keeps one checkpoint.
const MAX_CACHED_HEADS: usize = 32;

#[derive(Serialize, Deserialize)]
struct HsmCheckpointValue {
    /// When the log replaced a lost one. A spare HSM may still keep a checkpoint of the lost log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    begun_anew: Option<Timestamp>,
    checkpoint: String,
    v: u8,
}

impl AuditLog {
    /// The latest checkpoint, as the value of a data object.
    pub fn hsm_checkpoint(&self) -> Vec<u8> {
        self.hsm_checkpoint_after(&[])
    }

    /// The latest checkpoint, to take the place of the `earlier` values. It never lowers `begun_anew`, because a machine
    /// whose log began later would ignore it.
    pub fn hsm_checkpoint_after(&self, earlier: &[Vec<u8>]) -> Vec<u8> {
        let begun = earlier.iter().filter_map(|value| {
            serde_json::from_slice::<HsmCheckpointValue>(value)
                .ok()?
                .begun_anew
        });
        let hsm_checkpoint = HsmCheckpointValue {
            begun_anew: begun.max().max(self.replaced_lost_log_at),
            checkpoint: self.last_checkpoint().note().to_owned(),
            v: 1,
        };
        serde_json::to_vec(&hsm_checkpoint).expect("strings and a number")
    }

    /// Checks that the log contains what an earlier [`AuditLog::hsm_checkpoint`] covers.
    ///
    /// Ignores a value that no current node key signed. That is safe: anyone who can write the object can also delete
    /// it.
    ///
    /// # Errors
    /// [`OpenLogError::Shorter`] or [`OpenLogError::Differs`] if the log does not contain it; others if the log cannot be
    /// read.
    pub fn check_hsm_checkpoint(&self, value: &[u8]) -> Result<(), OpenLogError> {
        self.check_hsm_checkpoint_with_key(value, &self.key)
    }

    /// As [`AuditLog::check_hsm_checkpoint`], for a value that `key` has signed.
    ///
    /// # Errors
    /// As [`AuditLog::check_hsm_checkpoint`].
    pub fn check_hsm_checkpoint_with_key(
        &self,
        value: &[u8],
        key: &VerifierKey,
    ) -> Result<(), OpenLogError> {
        let Some(stored) = self.stored_head(value, key) else {
            return Ok(());
        };

        let path = PathBuf::from("the checkpoint on the HSM");
        let size = stored.size;
        let found = self.tree_head().size;
        if size > found {
            return Err(OpenLogError::Shorter {
                path,
                found,
                signed: size,
            });
        }

        match self.cached_head_at(size)? {
            found if found == stored => Ok(()),
            found if found.size < size => Err(OpenLogError::Shorter {
                path,
                found: found.size,
                signed: size,
            }),
            found => Err(OpenLogError::Differs {
                path,
                size,
                found: found.root,
                signed: stored.root,
            }),
        }
    }

    /// The tree head in an HSM checkpoint. `None` for a value that is not about this log or a later one.
    fn stored_head(&self, value: &[u8], key: &VerifierKey) -> Option<TreeHead> {
        let stored: HsmCheckpointValue = serde_json::from_slice(value).ok()?;
        let checkpoint = Checkpoint::open(&stored.checkpoint, key).ok()?;
        (stored.v == 1 && stored.begun_anew >= self.replaced_lost_log_at).then(|| checkpoint.head())
    }

    /// As [`AuditLog::head_at`], but each head is computed once, because every status and every write to a token asks for it.
    fn cached_head_at(&self, size: u64) -> Result<TreeHead, OpenLogError> {
        let known = lock(&self.cached_heads)
            .iter()
            .find(|head| head.size == size)
            .copied();
        let head = match known.or_else(|| self.head_from_tiles(size)) {
            Some(head) => head,
            None => self.head_at(size)?,
        };

        let mut heads = lock(&self.cached_heads);
        heads.retain(|other| *other != head);
        heads.insert(0, head);
        heads.truncate(MAX_CACHED_HEADS);
        Ok(head)
    }

    /// The fast path, which reads a few tiles. They may be missing or damaged.
    fn head_from_tiles(&self, size: u64) -> Option<TreeHead> {
        let latest = self.last_checkpoint().head();
        if !(1..latest.size).contains(&size) {
            return (size == latest.size).then_some(latest);
        }

        let mut tiles = TileReader::new(&self.directory, latest.size);
        let root = tiles.root(0, size).ok()?.into();
        let head = TreeHead { size, root };
        let proof = merkle::consistency_proof(&mut tiles, size, latest.size).ok()?;
        merkle::is_consistent(head, latest, &proof).then_some(head)
    }

    /// The head of the tree over the first `size` entries, or over all if the journal ends earlier.
    fn head_at(&self, size: u64) -> Result<TreeHead, OpenLogError> {
        let shard = LogShard::open(&self.directory).map_err(OpenLogError::from_path_error)?;
        let path = shard.path();
        let mut tree = shard.tree_before.clone();
        if let Some(head) = earlier_heads(&self.directory, &tree, &[size])?.pop() {
            return Ok(head);
        }

        let mut reader = shard.into_reader().map_err(OpenLogError::from_path_error)?;
        while tree.size() < size {
            match reader.read_next().map_err(OpenLogError::read(&path))? {
                JournalItem::Entry(entry) => tree.push(entry.bytes),
                JournalItem::Torn(bad) => return Err(OpenLogError::BadEntry(bad)),
                JournalItem::End => break,
            };
        }

        Ok(tree.head())
    }
}
