//! Recovery: builds a state directory for another HSM from only a backup and the domain key.
//!
//! [`StateBackup::decrypt_with_domain`] opens every escrow and compares each secret with its commitment. With those secrets it
//! checks that an unlocked authority made the file. This authenticates the registry's rows, whose own MACs need the
//! lost K. [`StateDir::recover`] then writes everything under the K of a new epoch. The recovery quorum does not change, so
//! the escrows are kept.

use std::path::Path;

use mpin::MasterSecret;
use quorum::{DomainSecretKey, SetKind, SignedManifest};
use zeroize::Zeroizing;

use crate::admin_records::insert_admin;
use crate::backup::{BackupError, BackupKey, StateBackup, open_masters};
use crate::customer::MasterKeyRecord;
use crate::error::StateError;
use crate::escrow::{EscrowSubject, decrypt_escrow};
use crate::hsm_secret::WrappedHsmSecret;
use crate::registry::CustomerRegistry;
use crate::registry_mac::{RegistryMacKey, RegistryRows, RegistryTable, StoredRegistry};
use crate::sealing_key::SealingKey;
use crate::state_dir::{
    StateDir, check_sealing_key, check_wraps, insert_chain, insert_sealed, insert_wraps,
};

/// Everything in a backup, decrypted with the domain key. Its secrets are wiped when it is dropped.
#[derive(Debug)]
pub struct DecryptedBackup {
    registry: CustomerRegistry,
    masters: Vec<(MasterKeyRecord, MasterSecret)>,
    log_key: Zeroizing<[u8; 32]>,
    backup_key: BackupKey,
}

impl DecryptedBackup {
    /// The registry, authenticated by the file's MAC.
    pub fn registry(&self) -> &CustomerRegistry {
        &self.registry
    }

    /// Every master key in service. Each secret has been checked against its commitment.
    pub fn master_keys(&self) -> impl Iterator<Item = &MasterKeyRecord> {
        self.masters.iter().map(|(key, _)| key)
    }
}

impl StateBackup {
    /// Decrypts the whole backup without an HSM, using the key that M recovery holders reconstruct.
    ///
    /// # Errors
    /// When the D-TA has no recovery quorum, the key is wrong, an escrow does not open or does not match its commitment, or
    /// the file was not made by an unlocked authority.
    pub fn decrypt_with_domain(
        &self,
        key: &DomainSecretKey,
    ) -> Result<DecryptedBackup, BackupError> {
        let authority = self.chain().authority_id();
        let domain = self.chain().current().domain.as_ref();
        let domain = domain.ok_or(BackupError::NoDomainSet)?;
        if key.public() != domain.public_key {
            return Err(BackupError::OtherDomainKey);
        }

        let backup_key =
            self.sealed_backup_key()?
                .decrypt_escrow(key, authority, EscrowSubject::BackupKey)?;
        let backup_key = BackupKey::from_bytes(backup_key);
        let registry = self.registry()?;
        let secrets = open_masters(&registry, |master| decrypt_escrow(key, authority, master))?;

        // Anybody can escrow a backup key of their own. The MAC key also depends on the master secrets, so a forger
        // cannot combine the real keys with forged rows.
        self.check_mac(&backup_key, &secrets)?;

        let log_key =
            self.sealed_log_key()?
                .decrypt_escrow(key, authority, EscrowSubject::LogKey)?;
        let served = registry.master_keys().filter(|master| master.is_served());
        let masters = served.cloned().zip(secrets).collect();

        Ok(DecryptedBackup {
            registry,
            masters,
            log_key,
            backup_key,
        })
    }
}

/// The new state of a recovered D-TA.
#[derive(Debug)]
pub struct StateRecovery<'a> {
    pub backup: &'a StateBackup,
    /// The backup, decrypted with the domain key.
    pub decrypted: &'a DecryptedBackup,
    /// The successor of the backup's manifest, signed by M holders of its recovery quorum.
    pub manifest: SignedManifest,
    /// The new `k_hsm`, wrapped by each HSM key of the successor.
    pub wraps: Vec<WrappedHsmSecret>,
    /// K of the new epoch.
    pub sealing_key: &'a SealingKey,
}

