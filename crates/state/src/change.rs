//! Changes to the registry, each in one transaction.
//!
//! A change starts from the verified registry in memory, and writes only its own rows, with the next generation. It
//! reads no row, so tampering with the file never gets a fresh MAC. Only the MAC of a changed table takes longer with
//! more customers: it hashes 32 bytes for each row. A change is durable when it returns. The caller writes its
//! generation into the audit entry.

use std::collections::{BTreeMap, BTreeSet};

use mpin::{KeyContext, MasterSecret, Suite};
use quorum::{DomainSet, Timestamp};
use rusqlite::{TransactionBehavior, params};
use serde::Serialize;
use split::ThresholdShareRecord;

use crate::customer::{
    CustomerRecord, CustomerStatus, MasterKeyLifecycle, MasterKeyRecord, SigningKeyAlgorithm,
    SigningKeyRecord, SigningKeyRole,
};
use crate::error::{RegistryChangeError, StateError};
use crate::escrow::{EscrowSubject, EscrowedSecret};
use crate::identifiers::{CustomerId, MasterKeyVersion, SigningKeyId};
use crate::log_continuity::{RegistryRootChange, write_session};
use crate::policy::CustomerPolicy;
use crate::registry::CustomerRegistry;
use crate::registry_mac::{RegistryMacKey, RegistryRows, RegistryTable, StoredTableMacs};
use crate::sealing_key::{MasterKeyHeader, SealError, SealingKey};
use crate::state_dir::StateDir;
use crate::verified_registry::is_committed;

/// A committed, durable change.
#[derive(Debug)]
pub struct RegistryChange<T> {
    /// The registry's generation after the change, for the audit entry.
    pub generation: u64,
    /// The registry's root before and after the change, for the audit entry.
    pub roots: RegistryRootChange,
    /// Only the customers that the change affected, each with all its keys, for [`CustomerRegistry::merge`].
    pub changed: CustomerRegistry,
    pub output: T,
}

/// A customer to be registered.
#[derive(Debug)]
pub struct NewCustomer {
    /// The customer's name, which must never have been used.
    pub id: CustomerId,
    /// The customer's policy, which must allow `suite`.
    pub policy: CustomerPolicy,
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
    pub keyid: SigningKeyId,
    pub algorithm: SigningKeyAlgorithm,
    /// The key's public bytes, see [`SigningKeyAlgorithm::check`].
    pub public_key: Vec<u8>,
    /// The key's roles. There must be at least one.
    pub roles: BTreeSet<SigningKeyRole>,
    pub not_before: Option<Timestamp>,
    /// The key is invalid from this time on.
    pub not_after: Option<Timestamp>,
}

/// A new master key with its secret, for the authority to keep.
#[derive(Debug)]
pub struct NewMasterKey {
    pub secret: MasterSecret,
    /// The master key's entry in the registry.
    pub key: MasterKeyRecord,
}

impl StateDir {
    /// Registers a customer with a fresh, independent master secret, sealed under K and escrowed to the recovery quorum.
    ///
    /// # Errors
    /// When the name or a key id was used before, a key is malformed or has no role, the policy does not allow the
    /// suite, or the change cannot be written.
    pub fn add_customer(
        &mut self,
        key: &SealingKey,
        new: NewCustomer,
    ) -> Result<RegistryChange<NewMasterKey>, RegistryChangeError> {
        // A new secret must not be stored only in a database that may no longer unlock or be backed up.
        self.ensure_undamaged()?;
        self.ensure_backup_has_room()?;
        let domain = self.domain().cloned();
        let highest_used = self.highest_key_versions.get(&new.id).copied();
        self.change_registry(key, |registry, writes| {
            writes.add_customer(registry, key, domain.as_ref(), new, highest_used)
        })
    }

