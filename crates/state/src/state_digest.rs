//! The state digest: a hash of a D-TA's keys, customers and holders. A backup with the current digest lacks none of
//! them.
//!
//! The digest leaves out the revocations, which customers make all day and can repeat after a restore. It needs no
//! secret, so a sealed authority knows it too. Machine-readable output calls it the fingerprint.

use std::collections::BTreeMap;

use base::{Hash, Hex};
use quorum::ManifestChain;
use sha2::{Digest, Sha256};

use crate::backup::StateBackup;
use crate::error::StateError;
use crate::registry_mac::{RegistryTable, StoredTableMacs};
use crate::state_dir::StateDir;

impl StateDir {
    /// The digest of the keys, customers and holders on disk.
    pub fn state_digest(&self) -> Result<Hash, StateError> {
        let admin = self.record_damage(self.admin_chain())?;
        let admin_records = admin.map_or(0, |it| it.records().len());
        let tables = self.record_damage(StoredTableMacs::read(&self.db))?.tables;
        Ok(state_digest(self.chain(), admin_records, &tables))
    }
}

impl StateBackup {
    /// The digest of the keys, customers and holders in this backup.
    pub fn state_digest(&self) -> Hash {
        let admin_records = self.admin_records().len();
        state_digest(self.chain(), admin_records, &self.stored().tables)
    }
}

fn state_digest(
    chain: &ManifestChain,
    admin_records: usize,
    tables: &BTreeMap<RegistryTable, (i64, [u8; 32])>,
) -> Hash {
    let mut hash = Sha256::new()
        .chain_update(b"dta fingerprint v1\n")
        .chain_update(chain.current().hash().as_bytes())
        .chain_update((admin_records as u64).to_be_bytes());

    for (table, (_, mac)) in tables {
        if *table != RegistryTable::Revocation {
            hash.update(mac);
        }
    }
    Hex(hash.finalize().into())
}
