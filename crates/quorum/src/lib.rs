//! M-of-N sharing of a set's secret, the manifest chain, and the verdict on each share entered.
//!
//! This crate holds all quorum logic that needs no I/O. It splits a fresh random scalar with Feldman's scheme
//! ([`split`]) and encodes one holder's [`Share`]. It describes a set of holders in a [`Manifest`] that they sign, and
//! follows a [`ManifestChain`] from genesis. A [`Collector`] checks shares one at a time.
//!
//! It does no I/O, reads no clock and decrypts nothing: `state` handles what a combined secret unlocks. Randomness
//! comes from the caller. A bad share gets a named [`Verdict`] and never affects the shares already accepted.
//!
//! # Example
//!
//! ```
//! use quorum::{split, SetId, Threshold, QuorumSecret};
//! use getrandom::{rand_core::UnwrapErr, SysRng};
//!
//! let mut rng = UnwrapErr(SysRng);
//! let secret = QuorumSecret::random(&mut rng);
//! let (values, commitments) = split(&secret, Threshold::new(3, 5)?, &mut rng);
//! assert_eq!((values.len(), commitments.m()), (5, 3));
//! let k_quorum = secret.k_quorum(&SetId::random(&mut rng));
//! assert_eq!(k_quorum.len(), 32);
//! # Ok::<(), quorum::ThresholdError>(())
//! ```
#![forbid(unsafe_code)]

mod admin;
mod chain;
mod feldman;
mod ids;
mod manifest;
mod name;
mod pinning;
mod secret;
mod set;
mod share;
mod signing;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod verdict;

pub use admin::{
    AdminChain, AdminChainError, AdminFault, AdminRecord, AdminSignature, SignedAdminRecord,
    confirm_admin_share,
};
pub use chain::{ChainError, ChainFault, ManifestChain};
pub use feldman::{Commitments, CommitmentsError, ShareValue, split};
pub use ids::{
    AdminHash, AuthorityId, CheckValue, Epoch, IdError, ManifestHash, SetId, ShareIndex,
    ShareIndexError, Threshold, ThresholdError,
};
pub use manifest::{
    HsmKey, Manifest, ManifestError, ManifestSignature, NodeAlgorithm, NodeKey, NodeSignature,
    NotAHolder, SignedManifest, Version1,
};
pub use name::{Name, NameError, Recipient, RecipientError, Timestamp, TimestampError};
pub use pinning::NotPinned;
pub use secret::{DomainPublicKey, DomainPublicKeyError, DomainSecretKey, QuorumSecret, SoPin};
pub use set::{DomainSet, Holder, SetDescription, SetError, SetKind};
pub use share::{Share, ShareError, ShareHeader};
pub use signing::{
    HolderKey, HolderKeyError, HolderSignature, HolderSigningKey, Purpose, SignatureInvalid,
};
pub use verdict::{Collector, CombineError, Damage, Verdict};
