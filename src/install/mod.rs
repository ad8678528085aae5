//! From a bare machine to a running D-TA: `dta demo`, `setup`, `doctor` and `ping`, and the package's manual pages.

#![allow(clippy::print_stdout)]

mod demo;
mod doctor;
mod manual;
mod ping;
mod questions;
mod setup;
mod units;

use base::error::failed;

pub(crate) use demo::{DemoArgs, demo};
pub(crate) use doctor::{DoctorArgs, doctor};
pub(crate) use manual::{ManualArgs, manual};
pub(crate) use ping::{PingArgs, ping};
pub(crate) use questions::SetupArgs;
pub(crate) use setup::setup;
