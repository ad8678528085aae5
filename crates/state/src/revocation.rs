//! Revoked identities, which get no time permits from a given day on.
//!
//! A revocation is stored per customer and identity. It is enforced on the point `A` of each suite, so it covers all
//! inputs that hash to that point.
//!
//! There may be very many, so changing one neither reads nor MACs the others. From unlock on, [`RevocationSet`] stays in
//! memory with a keyed set hash of all rows (see `mac`). Each change updates that hash. It covers only verified rows,
//! so tampering with the file never gets a valid MAC.

use std::collections::{BTreeMap, HashMap};

use rusqlite::{TransactionBehavior, params};
use serde::{Deserialize, Serialize};

use crate::error::{RegistryChangeError, StateError};
use crate::identifiers::CustomerId;
use crate::log_continuity::{RegistryRootChange, write_session};
use crate::registry_mac::{self, RegistryMacKey, RegistryRows, RegistryTable, RowSetHash};
use crate::sealing_key::SealingKey;
use crate::state_dir::StateDir;
use crate::verified_registry::is_committed;

/// Identifies a point `A` by the first 16 bytes of its compressed form. If two of a customer's identities collide,
/// revoking one revokes both.
pub type PointPrefix = [u8; 16];

/// One revoked identity.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RevocationRecord {
    /// The first day without a permit, in days since 1970-01-01.
    pub from: u32,
    /// The future day that the request named, if it named one. It is before `from` if permits were issued ahead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requested: Option<u32>,
    /// When the identity was revoked, in Unix seconds.
    pub at: u64,
    /// The point `A` for each suite, in the order of [`mpin::Suite::ALL`].
    #[serde(with = "points")]
    pub points: [PointPrefix; 3],
}

impl RevocationRecord {
    pub fn start(&self) -> RevocationStart {
        RevocationStart {
            from: self.from,
            requested: self.requested,
        }
    }
}

/// The days of a [`RevocationRecord`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RevocationStart {
    pub from: u32,
    pub requested: Option<u32>,
}

impl RevocationStart {
    /// What holds if both revocations apply. A revocation without a requested day is immediate, and so comes first.
    pub fn earliest(self, other: Self) -> Self {
        Self {
            from: self.from.min(other.from),
            requested: self.requested.min(other.requested),
        }
    }
}

/// All revocations, verified.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RevocationSet {
    customers: BTreeMap<CustomerId, CustomerRevocations>,
    hash: RowSetHash,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct CustomerRevocations {
    identities: BTreeMap<[u8; 32], RevocationRecord>,
    /// For each point, the earliest revocation day among the identities that map to it.
    points: HashMap<PointPrefix, RevocationStart>,
}

/// One revocation before and after a change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RevocationStep {
    customer: CustomerId,
    identity: [u8; 32],
    before: Option<RevocationRecord>,
    after: Option<RevocationRecord>,
    hash: RowSetHash,
}

impl RevocationStep {
    /// Whether this step lifts the revocation.
    pub fn lifts(&self) -> bool {
        self.after.is_none()
    }

    /// Whether `revocations` already reflects this step.
    pub fn is_applied_in(&self, revocations: &RevocationSet) -> bool {
        revocations.get(&self.customer, &self.identity) == self.after.as_ref()
    }
}

impl RevocationSet {
    /// The limit per D-TA, chosen so that a backup still fits in one file.
    pub const MAX_TOTAL: u64 = 150_000;
    /// The limit per customer, while there is room; see [`RevocationSet::has_room`].
    pub const MAX_PER_CUSTOMER: u64 = 50_000;

