//! What the two server processes have in common: configuration, sockets, TLS, fairness, logs, start and
//! stop, and the protocol between them.
//!
//! Nothing here knows a secret, a customer or a share.

pub(crate) mod certificates;
pub(crate) mod config;
pub(crate) mod fair;
pub(crate) mod http;
pub(crate) mod link;
pub(crate) mod listen;
pub(crate) mod logs;
pub(crate) mod monitor;
pub(crate) mod openapi;
mod pace;
pub(crate) mod process;
pub(crate) mod refusals;
pub(crate) mod routes;
pub(crate) mod seldom;
pub(crate) mod tls;
pub(crate) mod unix;
