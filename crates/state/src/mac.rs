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

use base::words::counted;
use hmac::{Hmac, Mac};
use rusqlite::Connection;
use sha2::Sha256;
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

use crate::error::StateError;
pub(crate) use crate::mac_rows::{Carried, Row, Rows, Stored, Table, read_generation};
use crate::mac_rows::{table_entry, write_macs, write_table_macs};
use crate::seal::SealingKey;

/// The XOR of the elements of a set of rows, and their count. Never stored.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct SetHash {
    count: u64,
    sum: [u8; 32],
}

impl SetHash {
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

impl std::fmt::Debug for SetHash {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "SetHash(of {})", self.count)
    }
}

/// The key of the registry's MACs.
pub(crate) struct Macs(Zeroizing<[u8; 32]>);

impl Macs {
    pub(crate) fn new(key: &SealingKey) -> Self {
        Self(key.registry_mac_key())
    }

    pub(crate) fn row(&self, table: Table, key: &str, body: String) -> Row {
        let fields = [table.name().as_bytes(), key.as_bytes(), body.as_bytes()];
        let mac = self.over("dta registry row v1", fields);
        Row { body, mac }
    }

    /// Reads every protected row and checks all MACs.
    pub(crate) fn load(&self, db: &Connection) -> Result<(u64, Rows), StateError> {
        let stored = Stored::read(db)?;
        Ok((stored.generation, self.check(&stored)?))
    }

    /// Reads the rows of customers and keys. For revocations it reads only the table's MAC, which the root covers.
    pub(crate) fn load_registry(&self, db: &Connection) -> Result<(u64, Rows), StateError> {
        let stored = Stored::read_some(db, |table| table != Table::Revocation)?;
        Ok((stored.generation, self.check(&stored)?))
    }

    pub(crate) fn set_hash(&self, table: Table, rows: &Rows) -> SetHash {
        let mut hash = SetHash::default();
        for (key, row) in rows.table(table) {
            self.toggle(&mut hash, (table, key.as_str()), &row.body);
            hash.increment();
        }
        hash
    }

    /// Adds a row's element to the XOR, or removes it. The caller updates the count.
    pub(crate) fn toggle(&self, hash: &mut SetHash, (table, key): (Table, &str), body: &str) {
        let fields = [table.name().as_bytes(), key.as_bytes(), body.as_bytes()];
        let element = self.over("dta registry element v1", fields);
        for (sum, byte) in hash.sum.iter_mut().zip(element) {
            *sum ^= byte;
        }
    }

    /// Checks that the root covers all table MACs, and that the revocation table's MAC matches this set.
    pub(crate) fn check_carried(
        &self,
        carried: &Carried,
        revocations: &SetHash,
    ) -> Result<(), StateError> {
        let generation = carried.generation();
        if !same(&self.root_over(generation, &carried.macs()), &carried.root) {
            return Err(not_together(generation));
        }

        let (_, mac) = carried.tables[&Table::Revocation];
        if same(&self.set_mac(Table::Revocation, revocations), &mac) {
            return Ok(());
        }

        Err(StateError::TamperedTable {
            table: Table::Revocation.name(),
            detail: "it differs from the table that was checked at unlock".to_owned(),
        })
    }

    /// The MAC that binds a root to the unlock session in which it was made.
    pub(crate) fn session(&self, session: &[u8; 16], root: &[u8; 32]) -> [u8; 32] {
        let fields = [session.as_slice(), root];
        self.over("dta registry session v1", fields)
    }

    pub(crate) fn is_session(&self, session: &[u8; 16], root: &[u8; 32], mac: &[u8; 32]) -> bool {
        same(&self.session(session, root), mac)
    }

    /// Rewrites the MACs after a change to the revocations, and returns the root.
    pub(crate) fn store_carried(
        &self,
        db: &Connection,
        mut carried: Carried,
        generation: u64,
        revocations: &SetHash,
    ) -> Result<[u8; 32], StateError> {
        let count = i64::try_from(revocations.count).expect("rows fit into 63 bits");
        let mac = self.set_mac(Table::Revocation, revocations);
        carried.tables.insert(Table::Revocation, (count, mac));

        let root = self.root_over(generation, &carried.macs());
        write_table_macs(db, generation, &carried.tables, &root)?;
        Ok(root)
    }

