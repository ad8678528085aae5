//! The two processes of the login service. [`portal`] faces the public, and [`verifier`] holds the secrets and
//! `login.db`. [`portal_protocol`] is the protocol between them.
//!
//! The portal stores no secret but its TLS key, yet it has to be trusted: it serves the page, and the keys by which
//! applications check ID tokens.
//!
//! This crate speaks HTTP, calls the D-TAs through `client`, and leaves the decisions to `login`. It is only a customer
//! of the D-TAs, and may not use the crates that hold their state or reach their HSMs.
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

pub mod http_client;
mod plain_http_networks;
pub mod portal;
pub mod portal_protocol;
pub mod verifier;
