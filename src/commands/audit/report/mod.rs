//! `dta audit report`: one self-contained page on what happened in a period. The verification result comes first.

mod activity;
mod chart;
mod coverage;
mod details;
mod html;
mod page;
mod powers;
#[cfg(test)]
#[path = "../../../../crates/auditor/src/report/testing.rs"]
mod testing;

use std::path::{Path, PathBuf};

use audit::{Checkpoint, Clock, SystemClock, Timestamp, TreeHead, VerifierKey};
use auditor::report::{FindingRow, ReportFacts, ReportPeriod, format_time};
use auditor::{LogVerifyError, LogVerifyReport, SignedEntries, UnverifiedEntries};
use base::files::{self, FileVisibility};
use base::plural::{pluralise, pluralise_with};
use base::{Error, ExitKind, Result};
use cli_support::output::{is_json, print_json};
use serde_json::{Value, json};

use self::page::{LogVerdict, ReportHeading};
use super::ended_log::{AcceptedRestores, EndedLogComparison};
use super::filter::{parse_first_day, parse_last_day};
use super::json_path::lossy_path;
use super::log_location::LogLocationArgs;
use super::log_reading::{
    OUTDATED, describe_missing_shards, describe_outdated, ensure_plausible, is_log_at_fault,
    outdated_fields, read_error, read_error_with, verify_with_progress,
};
use super::{entry_counts, seen_checkpoints};

