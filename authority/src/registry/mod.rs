//! The operations on the registry: customers, their keys, policies and revocations. Each is one transaction and is logged.

pub(crate) mod backlog;
pub(crate) mod customers;
mod export;
pub(crate) mod key_names;
mod key_orders;
mod pins;
pub(crate) mod proxy_acks;
pub(crate) mod restored_revocations;
pub(crate) mod revoke;
mod rotate;

#[cfg(test)]
mod tests;
