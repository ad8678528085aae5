//! What the server processes have in common: configuration, sockets, TLS, fairness, logs, start and
//! stop, and the protocols between them.
//!
//! Nothing here handles secrets, customers or shares.
#![forbid(unsafe_code)]
// A failure that is ignored needs a reason.
#![cfg_attr(
    not(test),
    warn(
        clippy::let_underscore_must_use,
        clippy::unused_result_ok,
        clippy::allow_attributes_without_reason
    )
)]

mod backpressure;
pub mod backup_stamps;
pub mod certificates;
pub mod config;
pub mod config_in_effect;
pub mod config_reload;
pub mod fair_queue;
mod fair_scheduler;
pub mod fast_path;
pub mod file_ownership;
pub mod http;
pub mod log_throttle;
pub mod logging;
pub mod monitoring;
pub mod process;
pub mod proxy_link;
pub mod refusal_counter;
pub mod routes;
pub mod tcp_listeners;
pub mod tls;
pub mod type_erasure;
pub mod unix_socket;
