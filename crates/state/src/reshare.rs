//! Reshare: reseals everything under the next epoch's K, in one transaction.
//!
//! The transaction appends the next manifest and deletes the old seal key's wraps. It reseals every master secret, the
//! audit log's key and the backup key, and escrows them again if the domain set is new. It recomputes every row's MAC,
//! stores the transcript, and increments the generation. After a crash, the database holds either the whole old epoch
//! or the whole new one.
//!
//! The old K still opens earlier copies of the file. To prevent that, the caller destroys the old seal key on the HSM.

use std::fs::File;

use quorum::{DomainSet, ManifestChain, SignedManifest};
use rusqlite::{Connection, OptionalExtension, TransactionBehavior, params};

use crate::change::Change;
use crate::customer::MasterKey;
use crate::dir::{
    StateDir, check_sealing_key, check_wraps, escrow, insert_manifest, insert_sealed, insert_wraps,
};
use crate::error::StateError;
use crate::escrow::Escrowed;
use crate::files::DATABASE;
use crate::khsm::Wrap;
use crate::mac::{Macs, Row, Rows, Table};
use crate::mac_rows::read_root;
use crate::origin::{Roots, write_session};
use crate::registry::Registry;
use crate::seal::{SealedKey, SealingKey};

/// A D-TA's new state after a reshare.
#[derive(Debug)]
pub struct Reshare<'a> {
    /// The current manifest's successor in the next epoch, signed by M of its holders.
    pub manifest: SignedManifest,
    /// The new `k_hsm`, wrapped by each HSM key of the successor.
    pub wraps: Vec<Wrap>,
    /// K of the old epoch.
    pub from: &'a SealingKey,
    /// K of the new epoch.
    pub to: &'a SealingKey,
    /// The signed transcript. It is stored so that it survives if the process dies before delivering it.
    pub transcript: &'a str,
}

impl StateDir {
    /// Switches to the next epoch.
    ///
    /// # Errors
    /// When the manifest is not a valid successor, the wraps or keys do not belong to it, the registry was changed by
    /// hand, or writing fails. The old epoch then stays current in memory. After a failed commit, only `settle`
    /// confirms that for the disk.
    pub fn reshare(&mut self, reshare: Reshare<'_>) -> Result<Change<()>, StateError> {
        let Reshare {
            manifest,
            wraps,
            from,
            to,
            transcript,
        } = reshare;
        self.check_sealing_key(from)?;
        let mut chain = self.chain().clone();
        chain.append(manifest)?;
        check_sealing_key(&chain, to)?;
        check_wraps(&chain, &wraps)?;
        // Each epoch has its own key. A manifest in the same epoch passes the checks above only if both keys are the
        // same.
        if from.context() == to.context() {
            return Err(StateError::OtherSealingKey);
        }
        let log_key = self.log_key(from)?;
        let backup_key = self.backup_key(from)?;
        let authority = chain.authority_id();
        let domain = chain.current().domain.as_ref();
        let renewed = domain.filter(|_| chain.current().domain != self.chain().current().domain);
        let kept = |key: SealedKey, of: Escrowed<'_>, secret: &[u8; 32]| match renewed {
            Some(_) => escrow(renewed, authority, (of, secret)),
            None => Ok(key.escrow),
        };
        let log_escrow = kept(self.sealed_log_key()?, Escrowed::LogKey, &log_key)?;
        let of = Escrowed::BackupKey;
        let backup_escrow = kept(self.sealed_backup_key()?, of, backup_key.bytes())?;

