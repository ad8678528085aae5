//! The decisions of the login service, and its database.
//!
//! There is no HTTP here. A [`Login`] decides one request, and the [`Database`] stores what it decided. Many decide at
//! once, on one machine or on several. Of the workspace's crates, this one may use only `base`, `mpin` and `sql`.
//!
//! Each folder calls only those below it:
//!
//! | folder | what it decides |
//! |---|---|
//! | `flows` | the ways in which a device, an application or the help desk gets something |
//! | [`applications`] | who calls, how an application hears of a logout, and why its integration fails |
//! | `proof` | whether a PIN is right, how many tries are left, and who is signed in at a browser |
//! | `directory` | who the users are, who may enrol a device, and how a device ends |
//! | [`access`] | who may get what, and when it ends. Nothing is granted anywhere else |
//! | `store` | how it is all kept |
//!
//! Beside them, [`outbox`] and `translations` decide which email goes out next and what it says. `app_registry` has the
//! applications, `cluster_members` finds a verifier whose settings differ, `jobs` lets one verifier do a job for all,
//! and `quotas` limits what one user or unauthenticated caller can use up.
#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod access;
pub mod api;
pub mod applications;
mod apps;
mod budgets;
mod chores;
mod claims;
mod context;
pub mod crew;
mod directory;
pub mod dta_logs;
mod error;
mod events;
mod flows;
pub mod id_tokens;
pub mod ids;
pub mod mail;
pub mod names;
pub mod outbox;
mod private_files;
mod proof;
mod records;
pub mod registry;
mod scopes;
mod secrets;
pub mod settings;
mod store;
#[cfg(test)]
mod tests;
pub mod words;

pub use context::Login;
pub use directory::revocations::{Ending, Listing};
pub use directory::{addresses, devices, imports, invitations, roster, users};
pub(crate) use error::unless_refused;
pub use error::{Error, OAuth, Refusal, Result};
pub use events::EventFilter;
pub use flows::pin::{Counted, Tested};
pub use flows::{administration, help_desk, stock};
pub use proof::sessions::Browser;
pub use proof::tries::Finished;
pub use records::{Event, Only, State, Tally, User, UserFilter};
pub use secrets::{Key, Secret, random};
pub use store::{
    ConnectionLimit, Database, Durability, Found, Lease, Past, Place, Restored, Trust,
};

/// Seconds since 1970, or a number of seconds.
pub type Seconds = i64;
pub const MINUTE: Seconds = 60;
pub const HOUR: Seconds = 60 * MINUTE;
pub const DAY: Seconds = 24 * HOUR;
