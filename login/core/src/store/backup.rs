//! Backup and restore. A backup is an SQLite file whichever database it comes from, so it also moves a login between them.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::Serialize;
use sql::{Access, End};
use tempfile::TempPath;

use super::database::{Database, Place};
use super::home::{DATABASE, Home, at};
use super::row_key::RowKey;
use super::{Store, places, schema};
use crate::dta_logs::{COMPARED, Findings};
use crate::records::SiteValue;
use crate::settings::Settings;
use crate::{Result, Seconds};

/// The tables that matter only to running verifiers.
const FLEETING: [&str; 5] = ["answered", "pending", "errand", "verifier", "lease"];
/// Rows in one `INSERT`.
const ROWS_AT_ONCE: usize = 64;

/// Why the rows of a backup are trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trust {
    /// The rows' MACs are checked. A backup of version 1 has none, and the operator who names it attests to it.
    Macs,
    Operator,
}

#[derive(Debug, Serialize)]
pub struct Restored {
    pub users: u32,
    /// Whether the MACs of the rows were checked.
    pub verified: bool,
    /// Where the `login.db` that was there is now.
    pub replaced: Option<PathBuf>,
}

impl Database {
    /// Checks a copy of `backup`, and puts it in place. Until the very end, a failure or a kill changes nothing.
    ///
    /// The copy gets a new key for its MACs. Once every wrapping key has changed too, the old key is worth nothing.
    pub fn restore(
        place: Place<'_>,
        backup: &Path,
        trust: Trust,
        settings: &Settings,
        now: Seconds,
    ) -> Result<Restored> {
        let home = Home::enter(place.directory)?;
        File::open(backup).map_err(at(backup))?;
        // The backup may be `login.db` itself.
        home.set_foreign_log_aside()?;

        let (version, scratch) = {
            // A snapshot may have caught a commit halfway, which SQLite then has to roll back.
            let source = Self::in_file(backup)?;
            let source = source.unwatched()?;
            (source.examine_file()?, source.vacuum_into(&home)?)
        };

        let copy = Self::in_scratch(&scratch)?;
        let mut store = copy.unwatched()?;
        let verified = version > 1 && trust == Trust::Macs;
        store.exclusively(|| store.upgrade(version, settings, now))?;
        if verified {
            store.unlock(settings)?;
            store.check_rows()?;
            store.key = Arc::new(RowKey::new());
        }

        let alarm = Self::open_alarm(&home, settings);
        store.exclusively(|| {
            store.overtake(home.floor())?;
            store.mark_restored(settings, now)?;
            store.forget_what_is_fleeting()?;
            if let Some(alarm) = &alarm {
                store.put(alarm)?;
            }
            store.seal_under(&store.key, settings)
        })?;
        let users = store.count_enabled_users()?;
        let generation = store.generation()?;

        if let Some(server) = place.server {
            Self::make_cluster(&home, server, |empty| store.copy_to(empty))?;
        }

        let replaced = home.set_aside()?;
        if place.server.is_some() {
            // The PIN attempts in `login.db` are stale from now on.
            home.remove_the_file()?;
        } else {
            home.install(scratch)?;
            home.drop_anchor(generation)?;
        }
        // This fails for a damaged database, whose log then stays beside it.
        let _ = replaced.as_deref().map(Self::fold_log);

        Ok(Restored {
            users,
            verified,
            replaced,
        })
    }

    /// What the `login.db` that a restore replaces has found in the D-TAs' logs, if that is an open alarm. A database that
    /// is damaged or has other keys gives none.
    fn open_alarm(home: &Home, settings: &Settings) -> Option<SiteValue> {
        if home.is_empty() {
            return None;
        }
        let replaced = Self::in_file(&home.path(DATABASE)).ok()?;
        let mut replaced = replaced.unwatched().ok()?;
        replaced.examine_file().ok()?;
        replaced.unlock(settings).ok()?;

        let findings: Findings = replaced.site_value(COMPARED).ok()??;
        let row = replaced.one_with("name", &COMPARED).ok()?;
        row.filter(|_| findings.open() > 0 || !findings.unsuspended.is_empty())
    }
}

impl Store<'_> {
    /// Copies one moment of the database, and checks every row, so that nobody keeps a backup that cannot be restored.
    /// Returns the file, which has no name any more, and its length.
    pub(crate) fn backup(&self, settings: &Settings) -> Result<(File, u64)> {
        let home = self.database.home();
        let scratch = match self.is_shared() {
            true => self.export(home)?,
            false => self.vacuum_into(home)?,
        };

        let copy = Database::in_scratch(&scratch)?;
        let mut copy = copy.unwatched()?;
        copy.examine_file()?;
        copy.unlock(settings)?;
        copy.check_rows()?;

        copy.exclusively(|| {
            copy.forget_what_is_fleeting()?;
            // An email's id and the signing key give its invitation's code. A restore ends all invitations anyway.
            copy.run("DELETE FROM outbox WHERE device IS NULL", &[])?;
            // Lower than every anchor, so that a start knows it for a backup wherever it is put.
            copy.run("UPDATE meta SET generation = 0", &[])
        })?;

        let file = File::open(&scratch).map_err(at(&scratch))?;
        let length = file.metadata().map_err(at(&scratch))?.len();
        Ok((file, length))
    }

    /// SQLite makes the copy, so it is whole in every journal mode, and holds nothing that was deleted.
    fn vacuum_into(&self, home: &Home) -> Result<TempPath> {
        let scratch = home.scratch()?;
        self.rows(
            "VACUUM INTO ?1",
            &[&&*scratch.to_string_lossy()],
            |_| Ok(()),
        )?;
        Ok(scratch)
    }

    fn export(&self, home: &Home) -> Result<TempPath> {
        let scratch = home.scratch()?;
        let file = Database::in_scratch(&scratch)?;
        let empty = file.unwatched()?;

        self.transaction(Access::Snapshot, End::Commit, || {
            empty.exclusively(|| {
                empty.create_file()?;
                self.copy_to(&empty)
            })
        })?;
        Ok(scratch)
    }

    /// Copies the lasting tables into `empty`, which must be in a transaction and have only its row of `meta`.
    fn copy_to(&self, empty: &Store<'_>) -> Result<()> {
        empty.run("DELETE FROM meta", &[])?;
        for (table, columns) in schema::tables()? {
            if FLEETING.contains(&table.as_str()) {
                continue;
            }

            let names = columns.join(", ");
            let width = columns.len();
            let insert = |values: Vec<sql::Value>| {
                let rows = (1..values.len() + 1).step_by(width);
                let rows = Vec::from_iter(rows.map(|first| format!("({})", places(first, width))));
                match rows.is_empty() {
                    true => Ok(()),
                    false => empty.write(
                        &format!("INSERT INTO {table} ({names}) VALUES {}", rows.join(", ")),
                        values,
                    ),
                }
            };

            let order = if table == "event" {
                "ORDER BY rowid"
            } else {
                ""
            };
            let mut values = Vec::new();
            let select = format!("SELECT {names} FROM {table} {order}");
            self.sql.each(&select, &[], |row| {
                values.extend(row);
                match values.len() < ROWS_AT_ONCE * width {
                    true => Ok(()),
                    false => insert(std::mem::take(&mut values)),
                }
            })?;
            insert(values)?;
        }

        Ok(())
    }

    fn forget_what_is_fleeting(&self) -> Result<()> {
        self.forget_marks()?;
        FLEETING
            .iter()
            .try_for_each(|table| self.run(&format!("DELETE FROM {table}"), &[]))
    }
}
