//! The audit checkpoints that one D-TA has shown. They are the customer's evidence if the log is truncated later.
//!
//! Every signed reply carries the latest checkpoint, signed by the node key. A log only grows. So the client refuses a
//! log that is shorter than the one it knew when it sent the request. It also refuses a different log of the same size.
//! A refused checkpoint is saved too: the pair proves that the signer misbehaved.
//!
//! Each change goes into [`Known`] first. One flush then merges that with the files, which other processes write too.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

use audit::{Checkpoint, Origin, TreeHead, VerifierKey};
use base::files::raw;
use base::sync::lock;
use wire::api::LogProof;
use wire::keys::VerifyingKey;

use super::LogError;
use super::evidence::{Evidence, checkpoints_in};
use super::file::{self, Locked};
use super::known::{Before, Known, Occasion, Signed};
use super::old_logs::OldLogs;
use crate::config::DtaPins;

/// A callback that is told why a checkpoint could not be saved, and is only in memory.
pub(crate) type Warn = Arc<dyn Fn(&LogError) + Send + Sync>;

/// Tracks the checkpoints that one D-TA has sent.
pub(crate) struct SeenLog {
    key: VerifierKey,
    evidence: Evidence,
    known: Mutex<Known>,
    /// A probe accepts any log, and saves nothing.
    is_a_probe: bool,
    warn: OnceLock<Warn>,
}

impl SeenLog {
    /// The checkpoint store for this D-TA. `directory` is created on the first write.
    pub(crate) fn new(directory: &Path, pins: &DtaPins) -> Arc<SeenLog> {
        let origin = Origin::of_authority(pins.authority.as_bytes());
        let of = |key: &VerifyingKey| match key {
            VerifyingKey::Ed25519(bytes) => VerifierKey::ed25519(origin.clone(), bytes),
            VerifyingKey::EcdsaP256(point) => VerifierKey::p256(origin.clone(), point)
                .expect("a parsed key is an uncompressed point"),
        };

        let key = of(&pins.node_key)
            .or(pins.more_node_keys.iter().map(of))
            .expect("all the keys have the same origin");
        Self::of_key(directory, key)
    }

    pub(crate) fn of_key(directory: &Path, key: VerifierKey) -> Arc<SeenLog> {
        Arc::new(SeenLog {
            evidence: Evidence::of(directory, key.origin()),
            key,
            known: Mutex::new(Known::nothing()),
            is_a_probe: false,
            warn: OnceLock::new(),
        })
    }

    /// A store for the same D-TA that knows nothing, and saves nothing.
    pub(crate) fn probe(&self) -> Arc<SeenLog> {
        Arc::new(SeenLog {
            key: self.key.clone(),
            evidence: self.evidence.clone(),
            known: Mutex::new(Known::nothing()),
            is_a_probe: true,
            warn: OnceLock::new(),
        })
    }

    pub(crate) fn is_a_probe(&self) -> bool {
        self.is_a_probe
    }

    /// The checkpoint in a probe's last reply.
    pub(crate) fn last_shown(&self) -> Option<Checkpoint> {
        self.open(&lock(&self.known).newest.as_ref()?.note).ok()
    }

    pub(crate) fn evidence_directory(&self) -> &Path {
        &self.evidence.directory
    }

    /// Sets the callback for checkpoints that cannot be saved. Only the first call counts.
    pub(crate) fn when_unsaved(&self, warn: Warn) {
        self.warn.get_or_init(|| warn);
    }

