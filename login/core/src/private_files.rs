//! Whether the verifier refuses a secret file that a group can use. Earlier releases accepted one, so their logins must
//! keep starting.

use crate::{LoginContext, Result};

/// The row of the table `site`.
const PRIVATE_FILES_ROW: &str = "private files";

impl LoginContext<'_> {
    /// For the set-up of a new login.
    pub fn require_private_files(&self) -> Result<()> {
        self.atomically(|| self.store.put_instance_value(PRIVATE_FILES_ROW, &true))
    }

    pub fn requires_private_files(&self) -> Result<bool> {
        Ok(self
            .store
            .instance_value(PRIVATE_FILES_ROW)?
            .unwrap_or_default())
    }
}
