//! Creates and opens the database in PostgreSQL, which several verifiers share.

use std::sync::Arc;
use std::time::{Duration, Instant};

use base::Hex;
use base::sync::lock;
use serde::{Deserialize, Serialize};
use sql::{PostgresConnectOptions, PostgresDatabase};

use super::cluster_members::HEARTBEAT_TIMEOUT;
use super::columns::{column, to_columns};
use super::database::{DatabaseStartupState, LoginDatabase, StateDirHistory};
use super::postgres_catalogue::ConnectionLimit;
use super::schema::FROM_4_TO_5;
use super::state_dir::LoginStateDir;
use super::{DatabaseHead, LoginStore, no_meta};
use crate::error::OTHER_ERA;
use crate::ids::DatabaseEra;
use crate::settings::LoginSettings;
use crate::{Error, Result, none_if_refused};

/// The version of the tables. Version 5 of `login.db` only adds indexes, which a verifier does not need here.
const VERSION: i64 = 4;
/// The longest that a head serves further decisions.
const HEAD_CACHE_LIFETIME: Duration = Duration::from_millis(100);

macro_rules! era {
    () => {
        "era || extract(epoch FROM pg_postmaster_start_time())"
    };
}

/// The server's settings that decide what a crash can lose, and how many may connect.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PostgresDurability {
    pub fsync: bool,
    /// Whether a commit waits for a standby.
    pub synchronous: bool,
    /// How many standbys are connected.
    pub standbys: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connection_limit: Option<ConnectionLimit>,
}

impl LoginDatabase {
    pub(super) fn open_postgres(
        state_dir: LoginStateDir,
        server: &PostgresConnectOptions,
        settings: &LoginSettings,
        history: StateDirHistory,
        verifier: &str,
    ) -> Result<(Self, DatabaseStartupState)> {
        let mut database = Self::from_postgres(server);
        let mut found = DatabaseStartupState::Unchanged;
        if !database.unchecked_store()?.has_tables()? {
            if !state_dir.is_new(history) {
                return Err(Error::Unusable {
                    what: "the database in `[database]` is empty".to_owned(),
                    remedy: "check `url`. Then restore a backup with `dta restore FILE`, or start without users by running \
                        `dta login new-database`",
                });
            }
            match Self::create_postgres(&state_dir, server, |store| store.wrap_key(settings)) {
                Ok(()) => found = DatabaseStartupState::Created,
                // Another verifier was quicker.
                Err(Error::Unusable { .. }) => {}
                Err(error) => return Err(error),
            }
        }

        state_dir.create_anchor(state_dir.generation_floor())?;
        database.state_dir = Some(Arc::new(state_dir));
        verifier.clone_into(&mut database.verifier);
        if database.upgrade_and_detect_rollback(settings, true)? {
            found = DatabaseStartupState::OlderCopy;
        }

        let store = database.store(settings)?;
        store.verify_all_rows()?;
        store.recount_groups()?;
        let now = store.head().now;
        if let Some(last_used) = store.last_used_at()?
            && !store.has_other_verifier(verifier, now)?
        {
            // A fail-over can lose the commits since the last mark, without a trace in any anchor.
            lock(&database.downtime).period = last_used + HEARTBEAT_TIMEOUT..now;
        }
        if store.last_restriction()? == 0 {
            // The database is new, restored or upgraded, so no earlier copy is known to have its restrictions.
            store.atomically(|| {
                store.note_restriction();
                Ok(())
            })?;
        }
        store.write_rollback_mark()?;
        drop(store);
        Ok((database, found))
    }

