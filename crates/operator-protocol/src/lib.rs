//! The messages between operators, holders and the authority. Both ends use this crate, so it has no terminal, reads no
//! holder's key file and runs no age plugin.
//!
//! | module | what |
//! |---|---|
//! | [`operator`] | the protocol of the operator socket |
//! | [`holder`] | a holder's name, recipient and public file |
//! | [`plan`], [`approval`], [`apart`] | the reviewed plan, its approvers' signatures, and who may not hold two sets |
//! | [`session`] | the authority's request for shares, and the envelope that answers it |
//! | [`change`] | a change of the manifest: a reshare, or an HSM more or less |
//! | [`consent`] | what holders sign before a customer's key is dealt to a group |
//! | [`confirmation`], [`drill`] | what admin and domain holders sign |
//! | [`steps`], [`transcript`], [`held_by`], [`logbook`] | what a ceremony records |
//! | [`armour`], [`words`] | documents as text that survives mail, and hashes to read out |
//!
//! State machines take their clock and randomness from the caller. Tests that need both ends, with real key files, are
//! in `ceremony`.
#![forbid(unsafe_code)]
// Some helpers serve only the texts, or only what WebAssembly is built without.
#![cfg_attr(not(all(unix, feature = "texts")), allow(dead_code))]

#[cfg(unix)]
pub mod apart;
pub mod approval;
#[cfg(feature = "texts")]
pub mod armour;
pub mod change;
pub mod confirmation;
pub mod consent;
#[cfg(unix)]
pub mod drill;
mod exits;
pub mod held_by;
pub mod holder;
#[cfg(unix)]
pub mod logbook;
#[cfg(feature = "texts")]
mod mail;
#[cfg(unix)]
pub mod operator;
#[cfg(test)]
mod person;
pub mod plan;
pub mod session;
pub mod steps;
#[cfg(feature = "testing")]
pub mod testing;
pub mod transcript;
#[cfg(feature = "texts")]
pub mod words;