    /// The count across all customers.
    pub fn len(&self) -> u64 {
        self.hash.count()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether this customer may add a revocation. It may hold at most [`RevocationSet::MAX_PER_CUSTOMER`], and never more than
    /// remain free, so it cannot use up the space that others need.
    pub fn has_room(&self, customer: &CustomerId) -> bool {
        let held = self.count_of(customer) as u64;
        held < Self::MAX_PER_CUSTOMER && held < Self::MAX_TOTAL.saturating_sub(self.len())
    }

    /// From when this customer's devices with this point are revoked.
    pub fn revoked_from(
        &self,
        customer: &CustomerId,
        point: &PointPrefix,
    ) -> Option<RevocationStart> {
        self.customers.get(customer)?.points.get(point).copied()
    }

    pub fn get(&self, customer: &CustomerId, identity: &[u8; 32]) -> Option<&RevocationRecord> {
        self.customers.get(customer)?.identities.get(identity)
    }

    pub fn count_of(&self, customer: &CustomerId) -> usize {
        let entry = self.customers.get(customer);
        entry.map_or(0, |entry| entry.identities.len())
    }

    /// A customer's revocations in identity order, starting after `after`.
    pub fn for_customer(
        &self,
        customer: &CustomerId,
        after: Option<&[u8; 32]>,
    ) -> impl Iterator<Item = (&[u8; 32], &RevocationRecord)> {
        use std::ops::Bound::{Excluded, Unbounded};
        let begin = after.map_or(Unbounded, Excluded);
        let entry = self.customers.get(customer).into_iter();
        entry.flat_map(move |entry| entry.identities.range::<[u8; 32], _>((begin, Unbounded)))
    }

    /// The step that sets this identity's revocation to `after`. `None` lifts it.
    pub fn step(
        &self,
        customer: &CustomerId,
        identity: [u8; 32],
        after: Option<RevocationRecord>,
    ) -> RevocationStep {
        RevocationStep {
            customer: customer.clone(),
            identity,
            before: self.get(customer, &identity).copied(),
            after,
            hash: self.hash,
        }
    }

    /// Applies a change in memory. [`StateDir::change_revocation`] writes it to disk. Only then is the hash of all rows
    /// known: see [`RevocationSet::adopt_hash`].
    pub fn apply(&mut self, step: &RevocationStep) {
        self.replace(step, step.after);
    }

    /// Reverts [`RevocationSet::apply`].
    pub fn undo(&mut self, step: &RevocationStep) {
        self.replace(step, step.before);
    }

    /// Adopts the new hash of all rows once a change is durable.
    pub fn adopt_hash(&mut self, change: &RevocationChange) {
        self.hash = change.hash;
    }

    fn replace(&mut self, step: &RevocationStep, now: Option<RevocationRecord>) {
        let entry = self.customers.entry(step.customer.clone()).or_default();
        let before = match now {
            Some(revocation) => entry.identities.insert(step.identity, revocation),
            None => entry.identities.remove(&step.identity),
        };

        for gone in before.iter().flat_map(|revocation| revocation.points) {
            // Another identity may have the same point. A scan is fine, since changes are rare.
            let others = entry.identities.values();
            let others = others.filter(|other| other.points.contains(&gone));
            match others
                .map(RevocationRecord::start)
                .reduce(RevocationStart::earliest)
            {
                Some(start) => entry.points.insert(gone, start),
                None => entry.points.remove(&gone),
            };
        }

        if let Some(revocation) = now {
            entry.index_points(&revocation);
        }
    }

    /// Builds the revocations from rows whose MACs have been checked.
    fn from_rows(rows: &RegistryRows, hash: RowSetHash) -> Result<Self, StateError> {
        let mut found = Self {
            hash,
            ..Self::default()
        };

        for (key, row) in rows.table(RegistryTable::Revocation) {
            let corrupt = |what: &str| StateError::Corrupt {
                detail: format!("row {key} of table revocation {what}"),
            };
            let (customer, identity) = key
                .split_once('/')
                .ok_or_else(|| corrupt("names no identity"))?;
            let customer: CustomerId =
                customer.parse().map_err(|_| corrupt("names no customer"))?;
            if !rows
                .table(RegistryTable::Customer)
                .contains_key(customer.as_str())
            {
                return Err(corrupt("belongs to a customer who does not exist"));
            }

            let mut bytes = [0; 32];
            hex::decode_to_slice(identity, &mut bytes).map_err(|_| corrupt("names no identity"))?;
            let revocation: RevocationRecord = serde_json::from_str(&row.body)
                .map_err(|e| corrupt(&format!("cannot be read: {e}")))?;

            let entry = found.customers.entry(customer).or_default();
            entry.index_points(&revocation);
            entry.identities.insert(bytes, revocation);
        }
        Ok(found)
    }
}

impl CustomerRevocations {
    fn index_points(&mut self, revocation: &RevocationRecord) {
        for point in revocation.points {
            let start = self.points.entry(point).or_insert(revocation.start());
            *start = start.earliest(revocation.start());
        }
    }
}

/// A durable change to one revocation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RevocationChange {
    /// The registry's generation after the change, for the audit entry.
    pub generation: u64,
    /// The registry's root before and after the change, for the audit entry.
    pub roots: RegistryRootChange,
    hash: RowSetHash,
}

