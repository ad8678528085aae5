//! The rules about a customer's daily numbers. Each kind is compared only with itself, because a day's permits
//! outnumber the client shares of all devices.

use std::collections::BTreeMap;

use super::{ActivityByDay, ActivityMetric, Anomaly, AnomalyRule, DailyActivity};

/// How many days it takes to know what is usual.
pub const MIN_BASELINE_DAYS: usize = 5;
/// A day stands out if it has more than this multiple of the usual number.
const BURST_FACTOR: u64 = 5;

/// Applies the rules `burst` and `many-refused`. `days` has the names of the period's days.
pub(super) fn find_anomalies(
    days: &[String],
    customers: &BTreeMap<String, ActivityByDay>,
) -> Vec<Anomaly> {
    let is_long_enough = days.len() >= MIN_BASELINE_DAYS;
    let mut found = Vec::new();

    for (customer, active) in customers {
        let mut report = |rule, day: usize, what: String| {
            found.push(Anomaly {
                rule,
                index: None,
                time: days[day].clone(),
                what: format!("{customer}: {what}"),
            });
        };
        let usual = |of| is_long_enough.then(|| usual_of_active_days(active, of));

        for (kind, min, usual) in [
            (
                ActivityMetric::CLIENT_SHARES,
                20,
                usual(ActivityMetric::CLIENT_SHARES.value_of),
            ),
            (
                ActivityMetric::REVOCATIONS,
                20,
                usual(ActivityMetric::REVOCATIONS.value_of),
            ),
            (ActivityMetric::PERMITS, 100, usual_permits(active)),
        ] {
            let Some(usual) = usual else { continue };
            for (day, issued) in active {
                let count = (kind.value_of)(issued);
                if count >= min && stands_out(count, usual) {
                    let what = format!(
                        "{count} {}, compared with {usual} on a typical day",
                        kind.name
                    );
                    report(AnomalyRule::Burst, *day, what);
                }
            }
        }

        let usual = usual(ActivityMetric::REFUSED.value_of);
        for (day, issued) in active.iter().filter(|(_, issued)| issued.refused >= 10) {
            let refused = issued.refused;
            if refused > issued.total() {
                let what = format!("{refused} refused, {} issued", issued.total());
                report(AnomalyRule::ManyRefused, *day, what);
            } else if let Some(usual) = usual.filter(|usual| stands_out(refused, *usual)) {
                let what = format!("{refused} refused, compared with {usual} on a typical day");
                report(AnomalyRule::ManyRefused, *day, what);
            }
        }
    }

    found.sort_by(|one, other| one.time.cmp(&other.time));
    found
}

fn stands_out(count: u64, usual: u64) -> bool {
    count > usual.saturating_mul(BURST_FACTOR)
}

/// The median of the days on which the customer asked for anything. Idle days pad the list to [`MIN_BASELINE_DAYS`], so that
/// a theft from an idle customer does not become its own baseline.
fn usual_of_active_days(active: &ActivityByDay, of: fn(&DailyActivity) -> u64) -> u64 {
    let mut counts: Vec<_> = active.values().map(of).collect();
    counts.resize(counts.len().max(MIN_BASELINE_DAYS), 0);
    median(counts)
}

/// The median of the days with permits. Other days do not count, because a customer may fetch a month's permits at once.
/// If such days are too few, all that the customer is issued on a day is the measure.
fn usual_permits(active: &ActivityByDay) -> Option<u64> {
    let usual = |of: fn(&DailyActivity) -> u64| {
        let counts: Vec<_> = active.values().map(of).filter(|count| *count > 0).collect();
        (counts.len() >= MIN_BASELINE_DAYS).then(|| median(counts))
    };
    usual(ActivityMetric::PERMITS.value_of).or_else(|| usual(DailyActivity::total))
}

fn median(mut counts: Vec<u64>) -> u64 {
    counts.sort_unstable();
    counts[counts.len() / 2]
}