/// Arguments of `dta audit report`.
#[derive(Debug, clap::Args)]
pub(crate) struct AuditReportArgs {
    /// The directory of an archived shard, or a whole archive (repeatable).
    #[arg(long, value_name = "DIR")]
    shard: Vec<PathBuf>,
    #[command(flatten)]
    log: LogLocationArgs,
    /// A checkpoint that you saw earlier, a holder's NAME.holder.seen, or the checkpoint directory of a customer or of
    /// `dta audit follow`. The log must contain all entries that these checkpoints cover (repeatable).
    #[arg(long, value_name = "FILE")]
    seen: Vec<PathBuf>,
    #[command(flatten)]
    restores: AcceptedRestores,
    /// The first day, such as 2026-11-01 (UTC) [default: 29 days before --to].
    #[arg(long, value_name = "DAY", value_parser = parse_first_day)]
    from: Option<Timestamp>,
    /// The last day, such as 2026-11-30 (UTC) [default: today].
    #[arg(long, value_name = "DAY", value_parser = parse_last_day)]
    to: Option<Timestamp>,
    /// The file to create; it must not exist [default: audit-report-FROM-TO.html].
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

/// Verifies the log and writes the page. If verification fails, it still writes the page, and both the page and the
/// exit code report the failure.
pub(super) fn report(args: AuditReportArgs) -> Result {
    let now = SystemClock.now().wall;
    let period = ReportPeriod::with_defaults(args.from, args.to, now).ok_or_else(|| {
        Error::new(ExitKind::Usage, "a report must cover 1 to 366 days").remedy_is(
            "pass the first day to --from and the last day to --to, which is today by default",
        )
    })?;

    let out = args.out.unwrap_or_else(|| unused_file_name(period));
    files::ensure_absent(&out)?;

    let (log, key) = args.log.open(&args.shard)?;
    let seen = seen_checkpoints::read_all(&args.seen, &key)?;
    let known = seen.checkpoints;
    let restores = args.restores.ensure_cover(&seen.ended);

    let mut facts = ReportFacts::new(period);
    let mut fields = json!({});
    let mut impossible = 0;
    let mut signed = None;
    let (verdict, failure) = match verify_and_collect(&log, &args.shard, &key, known, &mut facts) {
        Ok((report, reported)) => {
            fields = json!({
                "begin": report.begin, "size": reported, "unsigned_tail": report.size - reported,
                "lacks_shards": report.lacks_shards,
            });
            if let Some(outdated) = &report.outdated {
                fields["outdated"] = outdated_fields(outdated);
            }

            let missing = report
                .lacks_shards
                .then(|| describe_missing_shards(&report).join("; "));
            let checked = verification_rows(&report);
            signed = Some(TreeHead {
                size: report.signed,
                root: report.root,
            });
            impossible = report.impossible_count;
            match impossible {
                0 if restores.is_err() => (LogVerdict::Replacement, None),
                0 => (
                    LogVerdict::Verified {
                        checked,
                        missing,
                        notes: verdict_notes(&report, reported),
                    },
                    None,
                ),
                _ => (LogVerdict::Impossible, None),
            }
        }
        Err(error) if is_log_at_fault(&error, &args.shard) => {
            facts = ReportFacts::new(period);
            collect_unverified(&log, &args.shard, &mut facts);
            (LogVerdict::Refused(describe_error(&error)), Some(error))
        }
        Err(error) => return Err(read_error_with(&args.shard)(error)),
    };

    facts.finish();
    let accepted = Vec::from_iter(seen.ended.iter().map(|old| old.compare(&log, signed)));

    let heading = ReportHeading {
        origin: key.origin().to_string(),
        generated: SystemClock.now().wall,
        verifier_key: key.to_file(),
        verdict,
        accepted: &accepted,
    };
    let page = page::render(&heading, &facts);
    files::create(&out, page.as_bytes(), FileVisibility::Secret)?;

    if is_json() {
        fields["out"] = json!(lossy_path(&out));
        fields["verified"] = (failure.is_none() && impossible == 0 && restores.is_ok()).into();
        fields["entries"] = facts.entries.into();
        fields["anomalies"] = facts.findings.count().into();
        fields["findings"] = facts.findings.rows().map(finding_json).collect();
        fields["powers"] = powers::to_json(&facts.powers());
        fields["tokens"] = json!(facts.tokens);
        if !accepted.is_empty() {
            fields["accepted"] = accepted.iter().map(EndedLogComparison::to_json).collect();
        }
        print_json(&fields)?;
    } else {
        println!("written:  {}", out.display());
        println!(
            "period:   {}, {}",
            pluralise(facts.entries, "entry"),
            pluralise(facts.findings.count(), "finding")
        );
        accepted.iter().for_each(EndedLogComparison::print);
    }

    failure.map_or_else(
        || ensure_plausible(impossible).and(restores),
        |error| Err(read_error(error)),
    )
}

fn finding_json(finding: &FindingRow) -> Value {
    let first = &finding.first;
    json!({ "rule": first.rule.name(), "index": first.index, "day": first.day(), "what": finding.describe() })
}

/// A name in the current directory for a report on this period. A second report gets a number.
fn unused_file_name(period: ReportPeriod) -> PathBuf {
    let days = period.days();
    let stem = format!("audit-report-{}-{}", days[0], days[days.len() - 1]);

    let mut path = PathBuf::from(format!("{stem}.html"));
    let mut number = 1;
    while path.exists() {
        number += 1;
        path = format!("{stem}.{number}.html").into();
    }
    path
}

/// Verifies the whole log, including its tiles, then reads the signed entries again. Also returns their number.
fn verify_and_collect(
    log: &Path,
    shards: &[PathBuf],
    key: &VerifierKey,
    known: Vec<(PathBuf, Checkpoint)>,
    facts: &mut ReportFacts,
) -> Result<(LogVerifyReport, u64), LogVerifyError> {
    let report = verify_with_progress(log, key, &known, None, shards)?;
    facts.record_impossible(&report.impossible, report.impossible_count);

    let mut entries = SignedEntries::open(log, key, shards)?.with_seen(known);
    while let Some(entry) = entries.next_entry()? {
        facts.apply(&entry);
    }
    Ok((report, entries.checkpoint().head().size))
}

/// Reads up to the first damaged entry.
fn collect_unverified(log: &Path, shards: &[PathBuf], facts: &mut ReportFacts) {
    let Ok(mut entries) = UnverifiedEntries::open(log, shards) else {
        return;
    };
    while let Ok(Some(entry)) = entries.next_entry() {
        facts.apply(&entry);
    }
}

/// What limits the verdict: the earlier checkpoints, and whether the page covers only the first `reported` entries.
fn verdict_notes(report: &LogVerifyReport, reported: u64) -> Vec<String> {
    let mut notes = vec![match report.seen {
        0 => "No earlier checkpoint was supplied (--seen), so a truncated log would go unnoticed."
            .to_owned(),
        1 => "It contains the earlier checkpoint that was supplied.".to_owned(),
        seen => format!("It contains the {seen} earlier checkpoints that were supplied."),
    }];

    if let Some(outdated) = &report.outdated {
        notes.push(format!(
            "Older checkpoint: {}: {OUTDATED}.",
            describe_outdated(outdated)
        ));
    }
    if reported < report.size {
        notes.push(format!(
            "This report omits the last {}, which no checkpoint here covers.",
            entry_counts::entries(report.size - reported)
        ));
    }

    notes
}

/// What the verification has checked.
fn verification_rows(report: &LogVerifyReport) -> Vec<(&'static str, String)> {
    let mut lines = vec![
        ("entries", report.size.to_string()),
        ("times", time_range(report)),
        ("first read", format!("entry {}", report.begin)),
        ("signed", entry_counts::entries(report.signed)),
        ("root", report.root.to_string()),
    ];

    if let Some(tiles) = report.tiles {
        lines.push((
            "tiles",
            format!(
                "{} the entries",
                pluralise_with(tiles, "file matches", "files match")
            ),
        ));
    }
    if let Some(path) = &report.underived_tile {
        let signed = entry_counts::describe_signed(report.signed, report.size);
        lines.push((
            "tile not derived yet",
            format!("{}; {signed}", path.display()),
        ));
    }
    if !report.passed_over.is_empty() {
        lines.push(("ignored, not part of a log", report.passed_over.join(", ")));
    }

    lines
}

fn time_range(report: &LogVerifyReport) -> String {
    match (report.first, report.last) {
        (Some(first), Some(last)) => format!("{} to {}", format_time(first), format_time(last)),
        _ => "none".to_owned(),
    }
}

/// An error with its causes.
fn describe_error(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        text.push_str(": ");
        text.push_str(&error.to_string());
        cause = error.source();
    }
    text
}
