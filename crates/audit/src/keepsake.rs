//! The copy of the log's last checkpoint that an HSM keeps.
//!
//! A machine snapshot can roll back the state directory and the anchor directory together. The token is not in that
//! snapshot, so its checkpoint covers entries that the older log lacks.

use std::path::PathBuf;

use base::sync::lock;
use serde::{Deserialize, Serialize};

use crate::earlier::earlier_heads;
use crate::reader::Step;
use crate::shards::Shard;
use crate::tile_reader::TileReader;
use crate::{Checkpoint, Log, OpenError, Timestamp, TreeHead, VerifierKey, merkle};

/// How many heads are remembered. Each HSM keeps one checkpoint.
const KNOWN_HEADS: usize = 32;

#[derive(Serialize, Deserialize)]
struct Keepsake {
    /// When the log replaced a lost one. A spare HSM may still keep a checkpoint of the lost log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    begun_anew: Option<Timestamp>,
    checkpoint: String,
    v: u8,
}

impl Log {
    /// The latest checkpoint, as the value of a data object.
    pub fn keepsake(&self) -> Vec<u8> {
        self.keepsake_after(&[])
    }

    /// The latest checkpoint, to take the place of the `earlier` values. It never lowers `begun_anew`, because a machine
    /// whose log began later would ignore it.
    pub fn keepsake_after(&self, earlier: &[Vec<u8>]) -> Vec<u8> {
        let begun = earlier
            .iter()
            .filter_map(|value| serde_json::from_slice::<Keepsake>(value).ok()?.begun_anew);
        let keepsake = Keepsake {
            begun_anew: begun.max().max(self.begun_anew),
            checkpoint: self.last_checkpoint().note().to_owned(),
            v: 1,
        };
        serde_json::to_vec(&keepsake).expect("strings and a number")
    }

    /// Checks that the log contains what an earlier [`Log::keepsake`] covers.
    ///
    /// Ignores a value that no current node key signed. That is safe: anyone who can write the object can also delete
    /// it.
    ///
    /// # Errors
    /// [`OpenError::Shorter`] or [`OpenError::Differs`] if the log does not contain it; others if the log cannot be
    /// read.
    pub fn check_keepsake(&self, value: &[u8]) -> Result<(), OpenError> {
        self.check_keepsake_under(value, &self.key)
    }

    /// As [`Log::check_keepsake`], for a value that `key` has signed.
    ///
    /// # Errors
    /// As [`Log::check_keepsake`].
    pub fn check_keepsake_under(&self, value: &[u8], key: &VerifierKey) -> Result<(), OpenError> {
        let Some(kept) = self.kept_head(value, key) else {
            return Ok(());
        };

        let path = PathBuf::from("the checkpoint on the HSM");
        let size = kept.size;
        let found = self.tree_head().size;
        if size > found {
            return Err(OpenError::Shorter {
                path,
                found,
                signed: size,
            });
        }

        match self.known_head_at(size)? {
            found if found == kept => Ok(()),
            found if found.size < size => Err(OpenError::Shorter {
                path,
                found: found.size,
                signed: size,
            }),
            found => Err(OpenError::Differs {
                path,
                size,
                found: found.root,
                signed: kept.root,
            }),
        }
    }

    /// The tree head in an HSM checkpoint. `None` for a value that is not about this log or a later one.
    fn kept_head(&self, value: &[u8], key: &VerifierKey) -> Option<TreeHead> {
        let kept: Keepsake = serde_json::from_slice(value).ok()?;
        let checkpoint = Checkpoint::open(&kept.checkpoint, key).ok()?;
        (kept.v == 1 && kept.begun_anew >= self.begun_anew).then(|| checkpoint.head())
    }

    /// As [`Log::head_at`], but each head is computed once, because every status and every write to a token asks for it.
    fn known_head_at(&self, size: u64) -> Result<TreeHead, OpenError> {
        let known = lock(&self.known_heads)
            .iter()
            .find(|head| head.size == size)
            .copied();
        let head = match known.or_else(|| self.head_from_tiles(size)) {
            Some(head) => head,
            None => self.head_at(size)?,
        };

        let mut heads = lock(&self.known_heads);
        heads.retain(|other| *other != head);
        heads.insert(0, head);
        heads.truncate(KNOWN_HEADS);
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
        let proof = merkle::consistency(&mut tiles, size, latest.size).ok()?;
        merkle::is_consistent(head, latest, &proof).then_some(head)
    }

    /// The head of the tree over the first `size` entries, or over all if the journal ends earlier.
    fn head_at(&self, size: u64) -> Result<TreeHead, OpenError> {
        let shard = Shard::open(&self.directory).map_err(OpenError::at)?;
        let path = shard.path();
        let mut tree = shard.before.clone();
        if let Some(head) = earlier_heads(&self.directory, &tree, &[size])?.pop() {
            return Ok(head);
        }

        let mut reader = shard.read().map_err(OpenError::at)?;
        while tree.size() < size {
            match reader.step().map_err(OpenError::read(&path))? {
                Step::Entry(entry) => tree.push(entry.bytes),
                Step::Torn(bad) => return Err(OpenError::BadEntry(bad)),
                Step::End => break,
            };
        }

        Ok(tree.head())
    }
}
