//! The list "Findings". Each rule has rows of its own, so a flood of one finding cannot push out another rule's.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::anomalies::{Anomaly, RULES};
use super::facts::MAX_ROWS;

/// What the rules have found.
#[derive(Debug, Default)]
pub(super) struct ReportFindings {
    by_rule: BTreeMap<&'static str, Vec<FindingRow>>,
    /// How many anomalies have no row, by rule.
    pub(super) left_out: BTreeMap<&'static str, u64>,
}

/// One row: an anomaly, and its repetitions on the same day.
#[derive(Debug)]
pub(super) struct FindingRow {
    pub(super) first: Anomaly,
    times: u64,
    last_index: Option<u64>,
}

impl ReportFindings {
    pub(super) fn add(&mut self, anomaly: Anomaly) {
        let rows = self.by_rule.entry(anomaly.rule).or_default();
        let repeated = rows
            .iter_mut()
            .rev()
            .take_while(|row| row.first.day() == anomaly.day())
            .find(|row| row.first.what == anomaly.what);

        if let Some(row) = repeated {
            row.times += 1;
            row.last_index = anomaly.index;
        } else if rows.len() < MAX_ROWS {
            rows.push(FindingRow {
                times: 1,
                last_index: anomaly.index,
                first: anomaly,
            });
        } else {
            self.leave_out(anomaly.rule, 1);
        }
    }

    /// Counts anomalies that get no row.
    pub(super) fn leave_out(&mut self, rule: &'static str, count: u64) {
        if count > 0 {
            *self.left_out.entry(rule).or_default() += count;
        }
    }

    /// The rows in the order of [`RULES`], which puts the gravest first.
    pub(super) fn rows(&self) -> impl Iterator<Item = &FindingRow> {
        let of_rules = RULES.iter().filter_map(|(rule, _)| self.by_rule.get(rule));
        of_rules.flatten()
    }

    /// The rows for `--json`.
    pub(super) fn to_json(&self) -> Value {
        let row = |finding: &FindingRow| {
            let first = &finding.first;
            json!({ "rule": first.rule, "index": first.index, "day": first.day(), "what": finding.describe() })
        };
        self.rows().map(row).collect()
    }

    /// The number of anomalies, with their repetitions and those that have no row.
    pub(super) fn count(&self) -> u64 {
        let shown: u64 = self.rows().map(|row| row.times).sum();
        shown + self.left_out.values().sum::<u64>()
    }
}

impl FindingRow {
    /// What happened, and how often.
    pub(super) fn describe(&self) -> String {
        let what = &self.first.what;
        match (self.times, self.last_index) {
            (times @ 2.., Some(last)) => {
                format!("{what} ({times} times that day, last in entry {last})")
            }
            _ => what.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn anomaly(rule: &'static str, index: u64, day: u8, what: &str) -> Anomaly {
        Anomaly {
            rule,
            index: Some(index),
            time: format!("2026-11-{day:02} 12:00:00"),
            what: what.to_owned(),
        }
    }

    #[test]
    fn what_repeats_on_one_day_is_one_row() {
        let mut findings = ReportFindings::default();
        for (index, day, what) in [(1, 1, "a"), (2, 1, "b"), (3, 1, "a"), (4, 2, "a")] {
            findings.add(anomaly("lift", index, day, what));
        }

        let rows: Vec<_> = findings.rows().map(FindingRow::describe).collect();
        assert_eq!(rows, ["a (2 times that day, last in entry 3)", "b", "a"]);
        assert_eq!(findings.count(), 4);
    }

    #[test]
    fn a_flood_of_one_rule_leaves_the_first_row_to_a_graver_one() {
        let mut findings = ReportFindings::default();
        for index in 0..1_005 {
            findings.add(anomaly("refused-start", index, 1, &index.to_string()));
        }
        findings.add(anomaly("lift", 2_000, 2, "lifted"));

        let first = findings.rows().next().map(FindingRow::describe);
        assert_eq!(first.as_deref(), Some("lifted"));
        assert_eq!(findings.left_out["refused-start"], 5);
        assert_eq!(findings.count(), 1_006);
    }
}
