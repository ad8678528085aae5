//! The MACs that reveal manual changes to the registry.
//!
//! Each row of a protected table carries a MAC over its table, key and body. Each table has a MAC over the ordered set
//! of its rows' MACs. One root MAC covers all tables and the generation. So a row's MAC identifies a changed or added
//! row, a table's MAC reveals a removed or rolled-back row, and the root reveals tables from different generations.
//!
//! All are HMAC-SHA256 under a key derived from K, over length-prefixed fields (`be64(length) || bytes`):
//!
//! - row: `dta registry row v1`, table, key, body;
//! - table: `dta registry table v1`, table, then each row's MAC in key order;
//! - the table of revocations, unless it is empty: `dta registry table v2`, table, be64(number of rows), and the XOR of
//!   all rows' **elements**: element: `dta registry element v1`, table, key, body;
//! - root: `dta registry v1`, be64(generation), then the MACs of the tables;
//! - the session in which the registry got its root: `dta registry session v1`, session id, root.
//!
//! Neither the elements nor their XOR are ever stored. To an attacker without the key they are unknown, independent
//! random numbers, so the attacker cannot find another set of rows with the same XOR. Changing one row computes only
//! two elements, however large the table is.

use base::plural::pluralise;
use hmac::{Hmac, KeyInit, Mac};
use rusqlite::Connection;
use sha2::Sha256;
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

use crate::error::StateError;
pub(crate) use crate::registry_tables::{
    RegistryRow, RegistryRows, RegistryTable, StoredRegistry, StoredTableMacs,
};
use crate::registry_tables::{table_entry, write_macs, write_table_macs};
use crate::sealing_key::SealingKey;

/// The XOR of the elements of a set of rows, and their count. Never stored.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct RowSetHash {
    count: u64,
    sum: [u8; 32],
}

impl RowSetHash {
    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    pub(crate) fn increment(&mut self) {
        self.count += 1;
    }

    pub(crate) fn decrement(&mut self) {
        self.count = self.count.saturating_sub(1);
    }
}

impl std::fmt::Debug for RowSetHash {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "RowSetHash(of {})", self.count)
    }
}

/// The key of the registry's MACs.
pub(crate) struct RegistryMacKey(Zeroizing<[u8; 32]>);

impl RegistryMacKey {
    pub(crate) fn new(key: &SealingKey) -> Self {
        Self(key.registry_mac_key())
    }

    pub(crate) fn protect_row(&self, table: RegistryTable, key: &str, body: String) -> RegistryRow {
        let fields = [table.name().as_bytes(), key.as_bytes(), body.as_bytes()];
        let mac = self.hmac_over("dta registry row v1", fields);
        RegistryRow { body, mac }
    }

    pub(crate) fn set_hash(&self, table: RegistryTable, rows: &RegistryRows) -> RowSetHash {
        let mut hash = RowSetHash::default();
        for (key, row) in rows.table(table) {
            self.toggle(&mut hash, (table, key.as_str()), &row.body);
            hash.increment();
        }
        hash
    }

    /// Adds a row's element to the XOR, or removes it. The caller updates the count.
    pub(crate) fn toggle(
        &self,
        hash: &mut RowSetHash,
        (table, key): (RegistryTable, &str),
        body: &str,
    ) {
        let fields = [table.name().as_bytes(), key.as_bytes(), body.as_bytes()];
        let element = self.hmac_over("dta registry element v1", fields);
        for (sum, byte) in hash.sum.iter_mut().zip(element) {
            *sum ^= byte;
        }
    }

    /// Checks that the root covers the generation and all table MACs.
    pub(crate) fn check_root_mac(&self, table_macs: &StoredTableMacs) -> Result<(), StateError> {
        let generation = table_macs.generation();
        if !macs_match(
            &self.root_mac_over(generation, &table_macs.macs()),
            &table_macs.root,
        ) {
            return Err(generation_mismatch(generation));
        }
        Ok(())
    }

    /// Checks that the root covers all table MACs, and that the revocation table's MAC matches this set.
    pub(crate) fn check_table_macs(
        &self,
        table_macs: &StoredTableMacs,
        revocations: &RowSetHash,
    ) -> Result<(), StateError> {
        self.check_root_mac(table_macs)?;

        let (_, mac) = table_macs.tables[&RegistryTable::Revocation];
        if macs_match(&self.set_mac(RegistryTable::Revocation, revocations), &mac) {
            return Ok(());
        }

        Err(StateError::TamperedTable {
            table: RegistryTable::Revocation.name(),
            detail: "it differs from the table that was checked at unlock".to_owned(),
        })
    }

    /// The MAC that binds a root to the unlock session in which it was made.
    pub(crate) fn session_mac(&self, session: &[u8; 16], root: &[u8; 32]) -> [u8; 32] {
        let fields = [session.as_slice(), root];
        self.hmac_over("dta registry session v1", fields)
    }

    pub(crate) fn is_valid_session_mac(
        &self,
        session: &[u8; 16],
        root: &[u8; 32],
        mac: &[u8; 32],
    ) -> bool {
        macs_match(&self.session_mac(session, root), mac)
    }

    /// Rewrites the MACs after a change to the revocations, and returns the root.
    pub(crate) fn store_table_macs(
        &self,
        db: &Connection,
        mut table_macs: StoredTableMacs,
        generation: u64,
        revocations: &RowSetHash,
    ) -> Result<[u8; 32], StateError> {
        let count = i64::try_from(revocations.count).expect("rows fit into 63 bits");
        let mac = self.set_mac(RegistryTable::Revocation, revocations);
        table_macs
            .tables
            .insert(RegistryTable::Revocation, (count, mac));
        self.store_root(db, &table_macs, generation)
    }

