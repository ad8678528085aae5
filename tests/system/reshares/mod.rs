//! A D-TA gets other holders.

mod false_keys;
mod left_shares;
pub mod remote_reshare;
pub mod reshare;
pub mod reshare_faults;
pub mod reshare_room;
pub mod reshare_screens;
pub mod reshare_two_hsms;
