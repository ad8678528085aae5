//! Shared by the commands that read a log: finding the signed entries, and reporting unsigned entries and errors.

use std::path::{Path, PathBuf};

use audit::{Checkpoint, LogEntry, ReadProgress, SHARD_RETENTION_DAYS, VerifierKey};
use auditor::{
    LogVerifyError, LogVerifyOptions, LogVerifyReport, OutdatedCheckpoint, SignedEntries,
};
use base::{Error, ExitKind, Result};
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::{Value, json};

use super::ended_log::AcceptedRestores;
use super::entry_counts::{self, entries};
use super::seen_checkpoints;

/// Journals above this many bytes take long enough for a progress bar.
const PROGRESS_FROM_BYTES: u64 = 64 << 20;

/// Describes what is missing if the log's earlier shards are absent, and the remedy.
pub(super) fn describe_missing_shards(report: &LogVerifyReport) -> [String; 2] {
    let young =
        format!("earlier shards, closed less than {SHARD_RETENTION_DAYS} days before the end");
    [
        match report.begin >= report.signed {
            true => "every signed entry: anybody could have written these files".to_owned(),
            false => young,
        },
        "archiving never removes these shards: ask for them (--shard)".to_owned(),
    ]
}

/// Explains a `checkpoint` file that is not the latest.
pub(super) const OUTDATED: &str =
    "the log was copied during a write, or somebody rolled a file back";

/// Describes how far the `checkpoint` file lags behind.
pub(super) fn describe_outdated(outdated: &OutdatedCheckpoint) -> String {
    let covers = entries(outdated.covers);
    let newer = outdated.newer.display();
    format!(
        "`checkpoint` covers {covers}, but {newer} covers {}",
        outdated.size
    )
}

/// Whether the error is in the log itself, as opposed to a gap in the shards given with it.
pub(super) fn is_log_at_fault(error: &LogVerifyError, given: &[PathBuf]) -> bool {
    error.is_verdict() && (given.is_empty() || !matches!(error, LogVerifyError::Gap { .. }))
}

/// Maps an error from reading a log with these shards.
pub(super) fn read_error_with(given: &[PathBuf]) -> impl Fn(LogVerifyError) -> Error {
    |error| {
        let exit = match is_log_at_fault(&error, given) {
            true => ExitKind::Refused,
            false => ExitKind::Failed,
        };
        let remedy = error.remedy();
        Error::new(exit, error).with_remedy(remedy)
    }
}

pub(super) fn read_error(error: LogVerifyError) -> Error {
    read_error_with(&[])(error)
}

/// Verifies a log, or its entries after the checkpoint `from`, and shows progress on a long one.
pub(super) fn verify_with_progress(
    log: &Path,
    key: &VerifierKey,
    known: &[(PathBuf, Checkpoint)],
    from: Option<(PathBuf, Checkpoint)>,
    shards: &[PathBuf],
) -> Result<LogVerifyReport, LogVerifyError> {
    let mut bar = VerifyProgressBar::default();
    let mut progress = |progress: ReadProgress| bar.update(progress);
    let options = LogVerifyOptions {
        seeks_from_end: false,
        known: known.to_vec(),
        from,
        shards: shards.to_vec(),
        progress: Some(&mut progress),
    };
    let outcome = auditor::verify(log, key, options);
    bar.clear();
    outcome
}

/// Opens the signed entries, up to the latest checkpoint: either the log's own or one seen earlier.
pub(super) fn open_signed_entries(
    log: &Path,
    key: &VerifierKey,
    shards: &[PathBuf],
    seen: &[PathBuf],
    accepted: &AcceptedRestores,
) -> Result<SignedEntries> {
    let seen = seen_checkpoints::read(seen, accepted, key)?;
    let entries = SignedEntries::open(log, key, shards).map_err(read_error_with(shards))?;

    let begin = entries.first_index();
    let before = seen.iter().find(|(_, seen)| seen.head().size < begin);
    if let Some((path, checkpoint)) = before {
        let what = format!(
            "cannot compare {}: it covers {}, but these files start at entry {begin}",
            path.display(),
            entry_counts::entries(checkpoint.head().size)
        );
        let remedy = "pass the earlier shards with --shard, or check that checkpoint with `dta audit verify`, which uses the tiles";
        return Err(Error::new(ExitKind::Failed, what).remedy_is(remedy));
    }

    Ok(entries.with_seen(seen))
}

