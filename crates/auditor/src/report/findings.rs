//! The list "Findings". Each rule has rows of its own, so a flood of one finding cannot push out another rule's.

use std::collections::BTreeMap;

use super::{Anomaly, AnomalyRule, MAX_ROWS};

/// What the rules have found.
#[derive(Debug, Default)]
pub struct ReportFindings {
    by_rule: BTreeMap<AnomalyRule, Vec<FindingRow>>,
    /// How many anomalies have no row, by the rule's name.
    pub left_out: BTreeMap<&'static str, u64>,
}

/// One row: an anomaly, and its repetitions on the same day.
#[derive(Debug)]
pub struct FindingRow {
    pub first: Anomaly,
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

    pub(super) fn extend(&mut self, found: impl IntoIterator<Item = Anomaly>) {
        for anomaly in found {
            self.add(anomaly);
        }
    }

    /// Counts anomalies that get no row.
    pub(super) fn leave_out(&mut self, rule: AnomalyRule, count: u64) {
        if count > 0 {
            *self.left_out.entry(rule.name()).or_default() += count;
        }
    }

    /// The rows, those of the gravest rule first.
    pub fn rows(&self) -> impl Iterator<Item = &FindingRow> {
        self.by_rule.values().flatten()
    }

    /// The number of anomalies, with their repetitions and those that have no row.
    pub fn count(&self) -> u64 {
        let shown: u64 = self.rows().map(|row| row.times).sum();
        shown + self.left_out.values().sum::<u64>()
    }
}

impl FindingRow {
    /// What happened, and how often.
    pub fn describe(&self) -> String {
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

    fn anomaly(rule: AnomalyRule, index: u64, day: u8, what: &str) -> Anomaly {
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
            findings.add(anomaly(AnomalyRule::Lift, index, day, what));
        }

        let rows: Vec<_> = findings.rows().map(FindingRow::describe).collect();
        assert_eq!(rows, ["a (2 times that day, last in entry 3)", "b", "a"]);
        assert_eq!(findings.count(), 4);
    }

    #[test]
    fn a_flood_of_one_rule_leaves_the_first_row_to_a_graver_one() {
        let mut findings = ReportFindings::default();
        for index in 0..1_005 {
            findings.add(anomaly(
                AnomalyRule::RefusedStart,
                index,
                1,
                &index.to_string(),
            ));
        }
        findings.add(anomaly(AnomalyRule::Lift, 2_000, 2, "lifted"));

        let first = findings.rows().next().map(FindingRow::describe);
        assert_eq!(first.as_deref(), Some("lifted"));
        assert_eq!(findings.left_out["refused-start"], 5);
        assert_eq!(findings.count(), 1_006);
    }
}
