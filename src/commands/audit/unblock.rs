//! `dta audit unblock`: lets an operator unblock the log after a failed write, once the disk is fixed.

use std::path::PathBuf;

use audit::{AuditLog, LogOptions, OpenLogError, OperatorIdentity};
use base::{Error, ExitKind, Result};
use cli_support::ServerRole;
use cli_support::output::{is_json, print_json};
use serde_json::json;
use server_support::file_ownership::refuse_root_in;

use super::log_location::LogLocationArgs;

/// Arguments of `dta audit unblock`.
#[derive(Debug, clap::Args)]
#[command(mut_arg("log", |flag| flag.requires("anchor")))]
pub(crate) struct UnblockArgs {
    #[command(flatten)]
    log: LogLocationArgs,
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
        None => args
            .log
            .dta()?
            .path_setting(ServerRole::Authority, "anchor_dir")?,
    };

    let options = LogOptions {
        anchor_dir: Some(anchor),
        ..LogOptions::default()
    };
    let operator = OperatorIdentity {
        uid: rustix::process::getuid().as_raw(),
        claimed_login_uid: cli_support::operator_client::login_uid(),
    };

    let cleared = AuditLog::unblock(&log, &key, options, operator).map_err(|error| {
        let exit = match error {
            OpenLogError::InUse { .. } => ExitKind::Conflict,
            OpenLogError::Io { .. } => ExitKind::Failed,
            OpenLogError::Append(_) => ExitKind::AuditBlocked,
            _ => ExitKind::Refused,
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
