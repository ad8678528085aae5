//! Adds and removes a customer's master keys: by rotation and retirement, or by a split.
//!
//! After [`StateDir::rotate_master_key`] or [`StateDir::add_threshold_share`], the new key is live and earlier unretired keys are
//! old. All are served. Retiring a key takes it out of service and wipes its sealed secret and escrow. Its row and
//! commitment stay, so that no version is reused. Each operation is one atomic transaction.

use std::collections::BTreeMap;

use mpin::{MasterSecret, Suite};
use quorum::Timestamp;
use split::{SplitOrder, ThresholdShareRecord};

use crate::change::{
    MasterKeySpec, NewMasterKey, RegistryChange, RegistryWrites, build_master_key, find_customer,
    version_after,
};
use crate::customer::{CustomerRecord, CustomerStatus, MasterKeyLifecycle, MasterKeyRecord};
use crate::error::RegistryChangeError;
use crate::identifiers::{CustomerId, MasterKeyVersion};
use crate::registry::CustomerRegistry;
use crate::sealing_key::SealingKey;
use crate::state_dir::StateDir;

impl StateDir {
    /// Makes each of these customers' new keys skip all versions up to the one given. The registry of a restored backup
    /// lacks the later keys, but customers may still pin them.
    pub fn skip_key_versions(&mut self, highest_used: BTreeMap<CustomerId, MasterKeyVersion>) {
        self.highest_key_versions = highest_used;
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
    ) -> Result<RegistryChange<NewMasterKey>, RegistryChangeError> {
        self.add_master_key(key, id, suite, None, None, now)
    }

    /// Stores what a split gave this D-TA as the customer's next master key.
    ///
    /// # Errors
    /// As [`StateDir::rotate_master_key`].
    pub fn add_threshold_share(
        &mut self,
        key: &SealingKey,
        id: &CustomerId,
        suite: Suite,
        part: (ThresholdShareRecord, MasterSecret),
        order: Option<&SplitOrder>,
        now: Timestamp,
    ) -> Result<RegistryChange<NewMasterKey>, RegistryChangeError> {
        self.add_master_key(key, id, Some(suite), Some(part), order, now)
    }

    fn add_master_key(
        &mut self,
        key: &SealingKey,
        id: &CustomerId,
        suite: Option<Suite>,
        part: Option<(ThresholdShareRecord, MasterSecret)>,
        order: Option<&SplitOrder>,
        now: Timestamp,
    ) -> Result<RegistryChange<NewMasterKey>, RegistryChangeError> {
        self.ensure_undamaged()?;
        self.ensure_backup_has_room()?;
        let domain = self.domain().cloned();
        let highest_used = self.highest_key_versions.get(id).copied();
        self.change_registry(key, |registry, writes| {
            let customer = find_customer(registry, id)?;
            let last = registry.master_keys_of(id).last().map(|last| last.version);

            // A restored registry may lack keys that customers still pin, so their versions must not be reused.
            let version = version_after(last.max(highest_used), id)?;
            let suite = suite
                .or(registry.served_keys_of(id).last().map(|live| live.suite))
                .unwrap_or(customer.policy.suites.first().copied().unwrap_or(Suite::Ro));

            for served in registry.served_keys_of(id) {
                if served.state == MasterKeyLifecycle::Live {
                    writes.put_master_key(&with_state(served, MasterKeyLifecycle::Old));
                }
            }

            if !customer.policy.allows_suite(suite) {
                let mut policy = customer.policy.clone();
                policy.suites.push(suite);
                writes.put_customer(&CustomerRecord {
                    policy,
                    ..customer.clone()
                });
            }

            let new = MasterKeySpec {
                customer: id,
                version,
                suite,
                threshold_share: part,
            };
            let mut created = build_master_key(key, domain.as_ref(), new, now)?;
            created.key.order = order.cloned().map(Box::new);
            writes.put_master_key(&created.key);
            Ok(created)
        })
    }

