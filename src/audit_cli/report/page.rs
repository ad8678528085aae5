//! The report page: one file with no scripts or external resources. It is also well-formed XML.

use std::fmt::Write;

use audit::Timestamp;
use base::html::escape;

use super::anomalies::RULES;
use super::chart::{PATTERNS, Series, bars};
use super::facts::{Days, Facts, Issued, Rows, sum};
use super::html::{moment, section, table};
use super::place::Place;
use crate::version::VERSION;

/// How many customers have a chart of their own.
const MAX_CHARTS: usize = 12;

/// The sections that list entries, in order: place, id, title, and the text for an empty section.
const SECTIONS: [(Place, &str, &str, &str); 6] = [
    (
        Place::Unlocks,
        "unlocks",
        "Unlocks and locks",
        "Nobody unlocked or locked it.",
    ),
    (
        Place::Ceremonies,
        "ceremonies",
        "Ceremonies, drills and backups",
        "There were none.",
    ),
    (
        Place::Hsms,
        "hsms",
        "HSMs, their keys and their PINs",
        "Nothing was changed.",
    ),
    (
        Place::Changes,
        "changes",
        "Customers and keys",
        "Nothing was changed.",
    ),
    (
        Place::Service,
        "service",
        "The service and its log",
        "The service was neither started nor stopped.",
    ),
    (
        Place::Unknown,
        "unknown",
        "Events that this program does not recognise",
        "",
    ),
];

/// The page's content apart from the facts.
pub(super) struct Heading {
    /// The log's name.
    pub(super) origin: String,
    pub(super) days: Vec<String>,
    pub(super) made: Timestamp,
    /// The text of `authority.vkey`.
    pub(super) verifier_key: String,
    pub(super) verdict: Verdict,
}

