//! M-Pin mathematics over BLS12-381: what a D-TA issues, what a device and a server do with it.
//!
//! This crate has no I/O, no clock and no configuration. The caller supplies days, times and protocol messages. A
//! function that creates a secret gets its randomness from the operating system. Each such function has a `..._with`
//! variant that takes the randomness from the caller, for known-answer tests.
//!
//! | module | what |
//! |---|---|
//! | [`Curve`], [`Blst`], [`Zkcrypto`] | the group interface and its two backends |
//! | [`Suite`], [`Identity`], [`Day`] | the choice of hash to the curve, and its inputs |
//! | [`IdentityPoint`], [`PermitPoint`] | `A = H1(identity)`, `A_T = H1(day, identity)` |
//! | [`MasterSecret`], [`Commitment`] | `s` and `C = s * G1` |
//! | [`ClientShare`], [`TimePermit`], [`ServerShare`] | `s * A`, `s * A_T`, `s * Q`; combining |
//! | [`UncheckedPermit`] | permits whose subgroup check waits for their sum |
//! | [`ProvenPermits`] | verifying and combining a chunk of permits from several D-TAs |
//! | [`group`] | any t of k parties: dealing threshold shares of `s`, and interpolating what they issue |
//! | [`KnowledgeProof`], [`ShareProof`] | proofs that a D-TA knows `s` or a device `x`, and that shares match `C` |
//! | [`pass`] | a share and a permit as a machine's pass |
//! | [`device`], [`server`] | the login protocol, two-pass and one-pass, both sides |
//! | [`two_servers`] | the server's side, for two servers that each hold one D-TA's share |
//!
//! The crate refuses infinity and points outside the curve or the prime-order subgroup. It refuses scalars that are
//! zero or not below the group order. It does not combine equal shares, or shares that sum to infinity.
//!
//! Every type that holds a point or a scalar takes the backend as a type parameter. The default is [`Blst`], or
//! [`Zkcrypto`] without the feature `blst`.
#![warn(missing_docs)]
// Some helpers serve only the login's modules.
#![cfg_attr(not(feature = "login"), allow(dead_code, unused_imports))]

mod commitment;
mod curve;
#[cfg(feature = "login")]
pub mod device;
mod encoding;
pub mod group;
mod hash_to_curve;
mod identity;
#[cfg(feature = "login")]
mod login;
mod master_secret;
#[cfg(feature = "login")]
pub mod pass;
#[cfg(feature = "login")]
mod permit_chunk;
#[cfg(feature = "login")]
mod pin;
mod proof;
mod random;
#[cfg(feature = "login")]
pub mod server;
mod share;
mod suite;
#[cfg(all(feature = "blst", feature = "login"))]
pub mod two_servers;
mod unchecked_permit;

pub use commitment::Commitment;
#[cfg(feature = "blst")]
pub use curve::Blst;
pub use curve::{Curve, DefaultCurve, PointError, Zkcrypto};
pub use encoding::{DecodeError, Encoding, UnknownEncoding};
pub use hash_to_curve::{IdentityPoint, PermitPoint};
pub use identity::{Day, Identity, IdentityError};
#[cfg(feature = "login")]
pub use login::{ChallengeScalar, IdentityClaim, LoginPoint, OnePassLogin, ScalarError};
pub use master_secret::{MasterSecret, MasterSecretError};
#[cfg(feature = "login")]
pub use permit_chunk::{PermitChunkError, ProvenPermits};
#[cfg(feature = "login")]
pub use pin::{DeviceToken, Pin, PinError, TokenError};
pub use proof::{
    KeyContext, KnowledgeProof, MAX_PROOF_STATEMENTS, ProofError, ProofVersion, ShareProof,
    ShareStatement,
};
pub use random::RandomError;
pub use share::{ClientShare, CombineError, ServerShare, ShareMismatch, TimePermit};
pub use suite::{Suite, UnknownSuite};
pub use unchecked_permit::UncheckedPermit;

// Only the benchmark uses it, but an optional dependency cannot be a dev-dependency.
#[cfg(feature = "bench")]
use criterion as _;
