//! The key ceremonies: the commands with which holders and operators initialise, unlock, change and recover a D-TA.
//!
//! Each ceremony is one folder, with its flags (`command`), procedure, steps and verifier.
//!
//! | module | what |
//! |---|---|
//! | [`init`] | initialises a D-TA |
//! | [`unlock`] | holders give their shares to a sealed authority |
//! | [`change`] | new holders, or another HSM, for a running D-TA |
//! | [`join_split`] | a D-TA joins a customer's split, and its holders agree |
//! | [`admin`] | uses and renews the HSM's SO PIN |
//! | [`recover`] | moves a D-TA that has lost its HSM to another |
//! | [`restore`] | rebuilds a lost state directory from a backup |
//! | [`drill`] | proves that a set still opens a backup |
//! | [`rehearse`] | any of these on a throw-away token |
//! | `holder` | a holder's own commands |
//!
//! [`command`] dispatches to them. They share:
//!
//! | module | what |
//! |---|---|
//! | [`answers`] | asks the holders to answer a running authority, at the keyboard or through a directory |
//! | [`keys`] | key files, share files, pages and PINs |
//! | [`terminal`] | screens, prompts, and the one routine in which a holder agrees and signs |
//! | [`cli`] | flags, and the files that they name |
//! | [`script`], [`verify`] | the printed checklists, and the checks of every verifier |
//! | [`failure`] | what a stopped ceremony leaves behind |
//!
//! This crate may use `hsm` and the libraries in `crates/`, but not the authority, the proxy or the login service. The
//! documents that the authority reads too are in the crate `operator-protocol`.
//!
//! A ceremony refuses to overwrite anything, to trust a share that was not read back, or to answer a session that
//! cannot be verified against the holder's own share.
#![forbid(unsafe_code)]

// Replaces `println!` and its relatives with macros that do not panic on a closed terminal or pipe.
#[macro_use]
extern crate cli_support;

pub mod admin;
pub mod answers;
pub mod change;
pub mod cli;
pub mod command;
pub mod drill;
pub mod failure;
mod holder;
pub mod init;
pub mod join_split;
pub mod keys;
pub mod recover;
pub mod rehearse;
pub mod restore;
pub mod script;
pub mod terminal;
#[cfg(test)]
mod testing;
pub mod unlock;
pub mod verify;

/// The name of this program in transcripts. A transcript that the authority writes has the authority's version.
const TOOL: &str = concat!("dta ", env!("CARGO_PKG_VERSION"));

#[cfg(test)]
hsm::enable_test_server!();
