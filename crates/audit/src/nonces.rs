//! Collects the recently used nonces from a log. Memory use does not grow with the log.

use crate::journal_reader::JournalItem;
use crate::read_back::ReadBackEntries;
use crate::{AuditLog, Hash, LogEntry, OpenLogError, Timestamp, shards};

/// A nonce is kept if it expires no earlier than this many seconds before the last entry.
const MARGIN_SECONDS: u64 = 600;

/// How many nonces to collect before first dropping the expired ones.
const FIRST_PRUNING: usize = 1024;

/// A nonce that was used once and must not be used again until it has expired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BurntNonce {
    /// The id of the signing key.
    pub keyid: String,
    pub nonce: String,
    /// The request's `expires`, in Unix seconds.
    pub expires: u64,
    /// The request's tag, if it used a ticket. That same request may be repeated.
    pub ticket: Option<Hash>,
}

/// Collects nonces from entries, in log order.
#[derive(Debug)]
pub(crate) struct RecentNonces {
    now: Timestamp,
    nonces: Vec<BurntNonce>,
    prune_at: usize,
}

impl RecentNonces {
    /// Starts an empty collection at `now`.
    pub(crate) fn new(now: Timestamp) -> Self {
        Self {
            now,
            nonces: Vec::new(),
            prune_at: FIRST_PRUNING,
        }
    }

    /// Records an entry's nonce, if it has one.
    pub(crate) fn apply(&mut self, entry: &LogEntry<'_>) {
        self.nonces
            .extend(entry.nonce_since(self.cutoff(entry.time)));
        if self.nonces.len() >= self.prune_at {
            self.prune(entry.time);
            self.prune_at = FIRST_PRUNING.max(2 * self.nonces.len());
        }
    }

    /// The nonces that still matter at `last`, the time of the last entry.
    pub(crate) fn finish(mut self, last: Timestamp) -> Vec<BurntNonce> {
        self.prune(last);
        self.nonces
    }

    fn prune(&mut self, last: Timestamp) {
        let since = self.cutoff(last);
        self.nonces.retain(|nonce| nonce.expires >= since);
    }

    /// The earliest expiry that still matters. It is based on the earlier of the clock and the log's time, so that
    /// setting the clock back does not make burnt nonces usable.
    fn cutoff(&self, last: Timestamp) -> u64 {
        let earlier = self.now.min(last).unix_seconds();
        earlier.saturating_sub(MARGIN_SECONDS)
    }
}

impl AuditLog {
    /// Passes to `burn` every logged nonce that expires at `since` (unix seconds) or later. If the clock goes back,
    /// their requests look fresh again.
    pub fn visit_nonces(
        &self,
        since: u64,
        mut burn: impl FnMut(&BurntNonce),
    ) -> Result<(), OpenLogError> {
        let mut expected = self.tree_head();
        for shard in shards::find(&self.directory, &[])
            .map_err(OpenLogError::from_path_error)?
            .into_iter()
            .rev()
        {
            // A shard that has begun since then holds only nonces that the caller already knows.
            if shard.first > expected.size {
                continue;
            }

            let path = shard.path();
            let tree_before = shard.tree_before.clone();
            let mut read_back = ReadBackEntries::new(&tree_before);
            let mut began = None;
            let mut reader = shard.into_reader().map_err(OpenLogError::from_path_error)?;
            while let JournalItem::Entry(entry) =
                reader.read_next().map_err(OpenLogError::read(&path))?
                && entry.index < expected.size
            {
                began.get_or_insert(entry.time);
                read_back.push(&entry);
                if let Some(nonce) = entry.nonce_since(since) {
                    burn(&nonce);
                }
            }

            // A nonce that was removed from the file would let its request be replayed.
            read_back.ensure_head(expected, &path)?;
            expected = tree_before.head();

            if began.is_some_and(|began| began.unix_seconds() + MARGIN_SECONDS < since) {
                break;
            }
        }
        Ok(())
    }
}
