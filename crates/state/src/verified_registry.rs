//! The registry as this process verified it, and as its own changes have left it.
//!
//! A change computes every MAC from this copy, and reads no row from the disk. So a row that was edited, added, removed
//! or rolled back in the file never gets into a new MAC, and the next unlock or backup still detects it. The copy holds
//! no secret in the clear, and changes only after a commit.

use std::cell::OnceCell;
use std::collections::BTreeMap;

use rusqlite::Connection;

use crate::error::StateError;
use crate::log_continuity::RegistryPosition;
use crate::registry::CustomerRegistry;
use crate::registry_mac::{RegistryMacKey, RegistryRows, RegistryTable, StoredRegistry};
use crate::registry_tables::read_root;

/// The verified customers and keys, with all the MACs that the next change needs.
#[derive(Debug)]
pub(crate) struct VerifiedRegistry {
    registry: CustomerRegistry,
    /// Each row's MAC, by table and key. The revocations have a set hash instead.
    row_macs: BTreeMap<RegistryTable, BTreeMap<String, [u8; 32]>>,
    root: [u8; 32],
}

impl VerifiedRegistry {
    /// The caller has checked `rows` against `root`, or has computed `root` from them.
    pub(crate) fn new(
        generation: u64,
        rows: &RegistryRows,
        root: [u8; 32],
    ) -> Result<Self, StateError> {
        let row_macs = RegistryTable::CUSTOMERS_AND_KEYS
            .map(|table| (table, row_macs(rows, table).collect()))
            .into();

        Ok(Self {
            registry: CustomerRegistry::from_rows(generation, rows)?,
            row_macs,
            root,
        })
    }

    pub(crate) fn registry(&self) -> &CustomerRegistry {
        &self.registry
    }

    /// The MACs that the rows of `table` have once `written` is stored, in key order.
    pub(crate) fn row_macs_after<'a>(
        &'a self,
        table: RegistryTable,
        written: &'a RegistryRows,
    ) -> Vec<&'a [u8; 32]> {
        let mut existing = self.row_macs[&table].iter().peekable();
        let mut merged = Vec::new();

        for (key, row) in written.table(table) {
            while let Some((_, mac)) = existing.next_if(|(other, _)| *other < key) {
                merged.push(mac);
            }
            // Skip the row that this one replaces, if any.
            existing.next_if(|(other, _)| *other == key);
            merged.push(&row.mac);
        }

        merged.extend(existing.map(|(_, mac)| mac));
        merged
    }
}

/// Holds the [`VerifiedRegistry`] from the first unlock or change until the state directory is closed.
#[derive(Debug, Default)]
pub(crate) struct RegistryCache {
    verified: OnceCell<VerifiedRegistry>,
    /// What the first unlock must find.
    required: Option<RegistryPosition>,
}

impl RegistryCache {
    pub(crate) fn new(verified: VerifiedRegistry) -> Self {
        Self {
            verified: verified.into(),
            required: None,
        }
    }

    /// Has the first unlock refuse every other registry.
    pub(crate) fn require(&mut self, position: RegistryPosition) {
        self.required = Some(position);
    }

    /// The verified generation and root. Only before the first unlock do they come from the disk.
    pub(crate) fn generation_and_root(
        &self,
        db: &Connection,
    ) -> Result<(u64, [u8; 32]), StateError> {
        match self.verified.get() {
            Some(verified) => Ok((verified.registry.generation(), verified.root)),
            None => read_root(db),
        }
    }

    /// The verified registry. Only the first call reads the disk.
    pub(crate) fn get_or_load(
        &self,
        db: &Connection,
        macs: &RegistryMacKey,
    ) -> Result<&VerifiedRegistry, StateError> {
        match self.verified.get() {
            Some(verified) => Ok(verified),
            None => self.verify_disk(db, macs),
        }
    }

    /// Checks every row on the disk, and returns the registry that they hold.
    pub(crate) fn verify_disk(
        &self,
        db: &Connection,
        macs: &RegistryMacKey,
    ) -> Result<&VerifiedRegistry, StateError> {
        let stored = self.read_checked(db, macs)?;
        if let Some(verified) = self.verified.get() {
            return Ok(verified);
        }

        let verified = VerifiedRegistry::new(stored.generation, &stored.rows, stored.root)?;
        Ok(self.verified.get_or_init(|| verified))
    }

    /// Reads every protected row, and checks all MACs and that the root is the current one.
    pub(crate) fn read_checked(
        &self,
        db: &Connection,
        macs: &RegistryMacKey,
    ) -> Result<StoredRegistry, StateError> {
        let stored = StoredRegistry::read(db)?;
        macs.check(&stored)?;

        // An older copy of the whole file has valid MACs too.
        match (self.verified.get(), &self.required) {
            (None, Some(required)) => required.ensure_matches(&stored, macs)?,
            _ => self.check_root(&stored.root)?,
        }
        Ok(stored)
    }

    /// Refuses another copy of the whole registry, such as an older one, whose MACs are all valid.
    pub(crate) fn check_root(&self, root: &[u8; 32]) -> Result<(), StateError> {
        if self
            .verified
            .get()
            .is_none_or(|verified| verified.root == *root)
        {
            return Ok(());
        }

        Err(StateError::TamperedTable {
            table: "registry",
            detail: "it was replaced with a different or older one since the unlock".to_owned(),
        })
    }

    /// Records a committed change of customers or keys.
    pub(crate) fn record_change(
        &mut self,
        changed: &CustomerRegistry,
        written: &RegistryRows,
        root: [u8; 32],
    ) {
        if let Some(verified) = self.verified.get_mut() {
            verified.registry.merge(changed);
            for (table, macs) in &mut verified.row_macs {
                macs.extend(row_macs(written, *table));
            }
            verified.root = root;
        }
    }

    /// Records a committed change of a revocation.
    pub(crate) fn record_revocation(&mut self, generation: u64, root: [u8; 32]) {
        if let Some(verified) = self.verified.get_mut() {
            verified.registry.set_generation(generation);
            verified.root = root;
        }
    }
}

/// Whether the change that led to `root` is in the database. A commit that reports a failure may still have happened.
///
/// Such a change is also durable: in WAL mode with `synchronous = FULL`, SQLite shows a transaction only after it has
/// synced the log. After a failed write or sync, this connection still reads the old root.
pub(crate) fn is_committed(db: &Connection, root: &[u8; 32]) -> bool {
    db.is_autocommit() && read_root(db).is_ok_and(|(_, stored)| stored == *root)
}

fn row_macs(rows: &RegistryRows, table: RegistryTable) -> impl Iterator<Item = (String, [u8; 32])> {
    let rows = rows.table(table).iter();
    rows.map(|(key, row)| (key.clone(), row.mac))
}

#[cfg(test)]
mod tests;
