//! `dta audit archive`: moves closed shards to an archive, and verifies each one separately. It also unpacks
//! the logs and the ceremonies' records in a backup folder.

use std::path::{Path, PathBuf};

use audit::{Clock, ReadProgress, SHARD_RETENTION_DAYS, SystemClock, Timestamp};
use auditor::{ArchiveError, ArchivedShard, LogPieces};
use base::error::{failed, usage};
use base::files::{self, FileVisibility};
use base::{Error, ExitKind, Result};
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::print_diagnostic;
use operator_protocol::log_names::AUDIT_DIR;
use operator_protocol::records::RECORDS_DIR;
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
    if let (Some(path), vkey) = args.log.named()
        && let Some((store, logs)) = install::backup::logs_at(path)?
    {
        if args.remove || vkey.is_some() {
            return Err(
                usage("a backup folder is only unpacked").remedy_is("omit --remove and --vkey")
            );
        }
        install::backup::unpack_records(path, &args.out.join(RECORDS_DIR))?;
        return unpack(&store, &logs, &args.out);
    }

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

/// Writes the current log, its archive and its key into `out`, and those of each ended log below `old-logs`.
fn unpack(store: &Path, logs: &[LogPieces], out: &Path) -> Result {
    let mut unpacked = Vec::new();
    for (at, log) in logs.iter().enumerate() {
        let directory = match logs.get(at + 1) {
            Some(next) => out.join(format!("old-logs/until-{}", next.name)),
            None => out.to_owned(),
        };
        let to = directory.join("log");
        files::ensure_absent(&to)?;
        files::create_directories(&directory)?;
        let key = directory.join("authority.vkey");
        files::create(&key, log.key.as_bytes(), FileVisibility::Public)?;

        let deleted = (log.unpack(store, &to))
            .and_then(|()| log.unpack_archive(store, &directory.join(AUDIT_DIR)))
            .map_err(|error| {
                failed(format!("cannot unpack {}: {error}", to.display())).remedy_is(
                    "use an empty directory that has room, or another copy of the backup folder",
                )
            })?;
        for first in deleted {
            let what = format!(
                "the folder lacks the shard of {} that begins with entry {first}.",
                to.display()
            );
            print_diagnostic("warning: ", &what);
        }
        unpacked.push(lossy_path(&to));
    }

    if is_json() {
        return print_json(&json!({ "logs": unpacked }));
    }
    for log in unpacked {
        println!("unpacked {}", log.display());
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
