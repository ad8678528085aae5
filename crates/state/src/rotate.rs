//! Rotates and retires a customer's master keys.
//!
//! After [`StateDir::rotate_master_key`], the new key is live and earlier unretired keys are old. All are served, so
//! requests must name a version. [`StateDir::retire_master_key`] takes a key out of service and wipes its sealed secret
//! and escrow. Its row and commitment stay, so that no version is reused. Each operation is one atomic transaction.

use mpin::Suite;
use quorum::Timestamp;

use crate::change::{Change, NewMasterKey, NewVersion, known, master_key};
use crate::customer::{Customer, KeyState, MasterKey};
use crate::dir::StateDir;
use crate::error::ChangeError;
use crate::names::{CustomerId, KeyVersion};
use crate::registry::Registry;
use crate::seal::SealingKey;

impl StateDir {
    /// Creates the customer's next master key, with a fresh, independent secret. Without `suite`, it uses the live
    /// key's suite. With `suite`, it also adds that suite to the customer's policy.
    ///
    /// # Errors
    /// When there is no such customer, or the change cannot be written.
    pub fn rotate_master_key(
        &mut self,
        key: &SealingKey,
        id: &CustomerId,
        suite: Option<Suite>,
        now: Timestamp,
    ) -> Result<Change<NewMasterKey>, ChangeError> {
        let domain = self.domain().cloned();
        self.change(key, |registry, puts| {
            let customer = known(registry, id)?;
            let (latest, live) = latest_and_live(registry, id);
            let version = match latest {
                None => KeyVersion::FIRST,
                Some(latest) => latest
                    .version
                    .next()
                    .ok_or_else(|| ChangeError::NoMoreVersions { id: id.clone() })?,
            };
            let suite = suite
                .or(live.map(|live| live.suite))
                .unwrap_or(customer.policy.suites.first().copied().unwrap_or(Suite::Ro));
            for served in registry.served_keys_of(id) {
                if served.state == KeyState::Live {
                    puts.master_key(&in_state(served, KeyState::Old));
                }
            }
            if !customer.policy.allows_suite(suite) {
                let mut policy = customer.policy.clone();
                policy.suites.push(suite);
                puts.customer(&Customer {
                    policy,
                    ..customer.clone()
                });
            }
            let new = NewVersion {
                customer: id,
                version,
                suite,
            };
            let made = master_key(key, domain.as_ref(), new, now)?;
            puts.master_key(&made.key);
            Ok(made)
        })
    }

    /// Takes a master key out of service permanently and wipes its sealed secret. If it was the live key, the latest
    /// remaining key becomes live again, which undoes a rotation.
    ///
    /// # Errors
    /// When there is no such key, it is already retired or is the only one in service, or the change cannot be written.
    pub fn retire_master_key(
        &mut self,
        key: &SealingKey,
        id: &CustomerId,
        version: KeyVersion,
        now: Timestamp,
    ) -> Result<Change<MasterKey>, ChangeError> {
        let change = self.change(key, |registry, puts| {
            known(registry, id)?;
            let (id, customer) = (|| id.clone(), id);
            let found = registry
                .master_key(customer, version)
                .ok_or_else(|| ChangeError::UnknownMasterKey { id: id(), version })?;
            if !found.is_served() {
                return Err(ChangeError::AlreadyRetired { id: id(), version });
            }
            let others = registry
                .served_keys_of(customer)
                .filter(|other| other.version != version);
            let successor = others
                .last()
                .ok_or_else(|| ChangeError::LastKey { id: id(), version })?;
            if found.state == KeyState::Live {
                puts.master_key(&in_state(successor, KeyState::Live));
            }
            let retired = MasterKey {
                retired_at: Some(now),
                sealed: None,
                escrow: None,
                ..in_state(found, KeyState::Retired)
            };
            puts.master_key(&retired);
            Ok(retired)
        })?;
        // The key is already retired, and returning an error would imply otherwise. If this fails, the data in the
        // write-ahead log is still sealed, and the next open empties the log.
        let _ = self.empty_log();
        Ok(change)
    }
}

fn latest_and_live<'a>(
    registry: &'a Registry,
    id: &CustomerId,
) -> (Option<&'a MasterKey>, Option<&'a MasterKey>) {
    let latest = registry.master_keys_of(id).last();
    (latest, registry.served_keys_of(id).last())
}

fn in_state(key: &MasterKey, state: KeyState) -> MasterKey {
    MasterKey {
        state,
        ..key.clone()
    }
}

#[cfg(test)]
#[path = "rotate_tests.rs"]
mod tests;
