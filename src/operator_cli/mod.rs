//! The operator's command line: status, lock, customers. Each command is one request on the
//! operator socket; nothing here touches the state directory or the HSM.

mod backup;
mod change;
mod clock;
mod customer;
mod key;
mod policy;
mod status;

pub(crate) use backup::{back_up, inspect};
pub(crate) use clock::{ClockCommand, run_clock};
pub(crate) use customer::{CustomerCommand, run_customer};
pub(crate) use status::{LockArgs, run_lock, run_status};
