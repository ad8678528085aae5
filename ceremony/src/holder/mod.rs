//! `dta holder ...`: what a holder does alone, with their own key and share.

pub(crate) mod command;
pub(crate) mod duplicate;
pub(crate) mod forget_log;
pub(crate) mod passphrase;
