//! `dta customer join --wait`: after the join, waits for this D-TA's threshold share, and backs it up.

use std::time::Duration;

use base::Result;
use base::error::{conflict, usage};
use ceremony::join_split::{JoinSplitArgs, run_join};
use cli_support::terminal_io;
use operator_protocol::operator::{CustomerReport, MasterKeyState, OperatorOp, SplitReport};

use crate::backup;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, clap::Args)]
pub struct JoinAndWaitArgs {
    #[command(flatten)]
    join: JoinSplitArgs,
    /// After joining, wait until this D-TA has its threshold share, and create the backup that is required to finish
    /// the split.
    #[arg(long, conflicts_with_all = ["request", "show", "abort"])]
    wait: bool,
}

pub fn join(JoinAndWaitArgs { join, wait }: &JoinAndWaitArgs) -> Result {
    if !wait {
        return run_join(join);
    }

    let socket = &join.socket;
    let name = || join.name.clone();
    socket.instance()?.ok_or_else(|| {
        usage("--wait needs a D-TA that was set up by `dta init` or `dta setup`").remedy_is(
            "omit --wait, and run `dta backup` once the customer has its new customer.toml",
        )
    })?;

    let has_new_share = || -> Result<bool> {
        let customer: CustomerReport = socket.call(OperatorOp::CustomerShow { name: name() })?;
        let mut served = customer
            .keys
            .iter()
            .filter(|key| key.state != MasterKeyState::Retired);
        Ok(served.any(|key| key.part.is_some_and(|part| part.finished_at.is_none())))
    };
    let split = || socket.call::<SplitReport>(OperatorOp::SplitGet { name: name() });

    // The threshold share may have arrived after an earlier run was stopped.
    if split()? != SplitReport::default() || !has_new_share()? {
        run_join(join)?;
        terminal_io::print_line(
            "Waiting for the other members. If you stop this, run the same command again.",
        );
    }

    while let Some(joined) = split()?.joined {
        if joined.must_deal && joined.consent.is_none() {
            return Err(
                conflict("the holders' session has ended").remedy_is("run the same command again")
            );
        }
        std::thread::sleep(POLL_INTERVAL);
    }

    if !has_new_share()? {
        return Err(
            conflict("the split has ended without a threshold share for this D-TA")
                .remedy_is("ask the customer what has happened"),
        );
    }

    backup::back_up_new_key(socket, "the split goes on")?;
    // The backup has sent the screen to standard error, and this line is the command's result.
    if !cli_support::output::is_json() {
        println!("This D-TA has its threshold share.");
    }
    Ok(())
}
