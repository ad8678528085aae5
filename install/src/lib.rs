//! Manages a D-TA or a login service on its machine: set-up, the doctor, certificates, backups and restores.
//!
//! This crate is part of the command line, and no server links it. It may use the servers' crates, to read and check
//! their configuration, as well as the ceremonies and the client (see `docs/design/architecture.md`). The guided
//! commands run other commands of the program as their steps.
#![forbid(unsafe_code)]

// Replaces `println!` and its relatives with macros that do not panic on a closed terminal or pipe.
#[macro_use]
extern crate cli_support;

pub mod backup;
mod certificate;
mod dev;
mod doctor;
mod guided;
mod hsms;
mod new_log;
mod ping;
mod questions;
mod reclaim;
pub mod registration;
mod restore;
mod setup;
mod steps;
mod units;
mod unlock;
mod which_login;

pub use certificate::{CertificateCommand, ca_of_proxy, run_certificate};
pub use dev::{DevArgs, dev};
pub use doctor::{DoctorArgs, doctor};
pub use guided::{
    AcceptArgs, FoundArgs, LoginCommand, WaitingJoinArgs, accept, forgotten_customers, found, join,
    run_login,
};
pub use new_log::{CustomerLogArgs, accept_log};
pub use ping::{PingArgs, ping};
pub use questions::SetupArgs;
pub use reclaim::{ReclaimArgs, reclaim};
pub use restore::{RestoreArgs, restore, restore_database};
pub use setup::setup;
