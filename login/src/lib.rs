//! The decisions of the login service, and `login.db`.
//!
//! There is no network here, and the time comes from the caller. [`Store::at`] gives a [`Login`], which decides one request:
//!
//! | module | what it decides |
//! |---|---|
//! | [`users`], [`roster`] | who the users are |
//! | [`invitations`] | who may enrol a device |
//! | [`devices`], `permits` | which devices are valid |
//! | `pin` | whether the PIN is right, and how many tries are left |
//! | `sessions` | who is logged in at a browser |
//! | [`oidc`] | what applications learn about the user |
//! | [`stock`] | the same for MIRACL's browser client |
#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod api;
pub mod devices;
mod error;
pub mod id_tokens;
pub mod invitations;
pub mod mail;
pub mod oidc;
mod permits;
mod pin;
pub mod roster;
mod secrets;
mod sessions;
pub mod settings;
pub mod stock;
mod store;
#[cfg(test)]
mod tests;
pub mod users;

pub use error::{Error, Refusal, Result};
pub use pin::Finished;
pub use secrets::{Key, Secret, random};
pub use sessions::Browser;
pub use store::{Event, Login, Store};

/// Seconds since 1970, or a number of seconds.
pub type Seconds = i64;
pub const MINUTE: Seconds = 60;
pub const HOUR: Seconds = 60 * MINUTE;
pub const DAY: Seconds = 24 * HOUR;
