//! The days that a time permit may cover: from today, as far ahead as the customer's policy allows.

use state::CustomerPolicy;
use wire::api::{PermitDate, TimePermitRequest};
use wire::{Problem, ProblemType};

/// Checks that the policy allows the requested days at `now` (Unix seconds).
pub(crate) fn check_now(
    now: u64,
    policy: &CustomerPolicy,
    request: &TimePermitRequest,
) -> Result<(), Problem> {
    let today = PermitDate::from_unix_seconds(now)
        .expect("a clock that verified a signature is within the calendar");
    let allowed = policy.permit_window_days.days();
    check(today, allowed, request.from, request.days.into())
}

/// Checks that the `days` days starting at `from` lie within the `allowed` days starting `today` (all in UTC).
///
/// # Errors
/// `wrong-day`, naming the first and last allowed days.
fn check(today: PermitDate, allowed: u32, from: PermitDate, days: u32) -> Result<(), Problem> {
    let last = today.plus_days(allowed.saturating_sub(1)).unwrap_or(today);
    let fits = from >= today && from.plus_days(days - 1).is_some_and(|end| end <= last);
    if fits {
        return Ok(());
    }

    let detail = if last == today {
        format!("time permits are available for {today} (UTC) only")
    } else {
        format!("time permits are available for {today} to {last} (UTC)")
    };
    Err(Problem::new(ProblemType::WrongDay, detail))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn date(text: &str) -> PermitDate {
        text.parse().unwrap()
    }

    #[test]
    fn today_and_tomorrow_are_given_and_no_other_day() {
        let today = date("2026-11-20");
        for (from, days) in [("2026-11-20", 1), ("2026-11-20", 2), ("2026-11-21", 1)] {
            assert!(check(today, 2, date(from), days).is_ok(), "{from} {days}");
        }
        for (from, days) in [
            ("2026-11-19", 1),
            ("2026-11-19", 3),
            ("2026-11-21", 2),
            ("2026-11-22", 1),
        ] {
            let problem = check(today, 2, date(from), days).unwrap_err();
            assert_eq!(problem.kind(), ProblemType::WrongDay);
            assert_eq!(
                problem.detail(),
                "time permits are available for 2026-11-20 to 2026-11-21 (UTC)"
            );
        }
    }

    #[test]
    fn a_policy_of_one_day_names_that_day() {
        let today = date("2026-12-31");
        let problem = check(today, 1, date("2027-01-01"), 1).unwrap_err();
        assert_eq!(
            problem.detail(),
            "time permits are available for 2026-12-31 (UTC) only"
        );
    }

    #[test]
    fn the_window_reaches_over_the_turn_of_the_year() {
        assert!(check(date("2026-12-31"), 31, date("2026-12-31"), 31).is_ok());
        assert!(check(date("2026-12-31"), 31, date("2027-01-01"), 31).is_err());
    }
}