    /// Takes a master key out of service permanently and wipes its sealed secret. If it was the live key, the latest
    /// remaining key becomes live again, which undoes a rotation.
    ///
    /// # Errors
    /// When there is no such key, it is already retired, it is an active customer's only one, a group may need it, or the
    /// change cannot be written.
    pub fn retire_master_key(
        &mut self,
        key: &SealingKey,
        id: &CustomerId,
        version: MasterKeyVersion,
        now: Timestamp,
    ) -> Result<RegistryChange<MasterKeyRecord>, RegistryChangeError> {
        self.change_and_wipe(key, |registry, writes| {
            let found = find_served_key(registry, id, version)?;
            let replaces_it = |part: &ThresholdShareRecord| {
                part.finished_at.is_none()
                    && part
                        .replaces
                        .is_some_and(|key| key.number() == version.number())
            };
            let mut parts = registry.served_keys_of(id).filter_map(|key| key.part);

            // A group may depend on a threshold share. Until a split is finished, the customer may still use the key
            // that it replaces.
            if found.part.is_some() || parts.any(|part| replaces_it(&part)) {
                let id = id.clone();
                return Err(RegistryChangeError::NeededByGroup { id, version });
            }

            writes.retire_one(registry, found, now)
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
        version: MasterKeyVersion,
        now: Timestamp,
    ) -> Result<RegistryChange<MasterKeyRecord>, RegistryChangeError> {
        self.change_and_wipe(key, |registry, writes| {
            writes.retire_one(registry, find_served_key(registry, id, version)?, now)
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
        part: MasterKeyVersion,
        wipe: &[MasterKeyVersion],
        now: Timestamp,
    ) -> Result<RegistryChange<Vec<MasterKeyRecord>>, RegistryChangeError> {
        self.change_and_wipe(key, |registry, writes| {
            let mut finished = find_served_key(registry, id, part)?.clone();
            if let Some(part) = &mut finished.part {
                part.finished_at.get_or_insert(now.unix_seconds());
            }

            let wiped = wipe
                .iter()
                .map(|version| Ok(writes.retire(find_served_key(registry, id, *version)?, now)));
            let wiped = wiped.collect::<Result<_, RegistryChangeError>>()?;

            // The latest key that remains becomes the live one.
            match registry
                .served_keys_of(id)
                .filter(|key| !wipe.contains(&key.version))
                .last()
            {
                Some(latest) if latest.version != part => {
                    writes.put_master_key(&with_state(latest, MasterKeyLifecycle::Live))
                }
                _ => finished.state = MasterKeyLifecycle::Live,
            }
            writes.put_master_key(&finished);
            Ok(wiped)
        })
    }

    /// Runs a change that wipes secrets, and then removes them from the write-ahead log too.
    fn change_and_wipe<T>(
        &mut self,
        key: &SealingKey,
        edit: impl FnOnce(&CustomerRegistry, &mut RegistryWrites) -> Result<T, RegistryChangeError>,
    ) -> Result<RegistryChange<T>, RegistryChangeError> {
        let change = self.change_registry(key, edit)?;

        self.begin_wiping_old_pages();
        Ok(change)
    }
}

impl RegistryWrites {
    fn retire_one(
        &mut self,
        registry: &CustomerRegistry,
        found: &MasterKeyRecord,
        now: Timestamp,
    ) -> Result<MasterKeyRecord, RegistryChangeError> {
        let id = found.customer.clone();
        let version = found.version;
        let is_active = find_customer(registry, &id)?.status == CustomerStatus::Active;
        match registry
            .served_keys_of(&found.customer)
            .filter(|other| other.version != version)
            .last()
        {
            None if found.part.is_none() && is_active => {
                return Err(RegistryChangeError::LastKey { id, version });
            }
            Some(latest) if found.state == MasterKeyLifecycle::Live => {
                self.put_master_key(&with_state(latest, MasterKeyLifecycle::Live))
            }
            _ => {}
        }

        Ok(self.retire(found, now))
    }

    fn retire(&mut self, found: &MasterKeyRecord, now: Timestamp) -> MasterKeyRecord {
        let retired = MasterKeyRecord {
            retired_at: Some(now),
            order: None,
            sealed: None,
            escrow: None,
            ..with_state(found, MasterKeyLifecycle::Retired)
        };
        self.put_master_key(&retired);
        retired
    }
}

fn find_served_key<'a>(
    registry: &'a CustomerRegistry,
    id: &CustomerId,
    version: MasterKeyVersion,
) -> Result<&'a MasterKeyRecord, RegistryChangeError> {
    find_customer(registry, id)?;
    match (registry.master_key(id, version), id.clone()) {
        (Some(found), _) if found.is_served() => Ok(found),
        (Some(_), id) => Err(RegistryChangeError::AlreadyRetired { id, version }),
        (None, id) => Err(RegistryChangeError::UnknownMasterKey { id, version }),
    }
}

fn with_state(key: &MasterKeyRecord, state: MasterKeyLifecycle) -> MasterKeyRecord {
    MasterKeyRecord {
        state,
        ..key.clone()
    }
}

#[cfg(test)]
mod tests;
