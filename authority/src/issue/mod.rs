//! One customer's request. `issuer` admits it, `decide` checks it, `shares` and `permits` compute, and `reply` signs.

mod bulk;
pub(crate) mod decide;
pub(crate) mod holds;
pub(crate) mod issuer;
mod late_refusal;
pub(crate) mod ledger;
mod permits;
mod points;
pub(crate) mod rates;
mod reading;
mod replay;
mod reply;
mod revocations;
mod window;
mod wishes;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
