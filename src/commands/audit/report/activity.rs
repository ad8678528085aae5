//! The parts of the page that count requests: the charts, and the tables by customer, by problem and by day.

use std::cmp::Reverse;

use base::words::counted;
use maud::{Markup, html};

use super::chart::{Strip, chart};
use super::facts::{Days, Facts, Issued, Kind, sum};
use super::html::table;

/// How many customers have a chart of their own.
const MAX_CHARTS: usize = 12;

const UNSIGNED: &str = "refused before a signature";

/// The chart of all customers together.
pub(super) fn overview(days: &[String], facts: &Facts) -> Markup {
    served("Each day, all customers", days, &facts.by_day())
}

/// A table of the customers, and charts of the busiest.
pub(super) fn customers(days: &[String], facts: &Facts) -> Markup {
    let mut customers: Vec<_> = facts.customers.iter().collect();
    // Busiest first, then by name.
    customers.sort_by_cached_key(|(_, active)| Reverse(sum(active.values().map(Issued::total))));

    let row_of =
        |customer: &str, active: &Days| row(customer, |kind| sum(active.values().map(kind.of)));
    let mut rows: Vec<_> = customers
        .iter()
        .map(|(customer, active)| row_of(customer, active))
        .collect();
    if !facts.other_customers.is_empty() {
        rows.push(row_of("(all other customers)", &facts.other_customers));
    }

    let chart_of = |customer: &str, active: &Days| {
        let on = |day| active.get(&day).copied().unwrap_or_default();
        let issued: Vec<_> = (0..days.len()).map(on).collect();
        served(&format!("Each day of {customer}"), days, &issued)
    };

    html! {
        (table(&head("customer"), &rows, "No customer was issued anything."))
        @for (customer, active) in customers.iter().take(MAX_CHARTS) {
            (chart_of(customer, active))
        }
        @if customers.len() > MAX_CHARTS {
            p { "Less active customers appear only in the table." }
        }
    }
}

/// A chart of the refusals, and their numbers by problem.
pub(super) fn refusals(days: &[String], facts: &Facts) -> Markup {
    let strips = [
        strip(Kind::REFUSED, &facts.by_day()),
        Strip {
            name: "requests refused before a signature",
            values: facts.unsigned_refusals.clone(),
        },
    ];

    let signed = facts.refusals.of.iter();
    let signed: Vec<_> = signed
        .map(|((customer, problem), count)| {
            vec![customer.clone(), problem.clone(), count.to_string()]
        })
        .collect();
    let unsigned = facts.counted.of.iter();
    let unsigned: Vec<_> = unsigned
        .map(|(problem, count)| vec![problem.clone(), count.to_string()])
        .collect();

    html! {
        (chart("Refused each day", days, &strips))
        h3 { "Correctly signed requests" }
        (table(&["customer", "problem", "number"], &signed, "None was refused."))
        (left_out(facts.refusals.others))
        h3 { "Before a valid signature, or counted only" }
        (table(&["problem", "number"], &unsigned, "None was refused."))
        (left_out(facts.counted.others))
    }
}

/// A table of the days on which anything was issued or refused.
pub(super) fn each_day(days: &[String], facts: &Facts) -> Markup {
    let mut head = head("day");
    head.push(UNSIGNED);

    let mut rows = Vec::new();
    for ((day, issued), unsigned) in days
        .iter()
        .zip(facts.by_day())
        .zip(&facts.unsigned_refusals)
    {
        if issued != Issued::default() || *unsigned > 0 {
            let mut row = row(day, |kind| (kind.of)(&issued));
            row.push(unsigned.to_string());
            rows.push(row);
        }
    }

    let quiet = (days.len() - rows.len()) as u64;
    html! {
        (table(&head, &rows, ""))
        @if quiet > 0 {
            p { "On " (counted(quiet, "day")) " the log shows nothing issued or refused." }
        }
    }
}

/// The chart of the requests that the D-TA served.
fn served(title: &str, days: &[String], issued: &[Issued]) -> Markup {
    chart(title, days, &Kind::SERVED.map(|kind| strip(kind, issued)))
}

fn strip(kind: Kind, issued: &[Issued]) -> Strip {
    Strip {
        name: kind.name,
        values: issued.iter().map(kind.of).collect(),
    }
}

fn columns() -> impl Iterator<Item = Kind> {
    Kind::SERVED.into_iter().chain([Kind::REFUSED])
}

fn head(first: &'static str) -> Vec<&'static str> {
    let names = columns().map(|kind| kind.name);
    [first].into_iter().chain(names).collect()
}

fn row(first: &str, count: impl Fn(Kind) -> u64) -> Vec<String> {
    let counts = columns().map(|kind| count(kind).to_string());
    [first.to_owned()].into_iter().chain(counts).collect()
}

fn left_out(count: u64) -> Markup {
    html! { @if count > 0 { p { "These rows leave out " (count) " more." } } }
}
