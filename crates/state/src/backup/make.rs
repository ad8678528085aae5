//! Creates a backup of an open state directory.

use quorum::{AdminChain, Name, Timestamp};

use super::document::{Document, Parts, Trailer};
use super::{BACKUP, Backup, MakeBackupError, hash, open_masters};
use crate::dir::StateDir;
use crate::error::StateError;
use crate::mac::{Macs, Stored};
use crate::registry::Registry;
use crate::seal::SealingKey;

/// The inputs to a backup that the state directory does not hold.
#[derive(Clone, Copy, Debug)]
pub struct BackupFacts<'a> {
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
        facts: BackupFacts<'_>,
        sign: impl FnOnce(&[u8]) -> Result<Vec<u8>, E>,
    ) -> Result<Backup, MakeBackupError<E>> {
        self.check_sealing_key(key)?;
        let stored = Stored::read(&self.db)?;
        let rows = Macs::new(key).check(&stored)?;
        let registry = Registry::from_rows(stored.generation, &rows)?;
        let masters =
            open_masters(&registry, |master| key.open_master(master)).map_err(StateError::from)?;

        let admin = self.admin_chain()?;
        let document = Document::new(&Parts {
            created: facts.now,
            tool: facts.tool,
            node: facts.node,
            chain: self.chain(),
            admin: admin.as_ref().map_or(&[], AdminChain::records),
            wraps: self.wraps(),
            log_key: &self.sealed_log_key()?,
            backup_key: &self.sealed_backup_key()?,
            stored: &stored,
            checkpoint: facts.checkpoint,
        });

        let document = document.to_bytes();
        let first = super::first_lines(&document).last();
        let sha256 = hash(first.expect("every document has a version"), &document);
        let trailer = Trailer {
            sha256,
            mac: self.backup_key(key)?.with(&masters).mac(&sha256),
            signature: sign(&BACKUP.frame(&sha256)).map_err(MakeBackupError::Sign)?,
        };

        let backup = Backup::parse(&Backup::join(&document, &trailer.to_bytes()))?;
        backup.open(key)?;
        Ok(backup)
    }
}
