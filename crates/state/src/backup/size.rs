//! Keeps new customers and keys from making a backup too large to restore.

use crate::error::{RegistryChangeError, StateError};
use crate::registry_mac::RegistryTable;
use crate::state_dir::StateDir;

/// The size of the registry's rows in a backup at which no customer or key is added. Restrictions are never refused.
pub const FULL_REGISTRY_LEN: usize = 56 * 1024 * 1024;

/// What a row takes in a backup besides its key and body: the MAC in hex, and the JSON around all three.
const ROW_OVERHEAD: usize = 64 + r#"{"body":"","key":"","mac":""},"#.len();

impl StateDir {
    /// Call before a change that adds a customer or a key.
    pub(crate) fn ensure_backup_has_room(&self) -> Result<(), RegistryChangeError> {
        // Measuring reads every row. No row takes twice as much in a backup as in the database.
        let sql = "SELECT page_count * page_size FROM pragma_page_count, pragma_page_size";
        let limit = FULL_REGISTRY_LEN as i64;
        if 2 * self.query_len(sql)? < limit || self.backup_rows_len()? < limit {
            return Ok(());
        }
        Err(RegistryChangeError::BackupFull)
    }

    /// How many bytes the registry's rows take in a backup, where each quotation mark of a body is escaped.
    pub(super) fn backup_rows_len(&self) -> Result<i64, StateError> {
        let mut len = 0;
        for table in RegistryTable::ALL {
            len += self.query_len(&format!(
                "SELECT coalesce(sum(length(key) + 2 * length(body) - length(replace(body, '\"', '')) \
                 + {ROW_OVERHEAD}), 0) FROM {}",
                table.name()
            ))?;
        }
        Ok(len)
    }

    fn query_len(&self, sql: &str) -> Result<i64, StateError> {
        self.db
            .query_row(sql, [], |row| row.get(0))
            .map_err(|error| StateError::database("measuring the registry", error))
    }
}
