//! The admin set in use: the HSM's SO PIN, put together by M holders, used once, and replaced.
//!
//! Offline, under the exclusive lock of the state directory. [`perform`] collects M shares, each judged as it is entered;
//! checks their secret against the set's commitment before an HSM sees anything; deals a new set, whose shares are written,
//! sealed, read back and confirmed; has the record of it signed by those M; and only then, in one login per HSM, does what was
//! asked for and changes the SO PIN. [`finish()`] ends what was interrupted: it tries each PIN that may be in force at most once.
//!
//! At any instant the SO PIN of an HSM is that of the set before or of the new one, and both have their shares: the record is
//! on the disk and on the token before the PIN is changed, a note that it is in force follows.

mod apart;
mod collect;
mod deal;
mod error;
mod finish;
mod planned;
mod run;
mod standing;
mod steps;
mod token;

pub(crate) use apart::keep_from_recovered;
pub use apart::{keep_from_admin, keep_from_approvers, keep_people_apart};
pub use error::AdminError;
pub use finish::{Finish, finish};
pub use planned::PlannedSet;
pub use run::{AdminReport, AdminUse, Order, perform};
pub(crate) use run::{First, put_first_in_force};
pub use standing::{Standing, standing};
pub use steps::{AdminStep, SetInForce, UserPin};
pub use token::{AdminHsm, random_user_pin};
