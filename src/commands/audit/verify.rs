//! `dta audit verify`: checks a log against what was signed, and names the first entry or file that differs.

use std::path::{Path, PathBuf};

use audit::{Checkpoint, Timestamp, TreeHead};
use auditor::{CosignatureError, ImpossibleEntry, LogVerifyError, LogVerifyReport, WitnessKey};
use base::plural::{pluralise, pluralise_with};
use base::{Error, ExitKind, Result};
use cli_support::output::{is_json, print_json};
use serde_json::{Value, json};

use super::ended_log::{AcceptedRestores, EndedLogComparison};
use super::entry_counts::{describe_signed, entries};
use super::json_path::lossy_path;
use super::log_location::LogLocationArgs;
use super::log_reading::{
    OUTDATED, describe_missing_shards, describe_outdated, ensure_plausible, is_log_at_fault,
    read_error_with, verify_with_progress,
};
use super::{seen_checkpoints, witness};

/// Arguments of `dta audit verify`.
#[derive(Debug, clap::Args)]
pub(crate) struct AuditVerifyArgs {
    #[command(flatten)]
    log: LogLocationArgs,
    /// A checkpoint that you saw earlier, a holder's NAME.holder.seen, or the checkpoint directory of a customer or of
    /// `dta audit follow`. The log must contain all entries that these checkpoints cover (repeatable).
    #[arg(long, value_name = "FILE")]
    seen: Vec<PathBuf>,
    #[command(flatten)]
    restores: AcceptedRestores,
    /// A witness's public key. The witness must have cosigned one of the --seen checkpoints (repeatable).
    #[arg(long, value_name = "FILE", requires = "seen")]
    witness: Vec<PathBuf>,
    /// A checkpoint up to which you have already verified the log, or your NAME.holder.seen. Only later entries are
    /// read.
    #[arg(long, value_name = "FILE")]
    from: Option<PathBuf>,
    /// The directory of an archived shard, or a whole archive (repeatable).
    #[arg(long, value_name = "DIR")]
    shard: Vec<PathBuf>,
}

/// What to do about a missing tile that can be derived.
const UNDERIVED_TILE_REMEDY: &str = "free disk space, and the authority writes the tile by its next start at the latest; or run `dta audit restore-tiles`";

pub(super) fn verify(args: AuditVerifyArgs) -> Result {
    let (log, key) = args.log.open(&args.shard)?;
    let seen = seen_checkpoints::read_all(&args.seen, &key)?;
    let known = seen.checkpoints;
    let from = match args.from {
        Some(path) => {
            let checkpoint = seen_checkpoints::read_one(&path, &key)?;
            Some((path, checkpoint))
        }
        None => None,
    };
    let is_continued = from.is_some();

    let witnesses = args.witness.iter().map(|path| witness::read_witness(path));
    let witnesses: Vec<WitnessKey> = witnesses.collect::<Result<_>>()?;

    let report = match verify_with_progress(&log, &key, &known, from, &args.shard) {
        Ok(report) => report,
        Err(error) => {
            if is_json() && is_log_at_fault(&error, &args.shard) {
                print_json(&failure_json(&error))?;
            }
            return Err(read_error_with(&args.shard)(error));
        }
    };

    let witnessed = witnesses
        .iter()
        .map(|witness| largest_cosigned(witness, &known));
    let witnessed: Vec<CosignatureSummary> = witnessed.collect::<Result<_>>()?;

    let signed = TreeHead {
        size: report.signed,
        root: report.root,
    };
    let accepted = Vec::from_iter(seen.ended.iter().map(|old| old.compare(&log, Some(signed))));
    let outcome =
        ensure_plausible(report.impossible_count).and(args.restores.ensure_cover(&seen.ended));

    let verification = Verification {
        report,
        is_verified: outcome.is_ok(),
        is_continued,
        witnessed,
        accepted,
    };
    if is_json() {
        print_json(&verification.into_json()?)?;
    } else {
        verification.print();
    }
    outcome
}

/// What the command has found in a log whose entries are the signed ones.
struct Verification<'a> {
    report: LogVerifyReport,
    /// Whether the history is also possible, and replaces no other log without an accepted restore.
    is_verified: bool,
    /// Whether only the entries after `--from` were read.
    is_continued: bool,
    witnessed: Vec<CosignatureSummary>,
    accepted: Vec<EndedLogComparison<'a>>,
}

impl Verification<'_> {
    fn into_json(self) -> Result<Value> {
        let mut report = self.report;
        report.underived_tile = report.underived_tile.as_deref().map(lossy_path);
        if let Some(outdated) = &mut report.outdated {
            outdated.newer = lossy_path(&outdated.newer);
        }

        let mut fields =
            serde_json::to_value(&report).map_err(|error| Error::new(ExitKind::Failed, error))?;
        fields["verified"] = self.is_verified.into();
        if !self.witnessed.is_empty() {
            fields["witnessed"] = self
                .witnessed
                .iter()
                .map(CosignatureSummary::to_json)
                .collect();
        }
        if !self.accepted.is_empty() {
            fields["accepted"] = self
                .accepted
                .iter()
                .map(EndedLogComparison::to_json)
                .collect();
        }
        Ok(fields)
    }

    fn print(&self) {
        let report = &self.report;
        let read = entries(report.size - report.begin);
        let verdict = if self.is_verified {
            "verified:"
        } else {
            "read:"
        };
        println!("{verdict:<9} {read} of {}", report.origin);

        print_extent(report);
        match report.seen {
            0 if self.is_continued => {}
            0 => println!(
                "seen:     no earlier checkpoint (--seen), so truncation would go unnoticed"
            ),
            1 => println!("seen:     1 earlier checkpoint is part of this log"),
            seen => println!("seen:     {seen} earlier checkpoints are part of this log"),
        }
        self.accepted.iter().for_each(EndedLogComparison::print);
        for CosignatureSummary { name, size, time } in &self.witnessed {
            println!("witness:  {} by {name} at {time}", entries(*size));
        }
        print_doubts(report);
    }
}

