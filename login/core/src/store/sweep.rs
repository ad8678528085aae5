//! Deletes many rows without holding up a login: it finds them while others write, and deletes a few at a time.

use sql::Value;

use super::columns::{ToColumn, Values};
use super::crew::SILENT_FOR;
use super::{AT_ONCE, Store, places};
use crate::{DAY, HOUR, Result, Seconds};

/// How many keys are in memory.
const FOUND_AT_ONCE: usize = 50_000;

impl Store<'_> {
    /// Deletes what has expired, and the events from before `oldest_event`.
    pub(crate) fn sweep(&self, now: Seconds, oldest_event: Seconds) -> Result<()> {
        let abandoned = "last_login IS NULL AND owed = ?1 AND NOT EXISTS (SELECT 1 FROM invitation WHERE device = identity)";
        for (table, key, condition, value) in [
            ("invitation", "hash", "expires <= ?1", now),
            ("session", "hash", "expires <= ?1 OR idle_until <= ?1", now),
            ("code", "hash", "expires <= ?1", now),
            ("visit", "sid", "expires <= ?1", now),
            ("spent", "rowid", "expires <= ?1", now),
            ("errand", "hash", "expires <= ?1", now),
            ("pending", "hash", "expires <= ?1", now),
            // They stay beyond their expiry, in case the clock is set back.
            ("answered", "expires", "expires < ?1", now - HOUR),
            ("permit", "device", "day < ?1", now / DAY),
            ("event", "rowid", "at < ?1", oldest_event),
            ("device", "identity", abandoned, 0),
            ("verifier", "name", "seen_at < ?1", now - SILENT_FOR),
        ] {
            self.purge(table, key, condition, &[&value])?;
        }
        self.database.empty_log()
    }

    /// A row that a login has locked is left for the next time.
    pub(super) fn purge(
        &self,
        table: &str,
        key: &str,
        condition: &str,
        values: Values<'_>,
    ) -> Result<()> {
        let find = format!("SELECT {key} FROM {table} WHERE {condition} LIMIT {FOUND_AT_ONCE}");
        loop {
            let found: Vec<Value> = self.column(&find, values)?;
            for keys in found.chunks(AT_ONCE) {
                let (among, skip_locked) =
                    (places(values.len() + 1, keys.len()), self.sql.skip_locked());
                let sql = format!(
                    "DELETE FROM {table} WHERE ({condition}) AND {key} IN (SELECT {key} FROM {table} WHERE {key} IN ({among}) {skip_locked})"
                );
                let keys = keys.iter().map(|key| key as &dyn ToColumn);
                self.run(&sql, &Vec::from_iter(values.iter().copied().chain(keys)))?;
            }
            if found.len() < FOUND_AT_ONCE {
                return Ok(());
            }
        }
    }
}
