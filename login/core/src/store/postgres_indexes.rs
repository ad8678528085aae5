//! Adds the indexes of `schema_5.sql` to a database in PostgreSQL that is in use.
//!
//! An index over millions of events takes longer than a sign-in can wait, so the server builds it concurrently. Every
//! query has the same result without these indexes.

use super::database::LoginDatabase;
use super::schema::FROM_4_TO_5;
use crate::Result;

impl LoginDatabase {
    /// Builds the indexes that PostgreSQL lacks, which may take minutes. Returns `false` if an index is being built
    /// already, so that the caller should try again later. Only the tables' owner may add an index, so a verifier with
    /// another role leaves them alone.
    pub fn build_missing_indexes(&self) -> Result<bool> {
        let store = self.unchecked_store()?;
        let sql = "SELECT pg_has_role(relowner, 'USAGE')::integer FROM pg_class WHERE oid = 'event'::regclass";
        if !self.is_shared() || !store.query_value::<bool>(sql, &[])? {
            return Ok(true);
        }

        let statements = FROM_4_TO_5.lines();
        for definition in statements.filter_map(|line| line.strip_prefix("CREATE INDEX ")) {
            let name = definition.split(' ').next().unwrap_or_default();
            let sql =
                "SELECT count(*) FROM pg_index WHERE indexrelid = to_regclass(?1) AND indisvalid";
            if store.query_value(sql, &[&name])? {
                continue;
            }

            let sql = "SELECT count(*) FROM pg_stat_progress_create_index WHERE datname = current_database()";
            if store.query_value::<i64>(sql, &[])? > 0 {
                return Ok(false);
            }

            // A build that was interrupted leaves an invalid index.
            let session = &store.sql;
            session.run_long_script(&format!("DROP INDEX CONCURRENTLY IF EXISTS {name}"))?;
            session.run_long_script(&format!("CREATE INDEX CONCURRENTLY {definition}"))?;
        }
        Ok(true)
    }
}