    /// Creates the tables and lets `fill` fill them, all in one transaction. It never replaces any.
    pub(super) fn create_postgres(
        state_dir: &LoginStateDir,
        server: &PostgresConnectOptions,
        fill: impl FnOnce(&LoginStore<'_>) -> Result<()>,
    ) -> Result<()> {
        let database = Self::from_postgres(server);
        let store = database.unchecked_store()?;
        let generation = store.exclusively(|| {
            if store.has_tables()? {
                return Err(Error::Unusable {
                    what: "the database in `[database]` is not empty".to_owned(),
                    remedy: "stop all verifiers, rename the database (ALTER DATABASE ... RENAME TO ...), and create an empty one in its place",
                });
            }

            store.sql.run_script(include_str!("schema_postgres.sql"))?;
            store.insert_meta_row()?;
            store.upgrade_postgres()?;
            fill(&store)?;
            store.sql.run_long_script(FROM_4_TO_5)?;
            store.leap_generation(state_dir.generation_floor())?;
            store.generation()
        })?;

        state_dir.create_anchor(generation)
    }

    /// Brings the tables to today's version. If the database was rolled back, treats it as restored, and returns
    /// `true`. Of several verifiers that notice, only the first does.
    pub(super) fn upgrade_and_detect_rollback(
        &self,
        settings: &LoginSettings,
        is_starting: bool,
    ) -> Result<bool> {
        loop {
            let mut store = self.unchecked_store()?;
            let head = store.postgres_head()?;
            store.adopt_head(head, settings)?;
            store.event_log = settings.event_log;

            let detected = (store.upgrade_postgres())
                .and_then(|()| store.detect_rollback(settings, is_starting));
            // A refusal says that a new era has begun meanwhile.
            if let Some(was_older) = none_if_refused(detected)? {
                return Ok(was_older);
            }
        }
    }

    /// After a reload: takes a new password or CA, if a connection works with it.
    pub fn update_server(&self, server: &PostgresConnectOptions) -> Result<()> {
        Self::exists(server)?;
        if let sql::SqlDatabase::Postgres(postgres) = &self.sql {
            postgres.update_server(server.clone());
        }
        Ok(())
    }

    pub fn exists(server: &PostgresConnectOptions) -> Result<bool> {
        Self::from_postgres(server).unchecked_store()?.has_tables()
    }

    /// What a crash of this server can lose. The database need not have tables.
    pub fn durability(server: &PostgresConnectOptions) -> Result<PostgresDurability> {
        Self::from_postgres(server).unchecked_store()?.durability()
    }

    fn from_postgres(server: &PostgresConnectOptions) -> Self {
        Self::from_sql(sql::SqlDatabase::Postgres(PostgresDatabase::new(
            server.clone(),
        )))
    }
}

impl LoginStore<'_> {
    /// Compares the database with this verifier's anchor, and with what other verifiers may have seen.
    fn detect_rollback(&self, settings: &LoginSettings, is_starting: bool) -> Result<bool> {
        let name = &self.database.verifier;
        let anchor = self.database.state_dir().anchor();
        let missing = match is_starting {
            true => self.missing_witnesses(name, anchor.generation)?,
            false => Vec::new(),
        };

        // Nobody else can tell what this verifier has seen.
        let has_lost_anchor =
            anchor.generation == 0 && (missing.contains(name) || self.is_awaited_witness(name)?);
        let is_older = has_lost_anchor || self.was_rolled_back(anchor)?;
        if !is_older && missing.is_empty() {
            return self.stop_awaiting_witness(name).map(|()| false);
        }

        self.verify_all_rows()?;
        self.exclusively(|| {
            let halts = has_lost_anchor || self.lacks_restriction(anchor)?;
            let lost_since = self.lost_since(anchor)?;
            if is_older {
                let loss = self.mark_rolled_back(settings, self.head().now, lost_since, halts)?;
                self.restart_marks(anchor.generation, loss)?;
            }
            if !halts && !missing.is_empty() {
                self.await_witnesses(&missing, lost_since)?;
            }
            self.stop_awaiting_witness(name)?;
            self.begin_era()
        })?;
        self.wait_for_head_caches();
        Ok(is_older)
    }

