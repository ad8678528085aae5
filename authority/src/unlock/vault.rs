//! Holds the secrets while the authority is unlocked.
//!
//! Requests take a shared lock, and only while they compute. Sealing takes the exclusive lock. So once [`Vault::seal`]
//! returns, no request holds a secret, and later ones find the vault sealed.

use std::sync::{PoisonError, RwLock};

use wire::{Problem, ProblemType};

use super::keyring::Keyring;

/// The keyring while the authority is unlocked, and nothing while it is sealed. A vault starts sealed.
#[derive(Default)]
pub(crate) struct Vault(RwLock<Option<Keyring>>);

impl Vault {
    /// Runs `compute` with the open secrets. `compute` must not wait for anything, because sealing waits for it.
    ///
    /// # Errors
    /// `sealed`.
    pub(crate) fn with<T>(&self, compute: impl FnOnce(&Keyring) -> T) -> Result<T, Problem> {
        let open = self.0.read().unwrap_or_else(PoisonError::into_inner);
        open.as_ref().map(compute).ok_or_else(sealed)
    }

    /// Changes the unlocked keyring.
    ///
    /// # Errors
    /// `sealed`.
    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut Keyring) -> T) -> Result<T, Problem> {
        let mut open = self.0.write().unwrap_or_else(PoisonError::into_inner);
        open.as_mut().map(change).ok_or_else(sealed)
    }

    /// Starts issuing with these secrets.
    pub(crate) fn unseal(&self, keyring: Keyring) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = Some(keyring);
    }

    /// Wipes the secrets. Returns once no request is using them.
    pub(crate) fn seal(&self) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = None;
    }
}

/// The problem that a sealed authority returns.
pub(crate) fn sealed() -> Problem {
    Problem::new(
        ProblemType::Sealed,
        "nothing is issued until the holders unlock the authority",
    )
    .with_retry_after(10)
}
