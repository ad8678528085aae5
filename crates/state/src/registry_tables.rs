//! The protected tables as stored in a database, with their MACs. This module checks nothing.

use std::collections::BTreeMap;

use rusqlite::{Connection, params};

use crate::error::StateError;

/// A table whose rows are MACed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum RegistryTable {
    Customer,
    SigningKey,
    MasterKey,
    /// This table can be very large, so its MAC covers a set hash.
    Revocation,
}

impl RegistryTable {
    pub(crate) const ALL: [Self; 4] = [
        Self::Customer,
        Self::SigningKey,
        Self::MasterKey,
        Self::Revocation,
    ];

    /// The tables whose MAC covers the list of their rows' MACs.
    pub(crate) const CUSTOMERS_AND_KEYS: [Self; 3] =
        [Self::Customer, Self::SigningKey, Self::MasterKey];

    /// The table's name in the database.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Customer => "customer",
            Self::SigningKey => "signing_key",
            Self::MasterKey => "master_key",
            Self::Revocation => "revocation",
        }
    }
}

/// A protected row: canonical JSON and its MAC.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct RegistryRow {
    pub(crate) body: String,
    pub(crate) mac: [u8; 32],
}

/// The rows of all protected tables.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct RegistryRows {
    tables: BTreeMap<RegistryTable, BTreeMap<String, RegistryRow>>,
}

impl RegistryRows {
    /// One table, by key.
    pub(crate) fn table(&self, table: RegistryTable) -> &BTreeMap<String, RegistryRow> {
        static EMPTY: BTreeMap<String, RegistryRow> = BTreeMap::new();
        self.tables.get(&table).unwrap_or(&EMPTY)
    }

    pub(crate) fn put(&mut self, table: RegistryTable, key: String, row: RegistryRow) {
        self.tables.entry(table).or_default().insert(key, row);
    }

    pub(crate) fn count(&self, table: RegistryTable) -> i64 {
        i64::try_from(self.table(table).len()).expect("rows fit into 63 bits")
    }
}

/// The table MACs and the root, as stored in a database.
pub(crate) struct StoredTableMacs {
    generation: u64,
    pub(crate) root: [u8; 32],
    pub(crate) tables: BTreeMap<RegistryTable, (i64, [u8; 32])>,
}

impl StoredTableMacs {
    pub(crate) fn read(db: &Connection) -> Result<Self, StateError> {
        let mut tables = BTreeMap::new();
        for table in RegistryTable::ALL {
            tables.insert(table, table_entry(read_table(db, table)?, table)?);
        }

        let (generation, root) = read_root(db)?;
        Ok(Self {
            generation,
            root,
            tables,
        })
    }

    pub(crate) fn generation(&self) -> u64 {
        self.generation
    }

    pub(crate) fn macs(&self) -> [[u8; 32]; 4] {
        RegistryTable::ALL.map(|table| self.tables[&table].1)
    }
}

/// The protected tables as stored, with all their MACs, not yet checked.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct StoredRegistry {
    pub(crate) generation: u64,
    pub(crate) root: [u8; 32],
    pub(crate) rows: RegistryRows,
    /// Each table's recorded row count and MAC.
    pub(crate) tables: BTreeMap<RegistryTable, (i64, [u8; 32])>,
}

impl StoredRegistry {
    pub(crate) fn read(db: &Connection) -> Result<Self, StateError> {
        let mut rows = RegistryRows::default();
        let mut tables = BTreeMap::new();
        for table in RegistryTable::ALL {
            for (key, row) in read_rows(db, table)? {
                rows.put(table, key, row);
            }
            if let Some(found) = read_table(db, table)? {
                tables.insert(table, found);
            }
        }

        let (generation, root) = read_root(db)?;
        Ok(Self {
            generation,
            root,
            rows,
            tables,
        })
    }

