//! What a running client knows of one D-TA's log. Nothing here touches the disk.
//!
//! Whether a longer log extends a shorter one takes a proof. So the newest checkpoint becomes *pending* before a later
//! one replaces it: at a process's first reply, at each new response key, and then once a minute. Only a proof ends that.

use std::time::{Duration, Instant};

use audit::{Checkpoint, TreeHead};

const PROOF_INTERVAL: Duration = Duration::from_secs(60);

/// A checkpoint whose signature was checked when it arrived. A key that is no longer pinned may have made it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SeenCheckpoint {
    pub(super) head: TreeHead,
    pub(super) note: String,
}

impl SeenCheckpoint {
    /// Reads a note that a client has saved.
    pub(super) fn from_saved(note: String) -> Option<Self> {
        let head = Checkpoint::head_in(&note)?;
        Some(Self { head, note })
    }
}

impl From<&Checkpoint> for SeenCheckpoint {
    fn from(checkpoint: &Checkpoint) -> Self {
        Self {
            head: checkpoint.head(),
            note: checkpoint.note().to_owned(),
        }
    }
}

/// Why a checkpoint becomes pending.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum PendingReason {
    /// A process has started, or a minute has passed.
    Routine,
    /// The authority was unlocked again, which is when a log can have gone back.
    NewKey,
    /// A proof has shown that this checkpoint extends pending ones.
    Proof,
}

impl PendingReason {
    /// Whether another checkpoint may join `pending` others. A full set never evicts, or a D-TA could push out the
    /// evidence.
    pub(super) fn has_room(self, pending: usize) -> bool {
        match self {
            Self::Routine => pending < 1_000,
            Self::NewKey => pending < 2_000,
            Self::Proof => true,
        }
    }
}

/// What the client knew of a log at some moment, such as when a request was sent. Replies overtake each other, so each
/// is compared with the baseline of its own request.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LogBaseline {
    pub(super) head: Option<TreeHead>,
    /// How many old logs there were by then.
    pub(super) old_logs: usize,
}

/// The in-memory state of one D-TA's log: the newest checkpoint, and all that the files still lack.
#[derive(Debug)]
pub(super) struct CheckpointCache {
    /// How many old logs there were when the files were read, or `None` before that. With another number, all this is
    /// about an earlier log.
    pub(super) old_logs: Option<usize>,
    pub(super) newest: Option<SeenCheckpoint>,
    /// The pending checkpoints that have no file yet.
    pub(super) pending: Vec<(SeenCheckpoint, PendingReason)>,
    /// The checkpoints that this process has proved, and whose files are still there.
    pub(super) proved: Vec<TreeHead>,
    /// The text of the file that proves a fork, until that file is written.
    pub(super) fork: Option<String>,
    /// Set if the newest checkpoints in the files must become pending too. Other processes may have written them.
    pub(super) pending_reason: Option<PendingReason>,
    pub(super) is_flushed: bool,
    last_round: Instant,
}

impl CheckpointCache {
    pub(super) fn empty() -> Self {
        Self {
            old_logs: None,
            newest: None,
            pending: Vec::new(),
            proved: Vec::new(),
            fork: None,
            pending_reason: None,
            is_flushed: true,
            last_round: Instant::now(),
        }
    }

    /// What the files say, before the first reply.
    pub(super) fn from_files(old_logs: usize, newest: Option<SeenCheckpoint>) -> Self {
        let mut cache = Self {
            old_logs: Some(old_logs),
            newest,
            ..Self::empty()
        };
        cache.mark_newest_pending(PendingReason::Routine);
        cache
    }

    pub(super) fn baseline(&self) -> LogBaseline {
        LogBaseline {
            head: self.newest.as_ref().map(|newest| newest.head),
            old_logs: self.old_logs.unwrap_or_default(),
        }
    }

    /// Whether `earlier` was about this log, because nobody has accepted a new one since.
    pub(super) fn is_same_log(&self, earlier: LogBaseline) -> bool {
        self.old_logs == Some(earlier.old_logs)
    }

    /// Takes a checkpoint that contradicts nothing, if it is later than the newest.
    pub(super) fn advance(&mut self, shown: SeenCheckpoint) {
        if self
            .baseline()
            .head
            .is_none_or(|head| head.size < shown.head.size)
        {
            self.newest = Some(shown);
            self.is_flushed = false;
        }
    }

    /// Makes the newest checkpoint pending, because a later one may follow.
    pub(super) fn mark_newest_pending(&mut self, reason: PendingReason) {
        if let Some(newest) = self.newest.clone() {
            self.add_pending(newest, reason);
        }
        self.pending_reason = self.pending_reason.max(Some(reason));
        self.is_flushed = false;
    }

