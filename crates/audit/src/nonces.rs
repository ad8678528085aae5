//! Collects the recently used nonces from a log. Memory use does not grow with the log.

use crate::reader::Step;
use crate::{Entry, Hash, Log, OpenError, Timestamp, shards};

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
    pub(crate) fn note(&mut self, entry: &Entry<'_>) {
        self.nonces
            .extend(entry.nonce_since(self.since(entry.time)));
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
        let since = self.since(last);
        self.nonces.retain(|nonce| nonce.expires >= since);
    }

    /// The earliest expiry that still matters. It is based on the earlier of the clock and the log's time, so that
    /// setting the clock back does not make burnt nonces usable.
    fn since(&self, last: Timestamp) -> u64 {
        let earlier = self.now.min(last).unix_seconds();
        earlier.saturating_sub(MARGIN_SECONDS)
    }
}

impl Log {
    /// Passes to `burn` every logged nonce that expires at `since` (unix seconds) or later. If the clock goes back,
    /// their requests look fresh again.
    pub fn visit_nonces(
        &self,
        since: u64,
        mut burn: impl FnMut(&BurntNonce),
    ) -> Result<(), OpenError> {
        for shard in shards::find(&self.directory, &[])
            .map_err(OpenError::at)?
            .into_iter()
            .rev()
        {
            let path = shard.path();
            let began = shard.first_time().map_err(OpenError::at)?;
            let mut reader = shard.read().map_err(OpenError::at)?;
            while let Step::Entry(entry) = reader.step().map_err(OpenError::read(&path))? {
                if let Some(nonce) = entry.nonce_since(since) {
                    burn(&nonce);
                }
            }

            if began.unix_seconds() + MARGIN_SECONDS < since {
                break;
            }
        }
        Ok(())
    }
}
