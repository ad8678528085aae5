//! The operations on the registry: customers, their keys, policies and revocations. Each is one transaction and is logged.

pub(crate) mod backlog;
mod backup;
pub(crate) mod customers;
mod key_orders;
mod log_key;
mod pins;
mod policy;
pub(crate) mod proxy_acks;
pub(crate) mod restored_revocations;
pub(crate) mod revoke;
mod rotate;