impl StateDir {
    /// Checks all MACs and returns all revocations.
    pub fn revocations(&self, key: &SealingKey) -> Result<RevocationSet, StateError> {
        self.check_sealing_key(key)?;
        let macs = RegistryMacKey::new(key);
        let stored = self.record_damage(self.cache.read_checked(&self.db, &macs))?;
        let rows = stored.rows;
        let hash = macs.set_hash(RegistryTable::Revocation, &rows);
        RevocationSet::from_rows(&rows, hash)
    }

    /// Writes a change to one revocation as the next generation, without reading other rows. The step's set hash covers
    /// the rows checked at unlock and every change since. It must match the registry's MAC.
    ///
    /// # Errors
    /// [`StateError::TamperedTable`] when it does not; [`RegistryChangeError::TooManyRevocations`]; when writing fails.
    pub fn change_revocation(
        &mut self,
        key: &SealingKey,
        step: &RevocationStep,
    ) -> Result<RevocationChange, RegistryChangeError> {
        let change = self.commit_revocation(key, step);
        if let Err(RegistryChangeError::State(error)) = &change {
            self.record_error(error);
        }
        change
    }

    fn commit_revocation(
        &mut self,
        key: &SealingKey,
        step: &RevocationStep,
    ) -> Result<RevocationChange, RegistryChangeError> {
        self.check_sealing_key(key)?;
        let failed = |e| StateError::database("changing a revocation", e);
        let macs = RegistryMacKey::new(key);
        let row_key = format!("{}/{}", step.customer, hex::encode(step.identity));

        // XOR is its own inverse, so this takes the old row out of the set hash.
        let mut hash = step.hash;
        if let Some(before) = &step.before {
            macs.toggle(
                &mut hash,
                (RegistryTable::Revocation, row_key.as_str()),
                &body(before),
            );
            hash.decrement();
        }

        let transaction = self
            .db
            .transaction_with_behavior(TransactionBehavior::Immediate)
            .map_err(failed)?;

        // The new root covers the stored MACs of the other tables, so they must be authentic and current.
        let table_macs = registry_mac::StoredTableMacs::read(&transaction)?;
        macs.check_table_macs(&table_macs, &step.hash)?;
        self.cache.check_root(&table_macs.root)?;

        if let Some(after) = &step.after {
            let body = body(after);
            macs.toggle(
                &mut hash,
                (RegistryTable::Revocation, row_key.as_str()),
                &body,
            );
            hash.increment();

            // The limit keeps a backup within one file. Changing an existing revocation adds no row.
            if step.before.is_none() && hash.count() > RevocationSet::MAX_TOTAL {
                return Err(RegistryChangeError::TooManyRevocations);
            }

            let row = macs.protect_row(RegistryTable::Revocation, &row_key, body);
            let sql = "INSERT INTO revocation (key, body, mac) VALUES (?1, ?2, ?3) \
                       ON CONFLICT (key) DO UPDATE SET body = excluded.body, mac = excluded.mac";
            transaction
                .execute(sql, params![row_key, row.body, row.mac])
                .map_err(failed)?;
        } else {
            let sql = "DELETE FROM revocation WHERE key = ?1";
            transaction.execute(sql, [&row_key]).map_err(failed)?;
        }

        let generation = table_macs.generation() + 1;
        let before = table_macs.root;
        let after = macs.store_table_macs(&transaction, table_macs, generation, &hash)?;
        write_session(&transaction, &macs, self.session, &after)?;

        // A commit that reports a failure may still have happened. With a stale root in memory, the next change would
        // mistake the disk for a replaced one.
        let commit = transaction.commit();
        if commit.is_ok() || is_committed(&self.db, &after) {
            self.cache.record_revocation(generation, after);
        }
        commit.map_err(failed)?;

        Ok(RevocationChange {
            generation,
            roots: RegistryRootChange { before, after },
            hash,
        })
    }
}

fn body(revocation: &RevocationRecord) -> String {
    let body = base::json::canonical(revocation);
    String::from_utf8(body).expect("JSON is UTF-8")
}

/// The three point prefixes as one text, 96 hex digits.
mod points {
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    use super::PointPrefix;

    pub(super) fn serialize<S: Serializer>(
        points: &[PointPrefix; 3],
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&hex::encode(points.as_flattened()))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<[PointPrefix; 3], D::Error> {
        let mut points = [PointPrefix::default(); 3];
        let text = String::deserialize(deserializer)?;
        hex::decode_to_slice(&text, points.as_flattened_mut())
            .map_err(|_| D::Error::custom("expected three points of 32 hexadecimal digits"))?;
        Ok(points)
    }
}

#[cfg(test)]
mod tests;