    /// Runs `work` on a thread that may wait for the disk.
    pub(crate) async fn blocking<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> Result<T, LogError> + Send + 'static,
    ) -> Result<T, LogError> {
        let this = Arc::clone(self);
        let done = tokio::task::spawn_blocking(move || work(&this)).await;
        // A runtime that is shutting down cancels the work.
        done.unwrap_or_else(|error| Err(self.cannot_keep(error.into())))
    }

    pub(crate) fn open(&self, note: &str) -> Result<Checkpoint, LogError> {
        Ok(Checkpoint::open(note, &self.key)?)
    }

    /// The newest known checkpoint, unless the log has forked. Call this before sending a request.
    pub(crate) fn before(&self) -> Result<Before, LogError> {
        if self.is_a_probe {
            return Ok(Before::default());
        }
        let mut known = self.known()?;

        if known.fork.is_some() {
            // If this fails again, the next request tries.
            let _ = self.flush(&mut known);
        }

        let path = self.evidence.fork();
        if known.fork.is_some() || path.exists() {
            return Err(LogError::Forked { path });
        }
        Ok(known.now())
    }

    /// Makes the newest checkpoint pending. Call this between [`Self::before`] and [`Self::compare`].
    pub(crate) fn expect_news(&self, has_a_new_key: bool) {
        let occasion = if has_a_new_key {
            Occasion::NewKey
        } else {
            Occasion::Routine
        };
        lock(&self.known).expect_news(occasion);
    }

    /// Compares a reply's checkpoint with the known one, and keeps the later of the two. Returns `true` to one caller a
    /// minute, when a round of proofs is due.
    pub(crate) fn compare(&self, before: Before, note: &str) -> Result<bool, LogError> {
        let shown = Signed::from(&self.open(note)?);
        if self.is_a_probe {
            lock(&self.known).newest = Some(shown);
            return Ok(false);
        }

        let mut known = self.known()?;
        let before = before.head.filter(|_| known.is_the_log_of(before));
        self.refuse(&shown, before, known.now().head)?;

        let is_due = known.is_due_for_proof();
        if is_due {
            known.begin_round();
        }
        known.advance(shown);

        if let (Err(unsaved), Some(warn)) = (self.flush(&mut known)?, self.warn.get()) {
            warn(&self.cannot_keep(unsaved));
        }
        Ok(is_due)
    }

    /// Takes over the checkpoints of another `seen_dir`. Returns `false` instead if it has accepted fewer new logs than
    /// this one, because its checkpoints may then belong to an old log.
    pub(crate) fn adopt(&self, other: &Path) -> Result<bool, LogError> {
        if Self::of_key(other, self.key.clone()).old_logs() < self.old_logs() {
            return Ok(false);
        }
        self.before()?;

        let unreadable = |source| self.cannot_keep(source);
        let mut adopted = Vec::new();
        for path in checkpoints_in(other, self.key.origin()).map_err(unreadable)? {
            // Skip a checkpoint that does not verify: a key that is no longer pinned may have signed it.
            let note = file::read(&path).map_err(unreadable)?;
            adopted.extend(note.and_then(|note| self.open(&note).ok()));
        }

        let mut known = self.known()?;
        for one in &adopted {
            known.set_aside(one.into(), Occasion::NewKey);
        }
        // The adopted checkpoints are evidence even if the comparison below refuses one. The end of the next round
        // reports a failed write.
        let _ = self.flush(&mut known)?;
        drop(known);

        // From now on, a reply with a shorter log than the largest of them is refused.
        if let Some(largest) = adopted.iter().max_by_key(|one| one.head().size) {
            self.compare(Before::default(), largest.note())?;
        }
        Ok(true)
    }
}

/// A round of proofs. Each step takes what was known at the round's start, and does nothing if a person has accepted a
/// new log since.
impl SeenLog {
    /// Makes the newest checkpoints pending, and returns all that wait for a proof, the largest first.
    pub(super) fn begin_round(&self) -> Result<(Before, Vec<TreeHead>), LogError> {
        self.before()?;
        let mut known = self.known()?;
        known.begin_round();
        // What cannot be saved must be proved all the same.
        let _ = self.flush(&mut known)?;

        let filed = self.evidence.heads();
        let filed = filed.map_err(|source| self.cannot_keep(source))?;
        Ok((known.now(), known.unproved(filed)))
    }

    /// Puts `proven` in the place of the pending checkpoints that it extends.
    pub(super) fn give_way(
        &self,
        round: Before,
        extended: &[TreeHead],
        proven: &Checkpoint,
    ) -> Result<(), LogError> {
        let mut known = self.known()?;
        if known.is_the_log_of(round) {
            let has_a_file = |head| self.evidence.file_of(head).exists();
            known.give_way(extended, proven.into(), has_a_file);
        }
        self.flush(&mut known).map(drop)
    }

