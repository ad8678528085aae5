//! `dta audit report`: one self-contained page on what happened in a period. The verification result comes first.

mod activity;
mod anomalies;
mod chart;
mod customer_watch;
mod daily;
mod enrolments;
mod facts;
mod findings;
mod html;
mod page;
mod place;
mod routine;
#[cfg(test)]
mod testing;
mod uptime;

use std::path::{Path, PathBuf};

use audit::{Checkpoint, Clock, Progress, SystemClock, Timestamp, TreeHead, VerifierKey};
use auditor::{Entries, SignedEntries, VerifyError, VerifyOptions, VerifyReport};
use base::files::{self, Privacy};
use base::words::{agreeing, counted};
use base::{Error, Exit, Result};
use cli_support::output::{is_json, print_json};
use serde_json::json;

use self::facts::{Facts, Period};
use self::html::moment;
use self::page::{Heading, Verdict};
use super::ended_log::Comparison;
use super::filter::{parse_first_day, parse_last_day};
use super::out::as_text;
use super::reading::{
    Bar, OUTDATED, is_of_the_log, missing, outdated_fields, refusal, refusal_with,
    refuse_impossible, said_of,
};
use super::which_log::WhichLog;
use super::{seen, words};

/// Arguments of `dta audit report`.
#[derive(Debug, clap::Args)]
pub(crate) struct ReportArgs {
    /// The directory of an archived shard, or a whole archive (repeatable).
    #[arg(long, value_name = "DIR")]
    shard: Vec<PathBuf>,
    #[command(flatten)]
    log: WhichLog,
    /// A checkpoint that you saw earlier, a holder's NAME.holder.seen, or a customer's or a follower's directory. The
    /// log must contain everything it covers (repeatable).
    #[arg(long, value_name = "FILE")]
    seen: Vec<PathBuf>,
    /// The first day, such as 2026-11-01 (UTC).
    #[arg(long, value_name = "DAY", value_parser = parse_first_day)]
    from: Timestamp,
    /// The last day, such as 2026-11-30 (UTC).
    #[arg(long, value_name = "DAY", value_parser = parse_last_day)]
    to: Timestamp,
    /// The file to create; it must not exist.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
}

/// Verifies the log and writes the page. If verification fails, it still writes the page, and both the page and the
/// exit code report the failure.
pub(super) fn report(args: ReportArgs) -> Result {
    files::refuse_existing(&args.out)?;
    let period = Period::new(args.from, args.to).ok_or_else(|| {
        Error::new(Exit::Usage, "a report must cover 1 to 366 days")
            .remedy_is("pass the first day to --from and the last day to --to")
    })?;

    let (log, key) = args.log.open(&args.shard)?;
    let seen = seen::read_all(&args.seen, &key)?;
    let known = seen.checkpoints;

    let mut facts = Facts::of(period);
    let mut fields = json!({});
    let mut impossible = 0;
    let mut signed = None;
    let (verdict, failure) = match verified(&log, &args.shard, &key, known, &mut facts) {
        Ok((report, told)) => {
            fields = json!({
                "begin": report.begin, "size": told, "unsigned_tail": report.size - told,
                "lacks_shards": report.lacks_shards,
            });
            if let Some(outdated) = &report.outdated {
                fields["outdated"] = outdated_fields(outdated);
            }

            let missing = report.lacks_shards.then(|| missing(&report).join("; "));
            let checked = checked(&report, told);
            signed = Some(TreeHead {
                size: report.signed,
                root: report.root,
            });
            impossible = report.impossible_count;
            match impossible {
                0 => (Verdict::Verified { checked, missing }, None),
                _ => (Verdict::Impossible, None),
            }
        }
        Err(error) if is_of_the_log(&error, &args.shard) => {
            facts = Facts::of(period);
            read_what_is_there(&log, &args.shard, &mut facts);
            (Verdict::Refused(said(&error)), Some(error))
        }
        Err(error) => return Err(refusal_with(&args.shard)(error)),
    };

    facts.finish();
    let accepted = Vec::from_iter(seen.ended.iter().map(|old| old.compare(&log, signed)));

    let heading = Heading {
        origin: key.origin().to_string(),
        days: period.days(),
        made: SystemClock.now().wall,
        verifier_key: key.to_file(),
        verdict,
        accepted: &accepted,
    };
    let page = page::write(&heading, &facts);
    files::create(&args.out, page.as_bytes(), Privacy::Secret)?;

    if is_json() {
        fields["out"] = json!(as_text(&args.out));
        fields["verified"] = (failure.is_none() && impossible == 0).into();
        fields["entries"] = facts.entries.into();
        fields["anomalies"] = facts.findings.count().into();
        fields["findings"] = facts.findings.to_json();
        if !accepted.is_empty() {
            fields["accepted"] = accepted.iter().map(Comparison::to_json).collect();
        }
        print_json(&fields)?;
    } else {
        println!("written:  {}", args.out.display());
        println!(
            "period:   {}, {} to look at",
            counted(facts.entries, "entry"),
            counted(facts.findings.count(), "thing")
        );
        accepted.iter().for_each(Comparison::print);
    }

    failure.map_or_else(
        || refuse_impossible(impossible),
        |error| Err(refusal(error)),
    )
}

