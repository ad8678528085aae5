//! The state directory of a D-TA: its durable data and how that is protected.
//!
//! The directory has one SQLite file, `state.db`, under an exclusive lock. It holds the manifest chain, the wraps of
//! `k_hsm`, the sealed audit log key, and each customer's sealed master secrets, signing keys and policy.
//!
//! [`StateDir`] reads and changes it. [`SealingKey`] is derived from both locks, and every operation that needs an
//! unlocked D-TA takes a reference to it. [`Registry`] is the authority's in-memory view of customers and keys.
//!
//! The crate refuses a second process in the directory, a directory that others can enter, a newer schema, unknown
//! database objects, an older copy of the database, and rows added, changed or removed by hand. It never overwrites a
//! genesis.
//!
//! It holds no audit log, and uses the HSM only to wrap and open `k_hsm`.
#![forbid(unsafe_code)]
// Some helpers serve only a restore.
#![cfg_attr(not(feature = "restore"), allow(dead_code))]

mod admin;
mod anchor;
pub mod backup;
mod change;
mod customer;
mod db;
mod dir;
mod error;
mod escrow;
mod files;
mod fingerprint;
mod in_place;
mod khsm;
mod locked;
mod locked_secrets;
mod mac;
mod mac_rows;
mod names;
mod origin;
mod pending;
mod policy;
#[cfg(feature = "restore")]
mod recover;
mod registry;
mod revocation;
mod rotate;
mod seal;
mod succession;
#[cfg(feature = "testing")]
pub mod testing;

pub use admin::{AdminNote, admin_record_label};
pub use anchor::{
    AnchorCheck, AnchorError, AnchorObject, SEAL_KEY_PREFIX, checkpoint_label, compare_anchor,
    compare_anchor_overlooking, seal_key_label,
};
pub use change::{Change, NewCustomer, NewMasterKey, NewSigningKey};
pub use customer::{
    Customer, CustomerStatus, KeyAlgorithm, KeyState, KeyValidity, MasterKey, PublicKeyError, Role,
    SigningKey,
};
pub use dir::{Genesis, StateDir};
pub use error::{ChangeError, StateError};
pub use escrow::{EscrowedSecret, open_escrow};
pub use khsm::{KHsm, OpenKHsmError, Wrap, open_k_hsm, seal_key, wrap_k_hsm};
pub use locked::{LockMemoryError, try_locking};
pub use locked_secrets::{LockedSecret, reserve_for_secrets};
pub use names::{
    CustomerId, CustomerIdError, KeyId, KeyIdError, KeyVersion, KeyVersionError, UnknownName,
};
pub use origin::{GenerationCheck, Logged, Roots, SessionId};
pub use pending::PendingObject;
pub use policy::{IpRange, Operation, PermitWindow, Policy, PolicyError, Rate, WebOrigin};
#[cfg(feature = "restore")]
pub use recover::{OpenedBackup, Recovery};
pub use registry::Registry;
pub use revocation::{
    PointMark, Revocation, RevocationChange, RevocationStart, RevocationStep, Revocations,
};
pub use seal::{SealContext, SealError, SealedSecret, SealingKey};
pub use succession::Succession;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
