//! The state directory of a D-TA: its durable data and how that is protected.
//!
//! The directory has one SQLite file, `state.db`, under an exclusive lock. It holds the manifest chain, the wraps of
//! `k_hsm`, the sealed audit log key, and each customer's sealed master secrets, signing keys and policy.
//!
//! [`StateDir`] reads and changes it. [`SealingKey`] is derived from both locks, and every operation that needs an
//! unlocked D-TA takes a reference to it. [`CustomerRegistry`] is the authority's in-memory view of customers and keys.
//!
//! The crate refuses a second process in the directory, a directory that others can enter, a newer schema, unknown
//! database objects, an older copy of the database, and rows added, changed or removed by hand. It never overwrites a
//! genesis.
//!
//! It holds no audit log, and uses the HSM only to wrap and open `k_hsm`.
#![forbid(unsafe_code)]
// A failure that is ignored needs a reason.
#![cfg_attr(
    not(test),
    warn(
        clippy::let_underscore_must_use,
        clippy::unused_result_ok,
        clippy::allow_attributes_without_reason
    )
)]
#![cfg_attr(
    not(feature = "restore"),
    allow(dead_code, reason = "some helpers serve only a restore")
)]

mod admin_records;
mod anchor;
pub mod backup;
mod change;
mod customer;
mod damage;
mod db;
mod displaced_files;
mod error;
mod escrow;
mod files;
mod hsm_secret;
mod identifiers;
mod key_history;
mod locked_memory;
mod locked_secrets;
mod log_continuity;
mod manifest_succession;
mod master_keys;
mod pending_seal_key;
mod policy;
#[cfg(feature = "restore")]
mod recover;
mod registry;
mod registry_mac;
mod registry_tables;
mod revocation;
mod sealing_key;
mod state_digest;
mod state_dir;
#[cfg(feature = "testing")]
pub mod testing;
mod verified_registry;

pub use admin_records::{AdminSetNote, admin_record_label};
pub use anchor::{
    AnchorCheck, AnchorError, AnchorObject, SEAL_KEY_PREFIX, checkpoint_label, compare_anchor,
    compare_anchor_ignoring, seal_key_label,
};
pub use change::{NewCustomer, NewMasterKey, NewSigningKey, RegistryChange};
pub use customer::{
    CustomerRecord, CustomerStatus, MasterKeyLifecycle, MasterKeyRecord, PublicKeyError,
    SigningKeyAlgorithm, SigningKeyRecord, SigningKeyRole, SigningKeyStatus,
};
pub use error::{DAMAGE_REMEDY, RegistryChangeError, StateError};
pub use escrow::{EscrowedSecret, decrypt_escrow};
pub use hsm_secret::{
    HsmSecret, HsmUnwrapError, WrappedHsmSecret, seal_key, unwrap_k_hsm, wrap_k_hsm,
};
pub use identifiers::{
    CustomerId, CustomerIdError, MasterKeyVersion, MasterKeyVersionError, SigningKeyId,
    SigningKeyIdError, UnknownNameError,
};
pub use key_history::{history_wraps, wraps_from_history};
pub use locked_memory::{LockMemoryError, check_memory_locking};
pub use locked_secrets::{MemoryLockedSecret, memory_lock_failure, reserve_for_secrets};
pub use log_continuity::{
    GenerationCheck, LoggedRegistryPosition, RegistryRootChange, UnlockSessionId,
};
pub use manifest_succession::ManifestSuccession;
pub use pending_seal_key::PendingSealKeyObject;
pub use policy::{
    CustomerPolicy, IpRange, PermitWindow, PolicyError, PolicyOperation, PolicyRateLimit, WebOrigin,
};
#[cfg(feature = "restore")]
pub use recover::{DecryptedBackup, StateRecovery};
pub use registry::CustomerRegistry;
pub use revocation::{
    PointPrefix, RevocationChange, RevocationRecord, RevocationSet, RevocationStart, RevocationStep,
};
pub use sealing_key::{SealContext, SealError, SealedSecret, SealingKey};
pub use state_dir::{GenesisState, StateDir};

#[cfg(test)]
mod tests;
