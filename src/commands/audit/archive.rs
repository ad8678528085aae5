//! `dta audit archive`: moves closed shards to an archive, and verifies each one separately.

use std::path::PathBuf;

use audit::{Clock, ReadProgress, SHARD_RETENTION_DAYS, SystemClock, Timestamp};
use auditor::{ArchiveError, ArchivedShard};
use base::{Error, ExitKind, Result};
use cli_support::output::{is_json, print_json};
use serde_json::json;
use server_support::file_ownership::ChownOnDrop;

use super::json_path::lossy_path;
use super::log_location::LogLocationArgs;
use super::log_reading::VerifyProgressBar;

/// Arguments of `dta audit archive`.
#[derive(Debug, clap::Args)]
pub(crate) struct ArchiveArgs {
    #[command(flatten)]
    log: LogLocationArgs,
    /// An existing directory for the archive. Each shard gets its own subdirectory.
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// After copying, verify the whole log and remove the shards that were closed at least 34 days ago.
    #[arg(long)]
    remove: bool,
}

/// Copies and verifies the closed shards. With `--remove`, also removes the old ones from the log.
pub(super) fn archive(args: ArchiveArgs) -> Result {
    let (log, key) = args.log.open(&[])?;
    let now = SystemClock.now().wall.unix_millis();
    let before = Timestamp::from_unix_millis(now.saturating_sub(SHARD_RETENTION_DAYS * 86_400_000));
    let before = args.remove.then_some(before);

    let mut bar = VerifyProgressBar::default();
    let mut progress = |progress: ReadProgress| bar.update(progress);
    let outcome = auditor::archive(&log, &key, &args.out, before, Some(&mut progress));
    bar.clear();

    let mut shards = outcome.map_err(archive_error)?;
    for shard in &shards {
        drop(ChownOnDrop::for_path(&shard.path, &args.out));
    }

    if is_json() {
        for shard in &mut shards {
            shard.path = lossy_path(&shard.path);
        }
        return print_json(&json!({ "shards": shards }));
    }

    if shards.is_empty() {
        println!("this log has no closed shards yet");
    }
    for shard in &shards {
        println!("{}", describe_shard(shard));
    }
    Ok(())
}

fn describe_shard(shard: &ArchivedShard) -> String {
    let copied = if shard.was_there {
        "already archived"
    } else {
        "copied"
    };
    let removed = if shard.removed {
        ", removed from the log"
    } else {
        ""
    };

    format!(
        "entries {} to {}, closed {}: {copied}, verified{removed}: {}",
        shard.first,
        shard.end.saturating_sub(1),
        shard.closed,
        shard.path.display()
    )
}

fn archive_error(error: ArchiveError) -> Error {
    let exit = match &error {
        ArchiveError::Verify(error) if error.is_verdict() => ExitKind::Refused,
        ArchiveError::Occupied { .. } => ExitKind::Conflict,
        _ => ExitKind::Failed,
    };
    let remedy = error.remedy();
    Error::new(exit, error).with_remedy(remedy)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_says_what_became_of_a_shard() {
        let mut shard = ArchivedShard {
            first: 300,
            end: 310,
            closed: Timestamp::from_unix_millis(1_795_200_480_123),
            path: "archive/000000000300".into(),
            was_there: false,
            removed: false,
        };
        let said = "entries 300 to 309, closed 2026-11-20T18:48:00.123Z: copied, verified: archive/000000000300";
        assert_eq!(describe_shard(&shard), said);
        (shard.was_there, shard.removed) = (true, true);
        assert!(
            describe_shard(&shard).contains(": already archived, verified, removed from the log: ")
        );
    }
}
