//! Malformed and attacking requests and tickets.
#![allow(clippy::unwrap_used)]

mod negative_requests;
mod negative_tickets;
