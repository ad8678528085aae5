//! The state directory: created once, and opened by one process at a time.
//!
//! A [`StateDir`] holds an `flock` on `state.lock`, beside `state.db`, for its whole lifetime. Genesis is built as
//! `state.db.new`, then synced and renamed, so there is either a complete D-TA or none.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::path::{Path, PathBuf};

use quorum::{AuthorityId, DomainSet, EarlierKeys, ManifestChain, SignedManifest};
use rusqlite::{Connection, OptionalExtension, params};
use zeroize::Zeroizing;

use crate::backup::BackupKey;
use crate::db;
use crate::displaced_files::WatchedDatabaseFile;
use crate::error::StateError;
use crate::escrow::{EscrowSubject, EscrowedSecret};
use crate::files::{
    DATABASE, StateDirLock, UNFINISHED, check_private, create_directory, exists, io_error, lock,
    private_file, remove_unfinished, sync,
};
use crate::hsm_secret::WrappedHsmSecret;
use crate::identifiers::{CustomerId, MasterKeyVersion};
use crate::key_history::read_earlier_keys;
use crate::log_continuity::{UnlockSessionId, check_session};
use crate::registry::CustomerRegistry;
use crate::registry_mac::{RegistryMacKey, RegistryRows};
use crate::sealing_key::{
    SealContext, SealError, SealedKey, SealedSecret, SealingKey, does_not_open,
};
use crate::verified_registry::RegistryCache;

/// The initial state of a D-TA.
#[derive(Debug)]
pub struct GenesisState<'a> {
    /// The genesis manifest with the signatures of all its holders.
    pub manifest: SignedManifest,
    /// `k_hsm` wrapped by each HSM key of the manifest.
    pub wraps: Vec<WrappedHsmSecret>,
    /// K of the genesis epoch.
    pub sealing_key: &'a SealingKey,
}

/// An open state directory. No other process can open it meanwhile.
#[derive(Debug)]
pub struct StateDir {
    path: PathBuf,
    pub(crate) db: Connection,
    pub(crate) cache: RegistryCache,
    chain: ManifestChain,
    wraps: Vec<WrappedHsmSecret>,
    pub(crate) earlier_keys: Option<EarlierKeys>,
    /// Whether the commit of a reshare or an HSM change failed, so the next start may find either manifest.
    pub(crate) in_doubt: bool,
    /// Whether the write-ahead log may hold pages from before a reshare, or before a key was retired.
    pub(crate) has_old_pages: bool,
    /// What the last failed check of the database has found.
    pub(crate) damage: RefCell<Option<String>>,
    /// The unlock session in which changes are made.
    pub(crate) session: Option<UnlockSessionId>,
    /// Each customer's highest version that the audit log has named. After a restore, the registry may lack it.
    pub(crate) highest_key_versions: BTreeMap<CustomerId, MasterKeyVersion>,
    pub(crate) database_file: WatchedDatabaseFile,
    pub(crate) wal_file: WatchedDatabaseFile,
    // Released last.
    _lock: StateDirLock,
}

impl StateDir {
    /// Creates a new D-TA's state in `path` and opens it. The state holds the manifest, the wraps, an empty registry at
    /// generation 0, and a fresh sealed key for the audit log. Creates the directory if necessary. Atomic: an
    /// interruption leaves everything or nothing.
    ///
    /// # Errors
    /// [`StateError::Exists`] if the directory already holds a D-TA. Also fails if the manifest does not verify, the
    /// wraps or the key do not belong to it, the directory is in use or accessible to other users, or writing fails.
    pub fn create(path: &Path, genesis: GenesisState<'_>) -> Result<Self, StateError> {
        let chain = ManifestChain::verify(vec![genesis.manifest])?;
        check_wraps(&chain, &genesis.wraps)?;
        check_sealing_key(&chain, genesis.sealing_key)?;
        Self::create_with(path, |db| {
            write_genesis(db, &chain, &genesis.wraps, genesis.sealing_key)
        })
    }

