//! Ceremonies: how a D-TA comes into being, and how its holders open it.
//!
//! | module | what |
//! |---|---|
//! | [`holder`] | holders' key files and public files |
//! | [`plan`] | the reviewed TOML plan, and every mistake in it |
//! | [`approval`] | approvers' signatures on a plan |
//! | [`armour`] | documents as text that survives mail |
//! | [`init`] | the ceremony that founds a D-TA |
//! | [`recover`] | a D-TA that has lost its HSM goes on with another |
//! | [`reshare`] | new holders for a D-TA that exists |
//! | [`confirmation`] | what a holder of a further set signs |
//! | [`drill`] | proof that the domain set opens a backup |
//! | [`restore`] | a state directory out of a backup, when the disk is lost |
//! | [`rehearse`] | the same on a throw-away token, with a drill |
//! | [`stand_ins`] | who and what takes the place of a D-TA that exists, for that |
//! | [`verify`] | whether transcript, manifest and plan belong together |
//! | [`script`] | the ceremony on paper |
//! | [`sharefile`] | one share, sealed to its holder |
//! | [`paper`] | one share, sealed, on a page of words |
//! | [`pin`] | the PIN or passphrase over one copy of a share |
//! | [`words`] | hashes as words, to be read out |
//! | [`failure`] | a ceremony that stopped, and what it leaves behind |
//! | [`room`] | people at a terminal, and the desk through which a ceremony meets them |
//! | [`hand_over`] | one copy of a share: sealed, written, read back |
//! | [`logbook`] | holders, sets and node keys as the audit log names them |
//! | [`session`] | what an authority asks, what a holder answers |
//!
//! State machines and formats take their clock and randomness from the caller and do no I/O; the shells around them are
//! thin. This room refuses to overwrite anything, to trust a share that was not read back, and to answer a session that
//! the holder's own share does not vouch for.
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
