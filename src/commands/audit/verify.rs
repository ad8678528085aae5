//! `dta audit verify`: checks a log against what was signed, and names the first entry or file that differs.

use std::path::{Path, PathBuf};

use audit::{Checkpoint, Progress, Timestamp, TreeHead};
use auditor::{CosignatureError, Impossible, VerifyError, VerifyOptions, WitnessKey};
use base::words::{agreeing, counted};
use base::{Error, Exit, Result};
use cli_support::output::{is_json, print_json};
use serde_json::{Value, json};

use super::ended_log::Comparison;
use super::out::as_text;
use super::reading::{
    Bar, OUTDATED, is_of_the_log, missing, refusal_with, refuse_impossible, said_of,
};
use super::which_log::WhichLog;
use super::words::{entries, which_are_signed};
use super::{seen, witness};

/// Arguments of `dta audit verify`.
#[derive(Debug, clap::Args)]
pub(crate) struct VerifyArgs {
    #[command(flatten)]
    log: WhichLog,
    /// A checkpoint that you saw earlier, a holder's NAME.holder.seen, or a customer's or a follower's directory. The
    /// log must contain everything it covers (repeatable).
    #[arg(long, value_name = "FILE")]
    seen: Vec<PathBuf>,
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
const UNDERIVED: &str = "free disk space: the authority derives it then or at its next start; or run `dta audit \
 restore-tiles`";

pub(super) fn verify(args: VerifyArgs) -> Result {
    let (log, key) = args.log.open(&args.shard)?;
    let seen = seen::read_all(&args.seen, &key)?;
    let known = seen.checkpoints;
    let from = match args.from {
        Some(path) => {
            let checkpoint = seen::read_one(&path, &key)?;
            Some((path, checkpoint))
        }
        None => None,
    };
    let is_continued = from.is_some();

    let witnesses = args.witness.iter().map(|path| witness::read_witness(path));
    let witnesses: Vec<WitnessKey> = witnesses.collect::<Result<_>>()?;

    let mut bar = Bar::default();
    let mut progress = |progress: Progress| bar.at(progress);
    let options = VerifyOptions {
        known: known.clone(),
        from,
        shards: args.shard.clone(),
        progress: Some(&mut progress),
    };
    let outcome = auditor::verify(&log, &key, options);
    bar.clear();

    let mut report = match outcome {
        Ok(report) => report,
        Err(error) => {
            if is_json() && is_of_the_log(&error, &args.shard) {
                print_json(&failure(&error))?;
            }
            return Err(refusal_with(&args.shard)(error));
        }
    };

    let witnessed = witnesses.iter().map(|witness| witnessed(witness, &known));
    let witnessed: Vec<Witnessed> = witnessed.collect::<Result<_>>()?;

    let signed = TreeHead {
        size: report.signed,
        root: report.root,
    };
    let accepted = Vec::from_iter(seen.ended.iter().map(|old| old.compare(&log, Some(signed))));

    if is_json() {
        report.underived_tile = report.underived_tile.as_deref().map(as_text);
        if let Some(outdated) = &mut report.outdated {
            outdated.newer = as_text(&outdated.newer);
        }

        let mut fields =
            serde_json::to_value(&report).map_err(|error| Error::new(Exit::Failed, error))?;
        fields["verified"] = report.impossible.is_empty().into();
        if !witnessed.is_empty() {
            fields["witnessed"] = witnessed.iter().map(Witnessed::to_json).collect();
        }
        if !accepted.is_empty() {
            fields["accepted"] = accepted.iter().map(Comparison::to_json).collect();
        }

        print_json(&fields)?;
        return refuse_impossible(report.impossible_count);
    }

    let read = entries(report.size - report.begin);
    let verdict = if report.impossible.is_empty() {
        "verified:"
    } else {
        "read:"
    };
    println!("{verdict:<9} {read} of {}", report.origin);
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
        let [what, remedy] = missing(&report);
        println!("MISSING:  {what}");
        println!("          {remedy}");
    }

    match report.tiles {
        Some(1) => println!("tiles:    1 file matches the entries"),
        Some(tiles) => println!(
            "tiles:    {} the entries",
            agreeing(tiles, "file matches", "files match")
        ),
        None => println!("tiles:    none here"),
    }
    if let Some(path) = &report.underived_tile {
        println!(
            "          {} is not derived yet; {}",
            path.display(),
            which_are_signed(report.signed, report.size)
        );
        println!("          {UNDERIVED}");
    }

