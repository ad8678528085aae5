//! The registry as a plain value: who the customers are and which keys they have.
//!
//! It is only ever built from rows whose MACs were checked. The authority keeps one behind a lock and merges each change
//! into it. Copies of a registry share their records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::de::DeserializeOwned;

use crate::customer::{CustomerRecord, MasterKeyRecord, SigningKeyRecord};
use crate::error::StateError;
use crate::identifiers::{CustomerId, MasterKeyVersion, SigningKeyId};
use crate::policy::CustomerPolicy;
use crate::registry_mac::{RegistryRows, RegistryTable};

/// Customers, signing keys and master keys at one generation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CustomerRegistry {
    generation: u64,
    customers: BTreeMap<CustomerId, Arc<CustomerRecord>>,
    signing_keys: BTreeMap<SigningKeyId, Arc<SigningKeyRecord>>,
    /// The ids in `signing_keys`, by customer.
    keyids: BTreeMap<CustomerId, Vec<SigningKeyId>>,
    master_keys: BTreeMap<(CustomerId, MasterKeyVersion), Arc<MasterKeyRecord>>,
}

impl CustomerRegistry {
    /// How many changes were made since genesis.
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// All customers, by name.
    pub fn customers(&self) -> impl Iterator<Item = &CustomerRecord> {
        self.customers.values().map(Arc::as_ref)
    }

    pub fn customer(&self, id: &CustomerId) -> Option<&CustomerRecord> {
        self.customers.get(id).map(Arc::as_ref)
    }

    /// A copy with one customer's policy replaced. It is served while that change is under way.
    #[must_use]
    pub fn with_policy(&self, id: &CustomerId, policy: CustomerPolicy) -> Self {
        let mut changed = self.clone();
        if let Some(customer) = changed.customers.get_mut(id) {
            Arc::make_mut(customer).policy = policy;
        }
        changed
    }

    /// All signing keys of all customers, revoked ones too: what a proxy needs.
    pub fn signing_keys(&self) -> impl Iterator<Item = &SigningKeyRecord> {
        self.signing_keys.values().map(Arc::as_ref)
    }

    /// The signing key with this id, whichever customer it belongs to.
    pub fn signing_key(&self, keyid: &SigningKeyId) -> Option<&SigningKeyRecord> {
        self.signing_keys.get(keyid).map(Arc::as_ref)
    }

    /// A customer's signing keys, revoked ones too.
    pub fn signing_keys_of(
        &self,
        customer: &CustomerId,
    ) -> impl Iterator<Item = &SigningKeyRecord> {
        self.keyids
            .get(customer)
            .into_iter()
            .flatten()
            .map(|keyid| self.signing_keys[keyid].as_ref())
    }

    /// All master keys of all customers.
    pub fn master_keys(&self) -> impl Iterator<Item = &MasterKeyRecord> {
        self.master_keys.values().map(Arc::as_ref)
    }

    pub fn master_key(
        &self,
        customer: &CustomerId,
        version: MasterKeyVersion,
    ) -> Option<&MasterKeyRecord> {
        self.master_keys
            .get(&(customer.clone(), version))
            .map(Arc::as_ref)
    }

    /// A customer's master keys, oldest first.
    pub fn master_keys_of(&self, customer: &CustomerId) -> impl Iterator<Item = &MasterKeyRecord> {
        self.shared_master_keys_of(customer).map(Arc::as_ref)
    }

    fn shared_master_keys_of(
        &self,
        customer: &CustomerId,
    ) -> impl Iterator<Item = &Arc<MasterKeyRecord>> {
        self.master_keys
            .range((customer.clone(), MasterKeyVersion::FIRST)..)
            .map(|(_, key)| key)
            .take_while(move |key| key.customer == *customer)
    }

    /// The customer's master keys in service, oldest first. If there are several, requests must name one.
    pub fn served_keys_of(&self, customer: &CustomerId) -> impl Iterator<Item = &MasterKeyRecord> {
        self.master_keys_of(customer).filter(|key| key.is_served())
    }

