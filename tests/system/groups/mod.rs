//! Groups of D-TAs, of which any t serve.

mod availability;
mod misconfigured_member;
mod splits;
