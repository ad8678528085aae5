//! The parts of the page that count requests: the charts, and the tables by customer, by problem and by day.

use std::cmp::Reverse;

use auditor::report::{ActivityByDay, ActivityMetric, DailyActivity, ReportFacts, sum};
use base::plural::pluralise;
use maud::{Html, html};

use super::chart::{ChartStrip, chart};
use super::html::table;

/// How many customers have a chart of their own.
const MAX_CHARTS: usize = 12;

const UNSIGNED: &str = "refused before authentication";

/// The chart of all customers together.
pub(super) fn overview(days: &[String], facts: &ReportFacts) -> Html {
    served_chart("Each day, all customers", days, &facts.by_day())
}

/// A table of the customers, and charts of the busiest.
pub(super) fn customers(days: &[String], facts: &ReportFacts) -> Html {
    let mut customers: Vec<_> = facts.customers.iter().collect();
    // Busiest first, then by name.
    customers
        .sort_by_cached_key(|(_, active)| Reverse(sum(active.values().map(DailyActivity::total))));

    let row_of = |customer: &str, active: &ActivityByDay| {
        row(customer, |kind| sum(active.values().map(kind.value_of)))
    };
    let mut rows: Vec<_> = customers
        .iter()
        .map(|(customer, active)| row_of(customer, active))
        .collect();
    if !facts.other_customers.is_empty() {
        rows.push(row_of("(all other customers)", &facts.other_customers));
    }

    let chart_of = |customer: &str, active: &ActivityByDay| {
        let on = |day| active.get(&day).copied().unwrap_or_default();
        let issued: Vec<_> = (0..days.len()).map(on).collect();
        served_chart(&format!("Daily activity of {customer}"), days, &issued)
    };

    html! {
        (table(&table_head("customer"), &rows, "No customer was issued anything."))
        @for (customer, active) in customers.iter().take(MAX_CHARTS) {
            (chart_of(customer, active))
        }
        @if customers.len() > MAX_CHARTS {
            p { "Less active customers appear only in the table." }
        }
    }
}

/// A chart of the refusals, and their numbers by problem.
pub(super) fn refusals(days: &[String], facts: &ReportFacts) -> Html {
    let strips = [
        strip(ActivityMetric::REFUSED, &facts.by_day()),
        ChartStrip {
            name: "requests refused before authentication",
            values: facts.unsigned_refusals.clone(),
        },
    ];

    let signed = facts.refusals.by_name.iter();
    let signed: Vec<_> = signed
        .map(|((customer, problem), count)| {
            vec![customer.clone(), problem.clone(), count.to_string()]
        })
        .collect();
    let unsigned = facts.unsigned_by_problem.by_name.iter();
    let unsigned: Vec<_> = unsigned
        .map(|(problem, count)| vec![problem.clone(), count.to_string()])
        .collect();

    html! {
        (chart("Refused each day", days, &strips))
        h3 { "Correctly signed requests" }
        (table(&["customer", "problem", "number"], &signed, "None was refused."))
        (left_out(facts.refusals.others))
        h3 { "Unauthenticated requests, and refusals that were only counted" }
        (table(&["problem", "number"], &unsigned, "None was refused."))
        (left_out(facts.unsigned_by_problem.others))
    }
}

/// A table of the days on which anything was issued or refused.
pub(super) fn each_day(days: &[String], facts: &ReportFacts) -> Html {
    let mut head = table_head("day");
    head.push(UNSIGNED);

    let mut rows = Vec::new();
    for ((day, issued), unsigned) in days
        .iter()
        .zip(facts.by_day())
        .zip(&facts.unsigned_refusals)
    {
        if issued != DailyActivity::default() || *unsigned > 0 {
            let mut row = row(day, |kind| (kind.value_of)(&issued));
            row.push(unsigned.to_string());
            rows.push(row);
        }
    }

    let quiet = (days.len() - rows.len()) as u64;
    html! {
        (table(&head, &rows, ""))
        @if quiet > 0 {
            p { "On " (pluralise(quiet, "day")) " the log shows nothing issued or refused." }
        }
    }
}

/// The chart of the requests that the D-TA served.
fn served_chart(title: &str, days: &[String], issued: &[DailyActivity]) -> Html {
    chart(
        title,
        days,
        &ActivityMetric::SERVED.map(|kind| strip(kind, issued)),
    )
}

fn strip(kind: ActivityMetric, issued: &[DailyActivity]) -> ChartStrip {
    ChartStrip {
        name: kind.name,
        values: issued.iter().map(kind.value_of).collect(),
    }
}

fn columns() -> impl Iterator<Item = ActivityMetric> {
    ActivityMetric::SERVED
        .into_iter()
        .chain([ActivityMetric::REFUSED])
}

fn table_head(first: &'static str) -> Vec<&'static str> {
    let names = columns().map(|kind| kind.name);
    [first].into_iter().chain(names).collect()
}

fn row(first: &str, count: impl Fn(ActivityMetric) -> u64) -> Vec<String> {
    let counts = columns().map(|kind| count(kind).to_string());
    [first.to_owned()].into_iter().chain(counts).collect()
}

fn left_out(count: u64) -> Html {
    html! { @if count > 0 { p { "These rows leave out " (count) " more." } } }
}
