//! `dta audit unblock`: lets an operator unblock the log after a failed write, once the disk is fixed.

use std::path::PathBuf;

use audit::{Log, OpenError, Operator, Options};
use base::{Error, Exit, Result};
use cli_support::output::{is_json, print_json};
use serde_json::json;
use server_support::owner::refuse_root_in;

use super::which_log::WhichLog;

/// Arguments of `dta audit unblock`.
#[derive(Debug, clap::Args)]
#[command(mut_arg("log", |flag| flag.requires("anchor")))]
pub(crate) struct UnblockArgs {
    #[command(flatten)]
    log: WhichLog,
    /// With --log: the authority's `anchor_dir`.
    #[arg(long, value_name = "DIR")]
    anchor: Option<PathBuf>,
}

/// Logs who cleared which failure, and removes the latch.
pub(super) fn unblock(args: UnblockArgs) -> Result {
    let (log, key) = args.log.open(&[])?;
    refuse_root_in(&log)?;
    let anchor = match args.anchor {
        Some(named) => named,
        None => args.log.dta()?.path("authority", "anchor_dir")?,
    };

    let options = Options {
        anchor_dir: Some(anchor),
        ..Options::default()
    };
    let operator = Operator {
        uid: rustix::process::getuid().as_raw(),
        claimed_login_uid: cli_support::socket::login_uid(),
    };

    let cleared = Log::unblock(&log, &key, options, operator).map_err(|error| {
        let exit = match error {
            OpenError::InUse { .. } => Exit::Conflict,
            OpenError::Io { .. } => Exit::Failed,
            OpenError::Append(_) => Exit::AuditBlocked,
            _ => Exit::Refused,
        };
        let remedy = error.remedy();
        Error::new(exit, error).with_remedy(remedy)
    })?;

    if is_json() {
        return print_json(&json!({ "cleared": cleared }));
    }
    match cleared {
        Some(latch) => println!("cleared: {latch}\nstart the authority again"),
        None => println!("the audit log is not blocked"),
    }
    Ok(())
}
