//! Ceremonies: how a D-TA is founded, and how its holders open it.
//!
//! | module | what |
//! |---|---|
//! | [`holder`] | holders' key files and public files |
//! | [`plan`] | the reviewed TOML plan and its checks |
//! | [`approval`] | approvers' signatures on a plan |
//! | [`armour`] | documents as text that survives mail |
//! | [`init`] | the ceremony that founds a D-TA |
//! | [`recover`] | moves a D-TA that has lost its HSM to another |
//! | [`reshare`] | new holders for an existing D-TA |
//! | [`confirmation`] | what an admin or domain holder signs |
//! | [`drill`] | proof that the domain set opens a backup |
//! | [`restore`] | rebuilds a lost state directory from a backup |
//! | [`rehearse`] | a founding on a throw-away token, with a drill |
//! | [`stand_ins`] | a substitute for an existing D-TA and its people, for rehearsals |
//! | [`verify`] | whether transcript, manifest and plan belong together |
//! | [`script`] | the printed script of a ceremony |
//! | [`sharefile`] | one share, sealed to its holder |
//! | [`paper`] | one share, sealed, on a page of words |
//! | [`pin`] | the PIN or passphrase that protects one copy of a share |
//! | [`words`] | hashes as words, to be read out |
//! | [`failure`] | a ceremony that stopped, and what it leaves behind |
//! | [`room`] | how a ceremony talks to people at a terminal |
//! | [`hand_over`] | one copy of a share: sealed, written, read back |
//! | [`logbook`] | holders, sets and node keys as the audit log names them |
//! | [`session`] | what an authority asks, what a holder answers |
//!
//! State machines and formats do no I/O, and take their clock and randomness from the caller. The shells around them
//! are thin. This crate refuses to overwrite anything, to trust a share that was not read back, or to answer a session
//! that the holder's own share does not vouch for.
#![forbid(unsafe_code)]

pub mod admin;
pub mod approval;
pub mod armour;
pub mod confirmation;
pub mod drill;
pub mod failure;
pub mod files;
pub mod hand_over;
pub mod holder;
pub mod hsms;
pub mod init;
pub mod logbook;
pub mod paper;
pub mod passphrase;
pub mod pin;
pub mod plan;
pub mod recover;
pub mod rehearse;
pub mod reshare;
pub mod restore;
pub mod room;
pub mod script;
pub mod session;
pub mod sharefile;
pub mod stand_ins;
#[cfg(test)]
mod testing;
pub mod transcript;
pub mod verify;
pub mod words;

pub use passphrase::{Passphrase, PassphraseError};
