//! `dta customer join`: an operator joins a customer's split, and a dealer's holders sign for it.
//!
//! The order comes through the customer, so two things must come by other ways: its words, by voice, and each member's
//! node keys, from that member's own operator.

pub(crate) mod answer;
mod command;
mod group;
mod heard;

pub use command::{JoinArgs, run_join};
