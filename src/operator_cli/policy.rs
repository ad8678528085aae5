//! `dta customer policy show | set`: what a customer may ask for, as a TOML file.

use std::path::PathBuf;

use state::Policy;

use super::change::Common;
use crate::operator::{CustomerReport, Op};
use crate::service::config;
use crate::term::{CliError, CliResult, Exit, print_json};

/// `dta customer policy ...`
#[derive(Debug, clap::Subcommand)]
pub(crate) enum PolicyCommand {
    /// Print a customer's policy in the format that `set` reads.
    #[command(after_help = "Example: dta customer policy show acme > policy.toml")]
    Show(ShowArgs),
    /// Set a customer's policy from a file. Settings that the file omits return to their defaults.
    ///
    /// The audit log records the old and the new policy. New restrictions take effect before this command returns.
    #[command(after_help = "Example: dta customer policy set acme --file policy.toml")]
    Set(SetArgs),
}

#[derive(Debug, clap::Args)]
pub(crate) struct ShowArgs {
    /// The customer's name.
    name: String,
    #[command(flatten)]
    common: Common,
}

#[derive(Debug, clap::Args)]
pub(crate) struct SetArgs {
    /// The customer's name.
    name: String,
    /// The complete policy, in TOML.
    #[arg(long, value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    common: Common,
}

pub(super) fn run(command: PolicyCommand) -> CliResult {
    match command {
        PolicyCommand::Show(ShowArgs { name, common }) => {
            let report: CustomerReport = common.socket.call(Op::CustomerShow { name })?;
            print(&common, &report)
        }
        PolicyCommand::Set(SetArgs { name, file, common }) => {
            let policy: Policy = config::load(&file)?;
            let op = Op::PolicySet { name, policy };
            let report: CustomerReport = common.socket.call(op)?;
            print(&common, &report)
        }
    }
}

fn print(common: &Common, report: &CustomerReport) -> CliResult {
    if common.json {
        return print_json(&serde_json::json!(report.policy));
    }
    let text =
        toml::to_string(&report.policy).map_err(|error| CliError::new(Exit::Failed, error))?;
    print!("{text}");
    Ok(())
}