    /// Writes the tables into a database that has no rows yet.
    pub(crate) fn write(&self, db: &Connection) -> Result<(), StateError> {
        let failed = |e| StateError::database("writing the registry", e);
        for table in RegistryTable::ALL {
            let sql = format!(
                "INSERT INTO {} (key, body, mac) VALUES (?1, ?2, ?3)",
                table.name()
            );
            for (key, row) in self.rows.table(table) {
                db.execute(&sql, params![key, row.body, row.mac])
                    .map_err(failed)?;
            }
        }

        let macs = self.tables.iter().map(|(table, (_, mac))| (*table, *mac));
        write_macs(db, self.generation, &self.rows, &macs.collect(), &self.root)
    }
}

pub(crate) fn write_macs(
    db: &Connection,
    generation: u64,
    rows: &RegistryRows,
    tables: &BTreeMap<RegistryTable, [u8; 32]>,
    root: &[u8; 32],
) -> Result<(), StateError> {
    let tables = tables
        .iter()
        .map(|(table, mac)| (*table, (rows.count(*table), *mac)));
    write_table_macs(db, generation, &tables.collect(), root)
}

pub(crate) fn write_table_macs(
    db: &Connection,
    generation: u64,
    tables: &BTreeMap<RegistryTable, (i64, [u8; 32])>,
    root: &[u8; 32],
) -> Result<(), StateError> {
    let failed = |e| StateError::database("writing the registry", e);
    for (table, (count, mac)) in tables {
        db.execute(
            "INSERT OR REPLACE INTO registry_table (name, row_count, mac) VALUES (?1, ?2, ?3)",
            params![table.name(), count, mac],
        )
        .map_err(failed)?;
    }

    let number = i64::try_from(generation).expect("generations fit into 63 bits");
    db.execute(
        "INSERT OR REPLACE INTO registry (id, generation, mac) VALUES (1, ?1, ?2)",
        params![number, root],
    )
    .map_err(failed)?;
    Ok(())
}

pub(crate) fn table_entry(
    entry: Option<(i64, [u8; 32])>,
    table: RegistryTable,
) -> Result<(i64, [u8; 32]), StateError> {
    entry.ok_or_else(|| StateError::TamperedTable {
        table: table.name(),
        detail: "its entry in registry_table is missing".to_owned(),
    })
}

fn read_rows(
    db: &Connection,
    table: RegistryTable,
) -> Result<Vec<(String, RegistryRow)>, StateError> {
    let failed = |e| StateError::database("reading the registry", e);
    let sql = format!("SELECT key, body, mac FROM {} ORDER BY key", table.name());
    let mut statement = db.prepare(&sql).map_err(failed)?;

    let row = |row: &rusqlite::Row<'_>| {
        Ok((
            row.get(0)?,
            RegistryRow {
                body: row.get(1)?,
                mac: row.get(2)?,
            },
        ))
    };
    let rows = statement.query_map([], row).map_err(failed)?;
    rows.collect::<Result<_, _>>().map_err(failed)
}

fn read_table(
    db: &Connection,
    table: RegistryTable,
) -> Result<Option<(i64, [u8; 32])>, StateError> {
    use rusqlite::OptionalExtension;
    let sql = "SELECT row_count, mac FROM registry_table WHERE name = ?1";
    db.query_row(sql, [table.name()], |row| Ok((row.get(0)?, row.get(1)?)))
        .optional()
        .map_err(|e| StateError::database("reading the registry", e))
}

/// Generation and root, unchecked.
pub(crate) fn read_root(db: &Connection) -> Result<(u64, [u8; 32]), StateError> {
    use rusqlite::OptionalExtension;
    let sql = "SELECT generation, mac FROM registry WHERE id = 1";
    let row: Option<(i64, [u8; 32])> = db
        .query_row(sql, [], |row| Ok((row.get(0)?, row.get(1)?)))
        .optional()
        .map_err(|e| StateError::database("reading the registry", e))?;

    row.and_then(|(generation, mac)| Some((u64::try_from(generation).ok()?, mac)))
        .ok_or_else(|| StateError::TamperedTable {
            table: "registry",
            detail: "its only row is missing or has no valid generation".to_owned(),
        })
}
