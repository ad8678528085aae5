//! M-Pin on both backends, through its public interface.
#![allow(clippy::unwrap_used, unreachable_pub)]

#[macro_use]
mod common;

mod backends;
mod borrowed_attempts;
mod constant_time;
mod encodings;
mod groups;
mod known_answers;
mod login;
mod login_vectors;
mod miracl;
mod one_pass;
mod proofs;
mod shares;
mod timing;
mod two_servers;
