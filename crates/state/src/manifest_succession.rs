//! Switches to the next manifest in one transaction, for a reshare or to add or remove an HSM.
//!
//! The transaction appends the manifest, replaces the wraps, stores the transcript, and increments the generation. The
//! generation shows whether the log or the disk is behind. After a crash, the database holds either the whole old state
//! or the whole new one.
//!
//! A reshare also begins a new epoch. It reseals every master secret, the audit log's key and the backup key, escrows
//! them again if the recovery quorum is new, and recomputes every row's MAC. The old K still opens earlier copies of the
//! file. To prevent that, the caller destroys the old seal key on the HSM.
//!
//! A backup that was restored under a later epoch's manifest is resealed in the same way, at its first unlock.

use std::fs::File;

use quorum::{DomainSet, EarlierKeys, Epoch, ManifestChain, SignedManifest};
use rusqlite::{Connection, OptionalExtension, TransactionBehavior, params};

use crate::change::RegistryChange;
use crate::customer::MasterKeyRecord;
use crate::error::StateError;
use crate::escrow::EscrowSubject;
use crate::files::DATABASE;
use crate::hsm_secret::WrappedHsmSecret;
use crate::key_history::write_earlier_keys;
use crate::log_continuity::{RegistryRootChange, UnlockSessionId, write_session};
use crate::registry_mac::{RegistryMacKey, RegistryRow, RegistryRows, RegistryTable};
use crate::sealing_key::{SealedKey, SealingKey, does_not_open};
use crate::state_dir::{
    StateDir, check_sealing_key, check_wraps, escrow, insert_manifest, insert_sealed, insert_wraps,
};
use crate::verified_registry::{RegistryCache, VerifiedRegistry};

/// A D-TA's state under its next manifest.
#[derive(Debug)]
pub struct ManifestSuccession<'a> {
    /// The current manifest's successor, signed by M of its holders.
    pub manifest: SignedManifest,
    /// `k_hsm`, wrapped by each HSM key of the successor. The caller must check that a new wrap opens.
    pub wraps: Vec<WrappedHsmSecret>,
    /// K of the current epoch.
    pub key: &'a SealingKey,
    /// K of the next epoch, if the manifest begins one.
    pub next_key: Option<&'a SealingKey>,
    /// The earlier keys of the change's key history. Without them, the stored ones last until their epoch ends.
    pub earlier_keys: Option<&'a EarlierKeys>,
    /// The signed transcript. It is stored so that it survives if the process dies before delivering it.
    pub transcript: &'a str,
}

/// The secrets that a new epoch seals again, and the keys to do that with.
struct EpochResealer<'a> {
    from: &'a SealingKey,
    to: &'a SealingKey,
    /// The recovery quorum, if it is a new one.
    domain: Option<&'a DomainSet>,
    log_key: SealedKey,
    backup_key: SealedKey,
}

impl StateDir {
    /// Switches to the next manifest.
    ///
    /// # Errors
    /// When the manifest is not a valid successor, the wraps or keys do not belong to it, the registry was changed by
    /// hand, or writing fails. The previous manifest then stays current in memory. After a failed commit, only
    /// [`StateDir::ensure_settled`] confirms that for the disk.
    pub fn advance_manifest(
        &mut self,
        succession: ManifestSuccession<'_>,
    ) -> Result<RegistryChange<()>, StateError> {
        let change = self.commit_succession(succession);
        self.record_damage(change)
    }

    fn commit_succession(
        &mut self,
        succession: ManifestSuccession<'_>,
    ) -> Result<RegistryChange<()>, StateError> {
        let ManifestSuccession {
            manifest,
            wraps,
            key,
            next_key,
            earlier_keys,
            transcript,
        } = succession;

        self.check_sealing_key(key)?;
        let mut chain = self.chain().clone();
        chain.append(manifest)?;

        // With a key or wraps of another manifest, the next unlock could not open the new state.
        check_sealing_key(&chain, next_key.unwrap_or(key))?;
        check_wraps(&chain, &wraps)?;
        let resealer = next_key.map(|to| self.prepare_resealer(&chain, key, to));
        let resealer = resealer.transpose()?;
        let kept = self.earlier_keys().filter(|_| next_key.is_none());
        let earlier_keys = earlier_keys.or(kept).cloned();

        let transaction = self
            .db
            .transaction_with_behavior(TransactionBehavior::Immediate)
            .map_err(failed)?;

        let resealer = resealer.as_ref();
        let (change, verified) =
            rewrite_registry(&transaction, &self.cache, key, resealer, self.session)?;

        let number = chain.manifests().len();
        insert_manifest(&transaction, number, &chain.manifests()[number - 1])?;
        transaction
            .execute("DELETE FROM wrap", [])
            .map_err(failed)?;
        insert_wraps(&transaction, &wraps)?;
        write_earlier_keys(&transaction, earlier_keys.as_ref())?;
        insert_transcript(&transaction, change.generation, transcript)?;

        // A failed commit may still be on disk: its data was written, but perhaps not synced.
        self.in_doubt = true;
        transaction.commit().map_err(failed)?;

        self.cache = RegistryCache::new(verified);
        self.update_manifests(chain, wraps);
        self.earlier_keys = earlier_keys;
        if next_key.is_some() {
            // Old pages hold every master secret's escrow to the previous recovery quorum.
            self.begin_wiping_old_pages();
        }

        Ok(change)
    }

