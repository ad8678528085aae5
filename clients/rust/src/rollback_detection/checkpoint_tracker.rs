//! The audit checkpoints that one D-TA has shown. They are the customer's evidence if the log is truncated later.
//!
//! Every signed reply carries the latest checkpoint, signed by the node key. A log only grows. So the client refuses a
//! log that is shorter than the one it knew when it sent the request. It also refuses a different log of the same size.
//! A refused checkpoint is saved too: the pair proves that the signer misbehaved.
//!
//! Each change goes into [`CheckpointCache`] first. One flush then merges that with the files, which other processes write too.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

use audit::{Checkpoint, LogOrigin, TreeHead, VerifierKey};
use base::files::low_level;
use base::sync::lock;
use wire::api::LogProof;
use wire::keys::VerifyingKey;

use super::LogConsistencyError;
use super::evidence::{EvidenceFiles, checkpoints_in};
use super::locked_file::{self, SeenDirLock};
use super::log_cache::{CheckpointCache, LogBaseline, PendingReason, SeenCheckpoint};
use super::old_logs::OldLogArchive;
use crate::config::DtaPins;

/// A callback that is told why a checkpoint could not be saved, and is only in memory.
pub(crate) type UnsavedCallback = Arc<dyn Fn(&LogConsistencyError) + Send + Sync>;

/// Tracks the checkpoints that one D-TA has sent.
pub(crate) struct CheckpointTracker {
    key: VerifierKey,
    evidence: EvidenceFiles,
    cache: Mutex<CheckpointCache>,
    /// A probe accepts any log, and saves nothing.
    is_probe: bool,
    warn: OnceLock<UnsavedCallback>,
}

impl CheckpointTracker {
    /// The checkpoint store for this D-TA. `directory` is created on the first write.
    pub(crate) fn new(directory: &Path, pins: &DtaPins) -> Arc<CheckpointTracker> {
        let origin = LogOrigin::of_authority(pins.authority.as_bytes());
        let of = |key: &VerifyingKey| match key {
            VerifyingKey::Ed25519(bytes) => VerifierKey::ed25519(origin.clone(), bytes),
            VerifyingKey::EcdsaP256(point) => VerifierKey::p256(origin.clone(), point)
                .expect("a parsed key is an uncompressed point"),
        };

        let key = of(&pins.node_key)
            .or(pins.more_node_keys.iter().map(of))
            .expect("all the keys have the same origin");
        Self::from_key(directory, key)
    }

    pub(crate) fn from_key(directory: &Path, key: VerifierKey) -> Arc<CheckpointTracker> {
        Arc::new(CheckpointTracker {
            evidence: EvidenceFiles::new(directory, key.origin()),
            key,
            cache: Mutex::new(CheckpointCache::empty()),
            is_probe: false,
            warn: OnceLock::new(),
        })
    }

    /// A store for the same D-TA that knows nothing, and saves nothing.
    pub(crate) fn probe(&self) -> Arc<CheckpointTracker> {
        Arc::new(CheckpointTracker {
            key: self.key.clone(),
            evidence: self.evidence.clone(),
            cache: Mutex::new(CheckpointCache::empty()),
            is_probe: true,
            warn: OnceLock::new(),
        })
    }

    pub(crate) fn is_probe(&self) -> bool {
        self.is_probe
    }

    /// The checkpoint in a probe's last reply.
    pub(crate) fn last_shown(&self) -> Option<Checkpoint> {
        self.open(&lock(&self.cache).newest.as_ref()?.note).ok()
    }

    pub(crate) fn evidence_directory(&self) -> &Path {
        &self.evidence.directory
    }

    /// Sets the callback for checkpoints that cannot be saved. Only the first call counts.
    pub(crate) fn when_unsaved(&self, warn: UnsavedCallback) {
        self.warn.get_or_init(|| warn);
    }

