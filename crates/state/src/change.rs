//! Changes to the registry, each in one transaction.
//!
//! A change reads and verifies the whole registry and edits it in memory. It then writes the rows with the next
//! generation, computing all MACs from memory. So tampering with the file is detected and never gets a fresh MAC. A
//! change is durable when it returns. The caller writes its generation into the audit entry.

use std::collections::{BTreeMap, BTreeSet};

use mpin::{KeyContext, MasterSecret, Suite};
use quorum::{DomainSet, Timestamp};
use rusqlite::{TransactionBehavior, params};
use serde::Serialize;
use split::Part;

use crate::customer::{
    Customer, CustomerStatus, KeyAlgorithm, KeyState, MasterKey, Role, SigningKey,
};
use crate::dir::StateDir;
use crate::error::{ChangeError, StateError};
use crate::escrow::{Escrowed, EscrowedSecret};
use crate::mac::{Macs, Table};
use crate::mac_rows::read_root;
use crate::names::{CustomerId, KeyId, KeyVersion};
use crate::origin::{Roots, write_session};
use crate::policy::Policy;
use crate::registry::Registry;
use crate::seal::{MasterHeader, SealError, SealingKey};

/// A committed, durable change.
#[derive(Debug)]
pub struct Change<T> {
    /// The registry's generation after the change, for the audit entry.
    pub generation: u64,
    /// The registry's root before and after the change, for the audit entry.
    pub roots: Roots,
    /// The registry after the change.
    pub registry: Registry,
    pub made: T,
}

/// A customer to be registered.
#[derive(Debug)]
pub struct NewCustomer {
    /// The customer's name, which must never have been used.
    pub id: CustomerId,
    /// The customer's policy, which must allow `suite`.
    pub policy: Policy,
    /// The suite of the first master key.
    pub suite: Suite,
    /// The initial signing keys; may be empty.
    pub signing_keys: Vec<NewSigningKey>,
    pub now: Timestamp,
}

/// A signing key to be registered.
#[derive(Clone, Debug)]
pub struct NewSigningKey {
    /// The key's id, which no customer may have used before.
    pub keyid: KeyId,
    pub algorithm: KeyAlgorithm,
    /// The key's public bytes, see [`KeyAlgorithm::check`].
    pub public_key: Vec<u8>,
    /// The key's roles. There must be at least one.
    pub roles: BTreeSet<Role>,
    pub not_before: Option<Timestamp>,
    /// The key is invalid from this time on.
    pub not_after: Option<Timestamp>,
}

/// A new master key with its secret, for the authority to keep.
#[derive(Debug)]
pub struct NewMasterKey {
    pub secret: MasterSecret,
    /// The master key's entry in the registry.
    pub key: MasterKey,
}

impl StateDir {
    /// Registers a customer with a fresh, independent master secret, sealed under K and escrowed to the domain set.
    ///
    /// # Errors
    /// When the name or a key id was used before, a key is malformed or has no role, the policy does not allow the
    /// suite, or the change cannot be written.
    pub fn add_customer(
        &mut self,
        key: &SealingKey,
        new: NewCustomer,
    ) -> Result<Change<NewMasterKey>, ChangeError> {
        let domain = self.domain().cloned();
        let named = self.named.get(&new.id).copied();
        self.change(key, |registry, puts| {
            puts.new_customer(registry, key, domain.as_ref(), new, named)
        })
    }

    /// Registers several customers in one change. Use this to fill a large registry, since each change reads all of it.
    ///
    /// # Errors
    /// As [`StateDir::add_customer`].
    pub fn add_customers(
        &mut self,
        key: &SealingKey,
        new: impl IntoIterator<Item = NewCustomer>,
    ) -> Result<Change<()>, ChangeError> {
        let domain = self.domain().cloned();
        let named = self.named.clone();
        self.change(key, |registry, puts| {
            new.into_iter().try_for_each(|new| {
                let named = named.get(&new.id).copied();
                puts.new_customer(registry, key, domain.as_ref(), new, named)
                    .map(drop)
            })
        })
    }

    /// Suspends or resumes a customer.
    ///
    /// # Errors
    /// When there is no such customer, or it already has this status.
    pub fn set_status(
        &mut self,
        key: &SealingKey,
        id: &CustomerId,
        status: CustomerStatus,
    ) -> Result<Change<()>, ChangeError> {
        self.change(key, |registry, puts| {
            let mut customer = known(registry, id)?.clone();
            if customer.status == status {
                return Err(ChangeError::StatusAlready {
                    id: id.clone(),
                    status,
                });
            }

            customer.status = status;
            puts.customer(&customer);
            Ok(())
        })
    }

