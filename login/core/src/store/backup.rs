//! Backup and restore. A backup is an SQLite file whichever database it comes from, so it also moves a login between them.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::Serialize;
use sql::{TransactionAccess, TransactionEnd};
use tempfile::TempPath;

use super::carry_over::{CarriedRestrictions, NewerRestrictions};
use super::database::{DatabaseLocation, LoginDatabase};
use super::rollback_alarm::ROLLBACK_ALARM_ROW;
use super::row_key::RowMacKey;
use super::state_dir::{DATABASE_FILE, LoginStateDir, io_error_at};
use super::{LoginStore, RollbackAlarm, placeholders, schema};
use crate::dta_logs::{DtaLogFindings, LOG_COMPARISON_ROW};
use crate::records::InstanceValue;
use crate::settings::LoginSettings;
use crate::{Result, Seconds};

/// The tables that matter only to running verifiers. A backup keeps the heartbeats, which name its witnesses.
const TRANSIENT_TABLES: [&str; 4] = ["answered", "pending", "errand", "lease"];
/// Rows in one `INSERT`.
const ROWS_PER_INSERT: usize = 64;

/// Why the rows of a backup are trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackupTrust {
    /// The rows' MACs are checked. A backup of version 1 has none, and the operator who names it attests to it.
    Macs,
    Operator,
}

#[derive(Debug, Serialize)]
pub struct LoginRestoreReport {
    pub users: u32,
    /// Whether the MACs of the rows were checked.
    pub verified: bool,
    /// Where the `login.db` that was there is now.
    pub replaced: Option<PathBuf>,
    /// What was carried over from it.
    pub carried_over: CarriedRestrictions,
    /// A restriction may be lost, so nobody can sign in until the rollback alarm is acknowledged.
    pub halts: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollback: Option<RollbackAlarm>,
}

impl LoginDatabase {
    /// Checks a copy of `backup`, and puts it in place. Until the very end, a failure or a kill changes nothing.
    ///
    /// The copy gets a new key for its MACs. Once every wrapping key has changed too, the old key is worth nothing.
    /// `verifier` is the name in this machine's heartbeats.
    pub fn restore(
        location: DatabaseLocation<'_>,
        backup: &Path,
        trust: BackupTrust,
        restrictions: NewerRestrictions,
        settings: &LoginSettings,
        now: Seconds,
        verifier: &str,
    ) -> Result<LoginRestoreReport> {
        let state_dir = LoginStateDir::open(location.directory)?;
        File::open(backup).map_err(io_error_at(backup))?;
        // That is how an operator says that the whole state directory is a snapshot, with an anchor that is as old.
        let is_in_place =
            backup.canonicalize().ok() == state_dir.path(DATABASE_FILE).canonicalize().ok();
        state_dir.set_foreign_wal_aside()?;

        let (version, scratch) = {
            // A snapshot may have caught a commit halfway, which SQLite then has to roll back.
            let source = Self::from_file(backup)?;
            let source = source.unchecked_store()?;
            (
                source.verify_sqlite_schema()?,
                source.vacuum_into(&state_dir)?,
            )
        };

        let copy = Self::from_scratch_file(&scratch)?;
        let mut store = copy.unchecked_store()?;
        let verified = version > 1 && trust == BackupTrust::Macs;
        store.exclusively(|| store.upgrade(version, settings, now))?;
        if verified {
            store.load_row_key(settings)?;
            store.verify_all_rows()?;
            store.key = Arc::new(RowMacKey::new());
        }

        let previous =
            (!state_dir.is_empty()).then(|| Self::from_file(&state_dir.path(DATABASE_FILE)));
        let previous_store = previous
            .iter()
            .flatten()
            .find_map(|it| it.readable_store(settings).ok());
        let alarms = previous_store
            .as_ref()
            .and_then(LoginStore::unacknowledged_alarms);
        let carried_over = store.exclusively(|| {
            store.raise_generation_above(state_dir.generation_floor())?;
            store.mark_restored(now)?;
            store.await_revocation_lists(settings)?;
            let was_shared = store.has_other_verifier(verifier, 0)?;
            store.deregister_all_verifiers()?;
            store.delete_transient_rows()?;
            for alarm in alarms.iter().flatten() {
                store.put(alarm)?;
            }
            store.rekey_rows(&store.key, settings)?;

            let backed_up_at = store.last_used_at()?;
            let mut carried = CarriedRestrictions::default();
            let mut has_all = true;
            if restrictions == NewerRestrictions::Keep {
                // One machine's anchor cannot answer for the others.
                let last = store.last_restriction()?;
                has_all = state_dir.has_witnessed(last) && !was_shared;
                if let Some(replaced) = &previous_store {
                    carried = store.carry_restrictions_from(replaced, backed_up_at, now)?;
                    has_all |= carried.is_from_whole_successor()
                        && state_dir.anchored_restriction() >= last.max(1)
                        && replaced
                            .has_anchored_restrictions(&state_dir)
                            .unwrap_or(false);
                } else {
                    carried.incomplete = previous.is_some();
                }
                has_all &= !is_in_place;
            }

            // No anchor can be compared with a restored database, so the witnesses that the backup awaited are no help.
            if !has_all || store.awaited_witnesses()?.is_some() {
                store.mark_rolled_back(settings, now, backed_up_at, true)?;
            }
            store.forget_restriction_numbers()?;
            Ok(carried)
        })?;
        drop(previous_store);
        drop(previous);

        let users = store.count_enabled_users()?;
        let rollback = store.rollback_alarm()?;
        let generation = store.generation()?;

        if let Some(server) = location.server {
            Self::create_postgres(&state_dir, server, |empty| store.copy_to(empty))?;
        }

        let replaced = state_dir.set_aside()?;
        if location.server.is_some() {
            // The PIN attempts in `login.db` are stale from now on.
            state_dir.remove_database()?;
        } else {
            state_dir.install(scratch)?;
            state_dir.create_anchor(generation)?;
        }
        // This fails for a damaged database, whose log then stays beside it.
        let _ = replaced.as_deref().map(Self::merge_wal);

        Ok(LoginRestoreReport {
            users,
            verified,
            replaced,
            carried_over,
            halts: rollback.is_some_and(|alarm| alarm.halts),
            rollback,
        })
    }

