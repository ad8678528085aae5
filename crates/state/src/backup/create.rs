//! Creates a backup of an open state directory.

use quorum::{AdminChain, Name, Timestamp};

use super::document::{BackupContents, BackupDocument, BackupTrailer};
use super::{BACKUP, BackupError, CreateBackupError, StateBackup, hash, open_masters};
use crate::error::StateError;
use crate::registry_mac::RegistryMacKey;
use crate::sealing_key::SealingKey;
use crate::state_dir::StateDir;

/// The inputs to a backup that the state directory does not hold.
#[derive(Clone, Copy, Debug)]
pub struct BackupMetadata<'a> {
    /// The signing node, as named in the current manifest.
    pub node: &'a Name,
    pub tool: &'a str,
    /// The audit log's last checkpoint, a signed note.
    pub checkpoint: &'a str,
    pub now: Timestamp,
}

impl StateDir {
    /// Checks the whole registry, makes a backup, and tests it by parsing and opening it. `sign` returns the node key's
    /// 64-byte signature over its input.
    ///
    /// # Errors
    /// When the registry was changed by hand, signing fails, or the backup fails the test.
    pub fn backup<E: std::error::Error + 'static>(
        &self,
        key: &SealingKey,
        metadata: BackupMetadata<'_>,
        sign: impl FnOnce(&[u8]) -> Result<Vec<u8>, E>,
    ) -> Result<StateBackup, CreateBackupError<E>> {
        let backup = self.create_backup(key, metadata, sign);
        match &backup {
            Ok(_) => self.clear_damage(),
            Err(CreateBackupError::State(error)) => self.record_failed_check(error),
            // The self-check is the first to decrypt the audit log's key.
            Err(CreateBackupError::Refused(BackupError::Seal(error))) => {
                self.damage.replace(Some(error.to_string()));
            }
            Err(CreateBackupError::Refused(_) | CreateBackupError::Sign(_)) => {}
        }
        backup
    }

    fn create_backup<E: std::error::Error + 'static>(
        &self,
        key: &SealingKey,
        metadata: BackupMetadata<'_>,
        sign: impl FnOnce(&[u8]) -> Result<Vec<u8>, E>,
    ) -> Result<StateBackup, CreateBackupError<E>> {
        self.check_sealing_key(key)?;

        // Check every row, so that an edit on the disk never gets a backup's signature and MAC.
        let stored = self
            .cache
            .read_checked(&self.db, &RegistryMacKey::new(key))?;
        let registry = self.verified_registry(key)?;
        let masters =
            open_masters(registry, |master| key.open_master(master)).map_err(StateError::from)?;

        let admin = self.admin_chain()?;
        let document = BackupDocument::new(&BackupContents {
            created: metadata.now,
            tool: metadata.tool,
            node: metadata.node,
            chain: self.chain(),
            admin: admin.as_ref().map_or(&[], AdminChain::records),
            wraps: self.wraps(),
            earlier_keys: self.earlier_keys(),
            log_key: &self.sealed_log_key()?,
            backup_key: &self.sealed_backup_key()?,
            stored: &stored,
            checkpoint: metadata.checkpoint,
        });

        let document = document.to_bytes();
        let sha256 = hash(super::VERSION_LINE, &document);
        let trailer = BackupTrailer {
            sha256,
            mac: self.backup_key(key)?.derive_mac_key(&masters).mac(&sha256),
            signature: sign(&BACKUP.frame(&sha256)).map_err(CreateBackupError::Sign)?,
        };

        // Find out now, and not at a restore, if the backup does not open.
        let backup = StateBackup::parse(&StateBackup::join_lines(&document, &trailer.to_bytes()))?;
        backup.decrypt(key)?;
        Ok(backup)
    }
}
