//! What travels: API types, problem types, and the request and response signatures.
//! Everything here is pure: bytes in, types out. Clock, randomness, sockets and
//! key storage belong to the caller.
//!
//! | module | what |
//! |---|---|
//! | [`problem`] | the closed list of problem types, RFC 9457 `application/problem+json` |
//! | [`problem_page`] | what to do about each of them: the pages behind their URIs |
//! | [`api`] | bodies of `/v1`, parsed strictly, every error naming its field |
//! | [`keys`] | customers' and nodes' signature keys: Ed25519 and ECDSA P-256 |
//! | [`import`] | key files as OpenSSL, OpenSSH and JOSE write them |
//! | [`key_order`] | what is signed so that a customer gets a further key |
//! | [`signature`] | the strict RFC 9421 profile `dta-v1`, for requests and for responses |
//! | [`sealed`] | replies sealed by HPKE to the key that a request names |
//! | [`ticket`] | single-use tickets, with which a device fetches a share by itself |
//! | [`chunk_line`] | one line of a streamed reply: a signed chunk |
//!
//! The crate refuses to be lenient: whatever has two readings is malformed.

#![forbid(unsafe_code)]

pub mod api;
pub mod chunk_line;
pub mod import;
pub mod key_order;
pub mod keys;
mod openssh;
pub mod problem;
pub mod problem_page;
mod problem_type;
pub mod sealed;
pub mod signature;
pub mod ticket;

pub use base::json::try_canonical as canonical_json;
pub use problem::{Problem, ProblemType};