    /// Creates a state directory atomically. `write` fills it in one transaction.
    pub(crate) fn create_with(
        path: &Path,
        write: impl FnOnce(&Connection) -> Result<(), StateError>,
    ) -> Result<Self, StateError> {
        create_directory(path)?;
        let lock = lock(path)?;

        // The rename below would replace another D-TA's keys. The lock keeps a second creator out until then.
        if exists(&path.join(DATABASE))? {
            return Err(StateError::Exists {
                path: path.to_owned(),
            });
        }

        remove_unfinished(path)?;
        let from = path.join(UNFINISHED);
        let to = path.join(DATABASE);
        write_database(&from, write)?;
        fs::rename(&from, &to).map_err(io_error("rename to its final name", &from))?;
        sync(path)?;

        Self::open_locked(path, lock)
    }

    /// Opens an existing state directory. Takes the lock, then checks permissions, versions, schema and manifest chain.
    /// [`StateDir::unlock`] checks the registry.
    ///
    /// # Errors
    /// [`StateError::Missing`], [`StateError::InUse`], [`StateError::NotPrivate`], [`StateError::NewerSchema`],
    /// [`StateError::NotState`], [`StateError::Chain`], or a read error.
    pub fn open(path: &Path) -> Result<Self, StateError> {
        // Check first, because taking the lock would create a file in a directory that is not ours.
        if !exists(&path.join(DATABASE))? {
            return Err(StateError::Missing {
                path: path.to_owned(),
            });
        }

        check_private(path)?;
        let lock = lock(path)?;
        remove_unfinished(path)?;
        Self::open_locked(path, lock)
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The verified manifest chain.
    pub fn chain(&self) -> &ManifestChain {
        &self.chain
    }

    /// The current recovery quorum, if any. Everything is escrowed to it.
    pub fn domain(&self) -> Option<&DomainSet> {
        self.chain.current().domain.as_ref()
    }

    /// The wraps of `k_hsm`, one for each HSM key in the current manifest.
    pub fn wraps(&self) -> &[WrappedHsmSecret] {
        &self.wraps
    }

    /// The earlier epochs' keys, from the last key history. They are unauthenticated until they are decrypted.
    pub fn earlier_keys(&self) -> Option<&EarlierKeys> {
        self.earlier_keys.as_ref()
    }

    /// The wrap of the HSM with this serial number.
    pub fn wrap_for(&self, serial: &str) -> Option<&WrappedHsmSecret> {
        self.wraps
            .iter()
            .find(|wrap| wrap.key.hsm.as_str() == serial)
    }

    /// The registry's generation. Until the first unlock it comes from the disk, and is unauthenticated.
    pub fn generation(&self) -> Result<u64, StateError> {
        Ok(self.cache.generation_and_root(&self.db)?.0)
    }

    /// How many master keys there are, retired ones included. The count is unauthenticated before an unlock.
    pub fn count_master_keys(&self) -> Result<usize, StateError> {
        let count = self
            .db
            .query_row("SELECT count(*) FROM master_key", [], |row| {
                row.get::<_, u32>(0)
            });
        Ok(count.map_err(|e| StateError::database("reading the registry", e))? as usize)
    }

    /// Checks the MACs of the whole registry and returns it. Creates a backup key if there never was one. An existing
    /// backup key must open, so that a swapped key or escrow is detected now rather than at the next backup.
    ///
    /// # Errors
    /// [`StateError::TamperedRow`] and [`StateError::TamperedTable`] say what was changed by hand; [`StateError::Seal`]
    /// for the backup key; [`StateError::OtherSealingKey`].
    pub fn unlock(&self, key: &SealingKey) -> Result<CustomerRegistry, StateError> {
        let registry = self
            .verify_for_unlock(key)
            .inspect_err(|error| self.record_failed_check(error))?;
        self.clear_damage();
        Ok(registry)
    }

    fn verify_for_unlock(&self, key: &SealingKey) -> Result<CustomerRegistry, StateError> {
        self.check_sealing_key(key)?;
        // A trigger may have been added since the database was opened.
        db::check_schema(&self.db)?;
        let macs = RegistryMacKey::new(key);
        let verified = self.cache.verify_disk(&self.db, &macs)?;
        check_session(&self.db, &macs)?;

        self.ensure_backup_key(key)?;
        self.backup_key(key)?;
        self.log_key(key)?;
        Ok(verified.registry().clone())
    }

    /// The registry with every committed change. After an unlock, this does not read the disk.
    ///
    /// # Errors
    /// [`StateError::OtherSealingKey`]. Before an unlock, also when the registry was changed by hand.
    pub fn verified_registry(&self, key: &SealingKey) -> Result<&CustomerRegistry, StateError> {
        self.check_sealing_key(key)?;
        let macs = RegistryMacKey::new(key);
        Ok(self.cache.get_or_load(&self.db, &macs)?.registry())
    }

    /// Opens the 32-byte key with which the audit log tags identities. The key stays the same for the D-TA's lifetime.
    ///
    /// # Errors
    /// When it was changed on disk, or the sealing key is wrong.
    pub fn log_key(&self, key: &SealingKey) -> Result<Zeroizing<[u8; 32]>, StateError> {
        self.check_sealing_key(key)?;
        Ok(key.open_log_key(&self.sealed_log_key()?)?)
    }

    pub(crate) fn sealed_log_key(&self) -> Result<SealedKey, StateError> {
        let key = self.sealed_key("log_key")?;
        key.ok_or_else(|| does_not_open("the audit log's key").into())
    }

    pub(crate) fn sealed_backup_key(&self) -> Result<SealedKey, StateError> {
        let key = self.sealed_key("backup_key")?;
        key.ok_or_else(|| does_not_open("the backup key").into())
    }

    fn sealed_key(&self, table: &'static str) -> Result<Option<SealedKey>, StateError> {
        let failed = |e| StateError::database("reading an encrypted key", e);
        let sql = format!("SELECT sealed FROM {table}");
        let sealed: Option<Vec<u8>> = self
            .db
            .query_row(&sql, [], |row| row.get(0))
            .optional()
            .map_err(failed)?;

        let sql = "SELECT json FROM key_escrow WHERE name = ?1";
        let escrow: Option<String> = self
            .db
            .query_row(sql, [table], |row| row.get(0))
            .optional()
            .map_err(failed)?;

        let Some(sealed) = sealed else {
            return Ok(None);
        };
        let corrupt = |e: serde_json::Error| StateError::Corrupt {
            detail: format!("the escrow of {table}: {e}"),
        };
        let escrow = escrow.map(|json| serde_json::from_str(&json).map_err(corrupt));
        Ok(Some(SealedKey {
            sealed: SealedSecret::from_bytes(&sealed).ok_or_else(|| does_not_open(table))?,
            escrow: escrow.transpose()?,
        }))
    }

    /// Creates the backup key on first unlock, for a D-TA that was initialised without one.
    fn ensure_backup_key(&self, key: &SealingKey) -> Result<(), StateError> {
        if self.sealed_key("backup_key")?.is_some() {
            return Ok(());
        }

        let failed = |e| StateError::database("writing the backup key", e);
        let transaction = self.db.unchecked_transaction().map_err(failed)?;
        let sealed = new_backup_key(&self.chain, key)?;
        insert_sealed(&transaction, "backup_key", &sealed)?;
        transaction.commit().map_err(failed)
    }

    /// Opens the backup key, which stays the same for the D-TA's lifetime.
    pub fn backup_key(&self, key: &SealingKey) -> Result<BackupKey, StateError> {
        self.check_sealing_key(key)?;
        Ok(key.open_backup_key(&self.sealed_backup_key()?)?)
    }

    pub(crate) fn check_sealing_key(&self, key: &SealingKey) -> Result<(), StateError> {
        check_sealing_key(&self.chain, key)
    }

    /// Updates the in-memory state after a reshare or an HSM change.
    pub(crate) fn update_manifests(&mut self, chain: ManifestChain, wraps: Vec<WrappedHsmSecret>) {
        self.chain = chain;
        self.wraps = wraps;
        self.in_doubt = false;
    }

    fn open_locked(path: &Path, lock: StateDirLock) -> Result<Self, StateError> {
        let database = path.join(DATABASE);
        check_private(&database)?;
        let db = db::open(&database)?;
        let chain = read_chain(&db)?;
        let wraps = read_wraps(&db, &chain)?;
        check_wraps(&chain, &wraps)?;

        Ok(Self {
            path: path.to_owned(),
            earlier_keys: read_earlier_keys(&db)?,
            db,
            cache: RegistryCache::default(),
            chain,
            wraps,
            in_doubt: false,
            has_old_pages: false,
            damage: RefCell::default(),
            database_file: WatchedDatabaseFile::new(path.join(DATABASE)),
            wal_file: WatchedDatabaseFile::new(path.join(format!("{DATABASE}-wal"))),
            session: None,
            highest_key_versions: BTreeMap::new(),
            _lock: lock,
        })
    }
}

fn write_database(
    path: &Path,
    write: impl FnOnce(&Connection) -> Result<(), StateError>,
) -> Result<(), StateError> {
    // Create the file here rather than in SQLite, so that it is private from the start.
    private_file(path, OpenOptions::new().create_new(true))?;
    let mut db = db::create(path)?;

    let failed = |e| StateError::database("writing the new database", e);
    let transaction = db.transaction().map_err(failed)?;
    write(&transaction)?;
    transaction.commit().map_err(failed)?;

    db.close().map_err(|(_, e)| failed(e))?;
    sync(path)
}

fn write_genesis(
    db: &Connection,
    chain: &ManifestChain,
    wraps: &[WrappedHsmSecret],
    key: &SealingKey,
) -> Result<(), StateError> {
    insert_chain(db, chain)?;
    insert_wraps(db, wraps)?;

    let mut log_key = Zeroizing::new([0; 32]);
    aws_lc_rs::rand::fill(&mut *log_key).map_err(|_| SealError::Random)?;
    let domain = chain.current().domain.as_ref();
    let escrow = escrow(
        domain,
        chain.authority_id(),
        (EscrowSubject::LogKey, &log_key),
    )?;
    insert_sealed(db, "log_key", &key.seal_log_key(&log_key, escrow)?)?;
    insert_sealed(db, "backup_key", &new_backup_key(chain, key)?)?;

    RegistryMacKey::new(key)
        .store(db, 0, &RegistryRows::default())
        .map(drop)
}

pub(crate) fn insert_chain(db: &Connection, chain: &ManifestChain) -> Result<(), StateError> {
    (1..)
        .zip(chain.manifests())
        .try_for_each(|(number, signed)| insert_manifest(db, number, signed))
}

/// Writes the log key or the backup key with its escrow, replacing any earlier ones.
pub(crate) fn insert_sealed(
    db: &Connection,
    table: &'static str,
    key: &SealedKey,
) -> Result<(), StateError> {
    let failed = |e| StateError::database("writing an encrypted key", e);
    let sql = format!("INSERT OR REPLACE INTO {table} (id, sealed) VALUES (1, ?1)");
    db.execute(&sql, [key.sealed.to_bytes()]).map_err(failed)?;

    if let Some(escrow) = &key.escrow {
        let json = base::json::canonical(escrow);
        let json = String::from_utf8(json).expect("JSON is UTF-8");
        let sql = "INSERT OR REPLACE INTO key_escrow (name, json) VALUES (?1, ?2)";
        db.execute(sql, params![table, json]).map_err(failed)?;
    } else {
        let sql = "DELETE FROM key_escrow WHERE name = ?1";
        db.execute(sql, [table]).map_err(failed)?;
    }
    Ok(())
}

/// Escrows a secret to the recovery quorum, if there is one.
pub(crate) fn escrow(
    domain: Option<&DomainSet>,
    authority: AuthorityId,
    (subject, secret): (EscrowSubject<'_>, &[u8; 32]),
) -> Result<Option<EscrowedSecret>, SealError> {
    domain
        .map(|domain| EscrowedSecret::encrypt(domain, authority, subject, secret))
        .transpose()
}

fn new_backup_key(chain: &ManifestChain, key: &SealingKey) -> Result<SealedKey, SealError> {
    let backup_key = BackupKey::random()?;
    let domain = chain.current().domain.as_ref();
    let subject = (EscrowSubject::BackupKey, backup_key.bytes());
    key.seal_backup_key(&backup_key, escrow(domain, chain.authority_id(), subject)?)
}

/// Writes the manifest with this number, counting from 1.
pub(crate) fn insert_manifest(
    db: &Connection,
    number: usize,
    signed: &SignedManifest,
) -> Result<(), StateError> {
    let number = i64::try_from(number).expect("manifests fit into 63 bits");
    let json = String::from_utf8(signed.to_json()).expect("JSON is UTF-8");
    let sql = "INSERT INTO manifest (number, json) VALUES (?1, ?2)";
    db.execute(sql, params![number, json])
        .map(drop)
        .map_err(|e| StateError::database("writing a manifest", e))
}

pub(crate) fn insert_wraps(db: &Connection, wraps: &[WrappedHsmSecret]) -> Result<(), StateError> {
    let sql = "INSERT INTO wrap (hsm, token_label, key_label, iv, ciphertext) \
               VALUES (?1, ?2, ?3, ?4, ?5)";
    for WrappedHsmSecret { key, sealed } in wraps {
        let values = params![
            key.hsm.as_str(),
            key.token_label.as_str(),
            key.key_label.as_str(),
            sealed.iv,
            sealed.ciphertext
        ];
        db.execute(sql, values)
            .map_err(|e| StateError::database("writing a wrapped key", e))?;
    }
    Ok(())
}

fn read_chain(db: &Connection) -> Result<ManifestChain, StateError> {
    let failed = |e| StateError::database("reading the manifests", e);
    let mut statement = db
        .prepare("SELECT json FROM manifest ORDER BY number")
        .map_err(failed)?;
    let texts = statement
        .query_map([], |row| row.get::<_, String>(0))
        .map_err(failed)?;

    let mut manifests = Vec::new();
    for text in texts {
        let text = text.map_err(failed)?;
        let signed =
            SignedManifest::from_json(text.as_bytes()).map_err(|e| StateError::Corrupt {
                detail: format!("manifest {}: {e}", manifests.len() + 1),
            })?;
        manifests.push(signed);
    }
    Ok(ManifestChain::verify(manifests)?)
}

/// The table does not store each wrap's sealing method. That comes from the signed manifest.
fn read_wraps(db: &Connection, chain: &ManifestChain) -> Result<Vec<WrappedHsmSecret>, StateError> {
    let failed = |e| StateError::database("reading the wrapped keys", e);
    let sql =
        "SELECT hsm, token_label, key_label, iv, ciphertext FROM wrap ORDER BY hsm, key_label";
    let mut statement = db.prepare(sql).map_err(failed)?;

    let name = |row: &rusqlite::Row<'_>, at: usize| {
        let text: String = row.get(at)?;
        text.parse().map_err(|e: quorum::NameError| {
            rusqlite::Error::FromSqlConversionFailure(at, rusqlite::types::Type::Text, e.into())
        })
    };
    let wrap = |row: &rusqlite::Row<'_>| {
        let hsm = name(row, 0)?;
        let listed = chain.current().hsm_keys.iter().find(|key| key.hsm == hsm);
        Ok(WrappedHsmSecret {
            key: quorum::HsmKey {
                hsm,
                seal: listed.map(|key| key.seal.clone()).unwrap_or_default(),
                token_label: name(row, 1)?,
                key_label: name(row, 2)?,
            },
            sealed: hsm_client::HsmCiphertext {
                iv: row.get(3)?,
                ciphertext: row.get(4)?,
            },
        })
    };

