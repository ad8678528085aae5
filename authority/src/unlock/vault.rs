//! Holds the secrets while the authority is unlocked.
//!
//! Requests take a shared lock, and only while they compute. Sealing takes the exclusive lock. So once [`KeyringVault::seal`]
//! returns, no request holds a secret, and later ones find the vault sealed.

use std::sync::{PoisonError, RwLock};

use wire::{Problem, ProblemType};

use super::keyring::UnlockedKeyring;

/// The keyring while the authority is unlocked, and nothing while it is sealed. A vault starts sealed.
#[derive(Default)]
pub(crate) struct KeyringVault(RwLock<Option<UnlockedKeyring>>);

impl KeyringVault {
    /// Runs `compute` with the open secrets. `compute` must not wait for anything, because sealing waits for it.
    ///
    /// # Errors
    /// `sealed`.
    pub(crate) fn with<T>(
        &self,
        compute: impl FnOnce(&UnlockedKeyring) -> T,
    ) -> Result<T, Problem> {
        let open = self.0.read().unwrap_or_else(PoisonError::into_inner);
        open.as_ref().map(compute).ok_or_else(sealed_problem)
    }

    /// Changes the unlocked keyring.
    ///
    /// # Errors
    /// `sealed`.
    pub(crate) fn with_mut<T>(
        &self,
        change: impl FnOnce(&mut UnlockedKeyring) -> T,
    ) -> Result<T, Problem> {
        let mut open = self.0.write().unwrap_or_else(PoisonError::into_inner);
        open.as_mut().map(change).ok_or_else(sealed_problem)
    }

    /// Starts issuing with these secrets.
    pub(crate) fn unseal(&self, keyring: UnlockedKeyring) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = Some(keyring);
    }

    /// Wipes the secrets. Returns once no request is using them.
    pub(crate) fn seal(&self) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = None;
    }
}

/// The problem that a sealed authority returns.
pub(crate) fn sealed_problem() -> Problem {
    Problem::new(
        ProblemType::Sealed,
        "nothing is issued until the holders unlock the authority",
    )
    .with_retry_after(10)
}