    /// Keeps both checkpoints and the proof for good, and returns the refusal.
    pub(super) fn record_fork(
        &self,
        round: Before,
        kept: TreeHead,
        shown: &Checkpoint,
        proof: &LogProof,
    ) -> Result<(), LogError> {
        let forked = || LogError::Forked {
            path: self.evidence.fork(),
        };
        // From here on, no trouble with a file may hide the fork.
        let mut known = self.known().map_err(|_| forked())?;
        if !known.is_the_log_of(round) {
            return Ok(());
        }

        let note = match known.pending.iter().find(|(one, _)| one.head == kept) {
            Some((one, _)) => Some(one.note.clone()),
            None => file::read(&self.evidence.file_of(kept)).map_err(|_| forked())?,
        };
        // Another process has put a later checkpoint in its place, and the next round asks about that one.
        let Some(kept) = note else {
            return Ok(());
        };

        let all = serde_json::json!({ "kept": kept, "shown": shown.note(), "proof": proof });
        known.fork.get_or_insert(format!("{all}\n"));
        known.is_flushed = false;
        let _ = self.flush(&mut known);
        Err(forked())
    }

    /// If a proof `is_missing`, returns since when. Fails if a checkpoint is still not saved, so that this gets
    /// reported.
    pub(super) fn end_round(&self, is_missing: bool) -> Result<Option<u64>, LogError> {
        let flushed = self.flush(&mut *self.known()?)?;
        let since = flushed.and_then(|()| {
            let locked = Locked::around(&self.evidence.newest)?;
            if is_missing {
                self.evidence.miss_a_proof(&locked).map(Some)
            } else {
                self.evidence.miss_no_proof().map(|()| None)
            }
        });
        since.map_err(|source| self.cannot_keep(source))
    }
}

/// Reviewing and accepting a new log.
impl SeenLog {
    /// How many entries the saved checkpoint covers, and whether it contradicts `shown`.
    pub(crate) fn review(&self, shown: &Checkpoint) -> (Option<u64>, bool) {
        let Ok(saved) = self.read_newest() else {
            // After a recovery, no pinned key has signed the saved one.
            let note = file::read(&self.evidence.newest).ok().flatten();
            let size = note.and_then(|note| note.lines().nth(1)?.parse().ok());
            return (size, true);
        };

        let head = saved.map(|saved| saved.head);
        let is_refused = self.conflict(shown.head(), head, None).is_some();
        (
            head.map(|head| head.size),
            is_refused || self.evidence.fork().exists(),
        )
    }

    pub(crate) fn has_accepted(&self, dated: &str) -> bool {
        OldLogs(&self.evidence).of(dated).exists()
    }

    pub(crate) fn old_logs(&self) -> usize {
        OldLogs(&self.evidence).count()
    }

    /// Keeps the saved files under this date, and puts `note` in their place. Returns where they are.
    pub(crate) fn begin_anew(&self, dated: &str, note: &str) -> Result<PathBuf, LogError> {
        let old_logs = OldLogs(&self.evidence);
        if !self.has_accepted(dated) {
            let begun = old_logs.begin_anew(dated, &self.open(note)?);
            begun.map_err(|source| self.cannot_keep(source))?;
        }
        Ok(old_logs.of(dated))
    }
}

