//! Using the admin set: M holders reconstruct the HSM's SO PIN, which is used once and then replaced.
//!
//! This runs offline, under the state directory's exclusive lock. [`perform`] does the following:
//!
//! 1. Collects M shares, checking each as it is entered.
//! 2. Checks their secret against the set's commitment, before any HSM sees anything.
//! 3. Deals a new set. Its shares are encrypted, written, read back and confirmed.
//! 4. Has the M holders sign the record of the new set.
//! 5. Logs in once per HSM, does the requested work and changes the SO PIN.
//!
//! [`finish()`] completes an interrupted run. It tries each candidate PIN at most once.
//!
//! An HSM's SO PIN always belongs to the old set or the new one, and the shares of both exist. The record is on disk
//! and on the token before the PIN changes. A note that the new set is in force follows the change.

mod collect;
pub(crate) mod command;
mod consent;
mod deal;
pub mod finish;
mod holder_args;
mod local_state;
mod run;
pub mod so_pin_status;
pub(crate) mod steps;
mod token;
mod token_ownership;

pub use deal::PlannedSet;
pub use finish::{AdminFinishInputs, finish};
pub use run::{AdminAction, AdminInputs, AdminReport, SoPinChangeInterrupted, perform};
pub(crate) use run::{GenesisAdminSet, activate_genesis_set};
pub use so_pin_status::{SoPinStatus, read_so_pin_status};
pub use token::{AdminHsm, random_user_pin};
pub use token_ownership::OwnershipCheckFn;
pub(crate) use token_ownership::ensure_no_other_dta;