impl StateDir {
    /// Creates the recovered D-TA's state directory in `path`, one generation after the backup. Atomic: an interruption
    /// leaves everything or nothing.
    ///
    /// # Errors
    /// [`StateError::Exists`] if the directory already holds a D-TA. Also fails if the manifest is not a valid
    /// successor, is not a recovery that keeps the recovery quorum, or does not match the wraps or key; if the directory is
    /// in use or accessible to other users; or if writing fails.
    pub fn recover(path: &Path, recovery: StateRecovery<'_>) -> Result<Self, StateError> {
        let StateRecovery {
            backup,
            decrypted,
            manifest,
            wraps,
            sealing_key: key,
        } = recovery;

        let mut chain = backup.chain().clone();
        chain.append(manifest)?;
        let current = chain.current();
        let before = backup.chain().current();

        // The old escrows are kept, so the new manifest must not name another recovery quorum.
        if current.authorised_by != Some(SetKind::Domain) || current.domain != before.domain {
            return Err(StateError::NotARecovery);
        }
        check_wraps(&chain, &wraps)?;
        check_sealing_key(&chain, key)?;

        let keys = backup
            .sealed_log_key()
            .and_then(|log| Ok((log, backup.sealed_backup_key()?)));
        let (log_key, backup_key) = keys.map_err(|error| StateError::Corrupt {
            detail: format!("the backup: {error}"),
        })?;
        let log_key = key.seal_log_key(&decrypted.log_key, log_key.escrow)?;
        let backup_key = key.seal_backup_key(&decrypted.backup_key, backup_key.escrow)?;
        let generation = backup.generation() + 1;
        let rows = reseal_rows(backup.stored(), decrypted, key)?;

        Self::create_with(path, |db| {
            insert_chain(db, &chain)?;
            insert_admin(db, backup.admin_records())?;
            insert_wraps(db, &wraps)?;
            insert_sealed(db, "log_key", &log_key)?;
            insert_sealed(db, "backup_key", &backup_key)?;
            RegistryMacKey::new(key)
                .protect_registry(generation, rows.clone())
                .write(db)
        })
    }
}

impl StateDir {
    /// Opens the escrows of the audit log's key and of the backup key with the domain key, for a drill.
    ///
    /// # Errors
    /// When one does not open.
    pub fn check_domain_key(&self, key: &DomainSecretKey) -> Result<(), StateError> {
        let authority = self.chain().authority_id();
        let log_key = self.sealed_log_key()?;
        log_key.decrypt_escrow(key, authority, EscrowSubject::LogKey)?;
        let backup_key = self.sealed_backup_key()?;
        backup_key.decrypt_escrow(key, authority, EscrowSubject::BackupKey)?;
        Ok(())
    }
}

/// The backup's rows, with every master secret resealed under the new key and with new MACs.
fn reseal_rows(
    stored: &StoredRegistry,
    decrypted: &DecryptedBackup,
    key: &SealingKey,
) -> Result<RegistryRows, StateError> {
    let macs = RegistryMacKey::new(key);
    let mut rows = RegistryRows::default();
    for table in RegistryTable::ALL {
        for (name, row) in stored.rows.table(table) {
            rows.put(
                table,
                name.clone(),
                macs.protect_row(table, name, row.body.clone()),
            );
        }
    }

    for (master, secret) in &decrypted.masters {
        let mut master = master.clone();
        master.sealed = Some(key.seal_master(&master.header(), secret)?);
        let body = base::json::canonical(&master);
        let body = String::from_utf8(body).expect("JSON is UTF-8");
        let name = format!("{}/{}", master.customer, master.version);
        let row = macs.protect_row(RegistryTable::MasterKey, &name, body);
        rows.put(RegistryTable::MasterKey, name, row);
    }

    Ok(rows)
}

#[cfg(test)]
mod tests;
