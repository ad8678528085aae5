//! `dta login`, `dta user` and `dta app`: the operator's commands for the login service.

mod app;
mod app_apply;
mod app_change;
mod example;
mod link;
mod report;
mod upkeep;
mod user;

pub(crate) use app::{AppCommand, run_app};
pub(crate) use link::Common;
pub(crate) use upkeep::{LoginCommand, back_up, run_login, status};
pub(crate) use user::{UserCommand, run_user};
