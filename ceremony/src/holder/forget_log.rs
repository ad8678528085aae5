//! `dta holder forget-log`: lets a holder answer an authority again after its audit log was lost and restarted.

use std::path::PathBuf;

use base::plural::pluralise;
use base::{Error, ExitKind, Result};
use cli_support::output::{is_json, print_json};
use quorum::AuthorityId;
use serde_json::json;

use crate::unlock::HolderCheckpointStore;

/// Reset this holder's saved checkpoint of an authority's audit log. Nothing else changes.
///
/// A holder's tool refuses an authority whose log is shorter than before, because that means the log was truncated or
/// rolled back. A script needs this command after a restore that began a new log. Check with other holders first.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Example: dta holder forget-log --holder-key alice.holder \
    --authority 5f1c...e2"
)]
pub struct ForgetLogArgs {
    /// The holder's key file.
    #[arg(long, value_name = "FILE")]
    holder_key: PathBuf,
    /// The checkpoint file that you pass as --seen when you answer.
    #[arg(long, value_name = "FILE")]
    seen: Option<PathBuf>,
    /// The authority id.
    #[arg(long, value_name = "HEX")]
    authority: AuthorityId,
}

/// Exits with 4 if no log of that authority is remembered.
pub(crate) fn run_forget_log(args: &ForgetLogArgs) -> Result {
    let checkpoint_file = HolderCheckpointStore::for_key(&args.holder_key, args.seen.as_deref());
    let mut seen = checkpoint_file.load()?;
    let Some(log) = seen.forget_log(args.authority) else {
        let error = format!(
            "{} has no record of the audit log of authority {}",
            args.holder_key.display(),
            args.authority
        );
        let remedy =
            "check --holder-key and --authority; if both are right, there is nothing to forget";
        return Err(Error::new(ExitKind::Refused, error).remedy_is(remedy));
    };
    checkpoint_file.save(&seen)?;

    if is_json() {
        return print_json(&json!({ "forgotten": { "size": log.size, "root": log.root } }));
    }
    println!(
        "forgotten: {}, root {}",
        pluralise(log.size, "entry"),
        log.root
    );
    Ok(())
}
