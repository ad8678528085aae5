//! From a bare machine to a running D-TA or login: the guided commands, `dta demo`, `setup`, `doctor` and `ping`, and
//! the package's manual pages.

#![allow(clippy::print_stdout)]

mod certificate;
mod demo;
mod doctor;
mod guided;
mod manual;
mod ping;
mod questions;
mod setup;
mod site;
mod units;

use base::error::failed;

pub(crate) use demo::{DemoArgs, demo};
pub(crate) use doctor::{DoctorArgs, doctor};
pub(crate) use guided::{AcceptArgs, FoundArgs, LoginCommand, accept, found, run_login};
pub(crate) use manual::{ManualArgs, manual};
pub(crate) use ping::{PingArgs, ping};
pub(crate) use questions::SetupArgs;
pub(crate) use setup::setup;
