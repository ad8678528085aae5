//! Another HSM, or one less, within an epoch: k_hsm and K stay, and so does everything that is sealed.
//!
//! The successor manifest is appended, the wraps are those of its HSM keys, and the generation goes up by one so that the log
//! and the disk know of one another's age; one transaction. That a wrap opens is for whoever made it to check.

use quorum::SignedManifest;
use rusqlite::TransactionBehavior;

use crate::change::Change;
use crate::dir::{StateDir, check_sealing_key, check_wraps};
use crate::error::StateError;
use crate::khsm::Wrap;
use crate::mac::Macs;
use crate::mac_rows::read_root;
use crate::origin::{Roots, write_session};
use crate::registry::Registry;
use crate::reshare::insert_succession;
use crate::seal::SealingKey;

/// What a D-TA goes on with when an HSM comes or goes.
#[derive(Debug)]
pub struct HsmChange<'a> {
    /// The successor of the manifest in force, of the same epoch, signed by M of its holders.
    pub manifest: SignedManifest,
    /// `k_hsm`, wrapped by each HSM key of the successor.
    pub wraps: Vec<Wrap>,
    /// K, which stays.
    pub key: &'a SealingKey,
    /// The signed account of how it came to be, which must not be lost when the process dies before it gave it to anybody.
    pub transcript: &'a str,
}

impl StateDir {
    /// Goes over to a manifest of the same epoch with other HSM keys.
    ///
    /// # Errors
    /// When the manifest does not follow or begins another epoch, the wraps are not those of its HSM keys, something in the
    /// registry was changed by hand, or writing fails. The manifest before is then in force in memory; on the disk too, once
    /// [`StateDir::settle`] says so.
    pub fn change_hsms(&mut self, change: HsmChange<'_>) -> Result<Change<()>, StateError> {
        let HsmChange {
            manifest,
            wraps,
            key,
            transcript,
        } = change;
        self.check_sealing_key(key)?;
        let mut chain = self.chain().clone();
        chain.append(manifest)?;
        check_sealing_key(&chain, key)?;
        check_wraps(&chain, &wraps)?;
        let failed = |e| StateError::database("changing the HSMs", e);
        let transaction = self
            .db
            .transaction_with_behavior(TransactionBehavior::Immediate)
            .map_err(failed)?;
        let macs = Macs::new(key);
        let (before, rows) = macs.load(&transaction)?;
        let root = read_root(&transaction)?.1;
        let generation = before + 1;
        let after = macs.store(&transaction, generation, &rows)?;
        write_session(&transaction, &macs, self.session, &after)?;
        insert_succession(&transaction, &chain, &wraps, generation, transcript)?;
        let registry = Registry::from_rows(generation, &rows)?;
        // A commit that fails may be on the disk all the same, as in a reshare.
        self.in_doubt = true;
        transaction.commit().map_err(failed)?;
        self.go_over(chain, wraps);
        Ok(Change {
            generation,
            roots: Roots {
                before: root,
                after,
            },
            registry,
            made: (),
        })
    }
}

#[cfg(test)]
#[path = "hsms_tests.rs"]
mod tests;
