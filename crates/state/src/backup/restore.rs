//! Restores a state directory from a backup, when the disk is lost but the HSM and the unlock set remain.

use std::path::Path;

use base::ExitKind;
use quorum::{EarlierKeys, ManifestChain};

use super::{BackupError, StateBackup};
use crate::admin_records::insert_admin;
use crate::error::StateError;
use crate::hsm_secret::WrappedHsmSecret;
use crate::key_history::write_earlier_keys;
use crate::state_dir::{StateDir, insert_chain, insert_sealed, insert_wraps};

/// The manifests and keys under which a backup is restored: its own, or a key history's.
#[derive(Clone, Debug)]
pub struct ManifestKeys {
    pub chain: ManifestChain,
    /// One for each HSM key of the current manifest.
    pub wraps: Vec<WrappedHsmSecret>,
    pub earlier_keys: Option<EarlierKeys>,
}

impl StateBackup {
    pub fn manifest_keys(&self) -> ManifestKeys {
        ManifestKeys {
            chain: self.chain.clone(),
            wraps: self.wraps.clone(),
            earlier_keys: self.document.earlier_keys.clone(),
        }
    }
}

impl StateDir {
    /// Restores the state directory into `path`, atomically. This needs no K: the content is copied byte for byte, and
    /// the next unlock checks it. If `keys` are of a later epoch, that unlock needs [`StateDir::reseal_restored`] first.
    ///
    /// # Errors
    /// [`StateError::Exists`] if the directory already holds a D-TA. Also fails if the directory is in use or
    /// accessible to other users, or writing fails.
    pub fn restore(
        path: &Path,
        backup: &StateBackup,
        keys: &ManifestKeys,
    ) -> Result<Self, RestoreError> {
        let document = &backup.document;
        let log_key = document.log_key.sealed()?;
        let backup_key = document.backup_key.sealed()?;

        let state = Self::create_with(path, |db| {
            insert_chain(db, &keys.chain)?;
            insert_admin(db, &backup.admin)?;
            insert_wraps(db, &keys.wraps)?;
            write_earlier_keys(db, keys.earlier_keys.as_ref())?;
            insert_sealed(db, "log_key", &log_key)?;
            insert_sealed(db, "backup_key", &backup_key)?;
            backup.stored.write(db)
        })?;
        Ok(state)
    }
}

/// Why a restore failed.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error(transparent)]
    Backup(#[from] BackupError),
    #[error(transparent)]
    State(#[from] StateError),
}

base::into_error!(RestoreError => RestoreError::exit);

impl RestoreError {
    fn exit(&self) -> ExitKind {
        match self {
            Self::Backup(_) => ExitKind::Refused,
            Self::State(error) => error.exit(),
        }
    }

    /// Whether something that already existed is in the way.
    pub fn is_conflict(&self) -> bool {
        let Self::State(error) = self else {
            return false;
        };
        matches!(error, StateError::Exists { .. } | StateError::InUse { .. })
    }

    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Backup(error) => error.remedy(),
            Self::State(error) => error.remedy(),
        }
    }
}
