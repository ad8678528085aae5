//! The registry as a plain value: who the customers are and which keys they have.
//!
//! It is only ever built from rows whose MACs were checked. The authority keeps one behind a lock and replaces it after
//! each change.

use std::collections::BTreeMap;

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
    customers: BTreeMap<CustomerId, CustomerRecord>,
    signing_keys: BTreeMap<SigningKeyId, SigningKeyRecord>,
    /// The ids in `signing_keys`, by customer.
    keyids: BTreeMap<CustomerId, Vec<SigningKeyId>>,
    master_keys: BTreeMap<(CustomerId, MasterKeyVersion), MasterKeyRecord>,
}

impl CustomerRegistry {
    /// How many changes were made since genesis.
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// All customers, by name.
    pub fn customers(&self) -> impl Iterator<Item = &CustomerRecord> {
        self.customers.values()
    }

    pub fn customer(&self, id: &CustomerId) -> Option<&CustomerRecord> {
        self.customers.get(id)
    }

    /// A copy with one customer's policy replaced. It is served while that change is under way.
    #[must_use]
    pub fn with_policy(&self, id: &CustomerId, policy: CustomerPolicy) -> Self {
        let mut changed = self.clone();
        if let Some(customer) = changed.customers.get_mut(id) {
            customer.policy = policy;
        }
        changed
    }

    /// All signing keys of all customers, revoked ones too: what a proxy needs.
    pub fn signing_keys(&self) -> impl Iterator<Item = &SigningKeyRecord> {
        self.signing_keys.values()
    }

    /// The signing key with this id, whichever customer it belongs to.
    pub fn signing_key(&self, keyid: &SigningKeyId) -> Option<&SigningKeyRecord> {
        self.signing_keys.get(keyid)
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
            .map(|keyid| &self.signing_keys[keyid])
    }

    /// All master keys of all customers.
    pub fn master_keys(&self) -> impl Iterator<Item = &MasterKeyRecord> {
        self.master_keys.values()
    }

    pub fn master_key(
        &self,
        customer: &CustomerId,
        version: MasterKeyVersion,
    ) -> Option<&MasterKeyRecord> {
        self.master_keys.get(&(customer.clone(), version))
    }

    /// A customer's master keys, oldest first.
    pub fn master_keys_of(&self, customer: &CustomerId) -> impl Iterator<Item = &MasterKeyRecord> {
        self.master_keys
            .range((customer.clone(), MasterKeyVersion::FIRST)..)
            .map(|(_, key)| key)
            .take_while(move |key| key.customer == *customer)
    }

    /// The customer's master keys in service, oldest first. If there are several, requests must name one.
    pub fn served_keys_of(&self, customer: &CustomerId) -> impl Iterator<Item = &MasterKeyRecord> {
        self.master_keys_of(customer).filter(|key| key.is_served())
    }

    /// Builds the registry from rows whose MACs have been checked.
    pub(crate) fn from_rows(generation: u64, rows: &RegistryRows) -> Result<Self, StateError> {
        let mut registry = Self {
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
        };

        for (keyid, key) in &registry.signing_keys {
            registry
                .keyids
                .entry(key.customer.clone())
                .or_default()
                .push(keyid.clone());
        }

        let owners = registry
            .signing_keys()
            .map(|key| &key.customer)
            .chain(registry.master_keys().map(|key| &key.customer));
        for owner in owners {
            if registry.customer(owner).is_none() {
                return Err(StateError::Corrupt {
                    detail: format!("a key belongs to customer {owner}, who does not exist"),
                });
            }
        }

        Ok(registry)
    }
}

fn parse<K: Ord, R: DeserializeOwned>(
    rows: &RegistryRows,
    table: RegistryTable,
    key_of: impl Fn(&R) -> K,
) -> Result<BTreeMap<K, R>, StateError> {
    let parse = |(key, row): (&String, &crate::registry_mac::RegistryRow)| {
        let record: R = serde_json::from_str(&row.body).map_err(|e| StateError::Corrupt {
            detail: format!("row {key} of table {} cannot be read: {e}", table.name()),
        })?;
        Ok((key_of(&record), record))
    };
    rows.table(table).iter().map(parse).collect()
}
