//! The guided way to a login: `dta found` at each D-TA, then `dta login request`, `dta customer accept` and `dta login start`.
//!
//! Each command looks at what exists and does the rest, so it can be stopped and run again. Its steps are the commands of
//! the manual, and it shows them as it runs them.

mod accept;
mod found;
mod request;
mod start;
mod steps;

use base::Result;

pub(crate) use accept::{AcceptArgs, accept};
pub(crate) use found::{FoundArgs, found};

/// What a D-TA on SoftHSM2 is good for.
const TRIAL: &str = "SoftHSM2 keeps its keys on the machine's own disk. Use this D-TA for a trial, and not for real users.";

/// `dta login ...`
#[derive(Debug, clap::Subcommand)]
pub(crate) enum LoginCommand {
    Request(request::RequestArgs),
    Start(Box<start::StartArgs>),
}

pub(crate) fn run_login(command: LoginCommand) -> Result {
    match command {
        LoginCommand::Request(args) => request::request(&args),
        LoginCommand::Start(mut args) => start::start(&mut args),
    }
}
