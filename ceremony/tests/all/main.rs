//! The procedures, on a real token.
#![allow(clippy::unwrap_used, unreachable_pub)]

mod admin;
mod admin_kills;
mod admin_room;
mod drill;
mod exits;
mod found;
mod found_faults;
mod found_moments;
mod lost;
mod machine;
mod misfits;
mod plans;
mod recover;
mod recover_kills;
mod recover_log;
mod restore;
mod sets;
mod verify;

hsm::enable_test_server!();
