//! `dta audit restore-tiles`: rebuilds a log's lost tiles from all its shards.

use std::path::PathBuf;

use audit::{OpenError, Progress};
use auditor::RestoreTilesError;
use base::{Error, Exit, Result};
use cli_support::output::{is_json, print_json};
use serde_json::json;
use server_support::owner::refuse_root_in;

use super::reading::Bar;
use super::which_log::WhichLog;

/// Arguments of `dta audit restore-tiles`.
#[derive(Debug, clap::Args)]
pub(crate) struct RestoreTilesArgs {
    #[command(flatten)]
    log: WhichLog,
    /// The directory of an archived shard, or a whole archive (repeatable).
    #[arg(long, value_name = "DIR")]
    shard: Vec<PathBuf>,
}

/// Verifies the entries and writes the tiles that are missing or wrong.
pub(super) fn restore_tiles(args: RestoreTilesArgs) -> Result {
    let (log, key) = args.log.open(&args.shard)?;
    refuse_root_in(&log)?;

    let mut bar = Bar::default();
    let mut progress = |progress: Progress| bar.at(progress);
    let outcome = auditor::restore_tiles(&log, &key, &args.shard, Some(&mut progress));
    bar.clear();
    let entries = outcome.map_err(refusal)?;

    if is_json() {
        return print_json(&json!({ "entries": entries }));
    }
    println!("restored: the tiles match {entries} signed entries");
    Ok(())
}

fn refusal(error: RestoreTilesError) -> Error {
    let exit = match &error {
        RestoreTilesError::Verify(error) if error.is_verdict() => Exit::Refused,
        RestoreTilesError::Open(error) if matches!(**error, OpenError::InUse { .. }) => {
            Exit::Conflict
        }
        _ => Exit::Failed,
    };
    let remedy = error.remedy();
    Error::new(exit, error).with_remedy(remedy)
}