    println!("signed:   {}, root {}", entries(report.signed), report.root);
    if let Some(outdated) = &report.outdated {
        println!("OLDER:    {}", said_of(outdated));
        println!("          {OUTDATED}");
    }

    match report.seen {
        0 if is_continued => {}
        0 => println!("seen:     nothing to compare with (--seen): truncation would go unnoticed"),
        1 => println!("seen:     1 earlier checkpoint is part of this log"),
        seen => println!("seen:     {seen} earlier checkpoints are part of this log"),
    }
    accepted.iter().for_each(Comparison::print);
    for Witnessed { name, size, time } in &witnessed {
        println!("witness:  {} by {name} at {time}", entries(*size));
    }

    for found in &report.found_unsigned {
        let count = entries(found.end - found.start);
        println!(
            "doubtful: {count} from entry {} on had no checkpoint at the next start",
            found.start
        );
    }
    if !report.found_unsigned.is_empty() {
        println!("          a crash or a forger can leave such entries; they grant nothing");
    }

    match report.unsigned_tail {
        0 => {}
        1 => println!("unsigned: the last entry has no checkpoint yet"),
        tail => println!(
            "unsigned: the last {} no checkpoint yet",
            agreeing(tail, "entry has", "entries have")
        ),
    }
    if report.torn_bytes > 0 {
        println!(
            "torn:     {} at the end, an incomplete entry",
            counted(report.torn_bytes, "byte")
        );
    }

    for path in &report.passed_over {
        println!("ignored:  {path} is not part of a log");
    }
    for Impossible { index, time, what } in &report.impossible {
        println!("IMPOSSIBLE: entry {index}, {time}: {what}");
    }

    refuse_impossible(report.impossible_count)
}

/// The largest checkpoint that a witness cosigned.
struct Witnessed {
    name: String,
    size: u64,
    time: Timestamp,
}

impl Witnessed {
    fn to_json(&self) -> Value {
        json!({ "name": self.name, "size": self.size, "time": self.time })
    }
}

/// The largest of these checkpoints that the witness cosigned.
fn witnessed(witness: &WitnessKey, seen: &[(PathBuf, Checkpoint)]) -> Result<Witnessed> {
    const REMEDY: &str = "pass --seen with the file that `dta audit witness cosign` wrote";
    let refused = |error: CosignatureError, path: &Path| {
        Error::new(Exit::Refused, format!("{}: {error}", path.display())).remedy_is(REMEDY)
    };

    let mut best: Option<Witnessed> = None;
    let mut none = None;
    // A holder's record is not a signed note.
    let notes = seen.iter().filter(|(_, seen)| !seen.note().is_empty());
    for (path, checkpoint) in notes {
        match witness.cosigned(checkpoint) {
            Ok(time) => {
                let size = checkpoint.head().size;
                if best.as_ref().is_none_or(|best| best.size <= size) {
                    let name = witness.name().to_string();
                    best = Some(Witnessed { name, size, time });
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
            Err(Error::new(Exit::Failed, what).remedy_is(REMEDY))
        }
    }
}

/// The `--json` output of a failed verification. The error also goes to standard error as text.
fn failure(error: &VerifyError) -> Value {
    let mut fields = json!({ "verified": false, "error": error.to_string() });
    match error {
        VerifyError::BadEntry(bad) => {
            fields["path"] = bad.path.display().to_string().into();
            fields["index"] = bad.index.into();
            fields["offset"] = bad.offset.into();
        }
        VerifyError::Rewritten {
            index,
            offset,
            path,
            ..
        } => {
            fields["path"] = path.display().to_string().into();
            fields["index"] = (*index).into();
            fields["offset"] = (*offset).into();
        }
        VerifyError::Disputed {
            entries,
            offset,
            path,
            ..
        } => {
            fields["path"] = path.display().to_string().into();
            fields["index"] = entries.start.into();
            fields["offset"] = (*offset).into();
        }
        VerifyError::Tile(tile) | VerifyError::ArchivedTile(tile) => {
            fields["path"] = tile.path().display().to_string().into();
        }
        _ => {}
    }

    fields
}
