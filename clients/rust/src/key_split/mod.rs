//! The customer's side of a key split, for `dta request split`.
//!
//! A [`SplitPlan`] makes the order. A [`SplitCoordinator`] carries each round's messages between the members, until all
//! have their threshold shares. An [`UnfinishedSplit`] then has the old keys wiped.
//!
//! No step waits, prints or writes the configuration. Each may be repeated, and returns what its caller has to save.

mod finish;
mod plan;
mod rounds;

pub use self::finish::{DeliveredSplit, UnfinishedSplit};
pub use self::plan::{MIN_THRESHOLD, MemberSurvey, SplitPlan, key_in_use};
pub use self::rounds::{
    SplitAttempt, SplitCoordinator, SplitInterruption, SplitWait, SyncedRevocations,
};