    /// Checks all MACs in `stored`.
    pub(crate) fn check(&self, stored: &Stored) -> Result<Rows, StateError> {
        for table in Table::ALL {
            for (key, row) in stored.rows.table(table) {
                let expected = self.row(table, key, row.body.clone()).mac;
                if !same(&expected, &row.mac) {
                    return Err(StateError::TamperedRow {
                        table: table.name(),
                        key: key.clone(),
                    });
                }
            }
            self.check_table(table, stored)?;
        }

        let generation = stored.generation;
        if !same(&self.root(generation, &stored.rows), &stored.root) {
            return Err(not_together(generation));
        }
        Ok(stored.rows.clone())
    }

    /// Adds the table MACs and the root to rows that already have their own MACs.
    pub(crate) fn stored(&self, generation: u64, rows: Rows) -> Stored {
        let table = |table: Table| (table, (rows.count(table), self.table(table, &rows)));
        Stored {
            generation,
            root: self.root(generation, &rows),
            tables: Table::ALL.map(table).into(),
            rows,
        }
    }

    /// Writes the table MACs and the root, and returns the root.
    pub(crate) fn store(
        &self,
        db: &Connection,
        generation: u64,
        rows: &Rows,
    ) -> Result<[u8; 32], StateError> {
        let macs = Table::ALL.map(|table| (table, self.table(table, rows)));
        let root = self.root(generation, rows);
        write_macs(db, generation, rows, &macs.into(), &root)?;
        Ok(root)
    }

    fn check_table(&self, table: Table, stored: &Stored) -> Result<(), StateError> {
        let tampered = |detail| StateError::TamperedTable {
            table: table.name(),
            detail,
        };

        let have = stored.rows.count(table);
        let (written, mac) = &table_entry(stored.tables.get(&table).copied(), table)?;
        if *written != have {
            return Err(tampered(format!(
                "it has {}, but {written} were written",
                counted(have, "row")
            )));
        }

        if !same(&self.table(table, &stored.rows), mac) {
            return Err(tampered(
                "a row was replaced with a different or older one".to_owned(),
            ));
        }
        Ok(())
    }

    fn table(&self, table: Table, rows: &Rows) -> [u8; 32] {
        if let Some((_, mac)) = rows.unread(table) {
            return mac;
        }
        if table == Table::Revocation {
            return self.set_mac(table, &self.set_hash(table, rows));
        }

        let name = [table.name().as_bytes()].into_iter();
        let macs = rows.table(table).values().map(|row| row.mac.as_slice());
        self.over("dta registry table v1", name.chain(macs))
    }

    fn set_mac(&self, table: Table, hash: &SetHash) -> [u8; 32] {
        let name = table.name().as_bytes();
        if hash.count == 0 {
            return self.over("dta registry table v1", [name]);
        }
        let count = hash.count.to_be_bytes();
        self.over("dta registry table v2", [name, &count, &hash.sum])
    }

    fn root(&self, generation: u64, rows: &Rows) -> [u8; 32] {
        self.root_over(generation, &Table::ALL.map(|table| self.table(table, rows)))
    }

    fn root_over(&self, generation: u64, tables: &[[u8; 32]; 4]) -> [u8; 32] {
        let generation = generation.to_be_bytes();
        let fields = [generation.as_slice()].into_iter();
        self.over(
            "dta registry v1",
            fields.chain(tables.iter().map(<[u8; 32]>::as_slice)),
        )
    }

    fn over<'a>(&self, label: &'a str, fields: impl IntoIterator<Item = &'a [u8]>) -> [u8; 32] {
        let mut mac =
            Hmac::<Sha256>::new_from_slice(&*self.0).expect("HMAC takes a key of any length");
        for field in [label.as_bytes()].into_iter().chain(fields) {
            let length = u64::try_from(field.len()).expect("lengths fit into 64 bits");
            mac.update(&length.to_be_bytes());
            mac.update(field);
        }
        mac.finalize().into_bytes().into()
    }
}

fn not_together(generation: u64) -> StateError {
    StateError::TamperedTable {
        table: "registry",
        detail: format!("generation {generation} does not match the tables"),
    }
}

fn same(expected: &[u8; 32], found: &[u8; 32]) -> bool {
    expected.ct_eq(found).into()
}
