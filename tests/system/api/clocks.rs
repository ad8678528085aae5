//! Clock skew, and midnight UTC, when a day's permits expire.

use serde_json::{Value, json};
use wire::api::PermitDate;

use crate::common::Dta;
use crate::common::clock::{FakeClock, MonotonicMode};
use crate::common::customer::{TestCustomer, new_identity, now};
use crate::common::http::HttpResponse;

const DAY: u64 = 86_400;

#[test]
fn two_d_tas_whose_clocks_are_five_seconds_apart_serve_one_customer() {
    let alpha = Dta::unlocked("behind");
    let mut beta = Dta::initialise("ahead", 2, 3);
    beta.set_clock(5);
    beta.start();
    beta.unlock(&[1, 2]);
    let customer = TestCustomer::register(&[&alpha, &beta], "acme");
    let clock = FakeClock::new(&customer.path("clock"), MonotonicMode::Stays);
    // In step with one clock, between the two, and in step with the other.
    for ahead in [0, 2, 5] {
        clock.set(ahead);
        let identity = new_identity();
        for arguments in [
            ["client-share", "--json", "--identity", &identity],
            ["time-permit", "--json", "--identity", &identity],
        ] {
            let given = customer.request_with_env(&clock.environment(), &arguments);
            let given: Value = serde_json::from_str(&given.ok()).unwrap();
            assert_eq!(given["keys"][0]["dta"], "behind", "{ahead} s: {given}");
            assert_eq!(given["keys"][1]["dta"], "ahead", "{ahead} s: {given}");
        }
    }
    // Further ahead than that is refused, with the reason.
    clock.set(30);
    let share = "server-share --dta behind";
    let printed = customer.request_with_env(&clock.environment(), share);
    let printed = printed.failed(4);
    assert!(printed.contains("check your clock"), "{printed}");
}

/// A D-TA shortly before midnight, with a customer.
struct DtaBeforeMidnight {
    dta: Dta,
    customer: TestCustomer,
    /// The coming midnight, in seconds since 1970 by the D-TA's clock.
    midnight: u64,
}

impl DtaBeforeMidnight {
    /// Starts less than five minutes before midnight, so the log accepts the jump when the clock is set forward.
    fn new(name: &str) -> Self {
        let mut dta = Dta::initialise(name, 2, 3);
        let midnight = (now() / DAY + 2) * DAY;
        dta.set_clock(i64::try_from(midnight - 240 - now()).unwrap());
        dta.start();
        dta.unlock(&[1, 2]);
        let customer = TestCustomer::register(&[&dta], "acme");
        Self {
            dta,
            customer,
            midnight,
        }
    }

    /// Advances the time to `seconds` before or after midnight, unless it is already later.
    fn wait_until(&mut self, seconds: i64) {
        let then = self.midnight.saturating_add_signed(seconds);
        let ahead = i64::try_from(then).unwrap() - i64::try_from(now()).unwrap();
        if then > self.dta.now() {
            self.dta.set_clock(ahead);
        }
    }

    /// The day that ends at midnight, plus `later` days.
    fn day(&self, later: i64) -> String {
        let day = (self.midnight / DAY - 1).saturating_add_signed(later);
        let date = PermitDate::from_day_number(u32::try_from(day).unwrap());
        date.unwrap().to_string()
    }

    fn permit(&self, identity: &str, day: &str) -> HttpResponse {
        self.permit_signed_at(identity, day, self.dta.now())
    }

    fn permit_signed_at(&self, identity: &str, day: &str, created: u64) -> HttpResponse {
        let body = json!({ "identities": [identity], "from": day, "days": 1 });
        let mut draft = self.customer.draft(&self.dta, "/v1/time-permits", &body);
        draft.created = created;
        self.customer.send(&self.dta, &draft)
    }
}

#[track_caller]
fn given(answer: &HttpResponse, day: &str) {
    assert_eq!(answer.status, 200, "{:?}", answer.json());
    let permits = answer.json()["chunks"][0]["permits"].clone();
    assert_eq!(permits[0]["day"], day, "{permits}");
    assert_eq!(permits[1], Value::Null);
}

#[test]
fn a_request_at_midnight_gets_the_day_that_it_names_or_a_clear_refusal() {
    let mut evening = DtaBeforeMidnight::new("midnight");
    let alice = new_identity();
    let today = evening.day(0);
    let tomorrow = evening.day(1);
    let after = evening.day(7);
    given(&evening.permit(&alice, &today), &today);
    given(&evening.permit(&alice, &tomorrow), &tomorrow);
    let early = evening.permit(&alice, &after);
    assert_eq!((early.status, early.problem().as_str()), (422, "wrong-day"));

    // Signed before midnight, and received after it.
    evening.wait_until(2);
    let late = evening.permit_signed_at(&alice, &today, evening.midnight - 1);
    assert_eq!((late.status, late.problem().as_str()), (422, "wrong-day"));
    let detail = late.json()["detail"].as_str().unwrap().to_owned();
    assert!(detail.contains(&tomorrow), "the day it is now: {detail}");
    assert!(late.header("signature").is_some(), "a refusal to act on");
    let answer = evening.permit_signed_at(&alice, &tomorrow, evening.midnight - 1);
    given(&answer, &tomorrow);
    given(&evening.permit(&alice, &after), &after);

    // A customer's clock is slightly behind and still on the previous day, so it asks for that day by default.
    let clock = FakeClock::new(&evening.customer.path("clock"), MonotonicMode::Stays);
    let behind = i64::try_from(evening.midnight - 15).unwrap() - i64::try_from(now()).unwrap();
    clock.set(behind);
    let ask = format!("time-permit --identity {alice:?}");
    let printed = evening
        .customer
        .request_with_env(&clock.environment(), &ask);
    let printed = printed.failed(4);
    assert!(printed.contains(&tomorrow), "{printed}");
    assert!(printed.contains("D-TA midnight"), "{printed}");
    let ask = format!("time-permit --json --identity {alice:?} --from {tomorrow:?}");
    let given = evening
        .customer
        .request_with_env(&clock.environment(), &ask);
    let given: Value = serde_json::from_str(&given.ok()).unwrap();
    assert_eq!(given["permits"][0]["day"], tomorrow);
}
