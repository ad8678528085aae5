//! Remembers that a check of `state.db` has failed.
//!
//! A damaged database can be neither backed up nor unlocked again. A master key that was generated in it would be
//! served until the next restart, and then be lost. So no key is added until a backup or an unlock has checked
//! everything. Other changes go on, because a revocation must not wait for a repair.

use base::error::error_chain;

use crate::error::StateError;
use crate::sealing_key::SealError;
use crate::state_dir::StateDir;

impl StateDir {
    /// What the last failed check has found, unless a complete check has passed since.
    pub fn damage(&self) -> Option<String> {
        self.damage.borrow().clone()
    }

    /// Call before generating a key.
    ///
    /// # Errors
    /// [`StateError::Damaged`].
    pub fn ensure_undamaged(&self) -> Result<(), StateError> {
        match self.damage() {
            Some(found) => Err(StateError::Damaged { found }),
            None => Ok(()),
        }
    }

    /// Passes on the outcome of work that has checked the database, and remembers if it found damage.
    pub(crate) fn record_damage<T>(&self, outcome: Result<T, StateError>) -> Result<T, StateError> {
        outcome.inspect_err(|error| self.record_error(error))
    }

    /// Call if a backup or an unlock has failed. These read everything, so whatever stops them would also lose a new
    /// key: a row that is no longer text, a missing table, or a disk that cannot be read.
    pub(crate) fn record_failed_check(&self, error: &StateError) {
        if is_damage(error) || matches!(error, StateError::Database { .. }) {
            self.damage.replace(Some(error_chain(error)));
        }
    }

    pub(crate) fn record_error(&self, error: &StateError) {
        if is_damage(error) {
            self.damage.replace(Some(error.to_string()));
        }
    }

    /// Call after a complete check has passed.
    pub(crate) fn clear_damage(&self) {
        self.damage.take();
    }
}

/// Whether the error shows that the file's content is wrong. A disk that fails or is full may work again.
fn is_damage(error: &StateError) -> bool {
    match error {
        StateError::NotState { .. }
        | StateError::Corrupt { .. }
        | StateError::AdminChain(_)
        | StateError::TamperedRow { .. }
        | StateError::TamperedTable { .. }
        | StateError::OlderThanLog { .. }
        | StateError::OtherThanLog { .. }
        | StateError::LogIsBehind { .. }
        | StateError::Seal(
            SealError::DoesNotOpen { .. }
            | SealError::OtherCommitment { .. }
            | SealError::EscrowDoesNotOpen { .. },
        ) => true,

        StateError::InUse { .. }
        | StateError::Missing { .. }
        | StateError::Exists { .. }
        | StateError::NotPrivate { .. }
        | StateError::NewerSchema { .. }
        | StateError::Io { .. }
        | StateError::DiskFull { .. }
        | StateError::Database { .. }
        | StateError::InDoubt { .. }
        | StateError::Damaged { .. }
        | StateError::Chain(_)
        | StateError::NotARecovery
        | StateError::Anchor(_)
        | StateError::OtherSealingKey
        | StateError::Seal(_) => false,
    }
}