    /// Registers several customers in one change. Benchmarks fill a large registry with it, even beyond the size of a backup.
    ///
    /// # Errors
    /// As [`StateDir::add_customer`].
    pub fn add_customers(
        &mut self,
        key: &SealingKey,
        new: impl IntoIterator<Item = NewCustomer>,
    ) -> Result<RegistryChange<()>, RegistryChangeError> {
        self.ensure_undamaged()?;
        let domain = self.domain().cloned();
        let highest_used = self.highest_key_versions.clone();
        self.change_registry(key, |registry, writes| {
            new.into_iter().try_for_each(|new| {
                let highest_used = highest_used.get(&new.id).copied();
                writes
                    .add_customer(registry, key, domain.as_ref(), new, highest_used)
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
    ) -> Result<RegistryChange<()>, RegistryChangeError> {
        self.change_registry(key, |registry, writes| {
            let mut customer = find_customer(registry, id)?.clone();
            if customer.status == status {
                return Err(RegistryChangeError::StatusAlready {
                    id: id.clone(),
                    status,
                });
            }

            customer.status = status;
            writes.put_customer(&customer);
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
        policy: CustomerPolicy,
    ) -> Result<RegistryChange<()>, RegistryChangeError> {
        self.change_registry(key, |registry, writes| {
            let customer = find_customer(registry, id)?.clone();
            writes.put_customer(&CustomerRecord { policy, ..customer });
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
    ) -> Result<RegistryChange<SigningKeyRecord>, RegistryChangeError> {
        self.ensure_backup_has_room()?;
        self.change_registry(key, |registry, writes| {
            find_customer(registry, customer)?;
            let output = build_signing_key(registry, customer.clone(), new, now)?;
            writes.put_new_signing_key(&output)?;
            Ok(output)
        })
    }

    /// Revokes a signing key permanently. It stays in the registry.
    ///
    /// # Errors
    /// When there is no such key, or it is already revoked.
    pub fn revoke_signing_key(
        &mut self,
        key: &SealingKey,
        keyid: &SigningKeyId,
        now: Timestamp,
    ) -> Result<RegistryChange<SigningKeyRecord>, RegistryChangeError> {
        self.change_registry(key, |registry, writes| {
            let keyid = || keyid.clone();
            let found = registry.signing_key(&keyid());
            let mut revoked = found
                .ok_or_else(|| RegistryChangeError::UnknownKey { keyid: keyid() })?
                .clone();
            if revoked.revoked_at.is_some() {
                return Err(RegistryChangeError::AlreadyRevoked { keyid: keyid() });
            }

            revoked.revoked_at = Some(now);
            writes.put(
                RegistryTable::SigningKey,
                revoked.keyid.to_string(),
                &revoked,
            );
            Ok(revoked)
        })
    }

    pub(crate) fn change_registry<T>(
        &mut self,
        key: &SealingKey,
        edit: impl FnOnce(&CustomerRegistry, &mut RegistryWrites) -> Result<T, RegistryChangeError>,
    ) -> Result<RegistryChange<T>, RegistryChangeError> {
        let change = self.commit_change(key, edit);
        if let Err(RegistryChangeError::State(error)) = &change {
            self.record_error(error);
        }
        change
    }

    fn commit_change<T>(
        &mut self,
        key: &SealingKey,
        edit: impl FnOnce(&CustomerRegistry, &mut RegistryWrites) -> Result<T, RegistryChangeError>,
    ) -> Result<RegistryChange<T>, RegistryChangeError> {
        self.check_sealing_key(key)?;

        let failed = |e| StateError::database("changing the registry", e);
        let macs = RegistryMacKey::new(key);
        let transaction = self
            .db
            .transaction_with_behavior(TransactionBehavior::Immediate)
            .map_err(failed)?;

        // The new root covers the stored MACs of the unchanged tables, so they must be authentic and current.
        let verified = self.cache.get_or_load(&transaction, &macs)?;
        let mut table_macs = StoredTableMacs::read(&transaction)?;
        macs.check_root_mac(&table_macs)?;
        self.cache.check_root(&table_macs.root)?;

        let mut writes = RegistryWrites::default();
        let output = edit(verified.registry(), &mut writes)?;

        let mut written = RegistryRows::default();
        for ((table, row_key), body) in writes.0 {
            let row = macs.protect_row(table, &row_key, body);
            let sql = format!(
                "INSERT INTO {} (key, body, mac) VALUES (?1, ?2, ?3) \
                 ON CONFLICT (key) DO UPDATE SET body = excluded.body, mac = excluded.mac",
                table.name()
            );
            transaction
                .execute(&sql, params![row_key, row.body, row.mac])
                .map_err(failed)?;
            written.put(table, row_key, row);
        }

        for table in RegistryTable::CUSTOMERS_AND_KEYS {
            if written.count(table) > 0 {
                let row_macs = verified.row_macs_after(table, &written);
                let count = i64::try_from(row_macs.len()).expect("rows fit into 63 bits");
                let mac = macs.list_mac(table, row_macs);
                table_macs.tables.insert(table, (count, mac));
            }
        }

        let generation = table_macs.generation() + 1;
        let after = macs.store_root(&transaction, &table_macs, generation)?;
        write_session(&transaction, &macs, self.session, &after)?;
        let changed = verified.registry().changed_by(generation, &written)?;

        // Memory changes only after the commit, and nothing can fail from there on.
        let commit = transaction.commit();
        if !is_committed(&self.db, &after) {
            commit.map_err(failed)?;
        }
        self.cache.record_change(&changed, &written, after);

        Ok(RegistryChange {
            generation,
            roots: RegistryRootChange {
                before: table_macs.root,
                after,
            },
            changed,
            output,
        })
    }
}

/// The rows that a change writes.
#[derive(Default)]
pub(crate) struct RegistryWrites(BTreeMap<(RegistryTable, String), String>);

impl RegistryWrites {
    pub(crate) fn put<T: Serialize>(&mut self, table: RegistryTable, key: String, record: &T) {
        let body = base::json::canonical(record);
        let body = String::from_utf8(body).expect("JSON is UTF-8");
        self.0.insert((table, key), body);
    }

    pub(crate) fn put_customer(&mut self, customer: &CustomerRecord) {
        self.put(RegistryTable::Customer, customer.id.to_string(), customer);
    }

    pub(crate) fn put_master_key(&mut self, key: &MasterKeyRecord) {
        let row = format!("{}/{}", key.customer, key.version);
        self.put(RegistryTable::MasterKey, row, key);
    }

    fn add_customer(
        &mut self,
        registry: &CustomerRegistry,
        key: &SealingKey,
        domain: Option<&DomainSet>,
        new: NewCustomer,
        highest_used: Option<MasterKeyVersion>,
    ) -> Result<NewMasterKey, RegistryChangeError> {
        let NewCustomer {
            id,
            policy,
            suite,
            signing_keys,
            now,
        } = new;

        if registry.customer(&id).is_some()
            || self
                .0
                .contains_key(&(RegistryTable::Customer, id.to_string()))
        {
            return Err(RegistryChangeError::CustomerExists { id });
        }
        if !policy.allows_suite(suite) {
            return Err(RegistryChangeError::SuiteNotAllowed { suite });
        }

        for new in signing_keys {
            self.put_new_signing_key(&build_signing_key(registry, id.clone(), new, now)?)?;
        }

        let new = MasterKeySpec {
            customer: &id,
            version: version_after(highest_used, &id)?,
            suite,
            threshold_share: None,
        };
        let output = build_master_key(key, domain, new, now)?;
        self.put_master_key(&output.key);

        let customer = CustomerRecord {
            id,
            status: CustomerStatus::Active,
            policy,
            created: now,
        };
        self.put_customer(&customer);
        Ok(output)
    }

    /// Refuses the same key twice in one change. The registry only holds keys from earlier changes.
    fn put_new_signing_key(&mut self, key: &SigningKeyRecord) -> Result<(), RegistryChangeError> {
        let id = key.keyid.to_string();
        if self
            .0
            .contains_key(&(RegistryTable::SigningKey, id.clone()))
        {
            return Err(RegistryChangeError::KeyExists {
                keyid: key.keyid.clone(),
                customer: key.customer.clone(),
            });
        }

        self.put(RegistryTable::SigningKey, id, key);
        Ok(())
    }
}

/// The version for a new key, if `last` is the highest that this customer has had.
pub(crate) fn version_after(
    last: Option<MasterKeyVersion>,
    id: &CustomerId,
) -> Result<MasterKeyVersion, RegistryChangeError> {
    let next = last.map_or(Some(MasterKeyVersion::FIRST), MasterKeyVersion::next);
    next.ok_or_else(|| RegistryChangeError::NoMoreVersions { id: id.clone() })
}

pub(crate) fn find_customer<'a>(
    registry: &'a CustomerRegistry,
    id: &CustomerId,
) -> Result<&'a CustomerRecord, RegistryChangeError> {
    registry
        .customer(id)
        .ok_or_else(|| RegistryChangeError::UnknownCustomer { id: id.clone() })
}

fn build_signing_key(
    registry: &CustomerRegistry,
    customer: CustomerId,
    new: NewSigningKey,
    now: Timestamp,
) -> Result<SigningKeyRecord, RegistryChangeError> {
    let NewSigningKey {
        keyid,
        algorithm,
        public_key,
        roles,
        not_before,
        not_after,
    } = new;

    if let Some(existing) = registry.signing_key(&keyid) {
        return Err(RegistryChangeError::KeyExists {
            keyid,
            customer: existing.customer.clone(),
        });
    }
    if roles.is_empty() {
        return Err(RegistryChangeError::NoRole { keyid });
    }
    if not_after.is_some_and(|end| end <= not_before.unwrap_or(now)) {
        return Err(RegistryChangeError::NeverValid { keyid });
    }
    algorithm.check(&public_key)?;

    Ok(SigningKeyRecord {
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
pub(crate) struct MasterKeySpec<'a> {
    pub(crate) customer: &'a CustomerId,
    pub(crate) version: MasterKeyVersion,
    pub(crate) suite: Suite,
    /// The threshold share that a split gave this D-TA. Without one, the key gets a fresh secret.
    pub(crate) threshold_share: Option<(ThresholdShareRecord, MasterSecret)>,
}

/// A master secret with its proof of knowledge, sealed, and escrowed to the recovery quorum where there is one.
pub(crate) fn build_master_key(
    sealing: &SealingKey,
    domain: Option<&DomainSet>,
    new: MasterKeySpec<'_>,
    now: Timestamp,
) -> Result<NewMasterKey, StateError> {
    let MasterKeySpec {
        customer,
        version,
        suite,
        threshold_share: part,
    } = new;
    let (part, secret) = match part {
        Some((part, secret)) => (Some(part), secret),
        None => (None, MasterSecret::random().map_err(|_| SealError::Random)?),
    };

    // The proof is bound to this D-TA, customer and version, so that nobody can present it for another key.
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
    let header = MasterKeyHeader {
        customer,
        version,
        suite,
        commitment: &commitment,
    };
    let sealed = sealing.seal_master(&header, &secret)?;
    let authority = sealing.context().authority;
    let escrow = domain
        .map(|domain| {
            let of = EscrowSubject::Master(header);
            EscrowedSecret::encrypt(domain, authority, of, &secret.to_be_bytes())
        })
        .transpose()?;

    let key = MasterKeyRecord {
        customer: customer.clone(),
        version,
        suite,
        commitment,
        proof: proof.to_bytes(),
        state: MasterKeyLifecycle::Live,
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
