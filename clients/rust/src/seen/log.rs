//! The last audit checkpoint seen from each D-TA. It is the customer's evidence if the log is truncated later.
//!
//! Every signed reply carries the latest checkpoint, signed by the node key. A log only grows. So the client refuses a
//! log that is shorter than the one it knew when it sent the request. It also refuses a different log of the same size.
//!
//! Whether a longer log extends a shorter one takes a proof. So before the latest checkpoint replaces an earlier one, that
//! one is set aside as [`Evidence`]: at a process's first reply, at each new response key, and then once a minute. A
//! refused checkpoint is saved too: the pair proves that the signer misbehaved.
//!
//! Once a person has accepted a new log, all that was saved of the old one is in `old-logs/dta-ID.TIME`.

use std::cmp::Reverse;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use audit::{Checkpoint, CheckpointFault, Origin, TreeHead, VerifierKey};
use base::files::{self, Privacy, raw};
use base::sync::lock;
use wire::api::LogProof;
use wire::keys::VerifyingKey;

use super::evidence::{Evidence, Occasion, checkpoints_in};
use super::file::{self, Locked};
use super::unsaved::Unsaved;
use crate::config::DtaPins;

const OLD_LOGS: &str = "old-logs";
const PROVE_EVERY: Duration = Duration::from_secs(60);

/// A D-TA's checkpoint was refused, or cannot be saved.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LogError {
    /// The checkpoint is not signed by a pinned node key, or belongs to another log.
    #[error("the audit checkpoint in its reply failed verification")]
    Checkpoint(#[from] CheckpointFault),
    /// Fewer entries than before.
    #[error(
        "its audit log has {shown} entries, but had {seen} before: the log was truncated, or an old state was restored"
    )]
    Shorter {
        /// The number of entries now.
        shown: u64,
        /// The number of entries seen earlier.
        seen: u64,
        /// The file with the earlier checkpoint.
        path: PathBuf,
    },
    /// The same number of entries, but different content.
    #[error("its audit log still has {size} entries, but a different root: the log was altered")]
    Differs {
        /// How many entries both logs have.
        size: u64,
        /// The file with the earlier checkpoint.
        path: PathBuf,
    },
    /// The D-TA has proved that its log does not begin with one that it has shown earlier.
    #[error(
        "its audit log does not contain entries that it had signed before: the log was rewritten, or an old state was restored"
    )]
    Forked {
        /// The file with both checkpoints and the proof.
        path: PathBuf,
    },
    /// The file does not hold a valid checkpoint.
    #[error("{} does not contain a checkpoint of this D-TA", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        source: CheckpointFault,
    },
    /// The checkpoint cannot be saved.
    #[error("cannot save the audit checkpoint from its reply in {}", path.display())]
    Keep {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
}

impl LogError {
    /// Whether the D-TA has signed two checkpoints that cannot both be true.
    pub fn is_a_contradiction(&self) -> bool {
        matches!(
            self,
            Self::Shorter { .. } | Self::Differs { .. } | Self::Forked { .. }
        )
    }

    /// Whether a checkpoint cannot be saved, because the disk has no room.
    pub fn is_disk_full(&self) -> bool {
        matches!(self, Self::Keep { source, .. } if file::is_disk_full(source))
    }

    /// What the user can do about this error.
    pub fn remedy(&self) -> String {
        match self {
            LogError::Checkpoint(_) => {
                "ask the operators for all their node keys, and pin them under `more_node_keys` in customer.toml".into()
            }
            LogError::Forked { path } if !path.exists() => format!(
                "stop, and tell the operators and their auditors; the proof is not saved yet, so make room for {} and \
                 run this again",
                path.display()
            ),
            LogError::Shorter { path, .. } | LogError::Differs { path, .. } | LogError::Forked { path } => format!(
                "stop, tell the operators and their auditors, and keep the files beside {}; only if the operators \
                 confirm that they have restored it, run `dta request accept-log`",
                path.display()
            ),
            LogError::Damaged { path, .. } => format!(
                "if the D-TA was recovered, run `dta request accept-log`; otherwise the disk may be faulty, so move {} \
                 away and keep it",
                path.display()
            ),
            LogError::Keep { .. } if self.is_disk_full() => {
                "free some space on that disk, and run this again".into()
            }
            LogError::Keep { .. } => {
                "set `seen_dir` in customer.toml to a directory that you can write to".into()
            }
        }
    }
}

