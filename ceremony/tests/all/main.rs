//! Tests the ceremonies on a real token.
#![allow(clippy::unwrap_used, unreachable_pub)]

mod admin;
mod admin_fixture;
mod admin_kills;
mod drill;
mod exit_codes;
mod init;
mod init_crash_points;
mod init_faults;
mod lost_hsm_fixture;
mod machine;
mod mismatches;
mod plans;
mod recover;
mod recover_kills;
mod recover_log;
mod restore;
mod sets;
mod verify;

hsm::enable_test_server!();
