//! Stacked bars per day as inline SVG. They need no script or font, and are readable without colour.

use std::fmt::Write;

use base::html::escape;

use super::facts::sum;

/// One part of the bars.
pub(super) struct Series {
    pub(super) name: &'static str,
    /// A number for each day.
    pub(super) values: Vec<u64>,
}

const WIDTH: u64 = 900;
const HEIGHT: u64 = 160;
const LEFT: u64 = 64;
const BOTTOM: u64 = 22;
const TOP: u64 = 10;

/// The fills differ in brightness and pattern as well as colour: see [`PATTERNS`].
const FILLS: [&str; 3] = ["#1f4e79", "#e69f00", "url(#hatch)"];

/// Defined once in a page that has charts.
pub(super) const PATTERNS: &str = "<svg width=\"0\" height=\"0\" aria-hidden=\"true\"><defs>\
    <pattern id=\"hatch\" width=\"6\" height=\"6\" patternUnits=\"userSpaceOnUse\" patternTransform=\"rotate(45)\">\
    <rect width=\"6\" height=\"6\" fill=\"#cfe8dd\"/><rect width=\"2\" height=\"6\" fill=\"#00664b\"/></pattern></defs></svg>\n";

/// Draws bars for these days (`YYYY-MM-DD`), with a legend and a text alternative for screen readers.
pub(super) fn bars(title: &str, days: &[String], series: &[Series]) -> String {
    let totals = (0..days.len()).map(|day| sum(series.iter().map(|part| part.values[day])));
    let totals: Vec<u64> = totals.collect();
    let peak = totals.iter().copied().max().unwrap_or_default();
    let top = nice(peak);
    let all = sum(totals.iter().copied());
    let title = escape(title);
    if all == 0 {
        return format!("<p class=\"none\">{title}: none.</p>\n");
    }
    let mut out = format!(
        "<figure><figcaption>{title}</figcaption>\n<svg viewBox=\"0 0 {WIDTH} {HEIGHT}\" role=\"img\" aria-label=\"{title}: {all} in \
         all, at most {peak} a day\">\n"
    );
    let floor = HEIGHT - BOTTOM;
    let height = |value: u64| value as f64 * (floor - TOP) as f64 / top as f64;
    for (value, label) in [(0, 0), (top / 2, top / 2), (top, top)] {
        let y = floor as f64 - height(value);
        let _ = writeln!(
            out,
            "<line x1=\"{LEFT}\" x2=\"{WIDTH}\" y1=\"{y:.1}\" y2=\"{y:.1}\" stroke=\"#bbb\"/>\
             <text x=\"{}\" y=\"{:.1}\" text-anchor=\"end\">{label}</text>",
            LEFT - 6,
            y + 4.0
        );
    }
    let step = (WIDTH - LEFT) as f64 / days.len().max(1) as f64;
    // Cap the width, so that a single day does not fill the chart.
    let wide = (step * 0.8).min(48.0);
    for (number, day) in days.iter().enumerate() {
        let x = LEFT as f64 + step * number as f64;
        let mut y = floor as f64;
        for (part, fill) in series.iter().zip(FILLS) {
            let value = part.values[number];
            if value == 0 {
                continue;
            }
            let tall = height(value).max(1.0);
            y -= tall;
            let _ = writeln!(
                out,
                "<rect x=\"{:.1}\" y=\"{y:.1}\" width=\"{:.1}\" height=\"{tall:.1}\" fill=\"{fill}\" stroke=\"#333\" \
                 stroke-width=\"0.4\"><title>{day}: {value} {}</title></rect>",
                x + (step - wide) / 2.0,
                wide,
                part.name
            );
        }
        let every = days.len().div_ceil(10).max(1);
        if number.is_multiple_of(every) {
            let _ = writeln!(
                out,
                "<text x=\"{:.1}\" y=\"{}\" text-anchor=\"middle\">{}</text>",
                (x + step / 2.0).max(LEFT as f64 + 14.0),
                HEIGHT - 6,
                day.get(5..).unwrap_or(day)
            );
        }
    }
    out.push_str("</svg>\n<p class=\"legend\">");
    for (part, fill) in series.iter().zip(FILLS) {
        let _ = write!(
            out,
            "<span><svg width=\"14\" height=\"14\" aria-hidden=\"true\"><rect width=\"14\" height=\"14\" fill=\"{fill}\" \
             stroke=\"#333\"/></svg> {} ({})</span> ",
            part.name,
            sum(part.values.iter().copied())
        );
    }
    out.push_str("</p></figure>\n");
    out
}

/// Rounds up to the next of 2, 4, 10, 20, 40, 100, ...
fn nice(peak: u64) -> u64 {
    let mut scale = 1_u64;
    loop {
        for factor in [2, 4, 10] {
            let top = scale.saturating_mul(factor);
            if top >= peak {
                return top;
            }
        }
        scale = scale.saturating_mul(10);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_scale_ends_at_a_round_number() {
        let tops = [0, 1, 2, 3, 5, 10, 11, 41, 1_234].map(nice);
        assert_eq!(tops, [2, 2, 2, 4, 10, 10, 20, 100, 2_000]);
        assert_eq!(nice(u64::MAX), u64::MAX);
    }

    #[test]
    fn a_bar_is_as_high_as_its_number_and_says_it() {
        let days = ["2026-11-20", "2026-11-21"].map(str::to_owned);
        let series = [
            Series {
                name: "one",
                values: vec![10, 0],
            },
            Series {
                name: "two",
                values: vec![0, 5],
            },
        ];
        let drawn = bars("of <acme>", &days, &series);
        assert!(drawn.contains("aria-label=\"of &lt;acme&gt;: 15 in all, at most 10 a day\""));
        assert!(
            drawn.contains("height=\"128.0\" fill=\"#1f4e79\""),
            "{drawn}"
        );
        assert!(
            drawn.contains("height=\"64.0\" fill=\"#e69f00\""),
            "{drawn}"
        );
        assert!(
            drawn.contains("<title>2026-11-21: 5 two</title>"),
            "{drawn}"
        );
        assert_eq!(
            drawn.matches("<rect").count(),
            4,
            "two bars and two of the legend"
        );
        let none = bars("nothing", &days, &[]);
        assert_eq!(none, "<p class=\"none\">nothing: none.</p>\n");
    }
}