/// The result of the verification.
pub(super) enum Verdict {
    /// The supplied part of the log is valid.
    Verified {
        /// What was checked, as labels and values.
        checked: Vec<(&'static str, String)>,
        /// The missing part of the log, if any.
        missing: Option<String>,
    },
    /// Well-formed and signed, but some entries cannot have happened.
    Impossible,
    /// Verification failed for this reason.
    Refused(String),
}

const IMPOSSIBLE: &str = "<div class=\"verdict refused\"><strong>The log records an IMPOSSIBLE history.</strong>\n\
 <p>Its format and signatures are valid. <a href=\"#anomalies\">What to look at</a> lists the entries.</p></div>\n";

const STYLE: &str = include_str!("page.css");

/// Writes the page.
pub(super) fn write(heading: &Heading, facts: &Facts) -> String {
    let (first, last) = match heading.days.as_slice() {
        [] => ("", ""),
        days => (days[0].as_str(), days[days.len() - 1].as_str()),
    };
    let of = facts
        .name
        .as_deref()
        .map(|name| format!(" of {}", escape(name)));
    let title = format!("Audit report{}, {first} to {last}", of.unwrap_or_default());
    let mut out = format!(
        "<!DOCTYPE html>\n<html lang=\"en\" xmlns=\"http://www.w3.org/1999/xhtml\">\n<head>\n<meta charset=\"utf-8\"/>\n\
         <meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; style-src 'unsafe-inline'\"/>\n\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\"/>\n<title>{title}</title>\n<style>{STYLE}</style>\n\
         </head>\n<body>\n{PATTERNS}<header>\n<h1>{title}</h1>\n<p class=\"origin\">{}</p>\n",
        escape(&heading.origin)
    );
    let _ = writeln!(
        out,
        "<p class=\"made\">Generated {} UTC by dta {VERSION}, with the verifier key <span class=\"origin\">{}</span></p>",
        moment(heading.made),
        escape(&heading.verifier_key.trim().replace('\n', " "))
    );
    out.push_str(&verdict(&heading.verdict));
    for lack in facts.lacks() {
        let _ = writeln!(out, "<p class=\"lack\">{}</p>", escape(&lack));
    }
    out.push_str(&tiles(facts));
    out.push_str(&bars(
        "Issued per day, all customers",
        &heading.days,
        &series(&facts.by_day()),
    ));
    out.push_str(&contents(facts));
    out.push_str("</header>\n<main>\n");
    // The sections follow the order of the auditor's guide.
    out.push_str(&section("anomalies", "What to look at", &anomalies(facts)));
    out.push_str(&section("gaps", "Gaps", &gaps(facts)));
    let is_whole = facts.unknown_time().is_none();
    for (place, id, title, none) in SECTIONS {
        let none = match is_whole {
            true => none,
            false => "None in the entries that were read.",
        };
        let rows = facts.lists.get(&place);
        // Events from a later version get a section only if there are any.
        if rows.is_some() || place != Place::Unknown {
            out.push_str(&section(id, title, &entries(rows, none)));
        }
    }
    out.push_str(&section("activity", "Activity", &activity(heading, facts)));
    out.push_str(&section("refusals", "Refusals", &refusals(heading, facts)));
    let rules = RULES.map(|(name, meaning)| vec![name.to_owned(), meaning.to_owned()]);
    out.push_str(&section(
        "rules",
        "The rules",
        &table(&["rule", "triggered when"], &rules, ""),
    ));
    out.push_str(
        "</main>\n\
         <footer><p>All days and times are UTC. The log proves what was logged. It cannot prove that nothing was \
         issued without being logged.</p>\n\
         <p class=\"paper\">Reviewed by ______________________________ on ______________</p></footer>\n\
         </body>\n\
         </html>\n",
    );
    out
}

/// Lists when the authority was down or had nothing to log, and any time that the log does not cover.
fn gaps(facts: &Facts) -> String {
    let head = ["last entry", "next entry", "how long", "what"];
    let Some(unknown) = facts.unknown_time() else {
        let none = "The authority was never down, and never went a day without an entry.";
        return listed(&head, &facts.gaps, none);
    };
    let known = match facts.gaps.count() {
        0 => String::new(),
        _ => listed(&head, &facts.gaps, ""),
    };
    format!("{known}<p>{}</p>\n", escape(&unknown))
}

/// Links to the non-empty sections, with their counts.
fn contents(facts: &Facts) -> String {
    let mut links = vec![
        ("anomalies", "What to look at", facts.to_look_at()),
        ("gaps", "Gaps", facts.gaps.count()),
    ];
    for (place, id, title, _) in SECTIONS {
        let rows = facts.lists.get(&place);
        links.push((id, title, rows.map_or(0, Rows::count)));
    }
    let mut out = String::from("<nav>");
    for (id, title, count) in links.into_iter().filter(|(.., count)| *count > 0) {
        let _ = write!(out, "<a href=\"#{id}\">{title} ({count})</a> ");
    }
    out + "</nav>\n"
}

fn verdict(verdict: &Verdict) -> String {
    match verdict {
        Verdict::Verified { checked, missing } => {
            let mut out = match missing {
                None => {
                    "<div class=\"verdict\"><strong>The log verifies.</strong>\n<dl>".to_owned()
                }
                Some(missing) => format!(
                    "<div class=\"verdict missing\"><strong>The supplied entries verify, but part of the log is \
                     MISSING.</strong>\n\
                     <p>{}</p>\n\
                     <dl>",
                    escape(missing)
                ),
            };
            for (name, value) in checked {
                let _ = write!(out, "<dt>{}</dt><dd>{}</dd>", escape(name), escape(value));
            }
            out.push_str("</dl></div>\n");
            out
        }
        Verdict::Impossible => IMPOSSIBLE.to_owned(),
        Verdict::Refused(why) => format!(
            "<div class=\"verdict refused\"><strong>The log does NOT verify.</strong>\n\
             <p>{}</p>\n\
             <p>The rest of this page shows what was read up to that point, and proves nothing.</p></div>\n",
            escape(why)
        ),
    }
}

fn tiles(facts: &Facts) -> String {
    let days = facts.by_day();
    let all = |of: fn(&Issued) -> u64| sum(days.iter().map(of));
    let unsigned = sum(facts.unsigned_refusals.iter().copied());
    let numbers = [
        ("entries", facts.entries),
        ("client shares", all(|day| day.client_shares)),
        ("server shares", all(|day| day.server_shares)),
        ("time permits", all(|day| day.permits)),
        ("signed requests refused", all(|day| day.refused)),
        ("refused before a signature", unsigned),
        ("things to look at", facts.to_look_at()),
    ];
    let mut out = String::from("<div class=\"tiles\">");
    for (name, number) in numbers {
        let _ = write!(out, "<div><b>{number}</b>{name}</div>");
    }
    out.push_str("</div>\n");
    if let Some((first, last)) = facts.range {
        let _ = writeln!(
            out,
            "<p>This period covers entries {first} to {last} of the log.</p>"
        );
    }
    out
}

fn anomalies(facts: &Facts) -> String {
    let row = |one: &super::anomalies::Anomaly| {
        vec![
            one.rule.to_owned(),
            one.index.map(|index| index.to_string()).unwrap_or_default(),
            one.time.clone(),
            one.what.clone(),
            // Left blank for a handwritten explanation.
            String::new(),
        ]
    };
    let rows: Vec<_> = facts.anomalies.iter().map(row).collect();
    let none = "None of the rules below found anything.";
    table(
        &["rule", "entry", "time", "what", "explained by"],
        &rows,
        none,
    ) + &and_more(facts.more_anomalies)
}

/// The issuance counts, as chart series.
fn series(days: &[Issued]) -> [Series; 3] {
    let of = |name, value: fn(&Issued) -> u64| Series {
        name,
        values: days.iter().map(value).collect(),
    };
    [
        of("client shares", |day| day.client_shares),
        of("time permits", |day| day.permits),
        of("server shares", |day| day.server_shares),
    ]
}

fn activity(heading: &Heading, facts: &Facts) -> String {
    let all = facts.by_day();
    let mut out = String::new();
    let total = |days: &Days| sum(days.values().map(Issued::total));
    let mut customers: Vec<_> = facts.customers.iter().collect();
    // Busiest first, then by name.
    customers.sort_by_key(|(_, days)| std::cmp::Reverse(total(days)));
    for (customer, days) in customers.iter().take(MAX_CHARTS) {
        let day = |day| days.get(&day).copied().unwrap_or_default();
        let days: Vec<_> = (0..heading.days.len()).map(day).collect();
        out.push_str(&bars(
            &format!("Issued per day to {customer}"),
            &heading.days,
            &series(&days),
        ));
    }
    if customers.len() > MAX_CHARTS {
        out.push_str("<p>Less active customers appear only in the table.</p>\n");
    }
    let row = |customer: &str, days: &Days| {
        let all = |of: fn(&Issued) -> u64| sum(days.values().map(of)).to_string();
        vec![
            customer.to_owned(),
            all(|day| day.client_shares),
            all(|day| day.server_shares),
            all(|day| day.permits),
            all(|day| day.refused),
            all(|day| day.revocations),
        ]
    };
    let rows = customers.iter().map(|(customer, days)| row(customer, days));
    let mut rows: Vec<_> = rows.collect();
    if !facts.other_customers.is_empty() {
        rows.push(row("(all other customers)", &facts.other_customers));
    }
    let head = [
        "customer",
        "client shares",
        "server shares",
        "time permits",
        "refused",
        "revocations made or lifted",
    ];
    out.push_str("<h3>Per customer</h3>\n");
    out.push_str(&table(&head, &rows, "No customer was issued anything."));
    out.push_str("<h3>Per day</h3>\n");
    let days = heading.days.iter().zip(&all).zip(&facts.unsigned_refusals);
    let rows: Vec<_> = days
        .filter(|((_, issued), unsigned)| **issued != Issued::default() || **unsigned > 0)
        .map(|((day, issued), unsigned)| {
            vec![
                day.clone(),
                issued.client_shares.to_string(),
                issued.server_shares.to_string(),
                issued.permits.to_string(),
                issued.refused.to_string(),
                unsigned.to_string(),
            ]
        })
        .collect();
    let head = [
        "day",
        "client shares",
        "server shares",
        "time permits",
        "refused",
        "refused before a signature",
    ];
    let quiet = heading.days.len() - rows.len();
    if !rows.is_empty() {
        out += &table(&head, &rows, "");
    }
    if quiet > 0 {
        let _ = writeln!(
            out,
            "<p>On {quiet} days the log shows nothing issued or refused.</p>"
        );
    }
    out
}

fn refusals(heading: &Heading, facts: &Facts) -> String {
    let signed = facts.by_day().iter().map(|day| day.refused).collect();
    let series = [
        Series {
            name: "signed requests",
            values: signed,
        },
        Series {
            name: "before a valid signature",
            values: facts.unsigned_refusals.clone(),
        },
    ];
    let mut out = bars("Refused per day", &heading.days, &series);
    let rows: Vec<_> = facts
        .refusals
        .of
        .iter()
        .map(|((customer, problem), count)| {
            vec![customer.clone(), problem.clone(), count.to_string()]
        })
        .collect();
    out.push_str("<h3>Correctly signed requests</h3>\n");
    out.push_str(&table(
        &["customer", "problem", "number"],
        &rows,
        "None was refused.",
    ));
    out.push_str(&others(facts.refusals.others));
    let rows: Vec<_> = facts
        .counted
        .of
        .iter()
        .map(|(problem, count)| vec![problem.clone(), count.to_string()])
        .collect();
    out.push_str("<h3>Before a valid signature, or counted only</h3>\n");
    out + &table(&["problem", "number"], &rows, "None was refused.") + &others(facts.counted.others)
}

/// A note on how many the table above leaves out.
fn others(count: u64) -> String {
    match count {
        0 => String::new(),
        count => format!("<p>These rows leave out {count} more.</p>\n"),
    }
}

/// Lists entries individually. Omits the column for people if nobody took part.
fn entries(rows: Option<&Rows>, none: &str) -> String {
    const PEOPLE: usize = 3;
    let mut head = vec!["entry", "time", "event", "who took part", "details"];
    let Some(Rows { rows, more }) = rows else {
        return table(&head, &[], none);
    };
    let mut rows = rows.clone();
    if rows.iter().all(|row| row[PEOPLE].is_empty()) {
        head.remove(PEOPLE);
        for row in &mut rows {
            row.remove(PEOPLE);
        }
    }
    let listed = table(&head, &rows, none) + &and_more(*more);
    format!("<div class=\"entries\">{listed}</div>\n")
}

fn listed(head: &[&str], rows: &Rows, none: &str) -> String {
    table(head, &rows.rows, none) + &and_more(rows.more)
}

fn and_more(more: u64) -> String {
    match more {
        0 => String::new(),
        more => format!("<p>And {more} more: <code>dta audit show</code> lists them all.</p>\n"),
    }
}

#[cfg(test)]
#[path = "page_tests.rs"]
mod tests;
