//! What developers build on a D-TA: `dta dev`, the examples and the tunnel.

mod browser_example;
mod dev;
mod readme;
mod sdk;
pub mod tunnel;
mod two_servers;
