//! The whole system: real processes, real sockets, a real PKCS#11 token.
//!
//! This is one binary, so it links once. Each folder covers one subject. Every test has its own D-TA, and they run in
//! parallel.
#![allow(clippy::unwrap_used, clippy::print_stdout, unreachable_pub)]

mod common;

mod any_hsm;
mod api;
mod auditing;
mod ceremonies;
mod compat;
mod developers;
mod groups;
mod guides;
mod hardware_keys;
mod histories;
mod holder_page;
mod hsms;
mod instances;
mod log_verification;
mod logins;
mod maintenance;
mod packages;
mod real_world_input;
mod repository;
mod reshares;
mod resilience;
mod storage;
mod terminal;
mod threats;
