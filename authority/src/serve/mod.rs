//! The sockets for proxies, operators and monitoring, and the periodic tasks.

mod fast_path;
pub(crate) mod metrics;
pub(crate) mod operator_socket;
pub(crate) mod periodic_tasks;
pub(crate) mod proxy_link;
pub(crate) mod remote_proxies;