    /// Runs `work` on a thread that may wait for the disk.
    pub(crate) async fn blocking<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> Result<T, LogConsistencyError> + Send + 'static,
    ) -> Result<T, LogConsistencyError> {
        let this = Arc::clone(self);
        let done = tokio::task::spawn_blocking(move || work(&this)).await;
        // A runtime that is shutting down cancels the work.
        done.unwrap_or_else(|error| Err(self.storage_error(error.into())))
    }

    pub(crate) fn open(&self, note: &str) -> Result<Checkpoint, LogConsistencyError> {
        Ok(Checkpoint::open(note, &self.key)?)
    }

    /// The newest known checkpoint, unless the log has forked. Call this before sending a request.
    pub(crate) fn baseline(&self) -> Result<LogBaseline, LogConsistencyError> {
        if self.is_probe {
            return Ok(LogBaseline::default());
        }
        let mut known = self.lock_cache()?;

        if known.fork.is_some() {
            // If this fails again, the next request tries.
            let _ = self.flush(&mut known);
        }

        // A proven fork stops every request, also in other processes, until a person accepts the new log.
        let path = self.evidence.fork_path();
        if known.fork.is_some() || path.exists() {
            return Err(LogConsistencyError::Forked { path });
        }
        Ok(known.baseline())
    }

    /// Makes the newest checkpoint pending. Call this between [`Self::baseline`] and [`Self::compare`].
    pub(crate) fn mark_newest_pending(&self, has_a_new_key: bool) {
        let reason = if has_a_new_key {
            PendingReason::NewKey
        } else {
            PendingReason::Routine
        };
        lock(&self.cache).mark_newest_pending(reason);
    }

    /// Compares a reply's checkpoint with the known one, and keeps the later of the two. Returns `true` to one caller a
    /// minute, when a round of proofs is due.
    pub(crate) fn compare(
        &self,
        before: LogBaseline,
        note: &str,
    ) -> Result<bool, LogConsistencyError> {
        let shown = SeenCheckpoint::from(&self.open(note)?);
        if self.is_probe {
            lock(&self.cache).newest = Some(shown);
            return Ok(false);
        }

        let mut known = self.lock_cache()?;

        // Replies can arrive out of order, so a log is too short only against what was known before the request. That
        // no longer applies if a person has accepted a new log since.
        let before = before.head.filter(|_| known.is_same_log(before));
        self.ensure_consistent(&shown, before, known.baseline().head)?;

        let is_due = known.is_due_for_proof();
        if is_due {
            known.begin_round();
        }
        known.advance(shown);

        if let (Err(unsaved), Some(warn)) = (self.flush(&mut known)?, self.warn.get()) {
            warn(&self.storage_error(unsaved));
        }
        Ok(is_due)
    }

    /// Takes over the checkpoints of another `seen_dir`. Returns `false` instead if it has accepted fewer new logs than
    /// this one, because its checkpoints may then belong to an old log.
    pub(crate) fn adopt(&self, other: &Path) -> Result<bool, LogConsistencyError> {
        if Self::from_key(other, self.key.clone()).old_log_count() < self.old_log_count() {
            return Ok(false);
        }
        self.baseline()?;

        let unreadable = |source| self.storage_error(source);
        let mut adopted = Vec::new();
        for path in checkpoints_in(other, self.key.origin()).map_err(unreadable)? {
            // Skip a checkpoint that does not verify: a key that is no longer pinned may have signed it.
            let note = locked_file::read(&path).map_err(unreadable)?;
            adopted.extend(note.and_then(|note| self.open(&note).ok()));
        }

        let mut known = self.lock_cache()?;
        for one in &adopted {
            known.add_pending(one.into(), PendingReason::NewKey);
        }
        // The adopted checkpoints are evidence even if the comparison below refuses one. The end of the next round
        // reports a failed write.
        let _ = self.flush(&mut known)?;
        drop(known);

        // From now on, a reply with a shorter log than the largest of them is refused.
        if let Some(largest) = adopted.iter().max_by_key(|one| one.head().size) {
            self.compare(LogBaseline::default(), largest.note())?;
        }
        Ok(true)
    }
}

/// A round of proofs. Each step takes what was known at the round's start, and does nothing if a person has accepted a
/// new log since.
impl CheckpointTracker {
    /// Makes the newest checkpoints pending, and returns all that wait for a proof, the largest first.
    pub(super) fn begin_round(&self) -> Result<(LogBaseline, Vec<TreeHead>), LogConsistencyError> {
        self.baseline()?;
        let mut known = self.lock_cache()?;
        known.begin_round();
        // What cannot be saved must be proved all the same.
        let _ = self.flush(&mut known)?;

        let filed = self.evidence.pending_heads();
        let filed = filed.map_err(|source| self.storage_error(source))?;
        Ok((known.baseline(), known.unproved(filed)))
    }

    /// Puts `proven` in the place of the pending checkpoints that it extends.
    pub(super) fn replace_pending(
        &self,
        round: LogBaseline,
        extended: &[TreeHead],
        proven: &Checkpoint,
    ) -> Result<(), LogConsistencyError> {
        let mut known = self.lock_cache()?;
        if known.is_same_log(round) {
            let has_a_file = |head| self.evidence.pending_path(head).exists();
            known.replace_pending(extended, proven.into(), has_a_file);
        }
        self.flush(&mut known).map(drop)
    }

