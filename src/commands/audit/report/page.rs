//! The report page: one file with no scripts or external resources. It is also well-formed XML.

use audit::Timestamp;
use auditor::report::{
    ActivityMetric, AnomalyRule, CappedRows, FindingRow, ListedEntry, MIN_BASELINE_DAYS,
    ReportFacts, ReportSection, format_time, sum,
};
use base::plural::pluralise;
use maud::{DOCTYPE, Html, html};

use super::super::ended_log::EndedLogComparison;
use super::details::details;
use super::html::{UntrustedText, table};
use super::{activity, coverage, powers};
use crate::VERSION;

/// `maud` cannot write `<meta/>`, which both HTML and XML accept.
const META: Html = Html::from_already_escaped_const(
    "<meta charset=\"utf-8\"/>\
     <meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; style-src 'unsafe-inline'\"/>\
     <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\"/>",
);

const STYLE: Html = Html::from_already_escaped_const(include_str!("page.css"));

/// The page's content apart from the facts.
pub(super) struct ReportHeading<'a> {
    /// The log's name.
    pub(super) origin: String,
    pub(super) generated: Timestamp,
    /// The text of `authority.vkey`.
    pub(super) verifier_key: String,
    pub(super) verdict: LogVerdict,
    /// The logs in whose place somebody has accepted a new one.
    pub(super) accepted: &'a [EndedLogComparison<'a>],
}

