//! Adds and removes a customer's master keys: by rotation and retirement, or by a split.
//!
//! After [`StateDir::rotate_master_key`] or [`StateDir::add_part`], the new key is live and earlier unretired keys are
//! old. All are served. Retiring a key takes it out of service and wipes its sealed secret and escrow. Its row and
//! commitment stay, so that no version is reused. Each operation is one atomic transaction.

use std::collections::BTreeMap;

use mpin::{MasterSecret, Suite};
use quorum::Timestamp;
use split::{Order, Part};

use crate::change::{Change, NewMasterKey, NewVersion, Puts, known, master_key, version_after};
use crate::customer::{Customer, KeyState, MasterKey};
use crate::dir::StateDir;
use crate::error::ChangeError;
use crate::names::{CustomerId, KeyVersion};
use crate::registry::Registry;
use crate::seal::SealingKey;

impl StateDir {
    /// Makes each of these customers' new keys skip all versions up to the one given. The registry of a restored backup
    /// lacks the later keys, but customers may still pin them.
    pub fn pass_over(&mut self, named: BTreeMap<CustomerId, KeyVersion>) {
        self.named = named;
    }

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
        self.add_master_key(key, id, suite, None, None, now)
    }

    /// Stores what a split gave this D-TA as the customer's next master key.
    ///
    /// # Errors
    /// As [`StateDir::rotate_master_key`].
    pub fn add_part(
        &mut self,
        key: &SealingKey,
        id: &CustomerId,
        suite: Suite,
        part: (Part, MasterSecret),
        order: Option<&Order>,
        now: Timestamp,
    ) -> Result<Change<NewMasterKey>, ChangeError> {
        self.add_master_key(key, id, Some(suite), Some(part), order, now)
    }

    fn add_master_key(
        &mut self,
        key: &SealingKey,
        id: &CustomerId,
        suite: Option<Suite>,
        part: Option<(Part, MasterSecret)>,
        order: Option<&Order>,
        now: Timestamp,
    ) -> Result<Change<NewMasterKey>, ChangeError> {
        let domain = self.domain().cloned();
        let named = self.named.get(id).copied();
        self.change(key, |registry, puts| {
            let customer = known(registry, id)?;
            let last = registry.master_keys_of(id).last().map(|last| last.version);
            let version = version_after(last.max(named), id)?;
            let suite = suite
                .or(registry.served_keys_of(id).last().map(|live| live.suite))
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
                part,
            };
            let mut made = master_key(key, domain.as_ref(), new, now)?;
            made.key.order = order.cloned().map(Box::new);
            puts.master_key(&made.key);
            Ok(made)
        })
    }

    /// Takes a master key out of service permanently and wipes its sealed secret. If it was the live key, the latest
    /// remaining key becomes live again, which undoes a rotation.
    ///
    /// # Errors
    /// When there is no such key, it is already retired, it is the only one in service, a group may need it, or the
    /// change cannot be written.
    pub fn retire_master_key(
        &mut self,
        key: &SealingKey,
        id: &CustomerId,
        version: KeyVersion,
        now: Timestamp,
    ) -> Result<Change<MasterKey>, ChangeError> {
        self.wiping(key, |registry, puts| {
            let found = served(registry, id, version)?;
            let replaces_it = |part: &Part| {
                part.finished_at.is_none()
                    && part
                        .replaces
                        .is_some_and(|key| key.number() == version.number())
            };
            let mut parts = registry.served_keys_of(id).filter_map(|key| key.part);
            if found.part.is_some() || parts.any(|part| replaces_it(&part)) {
                let id = id.clone();
                return Err(ChangeError::OfAGroup { id, version });
            }

            puts.retire_one(registry, found, now)
        })
    }

    /// Like [`StateDir::retire_master_key`], but also if a group may need the key. A threshold share may be the last
    /// key.
    ///
    /// # Errors
    /// As [`StateDir::retire_master_key`], except for the refusals that this function overrides.
    pub fn retire_by_force(
        &mut self,
        key: &SealingKey,
        id: &CustomerId,
        version: KeyVersion,
        now: Timestamp,
    ) -> Result<Change<MasterKey>, ChangeError> {
        self.wiping(key, |registry, puts| {
            puts.retire_one(registry, served(registry, id, version)?, now)
        })
    }

    /// Marks the split behind a threshold share as finished, and retires the keys in `wipe`, which it returns.
    ///
    /// # Errors
    /// When one of the keys is not in service, or the change cannot be written.
    pub fn finish_split(
        &mut self,
        key: &SealingKey,
        id: &CustomerId,
        part: KeyVersion,
        wipe: &[KeyVersion],
        now: Timestamp,
    ) -> Result<Change<Vec<MasterKey>>, ChangeError> {
        self.wiping(key, |registry, puts| {
            let mut finished = served(registry, id, part)?.clone();
            if let Some(part) = &mut finished.part {
                part.finished_at.get_or_insert(now.unix_seconds());
            }

            let wiped = wipe
                .iter()
                .map(|version| Ok(puts.retire(served(registry, id, *version)?, now)));
            let wiped = wiped.collect::<Result<_, ChangeError>>()?;

            // The latest key that remains becomes the live one.
            match registry
                .served_keys_of(id)
                .filter(|key| !wipe.contains(&key.version))
                .last()
            {
                Some(latest) if latest.version != part => {
                    puts.master_key(&in_state(latest, KeyState::Live))
                }
                _ => finished.state = KeyState::Live,
            }
            puts.master_key(&finished);
            Ok(wiped)
        })
    }

    /// Runs a change that wipes secrets, and then removes them from the write-ahead log too.
    fn wiping<T>(
        &mut self,
        key: &SealingKey,
        make: impl FnOnce(&Registry, &mut Puts) -> Result<T, ChangeError>,
    ) -> Result<Change<T>, ChangeError> {
        let change = self.change(key, make)?;

        // The key is already retired, and returning an error would imply otherwise. If this fails, the data in the
        // write-ahead log is still sealed, and the next open empties the log.
        let _ = self.empty_log();
        Ok(change)
    }
}