/// Verifies the whole log, including its tiles, then reads the signed entries again. Also returns their number.
fn verified(
    log: &Path,
    shards: &[PathBuf],
    key: &VerifierKey,
    known: Vec<(PathBuf, Checkpoint)>,
    facts: &mut Facts,
) -> Result<(VerifyReport, u64), VerifyError> {
    let mut bar = Bar::default();
    let mut progress = |progress: Progress| bar.at(progress);
    let options = VerifyOptions {
        known: known.clone(),
        shards: shards.to_vec(),
        progress: Some(&mut progress),
        ..VerifyOptions::default()
    };
    let report = auditor::verify(log, key, options);
    bar.clear();

    let report = report?;
    facts.notice_impossible(&report.impossible, report.impossible_count);

    let mut entries = SignedEntries::open(log, key, shards)?.with_seen(known);
    while let Some(entry) = entries.next_entry()? {
        facts.take(&entry);
    }
    Ok((report, entries.checkpoint().head().size))
}

/// Reads up to the first damaged entry.
fn read_what_is_there(log: &Path, shards: &[PathBuf], facts: &mut Facts) {
    let Ok(mut entries) = Entries::open(log, shards) else {
        return;
    };
    while let Ok(Some(entry)) = entries.next_entry() {
        facts.take(&entry);
    }
}

/// The verification results, with a note if the page covers only the first `reported` entries.
fn checked(report: &VerifyReport, told: u64) -> Vec<(&'static str, String)> {
    let mut lines = vec![
        ("entries", report.size.to_string()),
        ("times", times(report)),
        ("first read", format!("entry {}", report.begin)),
        ("signed", words::entries(report.signed)),
        ("root", report.root.to_string()),
        (
            "earlier checkpoints",
            match report.seen {
                0 => "none was supplied, so a truncated log would go unnoticed".to_owned(),
                1 => "1 is part of this log".to_owned(),
                seen => format!("{seen} are part of this log"),
            },
        ),
    ];

    if let Some(tiles) = report.tiles {
        lines.push((
            "tiles",
            format!(
                "{} the entries",
                agreeing(tiles, "file matches", "files match")
            ),
        ));
    }
    if let Some(path) = &report.underived_tile {
        let signed = words::which_are_signed(report.signed, report.size);
        lines.push((
            "tile not derived yet",
            format!("{}; {signed}", path.display()),
        ));
    }

    if let Some(outdated) = &report.outdated {
        let said = format!("{}: {OUTDATED}", said_of(outdated));
        lines.push(("older checkpoint", said));
    }
    if !report.passed_over.is_empty() {
        lines.push(("ignored, not part of a log", report.passed_over.join(", ")));
    }
    if told < report.size {
        let said = format!(
            "the last {}, which no checkpoint here covers",
            words::entries(report.size - told)
        );
        lines.push(("not in this report", said));
    }

    lines
}

fn times(report: &VerifyReport) -> String {
    match (report.first, report.last) {
        (Some(first), Some(last)) => format!("{} to {}", moment(first), moment(last)),
        _ => "none".to_owned(),
    }
}

/// An error with its causes.
fn said(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        text.push_str(": ");
        text.push_str(&error.to_string());
        cause = error.source();
    }
    text
}