/// Reads the next signed entry, and shows progress on long logs.
pub(super) fn next_entry<'a>(
    entries: &'a mut SignedEntries,
    bar: &mut VerifyProgressBar,
) -> Result<Option<LogEntry<'a>>, LogVerifyError> {
    bar.update(entries.progress());
    entries.next_entry()
}

/// How much of the log was read.
pub(super) struct LogReadSummary {
    /// The first entry read. Reading covers the signed entries from here on.
    pub(super) begin: u64,
    pub(super) checkpoint: Checkpoint,
    pub(super) outdated: Option<OutdatedCheckpoint>,
    /// The number of unsigned entries at the end.
    pub(super) tail: u64,
}

impl LogReadSummary {
    pub(super) fn from_entries(entries: &SignedEntries) -> Result<Self> {
        Ok(Self {
            begin: entries.first_index(),
            checkpoint: entries.checkpoint().clone(),
            outdated: entries.outdated(),
            tail: entries.unsigned_tail().map_err(read_error)?,
        })
    }

    pub(super) fn print(&self) {
        let begin = self.begin;
        let head = self.checkpoint.head();
        let read = entries(head.size - begin);
        println!("verified: {read} from {begin} on, exactly as signed");
        println!("signed:   {}, root {}", entries(head.size), head.root);

        if let Some(outdated) = &self.outdated {
            println!("OLDER:    {}", describe_outdated(outdated));
            println!("          {OUTDATED}");
        }
        if self.tail > 0 {
            println!("NOT READ: {}", describe_unsigned_tail(self.tail));
        }
    }

    /// The summary for `--json`, added to the command's own `fields`.
    pub(super) fn to_json(&self, mut fields: Value) -> Value {
        let head = self.checkpoint.head();
        fields["verified"] = true.into();
        fields["begin"] = self.begin.into();
        fields["size"] = head.size.into();
        fields["root"] = head.root.to_string().into();
        fields["unsigned_tail"] = self.tail.into();
        if let Some(outdated) = &self.outdated {
            fields["outdated"] = outdated_fields(outdated);
        }
        fields
    }
}

/// How far the `checkpoint` file lags behind, for `--json`.
pub(super) fn outdated_fields(outdated: &OutdatedCheckpoint) -> Value {
    let newer = outdated.newer.display().to_string();
    json!({ "covers": outdated.covers, "newer": newer, "size": outdated.size })
}

/// The notice about entries that no checkpoint covers, for output that leaves them out.
pub(super) fn describe_unsigned_tail(tail: u64) -> String {
    let last = match tail {
        1 => "the last entry".to_owned(),
        tail => format!("the last {tail} entries"),
    };
    format!("{last}, which no checkpoint here covers; pass a later one with --seen")
}

/// The progress bar. It appears only on a terminal, and only for a large log.
#[derive(Default)]
pub(super) struct VerifyProgressBar(Option<ProgressBar>);

impl VerifyProgressBar {
    pub(super) fn update(&mut self, progress: ReadProgress) {
        if progress.total < PROGRESS_FROM_BYTES {
            return;
        }

        let bar = self.0.get_or_insert_with(|| {
            let style = ProgressStyle::with_template(
                "verifying {bar:32} {bytes}/{total_bytes} {bytes_per_sec} {eta}",
            )
            .expect("the template is well formed");
            ProgressBar::new(progress.total).with_style(style)
        });
        bar.set_position(progress.done);
    }

    pub(super) fn clear(&self) {
        if let Some(bar) = &self.0 {
            bar.finish_and_clear();
        }
    }
}

/// Fails if the log records an impossible history.
pub(super) fn ensure_plausible(count: u64) -> Result {
    if count == 0 {
        return Ok(());
    }

    let what = format!(
        "the log records an impossible history in {}",
        entries(count)
    );
    let remedy = "keep these files as evidence, and have the operators lock the D-TA: somebody else wrote these \
     entries, or a different program ran";
    Err(Error::new(ExitKind::Refused, what).remedy_is(remedy))
}