/// The file of the latest checkpoint of a log, which all releases and all three clients share.
pub(super) fn newest_in(directory: &Path, origin: &Origin) -> PathBuf {
    directory.join(format!("{}.checkpoint", origin.as_str().replace('/', "-")))
}

/// Tracks the checkpoints that one D-TA has sent.
#[derive(Debug)]
pub(crate) struct SeenLog {
    key: VerifierKey,
    path: PathBuf,
    /// The latest checkpoint, or `None` until the file has been read.
    known: Mutex<Option<Before>>,
    evidence: Evidence,
    unsaved: Mutex<Unsaved>,
    /// Set if the saved checkpoint is to be set aside before the next one replaces it.
    occasion: Mutex<Option<Occasion>>,
    /// When the last round of proofs was due.
    last_round: Mutex<Instant>,
    /// Set for a probe, which takes any log, and keeps its last checkpoint here and nowhere else.
    shown: Option<Mutex<Option<Checkpoint>>>,
}

/// The latest known checkpoint at some moment, such as when a request was sent.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Before {
    head: Option<TreeHead>,
    /// How many old logs there were by then.
    old_logs: usize,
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
        let path = newest_in(directory, key.origin());
        Arc::new(SeenLog {
            key,
            evidence: Evidence::beside(&path),
            path,
            known: Mutex::new(None),
            unsaved: Mutex::default(),
            occasion: Mutex::new(Some(Occasion::Routine)),
            last_round: Mutex::new(Instant::now()),
            shown: None,
        })
    }

    /// A store for the same D-TA that knows nothing, and saves nothing.
    pub(crate) fn probe(&self) -> Arc<SeenLog> {
        Arc::new(SeenLog {
            key: self.key.clone(),
            path: self.path.clone(),
            known: Mutex::default(),
            evidence: self.evidence.clone(),
            unsaved: Mutex::default(),
            occasion: Mutex::default(),
            last_round: Mutex::new(Instant::now()),
            shown: Some(Mutex::default()),
        })
    }

    pub(crate) fn is_a_probe(&self) -> bool {
        self.shown.is_some()
    }

    pub(crate) fn evidence_directory(&self) -> &Path {
        &self.evidence.directory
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

    /// Has the saved checkpoint set aside before the next one replaces it.
    pub(crate) fn expect_news(&self, has_a_new_key: bool) {
        let occasion = if has_a_new_key {
            Occasion::NewKey
        } else {
            Occasion::Routine
        };
        lock(&self.unsaved).set_latest_aside(occasion);
        let mut pending = lock(&self.occasion);
        *pending = (*pending).max(Some(occasion));
    }

    /// Says yes to one caller a minute. Call this before [`Self::compare`].
    pub(crate) fn is_due_for_proof(&self) -> bool {
        let mut last = lock(&self.last_round);
        let is_due = last.elapsed() >= PROVE_EVERY;
        if is_due {
            *last = Instant::now();
            self.expect_news(false);
        }
        is_due
    }

    /// Sets the saved checkpoints aside, and returns all that wait for a proof, the largest first.
    pub(super) fn due_for_proof(&self) -> Result<Vec<TreeHead>, LogError> {
        let known = self.before()?.head.map_or(0, |head| head.size);
        *lock(&self.last_round) = Instant::now();
        self.catch_up()?;
        let mut heads = self.with_evidence(|locked| {
            let had_room = file::had_room(self.set_aside(locked, Occasion::Routine))?;
            let mut heads = self.evidence.heads()?;
            if !had_room {
                let loose = self.loose()?;
                heads.extend(loose.iter().filter_map(|note| Checkpoint::head_in(note)));
            }
            Ok(heads)
        })?;
        heads.sort_by_key(|head| Reverse((head.size, head.root)));
        heads.dedup();
        // The latest checkpoint needs no proof until there is another.
        if matches!(heads[..], [only] if only.size >= known) {
            heads.clear();
        }
        Ok(heads)
    }

    /// Tries again to save the latest checkpoint, if the disk had no room for it.
    fn catch_up(&self) -> Result<(), LogError> {
        let _no_later_one = lock(&self.known);
        let latest = self.unsaved().latest.clone();
        latest.map_or(Ok(()), |latest| self.keep_or_hold(&latest).map(drop))
    }

    pub(super) fn give_way(
        &self,
        earlier: &[TreeHead],
        proved: &Checkpoint,
    ) -> Result<(), LogError> {
        self.with_evidence(|locked| {
            file::had_room(self.evidence.give_way(locked, earlier, proved))?;
            let mut unsaved = self.unsaved();
            if unsaved.forget(earlier) && !self.evidence.file_of(proved.head()).exists() {
                unsaved.set_aside(proved, Occasion::NewKey);
            }
            Ok(())
        })
    }

    /// Returns since when a proof `is_missing`. Fails if there is still no room for a checkpoint, so that somebody hears
    /// of the full disk.
    pub(super) fn end_round(&self, is_missing: bool) -> Result<Option<u64>, LogError> {
        self.with_evidence(|locked| {
            if self.unsaved().checkpoints().next().is_some() {
                self.set_aside(locked, Occasion::NewKey)?;
            }
            match is_missing {
                true => self.evidence.miss_a_proof(locked).map(Some),
                false => self.evidence.miss_no_proof().map(|()| None),
            }
        })
    }

    /// Keeps both checkpoints and the proof for good, and returns the refusal. It is no fork if a person has accepted the
    /// new log since the proof was asked for.
    pub(super) fn record_fork(
        &self,
        kept: TreeHead,
        shown: &Checkpoint,
        proof: &LogProof,
    ) -> Result<(), LogError> {
        let path = self.evidence.fork();
        let recorded = self.with_evidence(|locked| {
            let is_it = |note: &String| Checkpoint::head_in(note) == Some(kept);
            let note = match file::read(&self.evidence.file_of(kept))? {
                None => self.loose()?.into_iter().find(is_it),
                set_aside => set_aside,
            };
            let Some(kept) = note else {
                return Ok(false);
            };
            let all = serde_json::json!({ "kept": kept, "shown": shown.note(), "proof": proof });
            self.unsaved().fork.get_or_insert(format!("{all}\n"));
            self.save_fork(locked)?;
            Ok(true)
        });
        // Report the fork even if saving fails.
        match recorded.unwrap_or(true) {
            true => Err(LogError::Forked { path }),
            false => Ok(()),
        }
    }

    fn save_fork(&self, locked: &Locked) -> io::Result<()> {
        let (path, mut unsaved) = (self.evidence.fork(), self.unsaved());
        if let Some(text) = unsaved.fork.as_ref().filter(|_| !path.exists()) {
            self.evidence.write(locked, &path, text)?;
        }
        unsaved.fork = None;
        Ok(())
    }

    /// Takes over the checkpoints of another `seen_dir`. Returns `false` instead if it has accepted fewer new logs than
    /// this one, because its checkpoints may then belong to an old log.
    pub(crate) fn adopt(&self, other: &Path) -> Result<bool, LogError> {
        if Self::of_key(other, self.key.clone()).old_logs() < self.old_logs() {
            return Ok(false);
        }
        self.before()?;
        let adopted = self.with_evidence(|locked| {
            let mut adopted = Vec::new();
            for path in checkpoints_in(other, self.key.origin())? {
                // A key that is no longer pinned may have signed it.
                adopted.extend(file::read(&path)?.and_then(|note| self.open(&note).ok()));
            }
            for one in &adopted {
                let saved = (self.evidence).set_aside(locked, one.note(), Occasion::NewKey);
                if !file::had_room(saved)? {
                    self.unsaved().set_aside(one, Occasion::NewKey);
                }
            }
            Ok(adopted)
        })?;
        // From now on, a reply with a shorter log than the largest of them is refused.
        if let Some(largest) = adopted.iter().max_by_key(|one| one.head().size) {
            self.compare(Before::default(), largest.note())?;
        }
        Ok(true)
    }

    fn set_aside(&self, locked: &Locked, occasion: Occasion) -> io::Result<()> {
        for note in self.loose()? {
            self.evidence.set_aside(locked, &note, occasion)?;
            let is_saved = |head: &TreeHead| self.evidence.file_of(*head).exists();
            lock(&self.unsaved).forget(Checkpoint::head_in(&note).filter(is_saved).as_slice());
        }
        Ok(())
    }

    /// The notes of the current log that might be missing from the evidence: the newest ones, and those in memory.
    fn loose(&self) -> io::Result<Vec<String>> {
        let newest = file::read(&self.path)?.filter(|note| self.open(note).is_ok());
        // The two differ if a client of an earlier release has replaced the first.
        let mut notes = Vec::from_iter(newest.into_iter().chain(self.evidence.latest()?));
        notes.extend(
            self.unsaved()
                .checkpoints()
                .map(|one| one.note().to_owned()),
        );
        Ok(notes)
    }

    /// The evidence in memory. It is dropped first if a person has accepted a new log since.
    fn unsaved(&self) -> MutexGuard<'_, Unsaved> {
        let (old_logs, mut unsaved) = (self.old_logs(), lock(&self.unsaved));
        if unsaved.old_logs != old_logs {
            *unsaved = Unsaved::after(old_logs);
        }
        unsaved
    }

    fn with_evidence<T>(&self, work: impl FnOnce(&Locked) -> io::Result<T>) -> Result<T, LogError> {
        let done = Locked::around(&self.path).and_then(|locked| work(&locked));
        done.map_err(|source| self.cannot_keep(source))
    }

    fn cannot_keep(&self, source: io::Error) -> LogError {
        let path = self.path.clone();
        LogError::Keep { path, source }
    }

    /// The checkpoint in a probe's last reply.
    pub(crate) fn last_shown(&self) -> Option<Checkpoint> {
        lock(self.shown.as_ref()?).clone()
    }

    /// The latest known checkpoint. Call this before sending a request.
    pub(crate) fn before(&self) -> Result<Before, LogError> {
        if self.is_a_probe() {
            return Ok(Before::default());
        }
        let mut known = lock(&self.known);
        // Somebody may have accepted a new log since this process read the file.
        let current = known.filter(|known| known.old_logs == self.old_logs());
        let before = current.map_or_else(|| self.recall(), Ok)?;
        *known = Some(before);
        let path = self.evidence.fork();
        let has_unsaved_fork = || lock(&self.unsaved).fork.is_some();
        if has_unsaved_fork() {
            // If there is still no room, the next request tries again.
            let _ = self.with_evidence(|locked| self.save_fork(locked));
        }
        match has_unsaved_fork() || path.exists() {
            true => Err(LogError::Forked { path }),
            false => Ok(before),
        }
    }

    /// Compares a reply's checkpoint with the known one, and saves the later of the two.
    pub(crate) fn compare(&self, mut before: Before, note: &str) -> Result<(), LogError> {
        let checkpoint = Checkpoint::open(note, &self.key)?;
        if let Some(shown) = &self.shown {
            *lock(shown) = Some(checkpoint);
            return Ok(());
        }
        let mut known = lock(&self.known);
        let mut latest = known.unwrap_or_default();
        // Somebody may have accepted a new log since the request was sent.
        if self
            .conflict(&checkpoint, before.head, latest.head)
            .is_some()
            && self.old_logs() != before.old_logs
        {
            latest = *known.insert(self.recall()?);
            before.head = None;
        }
        self.refuse(&checkpoint, before.head, latest.head)?;
        if latest
            .head
            .is_some_and(|latest| latest.size >= checkpoint.head().size)
        {
            return Ok(());
        }
        latest.head = Some(self.keep_or_hold(&checkpoint)?);
        *known = Some(latest);
        Ok(())
    }

    /// How many entries the saved checkpoint covers, and whether it contradicts `shown`.
    pub(crate) fn review(&self, shown: &Checkpoint) -> (Option<u64>, bool) {
        match self.read() {
            Ok(head) => (
                head.map(|head| head.size),
                self.conflict(shown, head, None).is_some() || self.evidence.fork().exists(),
            ),
            // After a recovery, no pinned key has signed the saved one.
            Err(_) => {
                let note = file::read(&self.path).ok().flatten();
                (
                    note.and_then(|note| note.lines().nth(1)?.parse().ok()),
                    true,
                )
            }
        }
    }

    pub(crate) fn has_accepted(&self, dated: &str) -> bool {
        self.old_log(dated).exists()
    }

    /// Keeps the saved files under this date, and puts `note` in their place. Returns where they are.
    ///
    /// The dated directory gets its name last, so a run that was killed is finished by the next.
    pub(crate) fn begin_anew(&self, dated: &str, note: &str) -> Result<PathBuf, LogError> {
        let kept = self.old_log(dated);
        if kept.exists() {
            return Ok(kept);
        }
        let checkpoint = Checkpoint::open(note, &self.key)?;
        let refused = self.path.with_extension("refused-checkpoint");
        let begin = || -> io::Result<()> {
            let locked = Locked::around(&self.path)?;
            if kept.exists() {
                return Ok(());
            }
            let draft = kept.with_file_name(format!(
                ".{}",
                kept.file_name().unwrap_or_default().display()
            ));
            fs::create_dir_all(&draft)?;
            for file in [&self.path, &refused] {
                let copy = draft.join(file.file_name().unwrap_or_default());
                if let Some(text) = file::read(file)?.filter(|_| !copy.exists()) {
                    locked.replace(&copy, &text)?;
                }
            }
            self.evidence.retire(&draft)?;
            raw::sync_parent(&draft)?;
            raw::sync_parent(raw::directory(&draft))?;
            raw::remove_if_there(&refused)?;
            locked.replace(&self.path, checkpoint.note())?;
            fs::rename(&draft, &kept)?;
            raw::sync_parent(&kept)
        };
        begin().map_err(|source| self.cannot_keep(source))?;
        Ok(kept)
    }

    fn old_log(&self, dated: &str) -> PathBuf {
        let name = self.path.with_extension(dated);
        (self.path.with_file_name(OLD_LOGS)).join(name.file_name().unwrap_or_default())
    }

    pub(crate) fn old_logs(&self) -> usize {
        let all = fs::read_dir(self.path.with_file_name(OLD_LOGS)).into_iter();
        let all = all.flatten().flatten();
        all.filter(|one| one.path().file_stem() == self.path.file_stem())
            .count()
    }

    /// Counts first, so that a log that is accepted meanwhile still counts as news.
    fn recall(&self) -> Result<Before, LogError> {
        if !self.path.exists() && self.evidence.directory.exists() {
            self.with_evidence(|locked| self.replace_missing(locked))?;
        }
        let old_logs = self.old_logs();
        let head = self.read()?;
        Ok(Before { head, old_logs })
    }

    /// Puts the newest checkpoint back, so that losing one file hides nothing. Under earlier releases, a person accepted
    /// a refused or recovered log by moving that file away. That still works, but not after a proof of a fork.
    fn replace_missing(&self, locked: &Locked) -> io::Result<()> {
        let latest = self.evidence.latest()?;
        let Some(latest) = latest.filter(|note| Checkpoint::head_in(note).is_some()) else {
            return Ok(());
        };
        if self.path.exists() || self.evidence.fork().exists() {
            return Ok(());
        }
        let refused = self.path.with_extension("refused-checkpoint");
        if self.open(&latest).is_ok() && !refused.exists() {
            return locked.replace(&self.path, &latest);
        }
        let kept = self.old_log(&crate::new_log::dated(base::time::unix_seconds()));
        fs::create_dir_all(&kept)?;
        self.evidence.retire(&kept)?;
        match refused.file_name().filter(|_| refused.exists()) {
            Some(name) => fs::rename(&refused, kept.join(name)),
            None => Ok(()),
        }
    }

    fn conflict(
        &self,
        checkpoint: &Checkpoint,
        before: Option<TreeHead>,
        latest: Option<TreeHead>,
    ) -> Option<LogError> {
        let shown = checkpoint.head();
        let changed = |known: &TreeHead| known.size == shown.size && known.root != shown.root;
        match before {
            Some(before) if shown.size < before.size => Some(LogError::Shorter {
                shown: shown.size,
                seen: before.size,
                path: self.path.clone(),
            }),
            _ if before.iter().chain(&latest).any(changed) => Some(LogError::Differs {
                size: shown.size,
                path: self.path.clone(),
            }),
            _ => None,
        }
    }

    fn refuse(
        &self,
        checkpoint: &Checkpoint,
        before: Option<TreeHead>,
        latest: Option<TreeHead>,
    ) -> Result<(), LogError> {
        let Some(error) = self.conflict(checkpoint, before, latest) else {
            return Ok(());
        };
        // Save the refused checkpoint as evidence. Report the conflict even if saving fails.
        let refused = self.path.with_extension("refused-checkpoint");
        let _ = files::create(&refused, checkpoint.note().as_bytes(), Privacy::Secret);
        Err(error)
    }

    /// As [`Self::keep`], but in memory if the disk is full.
    fn keep_or_hold(&self, checkpoint: &Checkpoint) -> Result<TreeHead, LogError> {
        let (head, unsaved) = match self.keep(checkpoint) {
            Err(error) if error.is_disk_full() => (checkpoint.head(), Some(checkpoint.clone())),
            kept => (kept?, None),
        };
        self.unsaved().latest = unsaved;
        Ok(head)
    }

    /// Saves a checkpoint, unless another process has saved a later one. Returns the later of the two.
    fn keep(&self, checkpoint: &Checkpoint) -> Result<TreeHead, LogError> {
        let failed = |source| self.cannot_keep(source);
        let locked = Locked::around(&self.path).map_err(failed)?;
        if let Some(other) = self.read()? {
            self.refuse(checkpoint, None, Some(other))?;
            if other.size >= checkpoint.head().size {
                return Ok(other);
            }
        }
        let mut pending = lock(&self.occasion);
        if let Some(occasion) = *pending {
            self.set_aside(&locked, occasion).map_err(failed)?;
        }
        *pending = None;
        drop(pending);
        let note = checkpoint.note();
        locked.replace(&self.path, note).map_err(failed)?;
        self.evidence
            .replace_latest(&locked, note)
            .map_err(failed)?;
        Ok(checkpoint.head())
    }

    /// The saved checkpoint, or `None` if the file does not exist.
    fn read(&self) -> Result<Option<TreeHead>, LogError> {
        let failed = |source| self.cannot_keep(source);
        let Some(note) = file::read(&self.path).map_err(failed)? else {
            return Ok(None);
        };
        match Checkpoint::open(&note, &self.key) {
            Ok(checkpoint) => Ok(Some(checkpoint.head())),
            Err(source) => Err(LogError::Damaged {
                path: self.path.clone(),
                source,
            }),
        }
    }
}