        let failed = |e| StateError::database("resharing", e);
        let transaction = self
            .db
            .transaction_with_behavior(TransactionBehavior::Immediate)
            .map_err(failed)?;
        let (before, rows) = Macs::new(from).load(&transaction)?;
        let root = read_root(&transaction)?.1;
        let macs = Macs::new(to);
        let mut resealed = Rows::default();
        for table in Table::ALL {
            for (key, row) in rows.table(table) {
                let body = reseal((table, row), (from, to), renewed)?;
                let row = macs.row(table, key, body);
                let sql = format!(
                    "UPDATE {} SET body = ?2, mac = ?3 WHERE key = ?1",
                    table.name()
                );
                transaction
                    .execute(&sql, params![key, row.body, row.mac])
                    .map_err(failed)?;
                resealed.put(table, key.clone(), row);
            }
        }
        let generation = before + 1;
        let after = macs.store(&transaction, generation, &resealed)?;
        write_session(&transaction, &macs, self.session, &after)?;
        let sealed = to.seal_log_key(&log_key, log_escrow)?;
        insert_sealed(&transaction, "log_key", &sealed)?;
        let sealed = to.seal_backup_key(&backup_key, backup_escrow)?;
        insert_sealed(&transaction, "backup_key", &sealed)?;
        insert_succession(&transaction, &chain, &wraps, generation, transcript)?;
        let registry = Registry::from_rows(generation, &resealed)?;
        // A failed commit may still be on disk: its data was written, but perhaps not synced.
        self.in_doubt = true;
        transaction.commit().map_err(failed)?;

        // Switch the in-memory state to the new epoch only after the commit.
        self.go_over(chain, wraps);
        // Old pages hold every master secret's escrow to the previous domain set. Returning an error here would imply
        // that the reshare failed. The caller's next `settle` retries and reports it.
        self.has_old_pages = true;
        let _ = self.settle();
        Ok(Change {
            generation,
            roots: Roots {
                before: root,
                after,
            },
            registry,
            made: (),
        })
    }
}

impl StateDir {
    /// Makes sure that disk and memory hold the same epoch. After a failed commit, the next start might still find the
    /// new epoch, so destroy none of its keys until this succeeds. After a successful commit, this wipes the old epoch
    /// from the write-ahead log.
    ///
    /// # Errors
    /// [`StateError::InDoubt`]: the epoch on disk is unknown until the next start.
    pub fn settle(&mut self) -> Result<(), StateError> {
        if self.has_old_pages && !self.in_doubt {
            self.empty_log()?;
            self.has_old_pages = false;
        }
        if !self.in_doubt {
            return Ok(());
        }
        let doubt = |reason: String| StateError::InDoubt { reason };
        self.empty_log().map_err(|error| doubt(error.to_string()))?;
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

/// Reseals a row's body under the new key, and escrows it to the new domain set if there is one. Only master keys
/// contain sealed data.
fn reseal(
    (table, row): (Table, &Row),
    (from, to): (&SealingKey, &SealingKey),
    renewed: Option<&DomainSet>,
) -> Result<String, StateError> {
    if table != Table::MasterKey {
        return Ok(row.body.clone());
    }
    let corrupt = |e: serde_json::Error| StateError::Corrupt {
        detail: format!("a master key cannot be read: {e}"),
    };
    let mut master: MasterKey = serde_json::from_str(&row.body).map_err(corrupt)?;
    // A retired key has only its public half.
    if master.sealed.is_some() {
        let secret = from.open_master(&master)?;
        master.sealed = Some(to.seal_master(&master.header(), &secret)?);
        if renewed.is_some() {
            let of = (Escrowed::Master(master.header()), &*secret.to_be_bytes());
            master.escrow = escrow(renewed, to.context().authority, of)?;
        }
    }
    let body = base::json::canonical(&master);
    Ok(String::from_utf8(body).expect("JSON is UTF-8"))
}

#[cfg(test)]
#[path = "reshare_tests.rs"]
mod tests;

/// Writes a successor's manifest and transcript, and replaces the old wraps with its own.
pub(crate) fn insert_succession(
    transaction: &rusqlite::Transaction<'_>,
    chain: &ManifestChain,
    wraps: &[Wrap],
    generation: u64,
    transcript: &str,
) -> Result<(), StateError> {
    let number = chain.manifests().len();
    insert_manifest(transaction, number, &chain.manifests()[number - 1])?;
    transaction
        .execute("DELETE FROM wrap", [])
        .map_err(|error| StateError::database("replacing the wraps", error))?;
    insert_wraps(transaction, wraps)?;
    insert_transcript(transaction, generation, transcript)
}
