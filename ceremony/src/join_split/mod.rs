//! `dta customer join`: an operator joins a customer's split, and a dealer's holders sign for it.
//!
//! The split order comes through the customer, so two things must come by other channels: its fingerprint, by voice,
//! and each member's node keys, from that member's own operator.

pub(crate) mod answer;
mod command;
mod fingerprint_check;
mod member_keys;

pub use command::{JoinSplitArgs, run_join};
