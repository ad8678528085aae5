//! The decisions of the login service, and its database.
//!
//! There is no HTTP here. A [`LoginContext`] decides one request, and the [`LoginDatabase`] stores what it decided. Many decide at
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
// A failure that is ignored needs a reason.
#![cfg_attr(
    not(test),
    warn(
        clippy::let_underscore_must_use,
        clippy::unused_result_ok,
        clippy::allow_attributes_without_reason
    )
)]

pub mod access;
pub mod api;
pub mod app_registry;
pub mod applications;
mod apps;
pub mod cluster_members;
mod context;
mod custom_claims;
mod directory;
pub mod dta_logs;
pub mod email;
mod error;
mod events;
mod flows;
pub mod id_tokens;
pub mod ids;
mod jobs;
pub mod name_normalisation;
pub mod outbox;
mod proof;
mod quotas;
mod receipts;
mod records;
mod scopes;
mod secrets;
pub mod settings;
mod store;
#[cfg(test)]
mod tests;
pub mod translations;
mod user_changes;
mod user_search;

pub use context::LoginContext;
pub use directory::revocations::{
    DeviceEndReason, RevocationListExtent, find_devices, find_lost_devices,
};
pub use directory::{devices, imports, invitations, lineage, provenance, roster, users};
pub(crate) use error::none_if_refused;
pub use error::{Error, LoginRefusal, OAuthErrorCode, Result};
pub use events::EventFilter;
pub use flows::pin::{CountedPinAnswer, TestedPinAnswer};
pub use flows::{administration, change_receipts, help_desk, miracl};
pub use proof::browser_sessions::BrowserCookies;
pub use proof::pin_attempts::SuccessfulLogin;
pub use records::{
    DailyLoginCounts, DeviceState, LoginEvent, SkippedReminders, User, UserFilter, UserStatusFilter,
};
pub use secrets::{MacKey, SecretText, random};
pub use store::{
    BackupTrust, CarriedRestrictions, ConnectionLimit, DatabaseLocation, DatabaseStartupState,
    JobLease, LoginDatabase, LoginRestoreReport, NewerRestrictions, PostgresDurability,
    RollbackAlarm, StateDirHistory, UndeliveredCounts,
};
pub use user_changes::{UserChanges, UserFieldChange};

/// Seconds since 1970, or a number of seconds.
pub type Seconds = i64;
pub const MINUTE: Seconds = 60;
pub const HOUR: Seconds = 60 * MINUTE;
pub const DAY: Seconds = 24 * HOUR;