impl Puts {
    fn retire_one(
        &mut self,
        registry: &Registry,
        found: &MasterKey,
        now: Timestamp,
    ) -> Result<MasterKey, ChangeError> {
        let id = found.customer.clone();
        let version = found.version;
        match registry
            .served_keys_of(&found.customer)
            .filter(|other| other.version != version)
            .last()
        {
            None if found.part.is_none() => return Err(ChangeError::LastKey { id, version }),
            Some(latest) if found.state == KeyState::Live => {
                self.master_key(&in_state(latest, KeyState::Live))
            }
            _ => {}
        }

        Ok(self.retire(found, now))
    }

    fn retire(&mut self, found: &MasterKey, now: Timestamp) -> MasterKey {
        let retired = MasterKey {
            retired_at: Some(now),
            order: None,
            sealed: None,
            escrow: None,
            ..in_state(found, KeyState::Retired)
        };
        self.master_key(&retired);
        retired
    }
}

fn served<'a>(
    registry: &'a Registry,
    id: &CustomerId,
    version: KeyVersion,
) -> Result<&'a MasterKey, ChangeError> {
    known(registry, id)?;
    match (registry.master_key(id, version), id.clone()) {
        (Some(found), _) if found.is_served() => Ok(found),
        (Some(_), id) => Err(ChangeError::AlreadyRetired { id, version }),
        (None, id) => Err(ChangeError::UnknownMasterKey { id, version }),
    }
}

fn in_state(key: &MasterKey, state: KeyState) -> MasterKey {
    MasterKey {
        state,
        ..key.clone()
    }
}

#[cfg(test)]
mod tests;
