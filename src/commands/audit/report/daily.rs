//! The rules about a customer's daily numbers. Each kind is compared only with itself, because a day's permits
//! outnumber the client shares of all devices.

use std::collections::BTreeMap;

use super::anomalies::Anomaly;
use super::facts::{Days, Issued, Kind};

/// How many days it takes to know what is usual.
pub(super) const ENOUGH_DAYS: usize = 5;
/// A day stands out if it has more than this multiple of the usual number.
const FACTOR: u64 = 5;

/// Applies the rules `burst` and `many-refused`. `days` has the names of the period's days.
pub(super) fn judge(days: &[String], customers: &BTreeMap<String, Days>) -> Vec<Anomaly> {
    let is_long_enough = days.len() >= ENOUGH_DAYS;
    let mut found = Vec::new();

    for (customer, active) in customers {
        let mut say = |rule, day: usize, what: String| {
            found.push(Anomaly {
                rule,
                index: None,
                time: days[day].clone(),
                what: format!("{customer}: {what}"),
            });
        };
        let usual = |of| is_long_enough.then(|| usual_of_active_days(active, of));

        for (kind, least, usual) in [
            (Kind::CLIENT_SHARES, 20, usual(Kind::CLIENT_SHARES.of)),
            (Kind::REVOCATIONS, 20, usual(Kind::REVOCATIONS.of)),
            (Kind::PERMITS, 100, usual_permits(active)),
        ] {
            let Some(usual) = usual else { continue };
            for (day, issued) in active {
                let count = (kind.of)(issued);
                if count >= least && stands_out(count, usual) {
                    let what = format!("{count} {}, and a usual day has {usual}", kind.name);
                    say("burst", *day, what);
                }
            }
        }

        let usual = usual(Kind::REFUSED.of);
        for (day, issued) in active.iter().filter(|(_, issued)| issued.refused >= 10) {
            let refused = issued.refused;
            if refused > issued.total() {
                let what = format!("{refused} refused, {} issued", issued.total());
                say("many-refused", *day, what);
            } else if let Some(usual) = usual.filter(|usual| stands_out(refused, *usual)) {
                let what = format!("{refused} refused, and a usual day has {usual}");
                say("many-refused", *day, what);
            }
        }
    }

    found.sort_by(|one, other| one.time.cmp(&other.time));
    found
}

fn stands_out(count: u64, usual: u64) -> bool {
    count > usual.saturating_mul(FACTOR)
}

/// The median of the days on which the customer asked for anything. Idle days pad the list to [`ENOUGH_DAYS`], so that
/// a theft from an idle customer does not become its own baseline.
fn usual_of_active_days(active: &Days, of: fn(&Issued) -> u64) -> u64 {
    let mut counts: Vec<_> = active.values().map(of).collect();
    counts.resize(counts.len().max(ENOUGH_DAYS), 0);
    median(counts)
}

/// The median of the days with permits. Other days do not count, because a customer may fetch a month's permits at once.
/// If such days are too few, all that the customer is issued on a day is the measure.
fn usual_permits(active: &Days) -> Option<u64> {
    let usual = |of: fn(&Issued) -> u64| {
        let counts: Vec<_> = active.values().map(of).filter(|count| *count > 0).collect();
        (counts.len() >= ENOUGH_DAYS).then(|| median(counts))
    };
    usual(Kind::PERMITS.of).or_else(|| usual(Issued::total))
}

fn median(mut counts: Vec<u64>) -> u64 {
    counts.sort_unstable();
    counts[counts.len() / 2]
}
