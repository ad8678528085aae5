//! The parts of the page about missing time: what the supplied log does not cover, downtime, and days without a backup.

use auditor::report::{CappedRows, MAX_ROWS, ReportFacts, UptimeGapKind, format_time};
use base::plural::pluralise;

use super::html::format_duration;

/// Describes the gaps in the period, so that readers do not assume the page is complete.
pub(super) fn omissions(facts: &ReportFacts) -> Vec<String> {
    let mut sentences = Vec::new();
    match facts.begin {
        Some((index @ 1.., time)) if !facts.period.starts_after(time) => sentences.push(format!(
            "This report omits the entries before {} (0 to {}): their shards were not supplied.",
            format_time(time),
            index - 1
        )),
        Some((0, time)) if facts.period.ends_before(time) => sentences.push(format!(
            "The log begins at {}, after this period.",
            format_time(time)
        )),
        _ => {}
    }

    if !facts.other_customers.is_empty() {
        sentences.push(format!(
            "There are more than {MAX_ROWS} customers. Customers after the first {MAX_ROWS} are counted \
             together, and the rules on daily volumes do not check them."
        ));
    }

    match facts.end {
        None => sentences.push("There are no entries.".to_owned()),
        Some(time) if !facts.period.ends_before(time) => sentences.push(format!(
            "The supplied log ends at {}, so this report covers nothing later.",
            format_time(time)
        )),
        Some(_) => {}
    }

    sentences
}

/// Describes the parts of the period before the first entry and after the last, for which uptime is unknown. `None`
/// if the entries span the period.
pub(super) fn unknown_time(facts: &ReportFacts) -> Option<String> {
    let (Some((_, begin)), Some(end)) = (facts.begin, facts.end) else {
        return Some("Nothing is known about this period: there are no entries.".to_owned());
    };
    if facts.period.ends_before(begin) || facts.period.starts_after(end) {
        return Some("Nothing is known about this period: the entries that were read are all before it or all after it.".to_owned());
    }

    let from =
        (!facts.period.starts_after(begin)).then(|| format!("before {}", format_time(begin)));
    let to = (!facts.period.ends_before(end)).then(|| format!("after {}", format_time(end)));
    let parts: Vec<_> = from.into_iter().chain(to).collect();
    (!parts.is_empty()).then(|| {
        format!(
            "Nothing is known about the time {}: the entries that were read do not cover it.",
            parts.join(" and ")
        )
    })
}

/// The table of gaps. The columns are: from, to, how long, what.
pub(super) fn gap_rows(facts: &ReportFacts) -> CappedRows<Vec<String>> {
    let mut table = facts.gaps.exceptions.map(|gap| {
        let what = match gap.kind {
            UptimeGapKind::Stopped => "down, stopped cleanly",
            UptimeGapKind::Killed => "down without a clean stop: killed, crashed or lost power",
            UptimeGapKind::Quiet => "no entry",
        };
        vec![
            format_time(gap.from),
            format_time(gap.to),
            format_duration(gap.from, gap.to),
            what.to_owned(),
        ]
    });

    if let Some(nights) = facts.gaps.quiet_nights {
        table.rows.push(vec![
            format_time(nights.from),
            format_time(nights.to),
            "24 to 36 h each".to_owned(),
            pluralise(nights.count, "quiet night") + " without an entry",
        ]);
    }
    table
}

/// The table of backups. The columns are: from, to, what.
pub(super) fn backup_rows(facts: &ReportFacts) -> CappedRows<Vec<String>> {
    let mut table = facts.backups.pauses.map(|pause| {
        let what = format!("no backup for {}", format_duration(pause.start, pause.end));
        vec![format_time(pause.start), format_time(pause.end), what]
    });
    table.more += facts.backups.left_out;

    let mut users = Vec::from_iter(&facts.backups.by_user);
    // The user of the nightly timer comes last.
    users.sort_by_key(|(_, backups)| backups.count);
    for (user, backups) in users {
        table.rows.push(vec![
            format_time(backups.from),
            format_time(backups.to),
            format!("{} by {user}", pluralise(backups.count, "backup")),
        ]);
    }
    table
}
