//! `dta doctor`: checks an installation, running or not, and suggests a remedy for each finding. It changes nothing.

mod certificates;
mod checker;
mod command;
mod degraded;
mod dta;
mod dta_health;
mod files;
mod finding;
mod holders;
mod host;
mod hsms;
mod login;
mod network;
mod operations;
mod outages;
mod paths;
mod recoverability;

pub(crate) use base::degraded::FindingLevel;

pub(crate) use self::checker::examine;
use self::checker::{DISK_TIMEOUT, InstanceChecker, with_timeout};
pub(crate) use self::command::report;
pub use self::command::{DoctorArgs, doctor};
pub use self::dta_health::ensure_dta_healthy;
pub(crate) use self::finding::{DoctorFinding, DoctorTopic};