    /// Replaces a customer's policy.
    ///
    /// # Errors
    /// When there is no such customer.
    pub fn set_policy(
        &mut self,
        key: &SealingKey,
        id: &CustomerId,
        policy: Policy,
    ) -> Result<Change<()>, ChangeError> {
        self.change(key, |registry, puts| {
            let customer = known(registry, id)?.clone();
            puts.customer(&Customer { policy, ..customer });
            Ok(())
        })
    }

    /// Adds a signing key to a customer.
    ///
    /// # Errors
    /// When there is no such customer, any customer has used the key id before, or the key is malformed or has no role.
    pub fn add_signing_key(
        &mut self,
        key: &SealingKey,
        customer: &CustomerId,
        new: NewSigningKey,
        now: Timestamp,
    ) -> Result<Change<SigningKey>, ChangeError> {
        self.change(key, |registry, puts| {
            known(registry, customer)?;
            let made = signing_key(registry, customer.clone(), new, now)?;
            puts.signing_key(&made)?;
            Ok(made)
        })
    }

    /// Revokes a signing key permanently. It stays in the registry.
    ///
    /// # Errors
    /// When there is no such key, or it is already revoked.
    pub fn revoke_signing_key(
        &mut self,
        key: &SealingKey,
        keyid: &KeyId,
        now: Timestamp,
    ) -> Result<Change<SigningKey>, ChangeError> {
        self.change(key, |registry, puts| {
            let keyid = || keyid.clone();
            let found = registry.signing_key(&keyid());
            let mut revoked = found
                .ok_or_else(|| ChangeError::UnknownKey { keyid: keyid() })?
                .clone();
            if revoked.revoked_at.is_some() {
                return Err(ChangeError::AlreadyRevoked { keyid: keyid() });
            }

            revoked.revoked_at = Some(now);
            puts.put(Table::SigningKey, revoked.keyid.to_string(), &revoked);
            Ok(revoked)
        })
    }

    pub(crate) fn change<T>(
        &mut self,
        key: &SealingKey,
        make: impl FnOnce(&Registry, &mut Puts) -> Result<T, ChangeError>,
    ) -> Result<Change<T>, ChangeError> {
        self.check_sealing_key(key)?;

        let failed = |e| StateError::database("changing the registry", e);
        let macs = Macs::new(key);
        let transaction = self
            .db
            .transaction_with_behavior(TransactionBehavior::Immediate)
            .map_err(failed)?;

        let (before, mut rows) = macs.load_registry(&transaction)?;
        let root = read_root(&transaction)?.1;
        let mut puts = Puts::default();
        let made = make(&Registry::from_rows(before, &rows)?, &mut puts)?;

        let generation = before + 1;
        for ((table, row_key), body) in puts.0 {
            let row = macs.row(table, &row_key, body);
            let sql = format!(
                "INSERT INTO {} (key, body, mac) VALUES (?1, ?2, ?3) \
                 ON CONFLICT (key) DO UPDATE SET body = excluded.body, mac = excluded.mac",
                table.name()
            );
            transaction
                .execute(&sql, params![row_key, row.body, row.mac])
                .map_err(failed)?;
            crate::db::raise_version_for(&transaction, &row.body).map_err(failed)?;
            rows.put(table, row_key, row);
        }

        let after = macs.store(&transaction, generation, &rows)?;
        write_session(&transaction, &macs, self.session, &after)?;
        let registry = Registry::from_rows(generation, &rows)?;
        transaction.commit().map_err(failed)?;

        Ok(Change {
            generation,
            roots: Roots {
                before: root,
                after,
            },
            registry,
            made,
        })
    }
}

/// The rows that a change writes.
#[derive(Default)]
pub(crate) struct Puts(BTreeMap<(Table, String), String>);

impl Puts {
    pub(crate) fn put<T: Serialize>(&mut self, table: Table, key: String, record: &T) {
        let body = base::json::canonical(record);
        let body = String::from_utf8(body).expect("JSON is UTF-8");
        self.0.insert((table, key), body);
    }

    pub(crate) fn customer(&mut self, customer: &Customer) {
        self.put(Table::Customer, customer.id.to_string(), customer);
    }

    pub(crate) fn master_key(&mut self, key: &MasterKey) {
        let row = format!("{}/{}", key.customer, key.version);
        self.put(Table::MasterKey, row, key);
    }