    /// Writes these table MACs with a new root over them, and returns the root.
    pub(crate) fn store_root(
        &self,
        db: &Connection,
        table_macs: &StoredTableMacs,
        generation: u64,
    ) -> Result<[u8; 32], StateError> {
        let root = self.root_mac_over(generation, &table_macs.macs());
        write_table_macs(db, generation, &table_macs.tables, &root)?;
        Ok(root)
    }

    /// Checks all MACs in `stored`.
    pub(crate) fn check(&self, stored: &StoredRegistry) -> Result<(), StateError> {
        for table in RegistryTable::ALL {
            for (key, row) in stored.rows.table(table) {
                let expected = self.protect_row(table, key, row.body.clone()).mac;
                if !macs_match(&expected, &row.mac) {
                    return Err(StateError::TamperedRow {
                        table: table.name(),
                        key: key.clone(),
                    });
                }
            }

            // Valid row MACs do not reveal a row that was removed, or replaced with its older version.
            self.check_table(table, stored)?;
        }

        // Valid table MACs do not reveal a whole table that was copied from an older generation.
        let generation = stored.generation;
        if !macs_match(&self.root_mac(generation, &stored.rows), &stored.root) {
            return Err(generation_mismatch(generation));
        }
        Ok(())
    }

    /// Adds the table MACs and the root to rows that already have their own MACs.
    pub(crate) fn protect_registry(&self, generation: u64, rows: RegistryRows) -> StoredRegistry {
        let table =
            |table: RegistryTable| (table, (rows.count(table), self.table_mac(table, &rows)));
        StoredRegistry {
            generation,
            root: self.root_mac(generation, &rows),
            tables: RegistryTable::ALL.map(table).into(),
            rows,
        }
    }

    /// Writes the table MACs and the root, and returns the root.
    pub(crate) fn store(
        &self,
        db: &Connection,
        generation: u64,
        rows: &RegistryRows,
    ) -> Result<[u8; 32], StateError> {
        let macs = RegistryTable::ALL.map(|table| (table, self.table_mac(table, rows)));
        let root = self.root_mac(generation, rows);
        write_macs(db, generation, rows, &macs.into(), &root)?;
        Ok(root)
    }

    fn check_table(&self, table: RegistryTable, stored: &StoredRegistry) -> Result<(), StateError> {
        let tampered = |detail| StateError::TamperedTable {
            table: table.name(),
            detail,
        };

        let have = stored.rows.count(table);
        let (written, mac) = &table_entry(stored.tables.get(&table).copied(), table)?;
        if *written != have {
            return Err(tampered(format!(
                "it has {}, but {written} were written",
                pluralise(have, "row")
            )));
        }

        if !macs_match(&self.table_mac(table, &stored.rows), mac) {
            return Err(tampered(
                "a row was replaced with a different or older one".to_owned(),
            ));
        }
        Ok(())
    }

    fn table_mac(&self, table: RegistryTable, rows: &RegistryRows) -> [u8; 32] {
        if table == RegistryTable::Revocation {
            return self.set_mac(table, &self.set_hash(table, rows));
        }

        self.list_mac(table, rows.table(table).values().map(|row| &row.mac))
    }

    /// The MAC of a table of customers or keys, from its rows' MACs in key order.
    pub(crate) fn list_mac<'a>(
        &self,
        table: RegistryTable,
        row_macs: impl IntoIterator<Item = &'a [u8; 32]>,
    ) -> [u8; 32] {
        let name = [table.name().as_bytes()].into_iter();
        let macs = row_macs.into_iter().map(<[u8; 32]>::as_slice);
        self.hmac_over("dta registry table v1", name.chain(macs))
    }

    fn set_mac(&self, table: RegistryTable, hash: &RowSetHash) -> [u8; 32] {
        let name = table.name().as_bytes();
        if hash.count == 0 {
            return self.hmac_over("dta registry table v1", [name]);
        }
        let count = hash.count.to_be_bytes();
        self.hmac_over("dta registry table v2", [name, &count, &hash.sum])
    }

    fn root_mac(&self, generation: u64, rows: &RegistryRows) -> [u8; 32] {
        self.root_mac_over(
            generation,
            &RegistryTable::ALL.map(|table| self.table_mac(table, rows)),
        )
    }

    fn root_mac_over(&self, generation: u64, tables: &[[u8; 32]; 4]) -> [u8; 32] {
        let generation = generation.to_be_bytes();
        let fields = [generation.as_slice()].into_iter();
        self.hmac_over(
            "dta registry v1",
            fields.chain(tables.iter().map(<[u8; 32]>::as_slice)),
        )
    }

    fn hmac_over<'a>(
        &self,
        label: &'a str,
        fields: impl IntoIterator<Item = &'a [u8]>,
    ) -> [u8; 32] {
        let mut mac =
            Hmac::<Sha256>::new_from_slice(&*self.0).expect("HMAC takes a key of any length");
        for field in [label.as_bytes()].into_iter().chain(fields) {
            // The length prefix stops an attacker from moving bytes between a row's key and its body.
            let length = u64::try_from(field.len()).expect("lengths fit into 64 bits");
            mac.update(&length.to_be_bytes());
            mac.update(field);
        }
        mac.finalize().into_bytes().into()
    }
}

fn generation_mismatch(generation: u64) -> StateError {
    StateError::TamperedTable {
        table: "registry",
        detail: format!("generation {generation} does not match the tables"),
    }
}

fn macs_match(expected: &[u8; 32], found: &[u8; 32]) -> bool {
    expected.ct_eq(found).into()
}
