//! `dta audit restore-tiles`: rebuilds a log's lost tiles from all its shards.

use std::path::PathBuf;

use audit::{OpenLogError, ReadProgress};
use auditor::RestoreTilesError;
use base::{Error, ExitKind, Result};
use cli_support::output::{is_json, print_json};
use serde_json::json;
use server_support::file_ownership::refuse_root_in;

use super::log_location::LogLocationArgs;
use super::log_reading::VerifyProgressBar;

/// Arguments of `dta audit restore-tiles`.
#[derive(Debug, clap::Args)]
pub(crate) struct RestoreTilesArgs {
    #[command(flatten)]
    log: LogLocationArgs,
    /// The directory of an archived shard, or a whole archive (repeatable).
    #[arg(long, value_name = "DIR")]
    shard: Vec<PathBuf>,
}

/// Verifies the entries and writes the tiles that are missing or wrong.
pub(super) fn restore_tiles(args: RestoreTilesArgs) -> Result {
    let (log, key) = args.log.open(&args.shard)?;
    refuse_root_in(&log)?;

    let mut bar = VerifyProgressBar::default();
    let mut progress = |progress: ReadProgress| bar.update(progress);
    let outcome = auditor::restore_tiles(&log, &key, &args.shard, Some(&mut progress));
    bar.clear();
    let entries = outcome.map_err(restore_error)?;

    if is_json() {
        return print_json(&json!({ "entries": entries }));
    }
    println!("restored: the tiles match {entries} signed entries");
    Ok(())
}

fn restore_error(error: RestoreTilesError) -> Error {
    let exit = match &error {
        RestoreTilesError::Verify(error) if error.is_verdict() => ExitKind::Refused,
        RestoreTilesError::Open(error) if matches!(**error, OpenLogError::InUse { .. }) => {
            ExitKind::Conflict
        }
        _ => ExitKind::Failed,
    };
    let remedy = error.remedy();
    Error::new(exit, error).with_remedy(remedy)
}
