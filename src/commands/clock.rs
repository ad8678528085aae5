//! `dta clock confirm`.

use base::Result;
use cli_support::operator_client::OperatorSocketArgs;
use cli_support::output::{is_json, print_json};
use operator_protocol::operator::{ClockConfirmReply, OperatorOp};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum ClockCommand {
    /// Confirm that this machine's clock is correct although it jumped. The audit log records who confirmed it.
    ///
    /// First compare `date -u` with a clock that you trust: the authority issues permits for the days that its clock
    /// shows.
    #[command(after_help = "Example: dta clock confirm")]
    Confirm {
        #[command(flatten)]
        socket: OperatorSocketArgs,
    },
}

pub(crate) fn run_clock(ClockCommand::Confirm { socket }: ClockCommand) -> Result {
    let reply: ClockConfirmReply = socket.call(OperatorOp::ClockConfirm {})?;
    if is_json() {
        return print_json(&reply);
    }

    match reply.expected {
        Some(expected) => println!("confirmed: the time is {}, not {expected}", reply.now),
        None => println!("nothing to confirm: the authority's time is {}", reply.now),
    }
    Ok(())
}