    /// A restart of the whole server, a fail-over and a restore each begin a new era. All verifiers go by the server's
    /// clock.
    pub(super) fn postgres_head(&self) -> Result<DatabaseHead> {
        let sql = concat!(
            "SELECT floor(extract(epoch FROM clock_timestamp()) * 1000)::bigint, ",
            era!(),
            ", generation, epoch, needs, pg_is_in_recovery()::integer FROM meta"
        );

        let asked = Instant::now();
        let mut rows = self.query_rows(sql, &[], |row| Ok(row.to_vec()))?;
        let row = rows.pop().ok_or_else(no_meta)?;
        let head = self.parse_head(&row)?;
        let lifetime = head_cache_lifetime(column(&row, 0)?);
        self.sql.cache_row(row, asked + lifetime);
        Ok(head)
    }

    /// Under load, the head that this connection has just read serves again, which saves a third of the round trips. The
    /// decision is then like one that began a moment earlier, and its transactions check the era as always.
    pub(super) fn recent_head(&self, era: DatabaseEra, anchored: i64) -> Result<DatabaseHead> {
        let cached = self
            .sql
            .cached_row()
            .map(|row| self.parse_head(&row))
            .transpose()?;
        let cached = cached.filter(|head| head.era == era && head.generation >= anchored);
        cached.map_or_else(|| self.postgres_head(), Ok)
    }

    /// Returns when every verifier's next decision will see what has been committed so far.
    pub(crate) fn wait_for_head_caches(&self) {
        if self.is_shared() {
            std::thread::sleep(HEAD_CACHE_LIFETIME);
        }
    }

    fn parse_head(&self, row: &[sql::SqlValue]) -> Result<DatabaseHead> {
        let era: String = column(row, 1)?;
        let needs: i64 = column(row, 4)?;
        if needs > VERSION {
            return Err(Error::Unusable {
                what: format!(
                    "the database needs support for schema version {needs}, but this program supports up to {VERSION}"
                ),
                remedy: "upgrade this machine too",
            });
        }

        if column(row, 5)? {
            return Err(Error::Broken(
                "the database's server is a standby".to_owned(),
            ));
        }

        let hash = base::sha256(era.as_bytes()).0;
        self.era.replace(era);
        Ok(DatabaseHead {
            now: column::<i64>(row, 0)? / 1_000,
            era: DatabaseEra(Hex(std::array::from_fn(|at| hash[at]))),
            generation: column(row, 2)?,
            epoch: column(row, 3)?,
        })
    }

    /// Once this is committed, every verifier reads the row key again, and no earlier decision can write.
    pub(super) fn begin_era(&self) -> Result<()> {
        self.run("UPDATE meta SET era = DEFAULT", &[])
    }

    /// The open transaction fails unless [`Self::postgres_head`] would find the same era again.
    pub(super) fn require_era(&self) -> Result<()> {
        let sql = concat!(
            "SELECT 1 FROM meta WHERE ",
            era!(),
            " = ?1 AND needs <= ?2 AND NOT pg_is_in_recovery()"
        );
        let values = to_columns(&[&*self.era.borrow(), &VERSION]);
        Ok(self.sql.require_row(sql, values, OTHER_ERA)?)
    }

    fn upgrade_postgres(&self) -> Result<()> {
        // This comes first, because an upgrade updates `meta`.
        self.add_replica_identities()?;
        self.advance_sequences()?;

        if self.query_value::<i64>("SELECT version FROM meta", &[])? >= VERSION {
            return Ok(());
        }
        self.exclusively(|| Ok(self.sql.run_script(include_str!("schema_postgres_4.sql"))?))
    }

    /// Only the tables' owner may alter them. A verifier with another role must still start, so it leaves them alone.
    fn add_replica_identities(&self) -> Result<()> {
        let sql = "SELECT pg_catalog.count(*) FROM pg_catalog.pg_class
                   WHERE relname IN ('meta', 'row_key') AND relkind = 'r' AND relreplident = 'd'
                   AND pg_catalog.pg_table_is_visible(oid) AND pg_catalog.pg_has_role(relowner, 'USAGE')";
        if self.query_value::<i64>(sql, &[])? == 0 {
            return Ok(());
        }
        self.exclusively(|| Ok(self.sql.run_script(include_str!("replica_identity.sql"))?))
    }

