//! The public API on the wire: its types, its problem types, and the request and response signatures. Everything here
//! is pure: bytes in, types out. The caller supplies the clock, randomness, sockets and key storage.
//!
//! | module | what |
//! |---|---|
//! | [`problem`] | the closed list of problem types, RFC 9457 `application/problem+json` |
//! | [`address`] | the URL of a D-TA, address ranges and web origins |
//! | [`api`] | bodies of `/v1`, parsed strictly, every error naming its field |
//! | [`keys`] | customers' and nodes' signature keys: Ed25519 and ECDSA P-256 |
//! | [`import`] | key files as OpenSSL, OpenSSH and JOSE write them |
//! | [`key_request`] | the signed text that registers another key for a customer |
//! | [`signature`] | the strict RFC 9421 profile `dta-v1`, for requests and for responses |
//! | [`sealed`] | replies sealed by HPKE to the key that a request names |
//! | [`ticket`] | single-use tickets that let a device fetch its own share |
//! | [`chunk_line`] | one line of a streamed reply: a signed chunk |
//!
//! Parsing is strict: any ambiguous input is malformed.
//!
//! The holder's page uses this crate to read public keys and the API's fields. Its WebAssembly build leaves out
//! everything that signs or encrypts.

#![forbid(unsafe_code)]
#![cfg_attr(not(unix), allow(dead_code, unused_imports))]

pub mod address;
pub mod api;
#[cfg(unix)]
pub mod chunk_line;
#[cfg(unix)]
pub mod import;
#[cfg(unix)]
pub mod key_request;
pub mod keys;
#[cfg(unix)]
mod openssh;
pub mod problem;
mod problem_type;
#[cfg(unix)]
pub mod sealed;
#[cfg(unix)]
pub mod signature;
#[cfg(unix)]
pub mod ticket;

pub use base::json::try_canonical as canonical_json;
pub use problem::{Problem, ProblemType};