    fn new_customer(
        &mut self,
        registry: &Registry,
        key: &SealingKey,
        domain: Option<&DomainSet>,
        new: NewCustomer,
        named: Option<KeyVersion>,
    ) -> Result<NewMasterKey, ChangeError> {
        let NewCustomer {
            id,
            policy,
            suite,
            signing_keys,
            now,
        } = new;

        if registry.customer(&id).is_some()
            || self.0.contains_key(&(Table::Customer, id.to_string()))
        {
            return Err(ChangeError::CustomerExists { id });
        }
        if !policy.allows_suite(suite) {
            return Err(ChangeError::SuiteNotAllowed { suite });
        }

        for new in signing_keys {
            self.signing_key(&signing_key(registry, id.clone(), new, now)?)?;
        }

        let new = NewVersion {
            customer: &id,
            version: version_after(named, &id)?,
            suite,
            part: None,
        };
        let made = master_key(key, domain, new, now)?;
        self.master_key(&made.key);

        let customer = Customer {
            id,
            status: CustomerStatus::Active,
            policy,
            created: now,
        };
        self.customer(&customer);
        Ok(made)
    }

    /// Refuses the same key twice in one change. The registry only holds keys from earlier changes.
    fn signing_key(&mut self, key: &SigningKey) -> Result<(), ChangeError> {
        let id = key.keyid.to_string();
        if self.0.contains_key(&(Table::SigningKey, id.clone())) {
            return Err(ChangeError::KeyExists {
                keyid: key.keyid.clone(),
                customer: key.customer.clone(),
            });
        }

        self.put(Table::SigningKey, id, key);
        Ok(())
    }
}

/// The version for a new key, if `last` is the highest that this customer has had.
pub(crate) fn version_after(
    last: Option<KeyVersion>,
    id: &CustomerId,
) -> Result<KeyVersion, ChangeError> {
    let next = last.map_or(Some(KeyVersion::FIRST), KeyVersion::next);
    next.ok_or_else(|| ChangeError::NoMoreVersions { id: id.clone() })
}

pub(crate) fn known<'a>(
    registry: &'a Registry,
    id: &CustomerId,
) -> Result<&'a Customer, ChangeError> {
    registry
        .customer(id)
        .ok_or_else(|| ChangeError::UnknownCustomer { id: id.clone() })
}

fn signing_key(
    registry: &Registry,
    customer: CustomerId,
    new: NewSigningKey,
    now: Timestamp,
) -> Result<SigningKey, ChangeError> {
    let NewSigningKey {
        keyid,
        algorithm,
        public_key,
        roles,
        not_before,
        not_after,
    } = new;

    if let Some(existing) = registry.signing_key(&keyid) {
        return Err(ChangeError::KeyExists {
            keyid,
            customer: existing.customer.clone(),
        });
    }
    if roles.is_empty() {
        return Err(ChangeError::NoRole { keyid });
    }
    if not_after.is_some_and(|end| end <= not_before.unwrap_or(now)) {
        return Err(ChangeError::NeverValid { keyid });
    }
    algorithm.check(&public_key)?;

    Ok(SigningKey {
        keyid,
        customer,
        algorithm,
        public_key,
        roles,
        created: now,
        not_before,
        not_after,
        revoked_at: None,
    })
}

/// Describes the master key to create.
pub(crate) struct NewVersion<'a> {
    pub(crate) customer: &'a CustomerId,
    pub(crate) version: KeyVersion,
    pub(crate) suite: Suite,
    /// The threshold share that a split gave this D-TA. Without one, the key gets a fresh secret.
    pub(crate) part: Option<(Part, MasterSecret)>,
}

/// A master secret with its proof of knowledge, sealed, and escrowed to the domain set where there is one.
pub(crate) fn master_key(
    sealing: &SealingKey,
    domain: Option<&DomainSet>,
    new: NewVersion<'_>,
    now: Timestamp,
) -> Result<NewMasterKey, StateError> {
    let NewVersion {
        customer,
        version,
        suite,
        part,
    } = new;
    let (part, secret) = match part {
        Some((part, secret)) => (Some(part), secret),
        None => (None, MasterSecret::random().map_err(|_| SealError::Random)?),
    };

    let context = KeyContext {
        authority: sealing.context().authority.as_bytes(),
        customer: customer.as_str(),
        key: &version.to_string(),
        suite,
    };
    let proof = secret
        .prove_knowledge(&context.to_bytes())
        .map_err(|_| SealError::Random)?;

    let commitment = secret.commitment().to_compressed();
    let header = MasterHeader {
        customer,
        version,
        suite,
        commitment: &commitment,
    };
    let sealed = sealing.seal_master(&header, &secret)?;
    let authority = sealing.context().authority;
    let escrow = domain
        .map(|domain| {
            let of = Escrowed::Master(header);
            EscrowedSecret::seal(domain, authority, of, &secret.to_be_bytes())
        })
        .transpose()?;

    let key = MasterKey {
        customer: customer.clone(),
        version,
        suite,
        commitment,
        proof: proof.to_bytes(),
        state: KeyState::Live,
        created: now,
        retired_at: None,
        part,
        order: None,
        sealed: Some(sealed),
        escrow,
    };
    Ok(NewMasterKey { secret, key })
}

#[cfg(test)]
mod tests;