    /// Reseals a backup of an earlier `epoch` under `key`, which is the K in force, if the registry still has the
    /// backup's `root`. The change is attributed to `session`.
    ///
    /// # Errors
    /// When the key history lacks that epoch, the registry was changed by hand, or writing fails.
    pub fn reseal_restored(
        &mut self,
        key: &SealingKey,
        epoch: Epoch,
        root: [u8; 32],
        session: UnlockSessionId,
    ) -> Result<(), StateError> {
        if self.root()? != root {
            return Ok(());
        }

        self.check_sealing_key(key)?;
        let chain = self.chain().clone();
        let keys = self
            .earlier_keys()
            .ok_or_else(|| does_not_open("the key history"))?;
        let earlier = key.earlier_key(keys, &chain, epoch)?;
        let resealer = self.prepare_resealer(&chain, &earlier, key)?;

        let transaction = self
            .db
            .transaction_with_behavior(TransactionBehavior::Immediate)
            .map_err(failed)?;
        let (change, verified) = rewrite_registry(
            &transaction,
            &self.cache,
            &earlier,
            Some(&resealer),
            Some(session),
        )?;

        // Whoever knew the earlier K can forge any registry under it, and may have swapped the file since the check above.
        if change.roots.before != root {
            return Err(StateError::OtherSealingKey);
        }
        transaction.commit().map_err(failed)?;

        self.cache = RegistryCache::new(verified);
        self.begin_wiping_old_pages();
        Ok(())
    }

    /// Seals the log's key and the backup key for the epoch that `chain` ends in.
    fn prepare_resealer<'a>(
        &self,
        chain: &'a ManifestChain,
        from: &'a SealingKey,
        to: &'a SealingKey,
    ) -> Result<EpochResealer<'a>, StateError> {
        // An epoch has one key, so a second key needs a manifest of another epoch.
        if from.context() == to.context() {
            return Err(StateError::OtherSealingKey);
        }

        let log_key = from.open_log_key(&self.sealed_log_key()?)?;
        let backup_key = from.open_backup_key(&self.sealed_backup_key()?)?;
        let before = chain.first_of_epoch(from.context().epoch);
        let domain = chain.current().domain.as_ref();
        let domain = domain.filter(|_| domain != before.and_then(|it| it.domain.as_ref()));

        let escrow_for =
            |key: SealedKey, subject: EscrowSubject<'_>, secret: &[u8; 32]| match domain {
                Some(_) => escrow(domain, chain.authority_id(), (subject, secret)),
                None => Ok(key.escrow),
            };
        let log_escrow = escrow_for(self.sealed_log_key()?, EscrowSubject::LogKey, &log_key)?;
        let subject = EscrowSubject::BackupKey;
        let backup_escrow = escrow_for(self.sealed_backup_key()?, subject, backup_key.bytes())?;

        Ok(EpochResealer {
            from,
            to,
            domain,
            log_key: to.seal_log_key(&log_key, log_escrow)?,
            backup_key: to.seal_backup_key(&backup_key, backup_escrow)?,
        })
    }

    /// Makes sure that disk and memory hold the same epoch. After a failed commit, the next start might still find the
    /// new epoch, so destroy none of its keys until this succeeds. After a successful commit, this wipes the old epoch
    /// from the write-ahead log.
    ///
    /// # Errors
    /// [`StateError::InDoubt`]: the epoch on disk is unknown until the next start.
    pub fn ensure_settled(&mut self) -> Result<(), StateError> {
        self.wipe_old_pages()?;
        if !self.in_doubt {
            return Ok(());
        }

        // A failed commit may have left its transaction in the write-ahead log, where the next start would find it.
        let doubt = |reason: String| StateError::InDoubt { reason };
        self.truncate_wal()
            .map_err(|error| doubt(error.to_string()))?;
        let path = self.path().join(format!("{DATABASE}-wal"));
        let synced = File::open(path).and_then(|log| {
            log.sync_all()?;
            log.metadata().map(|log| log.len())
        });
        match synced {
            Ok(0) => {}
            Ok(left) => return Err(doubt(format!("{left} bytes are left in the log"))),
            Err(error) => return Err(doubt(error.to_string())),
        }

        self.in_doubt = false;
        Ok(())
    }

    /// Whether a commit has failed in a way that may still let it take effect at the next start.
    pub fn is_in_doubt(&self) -> bool {
        self.in_doubt
    }

    /// The transcript stored with the change that created this generation.
    pub fn transcript_of(&self, generation: u64) -> Result<Option<String>, StateError> {
        let failed = |e| StateError::database("reading a transcript", e);
        let Ok(generation) = i64::try_from(generation) else {
            return Ok(None);
        };
        let sql = "SELECT json FROM transcript WHERE generation = ?1";
        let found = self.db.query_row(sql, [generation], |row| row.get(0));
        found.optional().map_err(failed)
    }

    /// The transcripts of all reshares and HSM changes, latest first.
    pub fn transcripts(&self) -> Result<Vec<String>, StateError> {
        let failed = |e| StateError::database("reading the transcripts", e);
        let sql = "SELECT json FROM transcript ORDER BY generation DESC";
        let mut query = self.db.prepare(sql).map_err(failed)?;
        let rows = query.query_map([], |row| row.get(0)).map_err(failed)?;
        rows.collect::<Result<_, _>>().map_err(failed)
    }
}

