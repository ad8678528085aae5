//! One module for each command of `dta`. The crates `ceremony` and `install` bring their own commands.

pub(crate) mod app;
pub(crate) mod audit;
pub(crate) mod backup;
pub(crate) mod clock;
pub(crate) mod customer;
pub(crate) mod demo;
pub mod device;
mod instance_args;
pub(crate) mod login;
pub(crate) mod manual;
pub mod request;
pub(crate) mod status;
pub(crate) mod user;
