//! What the server processes have in common: configuration, sockets, TLS, fairness, logs, start and
//! stop, and the protocols between them.
//!
//! Nothing here handles secrets, customers or shares.

pub(crate) mod activity;
pub(crate) mod certificates;
pub(crate) mod config;
pub(crate) mod door;
mod eager;
pub(crate) mod fair;
pub(crate) mod http;
pub(crate) mod lane;
pub(crate) mod link;
pub(crate) mod listen;
pub(crate) mod login_link;
pub(crate) mod logs;
pub(crate) mod monitor;
pub(crate) mod openapi;
mod pace;
pub(crate) mod party;
pub(crate) mod process;
pub(crate) mod refusals;
pub(crate) mod routes;
pub(crate) mod seldom;
pub(crate) mod tls;
pub(crate) mod unix;
