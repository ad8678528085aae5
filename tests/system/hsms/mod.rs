//! A D-TA gains an HSM, loses one, or shares a token.

mod containers;
mod hsm_change_faults;
mod hsm_faults;
mod hsm_gone;
mod hsm_screens;
mod several_hsms;
mod shared_tokens;
