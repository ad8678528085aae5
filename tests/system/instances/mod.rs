//! Setting an instance up, and monitoring it.

pub mod guided_setup;
pub mod install;
pub mod monitoring;
mod remote_monitoring;
