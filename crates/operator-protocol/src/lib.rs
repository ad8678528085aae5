//! The messages between operators, holders and the authority. Both ends use this crate, so it has no terminal, reads no
//! holder's key file and runs no age plugin.
//!
//! | module | what |
//! |---|---|
//! | [`operator`] | the protocol of the operator socket |
//! | [`holder`] | a holder's name, recipient and public file |
//! | [`plan`], [`approval`], [`role_separation`] | the reviewed plan, its approvers' signatures, and who may not hold two sets |
//! | [`session`] | the authority's request for shares, and the envelope that answers it |
//! | [`change`] | a change of the manifest: a reshare, or an HSM more or less |
//! | [`temporary_holder`] | who holds a new D-TA until its remote holders have their shares |
//! | [`split_consent`] | what holders sign before a customer's key is dealt to a group |
//! | [`share_confirmation`], [`drill_report`] | what admin and recovery holders sign |
//! | [`steps`], [`transcript`], [`transcript_plan`], [`log_names`], [`records`] | what a ceremony records |
//! | [`armour`], [`fingerprint`] | documents as text that survives mail, and hashes to read out |
//!
//! State machines take their clock and randomness from the caller. Tests that need both ends, with real key files, are
//! in `ceremony`.
#![forbid(unsafe_code)]
// Some helpers serve only the texts, or only what WebAssembly is built without.
#![cfg_attr(not(all(unix, feature = "texts")), allow(dead_code))]

pub mod approval;
#[cfg(feature = "texts")]
pub mod armour;
pub mod change;
#[cfg(unix)]
pub mod drill_report;
mod exit_codes;
#[cfg(feature = "texts")]
pub mod file_name;
#[cfg(feature = "texts")]
pub mod fingerprint;
pub mod holder;
#[cfg(unix)]
pub mod log_names;
#[cfg(unix)]
pub mod operator;
pub mod plan;
#[cfg(unix)]
pub mod records;
#[cfg(unix)]
pub mod role_separation;
#[cfg(feature = "texts")]
mod saved_email;
pub mod session;
pub mod share_confirmation;
pub mod split_consent;
pub mod steps;
pub mod temporary_holder;
#[cfg(test)]
mod test_holder;
#[cfg(feature = "testing")]
pub mod testing;
pub mod transcript;
pub mod transcript_plan;
