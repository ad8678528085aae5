//! M-of-N sharing of a set's secret, the manifest chain, and the verdict on each share entered.
//!
//! This crate holds all quorum logic that needs no I/O. It splits a fresh random scalar with Feldman's scheme
//! ([`split`]) and encodes one holder's [`HolderShare`]. It describes a set of holders in a [`Manifest`] that they sign, and
//! follows a [`ManifestChain`] from genesis. A [`ShareCollector`] checks shares one at a time.
//!
//! It does no I/O, reads no clock and decrypts nothing: `state` handles what a combined secret unlocks. Randomness
//! comes from the caller. A bad share gets a named [`ShareVerdict`] and never affects the shares already accepted.
//!
//! # Example
//!
//! ```
//! use quorum::{split, SetId, Threshold, QuorumSecret};
//! use getrandom::{rand_core::UnwrapErr, SysRng};
//!
//! let mut rng = UnwrapErr(SysRng);
//! let quorum_secret = QuorumSecret::random(&mut rng);
//! let (values, commitments) = split(&quorum_secret, Threshold::new(3, 5)?, &mut rng);
//! assert_eq!((values.len(), commitments.m()), (5, 3));
//! let k_quorum = quorum_secret.k_quorum(&SetId::random(&mut rng));
//! assert_eq!(k_quorum.len(), 32);
//! # Ok::<(), quorum::ThresholdError>(())
//! ```
#![forbid(unsafe_code)]

mod admin_chain;
mod feldman;
mod holder_set;
mod ids;
mod key_history;
mod manifest;
mod manifest_chain;
mod manifest_pinning;
mod quorum_secret;
mod share;
mod share_collector;
mod signing;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod validated_text;

pub use admin_chain::{
    AdminChain, AdminChainError, AdminRecord, AdminRecordError, AdminSignature, SignedAdminRecord,
    confirm_admin_share,
};
pub use feldman::{CommitmentsError, FeldmanCommitments, ShareValue, split};
pub use holder_set::{DomainSet, Holder, HolderSet, HolderSetError, SetKind};
pub use ids::{
    AdminHash, AuthorityId, CheckValue, Epoch, IdError, ManifestHash, SetId, ShareIndex,
    ShareIndexError, Threshold, ThresholdError,
};
pub use key_history::{EarlierKeys, Endorsement, HistoryWrap, KeyHistory, SealedEndorsement};
pub use manifest::{
    FormatVersion1, HsmKey, Manifest, ManifestError, ManifestSignature, NodeKey, NodeKeyAlgorithm,
    NodeSignature, NotAHolder, SignedManifest,
};
pub use manifest_chain::{ChainLinkError, ManifestChain, ManifestChainError};
pub use manifest_pinning::ManifestNotPinned;
pub use quorum_secret::{
    DomainPublicKey, DomainPublicKeyError, DomainSecretKey, QuorumSecret, SoPin,
};
pub use share::{HolderShare, ShareDecodeError, ShareHeader};
pub use share_collector::{CombineSharesError, ShareCollector, ShareDamage, ShareVerdict};
pub use signing::{
    HolderKey, HolderKeyError, HolderSignature, HolderSigningKey, SignatureInvalid,
    SignaturePurpose,
};
pub use validated_text::{
    AgeRecipient, AgeRecipientError, Name, NameError, Timestamp, TimestampError,
};