    /// Keeps both checkpoints and the proof for good, and returns the refusal.
    pub(super) fn record_fork(
        &self,
        round: LogBaseline,
        stored: TreeHead,
        shown: &Checkpoint,
        proof: &LogProof,
    ) -> Result<(), LogConsistencyError> {
        let forked = || LogConsistencyError::Forked {
            path: self.evidence.fork_path(),
        };
        // From here on, no trouble with a file may hide the fork.
        let mut known = self.lock_cache().map_err(|_| forked())?;
        if !known.is_same_log(round) {
            return Ok(());
        }

        let note = match known.pending.iter().find(|(one, _)| one.head == stored) {
            Some((one, _)) => Some(one.note.clone()),
            None => locked_file::read(&self.evidence.pending_path(stored)).map_err(|_| forked())?,
        };
        // Another process has put a later checkpoint in its place, and the next round asks about that one.
        let Some(stored) = note else {
            return Ok(());
        };

        let all = serde_json::json!({ "kept": stored, "shown": shown.note(), "proof": proof });
        known.fork.get_or_insert(format!("{all}\n"));
        known.is_flushed = false;
        let _ = self.flush(&mut known);
        Err(forked())
    }

    /// If a proof `is_missing`, returns since when. Fails if a checkpoint is still not saved, so that this gets
    /// reported.
    pub(super) fn end_round(&self, is_missing: bool) -> Result<Option<u64>, LogConsistencyError> {
        let flushed = self.flush(&mut *self.lock_cache()?)?;
        let since = flushed.and_then(|()| {
            let locked = SeenDirLock::acquire(&self.evidence.newest)?;
            if is_missing {
                self.evidence.record_missing_proof(&locked).map(Some)
            } else {
                self.evidence.clear_missing_proof().map(|()| None)
            }
        });
        since.map_err(|source| self.storage_error(source))
    }
}

/// Reviewing and accepting a new log.
impl CheckpointTracker {
    /// How many entries the saved checkpoint covers, and whether it contradicts `shown`.
    pub(crate) fn review(&self, shown: &Checkpoint) -> (Option<u64>, bool) {
        let Ok(saved) = self.read_newest() else {
            // After a recovery, no pinned key has signed the saved one.
            let note = locked_file::read(&self.evidence.newest).ok().flatten();
            let size = note.and_then(|note| note.lines().nth(1)?.parse().ok());
            return (size, true);
        };

        let head = saved.map(|saved| saved.head);
        let is_refused = self.conflict(shown.head(), head, None).is_some();
        (
            head.map(|head| head.size),
            is_refused || self.evidence.fork_path().exists(),
        )
    }

    pub(crate) fn has_accepted(&self, dated: &str) -> bool {
        OldLogArchive(&self.evidence).path(dated).exists()
    }

    pub(crate) fn old_log_count(&self) -> usize {
        OldLogArchive(&self.evidence).count()
    }

    /// Keeps the saved files under this date, and puts `note` in their place. Returns where they are.
    pub(crate) fn accept_new_log(
        &self,
        dated: &str,
        note: &str,
    ) -> Result<PathBuf, LogConsistencyError> {
        let old_logs = OldLogArchive(&self.evidence);
        if !self.has_accepted(dated) {
            let begun = old_logs.accept_new_log(dated, &self.open(note)?);
            begun.map_err(|source| self.storage_error(source))?;
        }
        Ok(old_logs.path(dated))
    }
}

