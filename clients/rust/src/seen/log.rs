//! The last audit checkpoint seen from each D-TA. It is the customer's evidence if the log is truncated later.
//!
//! Every signed reply carries the latest checkpoint, signed by the node key. A log only grows. So the client refuses a
//! log that is shorter than the one it knew when it sent the request. It also refuses a different log of the same size.
//!
//! The latest checkpoint is saved, as signed, for `dta audit verify --seen`. That command has the log, so it can check
//! that the longer log extends the shorter. A refused checkpoint is saved too: the pair proves that the signer
//! misbehaved.
//!
//! Once a person has accepted a new log, all that was saved of the old one is in `old-logs/dta-ID.TIME`.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use audit::{Checkpoint, CheckpointFault, Origin, TreeHead, VerifierKey};
use base::files::{self, Privacy, raw};
use base::sync::lock;
use wire::keys::VerifyingKey;

use super::file::{self, Locked};
use crate::config::DtaPins;

const OLD_LOGS: &str = "old-logs";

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
    /// What the user can do about this error.
    pub fn remedy(&self) -> String {
        match self {
            LogError::Checkpoint(_) => {
                "ask the operators for all their node keys, and pin them under `more_node_keys` in customer.toml".into()
            }
            LogError::Shorter { path, .. } | LogError::Differs { path, .. } => format!(
                "stop, tell the operators and their auditors, and keep the files beside {}; only if the operators \
                 confirm that they have restored it, run `dta request accept-log`",
                path.display()
            ),
            LogError::Damaged { path, .. } => format!(
                "if the D-TA was recovered, run `dta request accept-log`; otherwise the disk may be faulty, so move {} \
                 away and keep it",
                path.display()
            ),
            LogError::Keep { .. } => {
                "set `seen_dir` in customer.toml to a directory that you can write to".into()
            }
        }
    }
}

/// Tracks the checkpoints that one D-TA has sent.
#[derive(Debug)]
pub(crate) struct SeenLog {
    key: VerifierKey,
    path: PathBuf,
    /// The latest checkpoint, or `None` until the file has been read.
    known: Mutex<Option<Before>>,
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
        Arc::new(SeenLog {
            key,
            path: directory.join(format!("dta-{}.checkpoint", pins.authority)),
            known: Mutex::new(None),
            shown: None,
        })
    }

    /// A store for the same D-TA that knows nothing, and saves nothing.
    pub(crate) fn probe(&self) -> Arc<SeenLog> {
        Arc::new(SeenLog {
            key: self.key.clone(),
            path: self.path.clone(),
            known: Mutex::new(Some(Before::default())),
            shown: Some(Mutex::default()),
        })
    }

    /// The checkpoint in a probe's last reply.
    pub(crate) fn last_shown(&self) -> Option<Checkpoint> {
        lock(self.shown.as_ref()?).clone()
    }

    /// The latest known checkpoint. Call this before sending a request.
    pub(crate) fn before(&self) -> Result<Before, LogError> {
        let mut known = lock(&self.known);
        let before = known.map_or_else(|| self.recall(), Ok)?;
        Ok(*known.insert(before))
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
        // Somebody may have accepted a new log since this process read the file.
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
        latest.head = Some(self.keep(&checkpoint)?);
        *known = Some(latest);
        Ok(())
    }

    /// How many entries the saved checkpoint covers, and whether it contradicts `shown`.
    pub(crate) fn review(&self, shown: &Checkpoint) -> (Option<u64>, bool) {
        match self.read() {
            Ok(head) => (
                head.map(|head| head.size),
                self.conflict(shown, head, None).is_some(),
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
            raw::sync_parent(&draft)?;
            raw::sync_parent(raw::directory(&draft))?;
            raw::remove_if_there(&refused)?;
            locked.replace(&self.path, checkpoint.note())?;
            fs::rename(&draft, &kept)?;
            raw::sync_parent(&kept)
        };
        begin().map_err(|source| LogError::Keep {
            path: self.path.clone(),
            source,
        })?;
        Ok(kept)
    }

    fn old_log(&self, dated: &str) -> PathBuf {
        let name = self.path.with_extension(dated);
        (self.path.with_file_name(OLD_LOGS)).join(name.file_name().unwrap_or_default())
    }

    fn old_logs(&self) -> usize {
        let all = fs::read_dir(self.path.with_file_name(OLD_LOGS)).into_iter();
        let all = all.flatten().flatten();
        all.filter(|one| one.path().file_stem() == self.path.file_stem())
            .count()
    }

    /// Counts first, so that a log that is accepted meanwhile still counts as news.
    fn recall(&self) -> Result<Before, LogError> {
        let old_logs = self.old_logs();
        let head = self.read()?;
        Ok(Before { head, old_logs })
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

    /// Saves a checkpoint, unless another process has saved a later one. Returns the later of the two.
    fn keep(&self, checkpoint: &Checkpoint) -> Result<TreeHead, LogError> {
        let failed = |source| LogError::Keep {
            path: self.path.clone(),
            source,
        };
        let locked = Locked::around(&self.path).map_err(failed)?;
        if let Some(other) = self.read()? {
            self.refuse(checkpoint, None, Some(other))?;
            if other.size >= checkpoint.head().size {
                return Ok(other);
            }
        }
        locked
            .replace(&self.path, checkpoint.note())
            .map_err(failed)?;
        Ok(checkpoint.head())
    }

    /// The saved checkpoint, or `None` if the file does not exist.
    fn read(&self) -> Result<Option<TreeHead>, LogError> {
        let failed = |source| LogError::Keep {
            path: self.path.clone(),
            source,
        };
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
