//! Manages a D-TA or a login service on its machine: set-up, the doctor, certificates, backups and restores.
//!
//! This crate is part of the command line, and no server links it. It may use the servers' crates, to read and check
//! their configuration, as well as the ceremonies and the client (see `docs/design/architecture.md`). The guided
//! commands observe the machine's `facts`, decide their next step by a pure function, and carry it out in `steps`.
#![forbid(unsafe_code)]
// A test may ask whether a path exists.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

// Replaces `println!` and its relatives with macros that do not panic on a closed terminal or pipe.
#[macro_use]
extern crate cli_support;

mod accept_log;
pub mod backup;
mod certificate;
pub mod customer_client;
mod dev;
mod doctor;
mod facts;
mod guided;
mod hsm_library;
mod hsms;
mod intent;
mod login_selector;
mod ping;
mod reclaim;
pub mod registration;
mod remove;
mod restore;
mod setup;
mod setup_args;
mod steps;
mod systemd_units;
#[cfg(test)]
mod testing;
mod unlock;
mod writing;

pub use accept_log::{CustomerAcceptLogArgs, accept_log};
pub use certificate::{CertificateCommand, proxy_ca, run_certificate};
pub use dev::{DevArgs, dev};
pub use doctor::{DoctorArgs, doctor, ensure_dta_healthy};
pub use guided::{
    CustomerAcceptArgs, GuidedInitArgs, GuidedLoginCommand, GuidedSplit, JoinAndWaitArgs,
    KeySplitter, accept, initialise, join, run_login, untracked_old_customers,
};
pub use hsm_library::{Denial, is_library_probe, parse_denials, serve_library_probe};
pub use ping::{PingArgs, ping};
pub use reclaim::{HsmReclaimArgs, reclaim};
pub use remove::{RemoveArgs, remove};
pub use restore::{RestoreArgs, restore};
pub use setup::setup;
pub use setup_args::SetupArgs;
