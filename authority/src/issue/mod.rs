//! One customer's request. `issuer` admits it, `decide` checks it, `shares` and `permits` compute, and `reply` signs.

mod bulk_permits;
pub(crate) mod decide;
pub(crate) mod issuer;
mod late_refusal;
mod log_queries;
mod negotiation;
pub(crate) mod pending_revocations;
mod permit_window;
mod permits;
pub(crate) mod rate_limits;
mod replay_cache;
mod reply;
mod revocations;
mod shares;
pub(crate) mod usage;

#[cfg(test)]
mod tests;