    let wraps = statement.query_map([], wrap).map_err(failed)?;
    wraps.collect::<Result<_, _>>().map_err(failed)
}

/// Checks that there is exactly one wrap for each HSM key in the current manifest.
pub(crate) fn check_wraps(
    chain: &ManifestChain,
    wraps: &[WrappedHsmSecret],
) -> Result<(), StateError> {
    let keys = &chain.current().hsm_keys;
    if let Some(missing) = keys
        .iter()
        .find(|key| !wraps.iter().any(|w| w.key == **key))
    {
        return Err(StateError::Corrupt {
            detail: format!(
                "there is no wrapped copy of k_hsm for key {} of HSM {}",
                missing.key_label, missing.hsm
            ),
        });
    }

    if wraps.len() != keys.len() {
        return Err(StateError::Corrupt {
            detail: format!(
                "there are {} wrapped copies of k_hsm for {} HSM keys",
                wraps.len(),
                keys.len()
            ),
        });
    }
    Ok(())
}

pub(crate) fn check_sealing_key(chain: &ManifestChain, key: &SealingKey) -> Result<(), StateError> {
    if *key.context() == SealContext::from_chain(chain) {
        Ok(())
    } else {
        Err(StateError::OtherSealingKey)
    }
}

#[cfg(test)]
mod tests;
