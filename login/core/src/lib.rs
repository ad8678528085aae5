//! The decisions of the login service, and its database.
//!
//! There is no HTTP here. A [`Login`] decides one request, and the [`Database`] keeps what it decided. Many decide at once,
//! on one machine or on several.
//!
//! | module | what it decides |
//! |---|---|
//! | [`users`], [`roster`], `plan`, [`imports`] | who the users are |
//! | [`invitations`] | who may enrol a device |
//! | [`devices`], `revocations`, `permits`, `moves` | which devices are valid |
//! | `pin`, `purposes` | whether the PIN is right, how many tries are left, and what it gets the person |
//! | `sessions` | who is logged in at a browser |
//! | [`oidc`] | what applications learn about the user |
//! | `passwords` | the same for applications that know only passwords |
//! | [`miracl`] | the same for MIRACL's browser client |
//! | `apps`, `complaints` | who may enter an application, and why its integration fails |
//! | [`outbox`], [`words`] | which mail goes out next, and what it says |
//! | `chores` | which verifier does what for all |
//! | `budgets` | how much one user or stranger can use up |
#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod api;
mod apps;
mod budgets;
mod chores;
mod complaints;
mod context;
pub mod devices;
mod error;
pub mod id_tokens;
pub mod ids;
pub mod imports;
pub mod invitations;
pub mod mail;
pub mod miracl;
mod moves;
pub mod names;
pub mod oidc;
pub mod outbox;
mod passwords;
mod permits;
mod pin;
mod plan;
mod purposes;
mod records;
mod revocations;
pub mod roster;
mod secrets;
mod sessions;
pub mod settings;
mod store;
#[cfg(test)]
mod tests;
pub mod users;
pub mod words;

pub use context::Login;
pub use error::{Error, Refusal, Result};
pub use pin::{Counted, Finished, Tested};
pub use records::{Event, State, Tally, User};
pub use revocations::{Ending, Listing};
pub use secrets::{Key, Secret, random};
pub use sessions::Browser;
pub use store::{Database, Durability, Found, Lease, Member, Past, Place, Restored, Trust};

/// Seconds since 1970, or a number of seconds.
pub type Seconds = i64;
pub const MINUTE: Seconds = 60;
pub const HOUR: Seconds = 60 * MINUTE;
pub const DAY: Seconds = 24 * HOUR;