    /// Logical replication copies rows but no sequences, which would then hand out keys that are taken. A verifier whose
    /// role may not set a sequence leaves it alone.
    fn advance_sequences(&self) -> Result<()> {
        const BEHIND: &str = "FROM (
                SELECT pg_catalog.pg_get_serial_sequence('event', 'rowid'), pg_catalog.max(rowid) FROM event
                UNION ALL SELECT pg_catalog.pg_get_serial_sequence('spent', 'rowid'), pg_catalog.max(rowid) FROM spent
            ) keys (name, highest)
            WHERE CASE WHEN pg_catalog.has_sequence_privilege(name, 'UPDATE')
                        AND pg_catalog.has_sequence_privilege(name, 'SELECT')
                  THEN coalesce(pg_catalog.pg_sequence_last_value(name::pg_catalog.regclass), 0) < highest END";

        if self.query_value::<i64>(&format!("SELECT pg_catalog.count(*) {BEHIND}"), &[])? == 0 {
            return Ok(());
        }
        let sql = format!("SELECT pg_catalog.setval(name::pg_catalog.regclass, highest) {BEHIND}");
        self.exclusively(|| Ok(self.sql.run_script(&sql)?))
    }

    pub(crate) fn durability(&self) -> Result<PostgresDurability> {
        // A standby replays the log. A backup tool only stores it, and a logical subscriber connects to a database.
        // The server hides the replay from a role without `pg_read_all_stats`. A receiver then counts only if the operator
        // has declared a standby, in the server's settings or in the URL.
        let names_several =
            matches!(&self.database.sql, sql::SqlDatabase::Postgres(it) if it.host_count() > 1);
        let sql = &format!(
            "SELECT (current_setting('fsync') = 'on')::integer, synchronous::integer,
                (SELECT count(*) FROM pg_stat_replication sender JOIN pg_stat_activity USING (pid) WHERE datid IS NULL
                 AND (replay_lsn IS NOT NULL OR (sender.state IS NULL AND (synchronous OR {names_several}))))
             FROM (SELECT current_setting('synchronous_standby_names') != '' AS synchronous) settings"
        );
        let connection_limit = self.connection_limit()?;

        let read = |row: &[sql::SqlValue]| {
            Ok(PostgresDurability {
                connection_limit: connection_limit.clone(),
                fsync: column(row, 0)?,
                synchronous: column(row, 1)?,
                standbys: column(row, 2)?,
            })
        };
        self.query_rows(sql, &[], read)?.pop().ok_or_else(no_meta)
    }

    /// Refuses a database whose encoding cannot hold every name.
    fn has_tables(&self) -> Result<bool> {
        let encoding: String =
            self.query_value("SELECT current_setting('server_encoding')", &[])?;
        if !["UTF8", "SQL_ASCII"].contains(&encoding.as_str()) {
            return Err(Error::Unusable {
                what: format!(
                    "the database has the encoding {encoding}, which cannot represent many names"
                ),
                remedy: "create it with ENCODING 'UTF8' TEMPLATE template0",
            });
        }

        // A schema with the role's name comes first in the search path as soon as it exists.
        let sql = "SELECT (count(*) > 0)::integer FROM pg_tables WHERE schemaname = ANY (current_schemas(false)) AND tablename = 'meta'";
        self.query_value(sql, &[])
    }
}

/// A head runs out before the server's next second begins, so no decision gets an earlier time than the one before it.
fn head_cache_lifetime(server_millis: i64) -> Duration {
    let left = 999 - server_millis.rem_euclid(1_000);
    HEAD_CACHE_LIFETIME.min(Duration::from_millis(left.unsigned_abs()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_head_never_serves_in_the_next_second() {
        let lives =
            [5_000, 5_899, 5_950, 5_999].map(|millis| head_cache_lifetime(millis).as_millis());
        assert_eq!(lives, [100, 100, 49, 0]);
    }
}
