//! Deletes many rows without holding up a login: it finds them while others write, and deletes a few at a time.
//!
//! A machine may boot with its clock years ahead. So nothing lasting is deleted by a time that no D-TA has confirmed.

use std::time::Instant;

use base::sync::lock;
use sql::SqlValue;

use super::cluster_members::HEARTBEAT_TIMEOUT;
use super::columns::{SqlParams, ToColumn};
use super::{KEYS_PER_STATEMENT, LoginDatabase, LoginStore, placeholders};
use crate::{DAY, HOUR, Result, Seconds};

const MAX_KEYS_IN_MEMORY: usize = 50_000;
/// A logout that nobody has retried for this long is for an application that has no back channel any more.
const ABANDONED_LOGOUT_AGE: Seconds = 7 * DAY;

impl LoginDatabase {
    /// Records that another machine's clock has reached `time`.
    pub fn confirm_time(&self, time: Seconds) {
        *lock(&self.confirmed) = Some((time, Instant::now()));
    }
}

impl LoginStore<'_> {
    /// The latest time up to `now` that has surely come. `None` if no D-TA has answered since the start.
    ///
    /// The monotonic clock carries a confirmation through an outage of the D-TAs, since nobody can set that clock.
    pub(crate) fn confirmed_time(&self, now: Seconds) -> Option<Seconds> {
        let (time, at) = (*lock(&self.database.confirmed))?;
        Some(now.min(time + at.elapsed().as_secs().cast_signed()))
    }

    /// Deletes what has expired, and the events that are older than `keep_events`.
    pub(crate) fn sweep(&self, now: Seconds, keep_events: Seconds) -> Result<()> {
        // These rows last only minutes, and unauthenticated callers can create some of them.
        self.purge("errand", "hash", "expires <= ?1", &[&now])?;
        self.purge("pending", "hash", "expires <= ?1", &[&now])?;
        self.purge(
            "verifier",
            "name",
            "seen_at < ?1",
            &[&(now - HEARTBEAT_TIMEOUT)],
        )?;

        if let Some(confirmed) = self.confirmed_time(now) {
            self.sweep_lasting(confirmed, keep_events)?;
        }
        self.database.truncate_wal()
    }

    fn sweep_lasting(&self, now: Seconds, keep_events: Seconds) -> Result<()> {
        let abandoned = "last_login IS NULL AND owed = ?1 AND NOT EXISTS (SELECT 1 FROM invitation WHERE device = identity)";
        // A logout that is being retried stays until it is given up, which is counted.
        let ended = format!("expires <= ?1 AND (tries = 0 OR due + {ABANDONED_LOGOUT_AGE} <= ?1)");
        for (table, key, condition, value) in [
            ("invitation", "hash", "expires <= ?1", now),
            ("session", "hash", "expires <= ?1 OR idle_until <= ?1", now),
            ("code", "hash", "expires <= ?1", now),
            ("visit", "sid", ended.as_str(), now),
            ("spent", "rowid", "expires <= ?1", now),
            // Used challenges stay beyond their expiry, in case the clock is set back.
            ("answered", "expires", "expires < ?1", now - HOUR),
            ("permit", "device", "day < ?1", now / DAY),
            ("event", "rowid", "at < ?1", now.saturating_sub(keep_events)),
            ("device", "identity", abandoned, 0),
        ] {
            self.purge(table, key, condition, &[&value])?;
        }

        Ok(())
    }

    /// A row that a login has locked is left for the next time.
    pub(super) fn purge(
        &self,
        table: &str,
        key: &str,
        condition: &str,
        values: SqlParams<'_>,
    ) -> Result<()> {
        let find =
            format!("SELECT {key} FROM {table} WHERE {condition} LIMIT {MAX_KEYS_IN_MEMORY}");
        loop {
            let found: Vec<SqlValue> = self.query_column(&find, values)?;
            for keys in found.chunks(KEYS_PER_STATEMENT) {
                let among = placeholders(values.len() + 1, keys.len());
                let skip_locked = self.sql.skip_locked();
                let sql = format!(
                    "DELETE FROM {table} WHERE ({condition}) AND {key} IN (SELECT {key} FROM {table} WHERE {key} IN ({among}) {skip_locked})"
                );
                let keys = keys.iter().map(|key| key as &dyn ToColumn);
                self.run(&sql, &Vec::from_iter(values.iter().copied().chain(keys)))?;
            }

            if found.len() < MAX_KEYS_IN_MEMORY {
                return Ok(());
            }
        }
    }
}
