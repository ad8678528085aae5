//! `dta audit unblock`: lets an operator unblock the log after a failed write, once the disk is fixed.

use std::path::PathBuf;

use audit::{Log, OpenError, Options};
use base::{Error, Exit, Result};
use serde_json::json;
use service::owner::refuse_root_in;

use super::input;
use super::out::{print_json, say};

/// Arguments of `dta audit unblock`.
#[derive(Debug, clap::Args)]
pub(crate) struct UnblockArgs {
    /// The directory that holds `journal` and `checkpoint`.
    #[arg(long, value_name = "DIR")]
    log: PathBuf,
    /// The authority's verifier key, `authority.vkey`.
    #[arg(long, value_name = "FILE")]
    vkey: PathBuf,
    /// The authority's `anchor_dir`.
    #[arg(long, value_name = "DIR")]
    anchor: PathBuf,
    /// Print the outcome as one line of JSON.
    #[arg(long)]
    json: bool,
}

/// Logs who cleared which failure, and removes the latch.
pub(super) fn unblock(args: UnblockArgs) -> Result {
    let key = input::verifier_key(&args.vkey)?;
    input::log(&args.log)?;
    refuse_root_in(&args.log)?;
    let options = Options {
        anchor_dir: Some(args.anchor),
        ..Options::default()
    };
    let operator = rustix::process::getuid().as_raw();
    let cleared = Log::unblock(&args.log, &key, options, operator).map_err(|error| {
        let exit = match error {
            OpenError::InUse { .. } => Exit::Conflict,
            OpenError::Io { .. } => Exit::Failed,
            OpenError::Append(_) => Exit::AuditBlocked,
            _ => Exit::Refused,
        };
        let remedy = error.remedy();
        Error::new(exit, error).with_remedy(remedy)
    })?;
    if args.json {
        return print_json(&json!({ "cleared": cleared }));
    }
    match cleared {
        Some(latch) => say!("cleared: {latch}\nstart the authority again"),
        None => say!("the audit log is not blocked"),
    }
    Ok(())
}
