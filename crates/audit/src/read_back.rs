//! Checks entries that an open log reads from the disk again.
//!
//! The log was verified when it was opened, but whoever can write the disk can rewrite a journal at any time after that,
//! with valid checksums. So nothing that is read back counts before it has matched the tree in memory.

use std::path::Path;

use crate::entry_trust::JournalPrescan;
use crate::tree::MerkleTree;
use crate::{LogEntry, OpenLogError, TreeHead};

/// The tree and the `start` entries of a journal, as one reader has found them.
pub(crate) struct ReadBackEntries {
    tree: MerkleTree,
    second_pass: JournalPrescan,
}

impl ReadBackEntries {
    /// `tree_before` is the tree that the journal's header claims to continue.
    pub(crate) fn new(tree_before: &MerkleTree) -> Self {
        Self {
            tree: tree_before.clone(),
            second_pass: JournalPrescan::default(),
        }
    }

    /// Call for each entry that the expected head covers, in order.
    pub(crate) fn push(&mut self, entry: &LogEntry<'_>) {
        self.tree.push(entry.bytes);
        self.second_pass.apply(entry.index, entry.bytes);
    }

    /// Checks the entries against `expected`. That also authenticates the journal's header.
    pub(crate) fn ensure_head(&self, expected: TreeHead, path: &Path) -> Result<(), OpenLogError> {
        ensure_unchanged(self.tree.head() == expected, path)
    }

    /// Checks the first pass, which has decided how far each of these entries was trusted.
    pub(crate) fn ensure_prescan(
        &self,
        first_pass: &JournalPrescan,
        signed: u64,
        path: &Path,
    ) -> Result<(), OpenLogError> {
        ensure_unchanged(first_pass.is_confirmed_by(&self.second_pass, signed), path)
    }
}

fn ensure_unchanged(is_unchanged: bool, path: &Path) -> Result<(), OpenLogError> {
    if is_unchanged {
        return Ok(());
    }
    Err(OpenLogError::Rewritten {
        path: path.to_owned(),
    })
}