    pub(super) fn add_pending(&mut self, checkpoint: SeenCheckpoint, reason: PendingReason) {
        let has_room = reason.has_room(self.pending.len());
        let mut pending = self.pending.iter_mut();
        match pending.find(|(one, _)| one.head == checkpoint.head) {
            Some((_, earlier)) => *earlier = reason.max(*earlier),
            None if has_room => self.pending.push((checkpoint, reason)),
            None => {}
        }
        self.is_flushed = false;
    }

    pub(super) fn is_due_for_proof(&self) -> bool {
        self.last_round.elapsed() >= PROOF_INTERVAL
    }

    pub(super) fn begin_round(&mut self) {
        self.last_round = Instant::now();
        self.mark_newest_pending(PendingReason::Routine);
    }

    /// The checkpoints that wait for a proof, the largest first. `filed` are those that have a file.
    pub(super) fn unproved(&self, filed: Vec<TreeHead>) -> Vec<TreeHead> {
        let mut heads = filed;
        heads.retain(|head| !self.proved.contains(head));
        heads.extend(self.pending.iter().map(|(one, _)| one.head));
        heads.sort_by_key(|head| std::cmp::Reverse((head.size, head.root)));
        heads.dedup();

        // The newest checkpoint needs no proof until there is another.
        let newest = self.baseline().head.map_or(0, |head| head.size);
        if matches!(heads[..], [only] if only.size >= newest) {
            heads.clear();
        }
        heads
    }

    /// Puts `proven` in the place of the pending checkpoints that it was shown to extend.
    pub(super) fn replace_pending(
        &mut self,
        extended: &[TreeHead],
        proven: SeenCheckpoint,
        has_a_file: impl Fn(TreeHead) -> bool,
    ) {
        if extended.is_empty() {
            return;
        }
        self.pending
            .retain(|(one, _)| !extended.contains(&one.head));

        for &head in extended {
            if has_a_file(head) && !self.proved.contains(&head) {
                self.proved.push(head);
            }
        }

        // Nothing is known to extend `proven` itself yet, so a fork after it must still be detected.
        self.proved.retain(|head| *head != proven.head);
        self.add_pending(proven, PendingReason::Proof);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_size(size: u64) -> SeenCheckpoint {
        let root = base::sha256(&size.to_be_bytes());
        SeenCheckpoint {
            head: TreeHead { size, root },
            note: size.to_string(),
        }
    }

    fn sizes(heads: &[TreeHead]) -> Vec<u64> {
        heads.iter().map(|head| head.size).collect()
    }

    #[test]
    fn the_newest_checkpoint_is_pending_only_after_an_occasion_and_needs_no_proof_alone() {
        let mut cache = CheckpointCache::from_files(0, Some(of_size(5)));
        assert!(cache.unproved(Vec::new()).is_empty());

        for size in [7, 9, 8] {
            cache.advance(of_size(size));
        }
        assert_eq!(sizes(&cache.unproved(Vec::new())), [5]);

        cache.begin_round();
        assert_eq!(sizes(&cache.unproved(vec![of_size(5).head])), [9, 5]);
    }

    #[test]
    fn a_full_set_refuses_newcomers_and_evicts_nothing() {
        let mut cache = CheckpointCache::empty();
        for (reason, room) in [
            (PendingReason::Routine, 1_000),
            (PendingReason::NewKey, 2_000),
        ] {
            (1..=2_500).for_each(|size| cache.add_pending(of_size(size), reason));
            let kept = sizes(&cache.unproved(Vec::new()));
            assert_eq!(kept, Vec::from_iter((1..=room).rev()));
        }

        // The files may be full although this process has proved only some of them.
        cache.add_pending(of_size(9_000), PendingReason::Proof);
        assert_eq!(cache.pending.len(), 2_001);
    }

    #[test]
    fn a_proof_replaces_only_what_it_extends_and_never_the_proven_checkpoint() {
        let filed = Vec::from_iter([3, 4, 9].map(|size| of_size(size).head));
        let mut cache = CheckpointCache::from_files(0, Some(of_size(6)));

        let extended = [3, 6, 9].map(|size| of_size(size).head);
        cache.replace_pending(&extended, of_size(9), |head| filed.contains(&head));
        assert_eq!(sizes(&cache.proved), [3]);
        assert_eq!(sizes(&cache.unproved(filed)), [9, 4]);
    }
}
