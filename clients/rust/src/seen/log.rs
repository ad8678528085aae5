//! The last audit checkpoint seen from each D-TA. It is the customer's evidence if the log is truncated later.
//!
//! Every signed reply carries the latest checkpoint, signed by the node key. A log only grows. So the client refuses a
//! log that is shorter than the one it knew when it sent the request. It also refuses a different log of the same size.
//!
//! The latest checkpoint is saved, as signed, for `dta audit verify --seen`. That command has the log, so it can check
//! that the longer log extends the shorter. A refused checkpoint is saved too: the pair proves that the signer
//! misbehaved.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use audit::{Checkpoint, CheckpointFault, Origin, TreeHead, VerifierKey};
use base::files::{self, Privacy};
use wire::keys::VerifyingKey;

use super::file::{self, Locked};
use crate::config::DtaPins;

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
                "stop, tell the operators and their auditors, and keep the files beside {0}; move {0} away only if \
                 the operators have announced that they lost the log and started a new one",
                path.display()
            ),
            LogError::Damaged { path, .. } => {
                format!("move {} away and keep it; either it belongs to another log (after a recovery, for example) \
                 or the disk is faulty", path.display())
            }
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
    known: Mutex<Option<Known>>,
}

#[derive(Clone, Copy, Debug)]
struct Known(Option<TreeHead>);

/// The latest known checkpoint when a request was sent.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Before(Option<TreeHead>);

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
        })
    }

    /// The latest known checkpoint. Call this before sending a request.
    pub(crate) fn before(&self) -> Result<Before, LogError> {
        let mut known = self.lock();
        let head = match *known {
            Some(Known(head)) => head,
            None => self.read()?,
        };
        *known = Some(Known(head));
        Ok(Before(head))
    }

    /// Compares a reply's checkpoint with the known one, and saves the later of the two.
    pub(crate) fn compare(&self, before: Before, note: &str) -> Result<(), LogError> {
        let checkpoint = Checkpoint::open(note, &self.key)?;
        let mut known = self.lock();
        let latest = known.and_then(|known| known.0);
        self.refuse(&checkpoint, before.0, latest)?;
        if latest.is_some_and(|latest| latest.size >= checkpoint.head().size) {
            return Ok(());
        }
        let latest = self.keep(&checkpoint)?;
        *known = Some(Known(Some(latest)));
        Ok(())
    }

    fn refuse(
        &self,
        checkpoint: &Checkpoint,
        before: Option<TreeHead>,
        latest: Option<TreeHead>,
    ) -> Result<(), LogError> {
        let shown = checkpoint.head();
        let path = self.path.clone();
        let changed = |known: &TreeHead| known.size == shown.size && known.root != shown.root;
        let error = match before {
            Some(before) if shown.size < before.size => LogError::Shorter {
                shown: shown.size,
                seen: before.size,
                path,
            },
            _ if before.iter().chain(&latest).any(changed) => LogError::Differs {
                size: shown.size,
                path,
            },
            _ => return Ok(()),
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

    fn lock(&self) -> MutexGuard<'_, Option<Known>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