    /// The store of a `login.db` that a restore replaces. This fails if the file is damaged or has other keys.
    fn readable_store(&self, settings: &LoginSettings) -> Result<LoginStore<'_>> {
        let mut store = self.unchecked_store()?;
        store.verify_sqlite_schema()?;
        store.load_row_key(settings)?;
        Ok(store)
    }
}

impl LoginStore<'_> {
    /// The rows with the open alarms, as far as they can be read.
    fn unacknowledged_alarms(&self) -> Option<Vec<InstanceValue>> {
        let findings: DtaLogFindings = self
            .instance_value(LOG_COMPARISON_ROW)
            .ok()?
            .unwrap_or_default();
        let mut names = vec![ROLLBACK_ALARM_ROW];
        if findings.unacknowledged() > 0 || !findings.unsuspended.is_empty() {
            names.push(LOG_COMPARISON_ROW);
        }

        let rows = names
            .iter()
            .filter_map(|name| self.select_one_by("name", name).ok()?);
        Some(rows.collect())
    }

    /// Copies one moment of the database, and checks every row, so that nobody keeps a backup that cannot be restored.
    /// Returns the file, which has no name any more, and its length.
    pub(crate) fn backup(&self, settings: &LoginSettings) -> Result<(File, u64)> {
        let state_dir = self.database.state_dir();
        let scratch = match self.is_shared() {
            true => self.export(state_dir)?,
            false => self.vacuum_into(state_dir)?,
        };

        let copy = LoginDatabase::from_scratch_file(&scratch)?;
        let mut copy = copy.unchecked_store()?;
        copy.verify_sqlite_schema()?;
        copy.load_row_key(settings)?;
        copy.verify_all_rows()?;

        copy.exclusively(|| {
            copy.delete_transient_rows()?;
            // An email's id and the signing key give its invitation's code. A restore ends all invitations anyway.
            copy.run("DELETE FROM outbox WHERE device IS NULL", &[])?;
            // Lower than every anchor, so that a start knows it for a backup wherever it is put.
            copy.run("UPDATE meta SET generation = 0", &[])
        })?;

        let file = File::open(&scratch).map_err(io_error_at(&scratch))?;
        let length = file.metadata().map_err(io_error_at(&scratch))?.len();
        Ok((file, length))
    }

    /// SQLite makes the copy, so it is whole in every journal mode, and holds nothing that was deleted.
    fn vacuum_into(&self, state_dir: &LoginStateDir) -> Result<TempPath> {
        let scratch = state_dir.scratch()?;
        self.query_rows(
            "VACUUM INTO ?1",
            &[&&*scratch.to_string_lossy()],
            |_| Ok(()),
        )?;
        Ok(scratch)
    }

    fn export(&self, state_dir: &LoginStateDir) -> Result<TempPath> {
        let scratch = state_dir.scratch()?;
        let file = LoginDatabase::from_scratch_file(&scratch)?;
        let empty = file.unchecked_store()?;

        self.transaction(TransactionAccess::Snapshot, TransactionEnd::Commit, || {
            empty.exclusively(|| {
                empty.create_sqlite_tables()?;
                self.copy_to(&empty)
            })
        })?;
        Ok(scratch)
    }

    /// Copies the lasting tables into `empty`, which must be in a transaction and have only its row of `meta`.
    fn copy_to(&self, empty: &LoginStore<'_>) -> Result<()> {
        empty.run("DELETE FROM meta", &[])?;
        for (table, columns) in schema::tables()? {
            if TRANSIENT_TABLES.contains(&table.as_str()) {
                continue;
            }

            let names = columns.join(", ");
            let width = columns.len();
            let insert = |values: Vec<sql::SqlValue>| {
                let rows = (1..values.len() + 1).step_by(width);
                let rows =
                    Vec::from_iter(rows.map(|first| format!("({})", placeholders(first, width))));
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
            self.sql.for_each_row(&select, &[], |row| {
                values.extend(row);
                match values.len() < ROWS_PER_INSERT * width {
                    true => Ok(()),
                    false => insert(std::mem::take(&mut values)),
                }
            })?;
            insert(values)?;
        }

        Ok(())
    }

    fn delete_transient_rows(&self) -> Result<()> {
        self.forget_marks()?;
        TRANSIENT_TABLES
            .iter()
            .try_for_each(|table| self.run(&format!("DELETE FROM {table}"), &[]))
    }
}
