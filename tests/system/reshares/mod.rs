//! A D-TA gets other holders.

mod approvers_in_force;
mod guided;
mod leftover_shares;
pub mod remote_reshare;
pub mod reshare;
pub mod reshare_driver;
pub mod reshare_faults;
pub mod reshare_screens;
pub mod reshare_two_hsms;
mod substituted_keys;