/// Synchronising the cache with the files.
impl CheckpointTracker {
    /// Locks the cache. Loads it from the files at first, and again once a person has accepted a new log.
    fn lock_cache(&self) -> Result<MutexGuard<'_, CheckpointCache>, LogConsistencyError> {
        let mut known = lock(&self.cache);
        if known.old_logs != Some(self.old_log_count()) {
            let replaced = OldLogArchive(&self.evidence).replace_missing(&self.key);
            // Count first, so that a log that is accepted meanwhile still causes a reload.
            let old_logs = self.old_log_count();

            // On a disk that takes no write, the copy stands in for a missing file.
            let copy = || {
                let note = locked_file::read(&self.evidence.latest_path()).ok()??;
                Some(SeenCheckpoint::from(&self.open(&note).ok()?))
            };
            let newest = self
                .read_newest()?
                .or_else(|| replaced.err().and_then(|_| copy()));
            *known = CheckpointCache::from_files(old_logs, newest);
        }
        Ok(known)
    }

    /// Merges the memory with the files. The outer error is a file that is unreadable or contradicts the memory. The
    /// inner one is a failed write, after which the memory keeps what the files lack.
    fn flush(&self, known: &mut CheckpointCache) -> Result<io::Result<()>, LogConsistencyError> {
        if known.is_flushed {
            return Ok(Ok(()));
        }
        let locked = match SeenDirLock::acquire(&self.evidence.newest) {
            Ok(locked) => locked,
            Err(unsaved) => return Ok(Err(unsaved)),
        };

        // A person has accepted a new log a moment ago. The next call discards the memory.
        if known.old_logs != Some(self.old_log_count()) {
            return Ok(Ok(()));
        }

        // The two copies differ if a client of 0.4.0 has replaced the first.
        let newest = self.read_newest()?;
        let latest = locked_file::read(&self.evidence.latest_path());
        let latest = latest.map_err(|source| self.storage_error(source))?;
        let copies = [newest, latest.and_then(SeenCheckpoint::from_saved)];
        self.merge(known, &copies)?;

        Ok(self.write(&locked, known, &copies))
    }

    /// Takes in what other processes have saved as the newest checkpoint, and as its copy.
    fn merge(
        &self,
        known: &mut CheckpointCache,
        copies: &[Option<SeenCheckpoint>; 2],
    ) -> Result<(), LogConsistencyError> {
        if let Some(reason) = known.pending_reason.take() {
            for saved in copies.iter().flatten() {
                known.add_pending(saved.clone(), reason);
            }
        }

        let [Some(saved), _] = copies else {
            return Ok(());
        };
        match known.newest.take() {
            Some(own) if own.head.size > saved.head.size => known.newest = Some(own),
            own => {
                known.newest = Some(saved.clone());
                own.map_or(Ok(()), |own| {
                    self.ensure_consistent(&own, None, Some(saved.head))
                })?;
            }
        }
        Ok(())
    }

    /// Writes in an order in which a failure or a crash loses no evidence.
    fn write(
        &self,
        locked: &SeenDirLock,
        known: &mut CheckpointCache,
        copies: &[Option<SeenCheckpoint>; 2],
    ) -> io::Result<()> {
        let fork = self.evidence.fork_path();
        if let Some(text) = known.fork.as_ref().filter(|_| !fork.exists()) {
            locked.replace(&fork, text)?;
        }
        known.fork = None;

        self.evidence.store_pending(locked, &known.pending)?;
        known.pending.clear();

        let files = [&self.evidence.newest, &self.evidence.latest_path()];
        for (file, saved) in files.into_iter().zip(copies) {
            if let Some(newest) = known.newest.as_ref().filter(|_| known.newest != *saved) {
                locked.replace(file, &newest.note)?;
            }
        }

        // The Python and JavaScript packages add files without the lock, so remove only those that this process has
        // proved.
        for head in &known.proved {
            low_level::remove_if_exists(&self.evidence.pending_path(*head))?;
        }
        known.proved.clear();
        known.is_flushed = true;
        Ok(())
    }

    /// The saved newest checkpoint, or `None` if its file does not exist.
    fn read_newest(&self) -> Result<Option<SeenCheckpoint>, LogConsistencyError> {
        let path = &self.evidence.newest;
        let Some(note) = locked_file::read(path).map_err(|source| self.storage_error(source))?
        else {
            return Ok(None);
        };
        match Checkpoint::open(&note, &self.key) {
            Ok(checkpoint) => Ok(Some(SeenCheckpoint::from(&checkpoint))),
            Err(source) => Err(LogConsistencyError::Damaged {
                path: path.clone(),
                source,
            }),
        }
    }

    /// Fails if `shown` contradicts what was known `before` its request, or the `newest` checkpoint by now.
    fn ensure_consistent(
        &self,
        shown: &SeenCheckpoint,
        before: Option<TreeHead>,
        newest: Option<TreeHead>,
    ) -> Result<(), LogConsistencyError> {
        let Some(error) = self.conflict(shown.head, before, newest) else {
            return Ok(());
        };
        // The conflict is reported even if its evidence cannot be saved.
        let _ = self.evidence.store_refused(&shown.note);
        Err(error)
    }

    fn conflict(
        &self,
        shown: TreeHead,
        before: Option<TreeHead>,
        newest: Option<TreeHead>,
    ) -> Option<LogConsistencyError> {
        let changed = |known: &TreeHead| known.size == shown.size && known.root != shown.root;
        match before {
            Some(before) if shown.size < before.size => Some(LogConsistencyError::Shorter {
                shown: shown.size,
                seen: before.size,
                path: self.evidence.newest.clone(),
            }),
            _ if before.iter().chain(&newest).any(changed) => Some(LogConsistencyError::Differs {
                size: shown.size,
                path: self.evidence.newest.clone(),
            }),
            _ => None,
        }
    }

    fn storage_error(&self, source: io::Error) -> LogConsistencyError {
        let path = self.evidence.newest.clone();
        LogConsistencyError::Keep { path, source }
    }
}