/// Prints which entries and tiles were read, and which checkpoint covers them.
fn print_extent(report: &LogVerifyReport) {
    if let (Some(first), Some(last)) = (report.first, report.last) {
        println!("from {first} to {last}");
    }

    if report.begin > 0 {
        println!(
            "begin:    entry {}; the entries before it were not read",
            report.begin
        );
    }
    if report.lacks_shards {
        let [what, remedy] = describe_missing_shards(report);
        println!("MISSING:  {what}");
        println!("          {remedy}");
    }

    match report.tiles {
        Some(tiles) => println!(
            "tiles:    {} the entries",
            pluralise_with(tiles, "file matches", "files match")
        ),
        None => println!("tiles:    none here"),
    }
    if let Some(path) = &report.underived_tile {
        println!(
            "          {} is not derived yet; {}",
            path.display(),
            describe_signed(report.signed, report.size)
        );
        println!("          {UNDERIVED_TILE_REMEDY}");
    }

    println!("signed:   {}, root {}", entries(report.signed), report.root);
    if let Some(outdated) = &report.outdated {
        println!("OLDER:    {}", describe_outdated(outdated));
        println!("          {OUTDATED}");
    }
}

/// Prints what the signatures do not vouch for, and the entries that cannot have happened.
fn print_doubts(report: &LogVerifyReport) {
    for found in &report.found_unsigned {
        let count = entries(found.end - found.start);
        println!(
            "doubtful: {count} from entry {} on had no checkpoint at the next start",
            found.start
        );
    }
    if !report.found_unsigned.is_empty() {
        println!("          a crash or an attacker can leave these; they grant nothing");
    }

    match report.unsigned_tail {
        0 => {}
        1 => println!("unsigned: the last entry has no checkpoint yet"),
        tail => println!(
            "unsigned: the last {} no checkpoint yet",
            pluralise_with(tail, "entry has", "entries have")
        ),
    }
    if report.torn_bytes > 0 {
        println!(
            "torn:     {} at the end, an incomplete entry",
            pluralise(report.torn_bytes, "byte")
        );
    }

    for path in &report.passed_over {
        println!("ignored:  {path} is not part of a log");
    }
    for ImpossibleEntry { index, time, what } in &report.impossible {
        println!("IMPOSSIBLE: entry {index}, {time}: {what}");
    }
}

/// The largest checkpoint that a witness cosigned.
struct CosignatureSummary {
    name: String,
    size: u64,
    time: Timestamp,
}

impl CosignatureSummary {
    fn to_json(&self) -> Value {
        json!({ "name": self.name, "size": self.size, "time": self.time })
    }
}

/// The largest of these checkpoints that the witness cosigned.
fn largest_cosigned(
    witness: &WitnessKey,
    seen: &[(PathBuf, Checkpoint)],
) -> Result<CosignatureSummary> {
    const REMEDY: &str = "pass --seen with the file that `dta audit witness cosign` wrote";
    let refused = |error: CosignatureError, path: &Path| {
        Error::new(ExitKind::Refused, format!("{}: {error}", path.display())).remedy_is(REMEDY)
    };

    let mut best: Option<CosignatureSummary> = None;
    let mut none = None;
    // A holder's record is not a signed note.
    let notes = seen.iter().filter(|(_, seen)| !seen.note().is_empty());
    for (path, checkpoint) in notes {
        match witness.verify_cosignature(checkpoint) {
            Ok(time) => {
                let size = checkpoint.head().size;
                if best.as_ref().is_none_or(|best| best.size <= size) {
                    let name = witness.name().to_string();
                    best = Some(CosignatureSummary { name, size, time });
                }
            }
            Err(error @ CosignatureError::None { .. }) => none = Some(refused(error, path)),
            Err(error) => return Err(refused(error, path)),
        }
    }

    match (best, none) {
        (Some(best), _) => Ok(best),
        (None, Some(error)) => Err(error),
        (None, None) => {
            let what = "none of the --seen files is a signed note, so none can carry a cosignature";
            Err(Error::new(ExitKind::Failed, what).remedy_is(REMEDY))
        }
    }
}

/// The `--json` output of a failed verification. The error also goes to standard error as text.
fn failure_json(error: &LogVerifyError) -> Value {
    let mut fields = json!({ "verified": false, "error": error.to_string() });
    let (path, index, offset) = match error {
        LogVerifyError::BadEntry(bad) => (&bad.path, bad.index, bad.offset),
        LogVerifyError::Rewritten {
            path,
            index,
            offset,
            ..
        } => (path, *index, *offset),
        LogVerifyError::Disputed {
            path,
            entries,
            offset,
            ..
        } => (path, entries.start, *offset),
        LogVerifyError::Tile(tile) | LogVerifyError::ArchivedTile(tile) => {
            fields["path"] = json!(lossy_path(tile.path()));
            return fields;
        }
        _ => return fields,
    };

    fields["path"] = json!(lossy_path(path));
    fields["index"] = index.into();
    fields["offset"] = offset.into();
    fields
}
