//! A real token, through `dta hsm` and through the module itself.
#![allow(clippy::unwrap_used, unreachable_pub)]

mod attributes;
mod client;
mod faults;
mod officer;
mod process;
mod provider;
mod stub_executable;

hsm::enable_test_server!();
