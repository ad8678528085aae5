//! Bars per day as inline SVG. Each kind has a strip and a scale of its own, so that one server share is as plain to
//! see as a million permits. The chart needs no script, font or colour.

use auditor::report::sum;
use maud::{Html, html};

use super::html::UntrustedText;

/// One strip of a chart.
pub(super) struct ChartStrip {
    pub(super) name: &'static str,
    /// A number for each day.
    pub(super) values: Vec<u64>,
}

const WIDTH: f64 = 900.0;
/// The room on each side for half of a date.
const MARGIN: f64 = 20.0;
/// The height of a strip's heading, and of the dates below the last strip.
const LINE_HEIGHT: f64 = 20.0;
/// The height of a strip's tallest bar.
const MAX_BAR_HEIGHT: f64 = 36.0;
/// The room above a heading, which sets it apart from the strip before.
const GAP: f64 = 10.0;

/// Draws a strip for each kind that occurred on these days (`YYYY-MM-DD`), and names the other kinds below.
pub(super) fn chart(title: &str, days: &[String], strips: &[ChartStrip]) -> Html {
    let (drawn, empty): (Vec<_>, Vec<_>) = strips.iter().partition(|strip| strip.peak() > 0);
    if drawn.is_empty() {
        return html! { p.none { (UntrustedText(title)) ": none." } };
    }

    let floor_of = |number: usize| (number + 1) as f64 * (GAP + LINE_HEIGHT + MAX_BAR_HEIGHT) - GAP;
    let bottom = floor_of(drawn.len() - 1);
    let summaries: Vec<_> = drawn.iter().map(|strip| strip.summary()).collect();
    let empty: Vec<_> = empty.iter().map(|strip| strip.name).collect();
    let every = days.len().div_ceil(10);

    html! {
        figure {
            figcaption { (UntrustedText(title)) }
            svg viewBox={ "0 0 " (WIDTH) " " (bottom + LINE_HEIGHT) } role="img" aria-label=(summaries.join("; ")) {
                @for (number, day) in days.iter().enumerate().step_by(every) {
                    @let x = tenths(middle_of(number, days.len()));
                    line x1=(x) x2=(x) y1=(bottom) y2=(bottom + 4.0) {}
                    text x=(x) y=(bottom + LINE_HEIGHT - 4.0) text-anchor="middle" { (day.get(5..).unwrap_or(day)) }
                }
                @for (number, strip) in drawn.iter().enumerate() {
                    (strip.draw(days, floor_of(number)))
                }
            }
            @if !empty.is_empty() {
                p.none { "No " (empty.join(", no ")) "." }
            }
        }
    }
}

impl ChartStrip {
    fn peak(&self) -> u64 {
        self.values.iter().copied().max().unwrap_or_default()
    }

    /// The heading, which also gives the scale.
    fn summary(&self) -> String {
        let all = sum(self.values.iter().copied());
        let peak = self.peak();
        format!("{}: {all} in all, at most {peak} a day", self.name)
    }

    fn draw(&self, days: &[String], floor: f64) -> Html {
        let peak = self.peak() as f64;
        // Cap the width, so that a single day does not fill the chart.
        let width = (day_width(days.len()) * 0.8).min(48.0);

        html! {
            text x=(MARGIN) y=(floor - MAX_BAR_HEIGHT - 4.0) { (self.summary()) }
            line x1=(MARGIN) x2=(WIDTH - MARGIN) y1=(floor) y2=(floor) {}
            @for (number, (day, value)) in days.iter().zip(&self.values).enumerate() {
                @if *value > 0 {
                    @let height = (*value as f64 / peak * MAX_BAR_HEIGHT).max(1.5);
                    @let x = middle_of(number, days.len()) - width / 2.0;
                    rect x=(tenths(x)) y=(tenths(floor - height)) width=(tenths(width)) height=(tenths(height)) {
                        title { (day) ", " (self.name) ": " (value) }
                    }
                }
            }
        }
    }
}

/// The width available to each day, in a chart of `days` days.
fn day_width(days: usize) -> f64 {
    (WIDTH - 2.0 * MARGIN) / days as f64
}

fn middle_of(day: usize, days: usize) -> f64 {
    MARGIN + day_width(days) * (day as f64 + 0.5)
}

/// Rounds a coordinate, to keep the file small.
fn tenths(value: f64) -> f64 {
    (value * 10.0).round() / 10.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_is_drawn_on_its_own_scale() {
        let days = ["2026-11-20", "2026-11-21"].map(str::to_owned);
        let strips = [
            ("permits", [1_000_000, 500_000]),
            ("shares", [0, 1]),
            ("lifts", [0, 0]),
        ];
        let strips = strips.map(|(name, values)| ChartStrip {
            name,
            values: values.into(),
        });

        let drawn = chart("of <acme>", &days, &strips).into_string();
        for expected in [
            "<figcaption>of &lt;acme&gt;</figcaption>",
            ">permits: 1500000 in all, at most 1000000 a day</text>",
            "height=\"36\"><title>2026-11-20, permits: 1000000</title>",
            "height=\"18\"><title>2026-11-21, permits: 500000</title>",
            "height=\"36\"><title>2026-11-21, shares: 1</title>",
            "No lifts.",
        ] {
            assert!(drawn.contains(expected), "{expected}: {drawn}");
        }
        assert_eq!(drawn.matches("<rect").count(), 3);

        let none = chart("nothing", &days, &[]).into_string();
        assert_eq!(none, "<p class=\"none\">nothing: none.</p>");
    }

    #[test]
    fn the_first_and_the_last_date_fit_in_a_period_of_any_length() {
        const HALF_A_DATE: f64 = 18.0;
        for days in 1..=366 {
            assert!(middle_of(0, days) >= HALF_A_DATE, "{days}");
            assert!(middle_of(days - 1, days) <= WIDTH - HALF_A_DATE, "{days}");
        }
    }
}
