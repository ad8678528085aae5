//! `dta holder forget-log`: go on with an authority whose audit log was lost and begun anew.

use std::path::PathBuf;

use ceremony::session::SeenFile;
use quorum::AuthorityId;
use serde_json::json;

use crate::term::{CliError, CliResult, Exit, print_json};

/// Forget the audit log that this holder was shown of an authority, and nothing else.
///
/// A holder's tool answers no authority that shows a shorter log than before: it was cut, or an old state was put back.
/// Only a restore without the log begins it anew, and the operators announce that. Compare first with other holders.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Example: dta holder forget-log --holder-key alice.holder \
    --authority 5f1c...e2"
)]
pub(crate) struct ForgetLogArgs {
    /// The holder's key file.
    #[arg(long, value_name = "FILE")]
    holder_key: PathBuf,
    /// The file that you pass as --seen when you answer.
    #[arg(long, value_name = "FILE")]
    seen: Option<PathBuf>,
    /// The authority id.
    #[arg(long, value_name = "HEX")]
    authority: AuthorityId,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
}

/// Exits with 4 if no log of that authority is remembered.
pub(super) fn run_forget_log(args: &ForgetLogArgs) -> CliResult {
    let memory = SeenFile::of(&args.holder_key, args.seen.as_deref());
    let mut seen = memory.load()?;
    let Some(log) = seen.forget_log(args.authority) else {
        let error = format!(
            "{} remembers no audit log of authority {}",
            args.holder_key.display(),
            args.authority
        );
        let remedy = "check --holder-key and --authority";
        return Err(CliError::new(Exit::Refused, error).with_remedy(Some(remedy)));
    };
    memory.save(&seen)?;
    if args.json {
        return print_json(&json!({ "forgotten": { "size": log.size, "root": log.root } }));
    }
    println!("forgotten: {} entries, root {}", log.size, log.root);
    Ok(())
}