/// The result of the verification.
pub(super) enum LogVerdict {
    /// The supplied part of the log is valid.
    Verified {
        /// What was checked, as labels and values.
        checked: Vec<(&'static str, String)>,
        /// The missing part of the log, if any.
        missing: Option<String>,
        /// Sentences that qualify the verdict.
        notes: Vec<String>,
    },
    /// Well-formed and signed, but some entries cannot have happened.
    Impossible,
    /// Valid, but it has replaced a log that the auditor has not accepted as lost.
    Replacement,
    /// Verification failed for this reason.
    Refused(String),
}

/// A part of the page.
struct RenderedSection {
    id: &'static str,
    title: &'static str,
    /// How many things the section lists. The page links to each later section that lists any.
    count: u64,
    content: Html,
}

impl RenderedSection {
    fn to_html(&self) -> Html {
        html! { section id=(self.id) { h2 { (self.title) } (self.content) } }
    }
}

/// Writes the page.
pub(super) fn render(heading: &ReportHeading<'_>, facts: &ReportFacts) -> String {
    let days = facts.period.days();
    let first = days.first().map_or("", String::as_str);
    let last = days.last().map_or("", String::as_str);
    let title = html! {
        "Audit report"
        @if let Some(name) = &facts.name { " of " (UntrustedText(name)) }
        ", " (first) " to " (last)
    };
    let opening = [
        findings(&days, facts),
        RenderedSection {
            id: "powers",
            title: "Who holds which power",
            count: 0,
            content: html! { (powers::to_html(&facts.powers())) (tokens(facts)) },
        },
    ];
    let sections = sections(heading, facts);

    let page = html! {
        (DOCTYPE)
        html lang="en" xmlns="http://www.w3.org/1999/xhtml" {
            head { (META) title { (title) } style { (STYLE) } }
            body {
                header {
                    h1 { (title) }
                    // A later shard does not have the D-TA's name.
                    @if facts.name.is_none() { p.origin { (UntrustedText(&heading.origin)) } }
                    (verdict(&heading.verdict, facts.findings.count()))
                    @for old in heading.accepted { (acceptance(old)) }
                    @for token in facts.tokens.iter().filter(|token| token.is_softhsm()) {
                        p.lack { "HSM " (UntrustedText(&token.hsm)) " is " (UntrustedText(&token.to_string())) "." }
                    }
                    @for lack in coverage::omissions(facts) { p.lack { (lack) } }
                }
                main {
                    @for section in &opening { (section.to_html()) }
                    nav {
                        @for section in sections.iter().filter(|section| section.count > 0) {
                            a href={ "#" (section.id) } { (section.title) " (" (section.count) ")" } " "
                        }
                    }
                    @for section in &sections { (section.to_html()) }
                }
                footer {
                    p {
                        "All days and times are UTC. The log proves what was logged. "
                        "It cannot prove that nothing was issued without being logged."
                    }
                    p {
                        "A login uid identifies the account with which an operator logged in, before any sudo. "
                        "It is unverified: the operator's command reports it, and the authority cannot check it."
                    }
                    p.paper { "Reviewed by ______________________________ on ______________" }
                }
            }
        }
    };

    page.into_string() + "\n"
}

/// The sections after the findings and the powers, in the order of the auditor's guide: changes, routine, then hashes.
fn sections(heading: &ReportHeading<'_>, facts: &ReportFacts) -> Vec<RenderedSection> {
    let days = &facts.period.days();
    let is_whole = coverage::unknown_time(facts).is_none();
    let or_unknown = |none| {
        if is_whole {
            none
        } else {
            "None in the entries that were read."
        }
    };

    let listing = |section: ReportSection, id, title, none| {
        let rows = facts
            .lists
            .get(&section)
            .map(|list| list.map(entry_row))
            .unwrap_or_default();
        RenderedSection {
            id,
            title,
            count: rows.count(),
            content: entry_table(rows, or_unknown(none)),
        }
    };
    let unlinked = |id, title, content| RenderedSection {
        id,
        title,
        count: 0,
        content,
    };

    let unchanged = "Nothing was changed.";
    let backups = coverage::backup_rows(facts);
    let backups = capped_table(&["from", "to", "what"], &backups, or_unknown("None."));
    let rules = AnomalyRule::ALL
        .iter()
        .map(|rule| vec![rule.name().to_owned(), rule.meaning().to_owned()]);
    let rules = table(&["rule", "triggered when"], &Vec::from_iter(rules), "");

    let mut sections = vec![
        unlinked(
            "numbers",
            "The period in numbers",
            summary_numbers(days, facts),
        ),
        listing(
            ReportSection::Changes,
            "changes",
            "Customers and keys",
            unchanged,
        ),
        listing(
            ReportSection::Hsms,
            "hsms",
            "HSMs, their keys and their PINs",
            unchanged,
        ),
        listing(
            ReportSection::Ceremonies,
            "ceremonies",
            "Ceremonies, drills and restores",
            "There were none.",
        ),
        listing(
            ReportSection::Unlocks,
            "unlocks",
            "Unlocks and locks",
            "Nobody unlocked or locked it.",
        ),
        gaps(facts),
        listing(
            ReportSection::Service,
            "service",
            "The service and its log",
            "The service was neither started nor stopped.",
        ),
    ];

    // Events from a later version get a section only if there are any.
    if facts.lists.contains_key(&ReportSection::Unknown) {
        let title = "Events that this program does not recognise";
        sections.push(listing(ReportSection::Unknown, "unknown", title, ""));
    }

    sections.extend([
        unlinked("backups", "Backups", backups),
        unlinked("activity", "Activity", activity::customers(days, facts)),
        unlinked("refusals", "Refusals", activity::refusals(days, facts)),
        unlinked("rules", "The rules", rules),
        unlinked("days", "Day by day", activity::each_day(days, facts)),
        unlinked("verification", "What was verified", verification(heading)),
    ]);
    sections
}

fn verdict(verdict: &LogVerdict, findings: u64) -> Html {
    let found = match findings {
        0 => "There are no findings.".to_owned(),
        1 => "1 finding needs an explanation.".to_owned(),
        _ => format!("{} need an explanation.", pluralise(findings, "finding")),
    };

    html! {
        @match verdict {
            LogVerdict::Verified { missing, notes, .. } => {
                div.verdict.missing[missing.is_some()] {
                    @if let Some(missing) = missing {
                        strong { "The supplied entries verify, but part of the log is MISSING." }
                        p { (UntrustedText(missing)) }
                    } @else {
                        strong { "The log verifies." }
                    }
                    p { (found) }
                    @for note in notes { p { (UntrustedText(note)) } }
                }
            }
            LogVerdict::Impossible => {
                div.verdict.refused {
                    strong { "The log contains entries that no honest authority would write." }
                    p {
                        "Its format and signatures are valid. "
                        a href="#anomalies" { "Findings" } " lists the entries."
                    }
                }
            }
            LogVerdict::Replacement => {
                div.verdict.refused {
                    strong { "The log has replaced another, and no restore explains that yet." }
                    p { "Its format and signatures are valid. " (found) }
                }
            }
            LogVerdict::Refused(why) => {
                div.verdict.refused {
                    strong { "The log does NOT verify." }
                    p { (UntrustedText(why)) }
                    p { "The rest of this page shows what was read up to that point, and proves nothing." }
                }
            }
        }
    }
}

/// What each HSM says that it is.
fn tokens(facts: &ReportFacts) -> Html {
    html! {
        @for token in &facts.tokens {
            p {
                "HSM " (UntrustedText(&token.hsm)) " describes itself as " (UntrustedText(&token.model))
                " by " (UntrustedText(&token.manufacturer)) "."
            }
        }
        @if facts.tokens.is_empty() {
            p { "The supplied entries do not record the HSMs' makers and models. The next unlock records them." }
        }
    }
}

/// The hashes and keys with which somebody else can repeat the verification.
fn verification(heading: &ReportHeading<'_>) -> Html {
    let verifier_key = heading.verifier_key.trim().replace('\n', " ");
    html! {
        dl {
            dt { "generated" } dd { (format_time(heading.generated)) " UTC by dta " (VERSION) }
            dt { "log" } dd.origin { (UntrustedText(&heading.origin)) }
            dt { "verifier key" } dd.origin { (UntrustedText(&verifier_key)) }
            @if let LogVerdict::Verified { checked, .. } = &heading.verdict {
                @for (name, value) in checked { dt { (name) } dd { (UntrustedText(value)) } }
            }
        }
    }
}

/// The notice that somebody has accepted a new log. It stands beside the verdict, because the log that verifies may be
/// a rewritten one.
fn acceptance(old: &EndedLogComparison<'_>) -> Html {
    html! {
        div.verdict.accepted {
            strong { (UntrustedText(&old.headline())) }
            @for line in old.evidence() { p { (UntrustedText(&line)) } }
        }
    }
}

/// The period's totals, and the chart of its days.
fn summary_numbers(days: &[String], facts: &ReportFacts) -> Html {
    let by_day = facts.by_day();
    let all = |kind: ActivityMetric| sum(by_day.iter().map(kind.value_of));
    let unsigned = sum(facts.unsigned_refusals.iter().copied());
    let numbers = [
        (facts.entries, "entry", "entries"),
        (
            all(ActivityMetric::CLIENT_SHARES),
            "client share",
            "client shares",
        ),
        (
            all(ActivityMetric::SERVER_SHARES),
            "server share",
            "server shares",
        ),
        (all(ActivityMetric::PERMITS), "time permit", "time permits"),
        (
            all(ActivityMetric::REFUSED),
            "signed request refused",
            "signed requests refused",
        ),
        (
            unsigned,
            "refused before authentication",
            "refused before authentication",
        ),
    ];

    html! {
        div.totals {
            @for (number, one, many) in numbers {
                div { b { (number) } (if number == 1 { one } else { many }) }
            }
        }
        @if let Some((first, last)) = facts.range {
            p { "This period covers entries " (first) " to " (last) " of the log." }
        }
        (activity::overview(days, facts))
    }
}

/// What the rules found.
fn findings(days: &[String], facts: &ReportFacts) -> RenderedSection {
    let row = |finding: &FindingRow| {
        let first = &finding.first;
        let index = first.index.map(|index| index.to_string());
        vec![
            first.rule.name().to_owned(),
            index.unwrap_or_default(),
            first.time.clone(),
            abbreviate_hashes(&finding.describe()),
            // Left blank for a handwritten explanation.
            String::new(),
        ]
    };
    let rows: Vec<_> = facts.findings.rows().map(row).collect();
    let head = ["rule", "entry", "time", "what", "explained by"];

    RenderedSection {
        id: "anomalies",
        title: "Findings",
        count: facts.findings.count(),
        content: html! {
            (table(&head, &rows, "None of the rules below found anything."))
            @for (rule, count) in &facts.findings.left_out {
                p { "The rule " code { (rule) } " found " (count) " more." }
            }
            @if days.len() < MIN_BASELINE_DAYS {
                p.lack {
                    "A period of fewer than " (MIN_BASELINE_DAYS) " days does not show what is usual, "
                    "so this report cannot find a burst."
                }
            }
        },
    }
}

/// Shortens each SHA-256 to 12 digits. The finding's entry has the whole hash.
fn abbreviate_hashes(text: &str) -> String {
    let mut short = String::new();
    for part in text.split_inclusive(|c: char| !c.is_ascii_hexdigit()) {
        let digits = part.trim_end_matches(|c: char| !c.is_ascii_hexdigit());
        match digits.len() {
            64 => short.extend([&part[..12], "…", &part[64..]]),
            _ => short.push_str(part),
        }
    }
    short
}

/// Lists when the authority was down or had nothing to log, and any time that the log does not cover.
fn gaps(facts: &ReportFacts) -> RenderedSection {
    let rows = coverage::gap_rows(facts);
    let unknown = coverage::unknown_time(facts);
    let none = match unknown {
        None => "The authority was never down, and never went a day without an entry.",
        Some(_) => "",
    };

    RenderedSection {
        id: "gaps",
        title: "Gaps",
        count: rows.count(),
        content: html! {
            (capped_table(&["from", "to", "how long", "what"], &rows, none))
            @if let Some(unknown) = &unknown { p { (unknown) } }
        },
    }
}

fn entry_row(entry: &ListedEntry) -> Vec<String> {
    vec![
        entry.index.to_string(),
        format_time(entry.time),
        entry.event.clone(),
        auditor::named_holders(&entry.fields).join(", "),
        details(&entry.fields),
    ]
}

/// Lists entries individually. Omits the column for people if nobody took part.
fn entry_table(mut rows: CappedRows<Vec<String>>, none: &str) -> Html {
    const PEOPLE: usize = 3;
    let mut head = vec!["entry", "time", "event", "who took part", "details"];

    if rows.rows.iter().all(|row| row[PEOPLE].is_empty()) {
        head.remove(PEOPLE);
        for row in &mut rows.rows {
            row.remove(PEOPLE);
        }
    }

    html! { div.entries { (capped_table(&head, &rows, none)) } }
}

fn capped_table(head: &[&str], rows: &CappedRows<Vec<String>>, none: &str) -> Html {
    html! {
        (table(head, &rows.rows, none))
        @if rows.more > 0 {
            p { "And " (rows.more) " more: " code { "dta audit show" } " lists them all." }
        }
    }
}

#[cfg(test)]
mod tests;
