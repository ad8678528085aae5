//! The two processes of the login service. [`portal`] faces the public and holds no secret but its TLS key. [`verifier`]
//! holds the secrets and `login.db`. [`link`] is the protocol between them.
#![forbid(unsafe_code)]

pub mod link;
pub mod portal;
pub mod verifier;
pub mod web;
