//! The operations on the registry: customers, their keys, policies and revocations. Each is one transaction and is logged.

mod customer_pins;
pub(crate) mod customers;
mod export;
mod key_requests;
pub(crate) mod proxy_acks;
pub(crate) mod restored_revocations;
pub(crate) mod revoke;
mod rotate;
pub(crate) mod unlogged_events;
pub(crate) mod used_key_versions;

#[cfg(test)]
mod tests;