    /// Takes over the generation and the records of `changed`. No record is ever removed from a registry.
    pub fn merge(&mut self, changed: &Self) {
        self.generation = changed.generation;
        self.customers.extend(changed.customers.clone());
        self.signing_keys.extend(changed.signing_keys.clone());
        self.keyids.extend(changed.keyids.clone());
        self.master_keys.extend(changed.master_keys.clone());
    }

    pub(crate) fn set_generation(&mut self, generation: u64) {
        self.generation = generation;
    }

    /// Builds the registry from rows whose MACs have been checked.
    pub(crate) fn from_rows(generation: u64, rows: &RegistryRows) -> Result<Self, StateError> {
        Self::parse_rows(generation, rows)?.link_keys()
    }

    /// The customers that `written` affects, each with all its keys, as they are once those rows are stored.
    pub(crate) fn changed_by(
        &self,
        generation: u64,
        written: &RegistryRows,
    ) -> Result<Self, StateError> {
        let mut changed = Self::parse_rows(generation, written)?;
        let affected = changed.customers.keys().chain(changed.key_owners());
        let affected: BTreeSet<_> = affected.cloned().collect();

        // Add the records of these customers that stay as they are.
        for id in &affected {
            if let Some(customer) = self.customers.get(id) {
                let entry = changed.customers.entry(id.clone());
                entry.or_insert_with(|| Arc::clone(customer));
            }
            for keyid in self.keyids.get(id).into_iter().flatten() {
                let entry = changed.signing_keys.entry(keyid.clone());
                entry.or_insert_with(|| Arc::clone(&self.signing_keys[keyid]));
            }
            for key in self.shared_master_keys_of(id) {
                let entry = changed.master_keys.entry((id.clone(), key.version));
                entry.or_insert_with(|| Arc::clone(key));
            }
        }

        changed.link_keys()
    }

    fn parse_rows(generation: u64, rows: &RegistryRows) -> Result<Self, StateError> {
        Ok(Self {
            generation,
            keyids: BTreeMap::new(),
            customers: parse(rows, RegistryTable::Customer, |c: &CustomerRecord| {
                c.id.clone()
            })?,
            signing_keys: parse(rows, RegistryTable::SigningKey, |k: &SigningKeyRecord| {
                k.keyid.clone()
            })?,
            master_keys: parse(rows, RegistryTable::MasterKey, |k: &MasterKeyRecord| {
                (k.customer.clone(), k.version)
            })?,
        })
    }

    /// Indexes the signing keys by customer, and checks that every key's customer exists.
    fn link_keys(mut self) -> Result<Self, StateError> {
        for (keyid, key) in &self.signing_keys {
            self.keyids
                .entry(key.customer.clone())
                .or_default()
                .push(keyid.clone());
        }

        for owner in self.key_owners() {
            if self.customer(owner).is_none() {
                return Err(StateError::Corrupt {
                    detail: format!("a key belongs to customer {owner}, who does not exist"),
                });
            }
        }

        Ok(self)
    }

    fn key_owners(&self) -> impl Iterator<Item = &CustomerId> {
        self.signing_keys()
            .map(|key| &key.customer)
            .chain(self.master_keys().map(|key| &key.customer))
    }
}

fn parse<K: Ord, R: DeserializeOwned>(
    rows: &RegistryRows,
    table: RegistryTable,
    key_of: impl Fn(&R) -> K,
) -> Result<BTreeMap<K, Arc<R>>, StateError> {
    let parse = |(key, row): (&String, &crate::registry_mac::RegistryRow)| {
        let record: R = serde_json::from_str(&row.body).map_err(|e| StateError::Corrupt {
            detail: format!("row {key} of table {} cannot be read: {e}", table.name()),
        })?;
        Ok((key_of(&record), Arc::new(record)))
    };
    rows.table(table).iter().map(parse).collect()
}
