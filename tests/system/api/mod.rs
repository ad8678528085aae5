//! What customers ask of a D-TA through its proxy, and what it refuses.

pub mod bad_requests;
mod bulk;
mod clocks;
mod documents;
mod end_to_end;
mod evil_proxy;
mod fast_path;
mod http2;
mod key_requests;
mod memory;
mod memory_quotas;
mod milagro;
mod negative;
mod openapi;
mod policy_limits;
mod proxy_limits;
mod remote_proxy;
mod revocations;
mod rfc9421_interop;
mod rotate;
mod rotate_faults;
pub mod tickets;
