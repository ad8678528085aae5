//! Adds or removes an HSM within an epoch. `k_hsm`, K and all sealed data stay the same.
//!
//! One transaction appends the next manifest, stores the wraps for its HSM keys, and increments the generation. The
//! generation shows whether the log or the disk is behind. The caller must check that a new wrap opens.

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

/// A D-TA's new state after an HSM is added or removed.
#[derive(Debug)]
pub struct HsmChange<'a> {
    /// The current manifest's successor in the same epoch, signed by M of its holders.
    pub manifest: SignedManifest,
    /// `k_hsm`, wrapped by each HSM key of the successor.
    pub wraps: Vec<Wrap>,
    /// K, which does not change.
    pub key: &'a SealingKey,
    /// The signed transcript. It is stored so that it survives if the process dies before delivering it.
    pub transcript: &'a str,
}

impl StateDir {
    /// Switches to a manifest with the same epoch and different HSM keys.
    ///
    /// # Errors
    /// When the manifest is not a valid successor or begins another epoch, the wraps do not match its HSM keys, the
    /// registry was changed by hand, or writing fails. The previous manifest then stays current in memory.
    /// [`StateDir::settle`] confirms that for the disk.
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
        // A failed commit may still be on disk, as in a reshare.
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
