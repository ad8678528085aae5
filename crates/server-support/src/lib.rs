//! What the server processes have in common: configuration, sockets, TLS, fairness, logs, start and
//! stop, and the protocols between them.
//!
//! Nothing here handles secrets, customers or shares.
#![forbid(unsafe_code)]

pub mod backups;
pub mod boxed;
pub mod certificates;
pub mod config;
pub mod fair;
pub mod http;
pub mod lane;
pub mod link;
pub mod listen;
pub mod logs;
mod lull;
pub mod monitor;
pub mod owner;
pub mod process;
pub mod refusals;
pub mod reload;
pub mod routes;
pub mod seldom;
pub mod tls;
mod turns;
pub mod unix;
