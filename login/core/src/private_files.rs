//! Whether the verifier refuses a secret file that a group can use. Earlier releases accepted one, so their logins must
//! keep starting.

use crate::{Login, Result};

/// The row of the table `site`.
const DEMANDED: &str = "private files";

impl Login<'_> {
    /// For the set-up of a new login.
    pub fn demand_private_files(&self) -> Result<()> {
        self.atomically(|| self.store.put_site_value(DEMANDED, &true))
    }

    pub fn demands_private_files(&self) -> Result<bool> {
        Ok(self.store.site_value(DEMANDED)?.unwrap_or_default())
    }
}