/// Synchronising the cache with the files.
impl SeenLog {
    /// Locks the cache. Loads it from the files at first, and again once a person has accepted a new log.
    fn known(&self) -> Result<MutexGuard<'_, Known>, LogError> {
        let mut known = lock(&self.known);
        if known.old_logs != Some(self.old_logs()) {
            let replaced = OldLogs(&self.evidence).replace_missing(&self.key);
            // Count first, so that a log that is accepted meanwhile still causes a reload.
            let old_logs = self.old_logs();

            // On a disk that takes no write, the copy stands in for a missing file.
            let copy = || {
                let note = file::read(&self.evidence.latest()).ok()??;
                Some(Signed::from(&self.open(&note).ok()?))
            };
            let newest = self
                .read_newest()?
                .or_else(|| replaced.err().and_then(|_| copy()));
            *known = Known::recalled(old_logs, newest);
        }
        Ok(known)
    }

    /// Merges the memory with the files. The outer error is a file that is unreadable or contradicts the memory. The
    /// inner one is a failed write, after which the memory keeps what the files lack.
    fn flush(&self, known: &mut Known) -> Result<io::Result<()>, LogError> {
        if known.is_flushed {
            return Ok(Ok(()));
        }
        let locked = match Locked::around(&self.evidence.newest) {
            Ok(locked) => locked,
            Err(unsaved) => return Ok(Err(unsaved)),
        };

        // A person has accepted a new log a moment ago. The next call discards the memory.
        if known.old_logs != Some(self.old_logs()) {
            return Ok(Ok(()));
        }

        // The two copies differ if a client of 0.4.0 has replaced the first.
        let newest = self.read_newest()?;
        let latest = file::read(&self.evidence.latest());
        let latest = latest.map_err(|source| self.cannot_keep(source))?;
        let copies = [newest, latest.and_then(Signed::saved)];
        self.merge(known, &copies)?;

        Ok(self.write(&locked, known, &copies))
    }

    /// Takes in what other processes have saved as the newest checkpoint, and as its copy.
    fn merge(&self, known: &mut Known, copies: &[Option<Signed>; 2]) -> Result<(), LogError> {
        if let Some(occasion) = known.occasion.take() {
            for saved in copies.iter().flatten() {
                known.set_aside(saved.clone(), occasion);
            }
        }

        let [Some(saved), _] = copies else {
            return Ok(());
        };
        match known.newest.take() {
            Some(own) if own.head.size > saved.head.size => known.newest = Some(own),
            own => {
                known.newest = Some(saved.clone());
                own.map_or(Ok(()), |own| self.refuse(&own, None, Some(saved.head)))?;
            }
        }
        Ok(())
    }

    /// Writes in an order in which a failure or a crash loses no evidence.
    fn write(
        &self,
        locked: &Locked,
        known: &mut Known,
        copies: &[Option<Signed>; 2],
    ) -> io::Result<()> {
        let fork = self.evidence.fork();
        if let Some(text) = known.fork.as_ref().filter(|_| !fork.exists()) {
            locked.replace(&fork, text)?;
        }
        known.fork = None;

        self.evidence.set_aside(locked, &known.pending)?;
        known.pending.clear();

        let files = [&self.evidence.newest, &self.evidence.latest()];
        for (file, saved) in files.into_iter().zip(copies) {
            if let Some(newest) = known.newest.as_ref().filter(|_| known.newest != *saved) {
                locked.replace(file, &newest.note)?;
            }
        }

        // The Python and JavaScript packages add files without the lock, so remove only those that this process has
        // proved.
        for head in &known.proved {
            raw::remove_if_there(&self.evidence.file_of(*head))?;
        }
        known.proved.clear();
        known.is_flushed = true;
        Ok(())
    }

    /// The saved newest checkpoint, or `None` if its file does not exist.
    fn read_newest(&self) -> Result<Option<Signed>, LogError> {
        let path = &self.evidence.newest;
        let Some(note) = file::read(path).map_err(|source| self.cannot_keep(source))? else {
            return Ok(None);
        };
        match Checkpoint::open(&note, &self.key) {
            Ok(checkpoint) => Ok(Some(Signed::from(&checkpoint))),
            Err(source) => Err(LogError::Damaged {
                path: path.clone(),
                source,
            }),
        }
    }

    /// Fails if `shown` contradicts what was known `before` its request, or the `newest` checkpoint by now.
    fn refuse(
        &self,
        shown: &Signed,
        before: Option<TreeHead>,
        newest: Option<TreeHead>,
    ) -> Result<(), LogError> {
        let Some(error) = self.conflict(shown.head, before, newest) else {
            return Ok(());
        };
        // The conflict is reported even if its evidence cannot be saved.
        let _ = self.evidence.keep_refused(&shown.note);
        Err(error)
    }

    fn conflict(
        &self,
        shown: TreeHead,
        before: Option<TreeHead>,
        newest: Option<TreeHead>,
    ) -> Option<LogError> {
        let changed = |known: &TreeHead| known.size == shown.size && known.root != shown.root;
        match before {
            Some(before) if shown.size < before.size => Some(LogError::Shorter {
                shown: shown.size,
                seen: before.size,
                path: self.evidence.newest.clone(),
            }),
            _ if before.iter().chain(&newest).any(changed) => Some(LogError::Differs {
                size: shown.size,
                path: self.evidence.newest.clone(),
            }),
            _ => None,
        }
    }

    fn cannot_keep(&self, source: io::Error) -> LogError {
        let path = self.evidence.newest.clone();
        LogError::Keep { path, source }
    }
}