/// Writes the registry's next generation, resealed if there is a `resealer`. `key` is the K that it is stored under.
fn rewrite_registry(
    db: &Connection,
    cache: &RegistryCache,
    key: &SealingKey,
    resealer: Option<&EpochResealer<'_>>,
    session: Option<UnlockSessionId>,
) -> Result<(RegistryChange<()>, VerifiedRegistry), StateError> {
    // Check every row first. Otherwise a row that was edited on the disk would get a valid MAC below.
    let stored = cache.read_checked(db, &RegistryMacKey::new(key))?;
    let mut rows = stored.rows;

    let macs = RegistryMacKey::new(resealer.map_or(key, |resealer| resealer.to));
    if let Some(resealer) = resealer {
        rows = resealer.write(db, &macs, &rows)?;
    }
    let generation = stored.generation + 1;
    let after = macs.store(db, generation, &rows)?;
    write_session(db, &macs, session, &after)?;

    let verified = VerifiedRegistry::new(generation, &rows, after)?;
    let change = RegistryChange {
        generation,
        roots: RegistryRootChange {
            before: stored.root,
            after,
        },
        changed: verified.registry().clone(),
        output: (),
    };
    Ok((change, verified))
}

fn failed(error: rusqlite::Error) -> StateError {
    StateError::database("switching to the next manifest", error)
}

pub(crate) fn insert_transcript(
    db: &Connection,
    generation: u64,
    json: &str,
) -> Result<(), StateError> {
    let failed = |e| StateError::database("writing the transcript", e);
    let generation = i64::try_from(generation).expect("generations fit into 63 bits");
    let sql = "INSERT INTO transcript (generation, json) VALUES (?1, ?2)";
    db.execute(sql, params![generation, json])
        .map(drop)
        .map_err(failed)
}

impl EpochResealer<'_> {
    /// Writes everything as the new epoch seals it, and returns the new rows.
    fn write(
        &self,
        db: &Connection,
        macs: &RegistryMacKey,
        rows: &RegistryRows,
    ) -> Result<RegistryRows, StateError> {
        let mut resealed = RegistryRows::default();
        for table in RegistryTable::ALL {
            let name = table.name();
            let sql = format!("UPDATE {name} SET body = ?2, mac = ?3 WHERE key = ?1");
            for (key, row) in rows.table(table) {
                let row = macs.protect_row(table, key, self.body(table, row)?);
                db.execute(&sql, params![key, row.body, row.mac])
                    .map_err(failed)?;
                resealed.put(table, key.clone(), row);
            }
        }

        insert_sealed(db, "log_key", &self.log_key)?;
        insert_sealed(db, "backup_key", &self.backup_key)?;
        Ok(resealed)
    }

    /// A row's body in the new epoch. Only master keys contain sealed data.
    fn body(&self, table: RegistryTable, row: &RegistryRow) -> Result<String, StateError> {
        if table != RegistryTable::MasterKey {
            return Ok(row.body.clone());
        }

        let corrupt = |e: serde_json::Error| StateError::Corrupt {
            detail: format!("a master key cannot be read: {e}"),
        };
        let mut master: MasterKeyRecord = serde_json::from_str(&row.body).map_err(corrupt)?;

        // A retired key has only its public half.
        if master.sealed.is_some() {
            let secret = self.from.open_master(&master)?;
            master.sealed = Some(self.to.seal_master(&master.header(), &secret)?);
            if self.domain.is_some() {
                let subject = (
                    EscrowSubject::Master(master.header()),
                    &*secret.to_be_bytes(),
                );
                master.escrow = escrow(self.domain, self.to.context().authority, subject)?;
            }
        }

        let body = base::json::canonical(&master);
        Ok(String::from_utf8(body).expect("JSON is UTF-8"))
    }
}

#[cfg(test)]
mod tests;
