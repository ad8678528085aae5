//! The sockets for proxies, operators and monitoring, and the periodic tasks.

mod lane;
pub(crate) mod link;
pub(crate) mod metrics;
pub(crate) mod operator;
pub(crate) mod remote;
pub(crate) mod tasks;
