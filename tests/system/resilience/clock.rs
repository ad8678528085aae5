//! Machines that were paused, and clocks that were set.

use crate::common::clock::FakeClock;
use crate::common::customer::{TestCustomer, new_identity};
use crate::common::monitored_dta::MonitoredDta;
use crate::common::process::wait_for;

fn started_ahead(name: &str, seconds: i64) -> MonitoredDta {
    MonitoredDta::with(name, |dta| {
        dta.clock = Some(FakeClock::machine_wide(&dta.path("clock")));
        dta.set_clock(seconds);
        dta.spawn_authority(&[])
    })
}

#[test]
fn a_short_pause_is_taken_over_and_a_long_one_takes_an_operators_word() {
    let mut instance = started_ahead("paused", 0);
    for ahead in [13, 120, 20] {
        instance.dta.set_clock(ahead);
        instance.wait_until_issuing();
    }
    assert!(
        instance
            .dta
            .operator("clock confirm")
            .ok()
            .starts_with("nothing to confirm")
    );
    instance.dta.set_clock(400);
    assert!(
        instance
            .wait_until_blocked("clock-fault")
            .contains("dta clock confirm")
    );
    assert!(
        instance
            .dta
            .operator("clock confirm")
            .ok()
            .starts_with("confirmed")
    );
    instance.wait_until_issuing();
    assert_eq!(
        instance.entries("clock-confirmed")[0]["operator"],
        rustix::process::geteuid().as_raw()
    );
    assert_eq!(instance.entries("clock-fault").len(), 1);
    assert_eq!(instance.entries("unlocked").len(), 1);
}

#[test]
fn a_start_with_a_clock_that_was_a_year_ahead_is_fixed_once_and_for_good() {
    let mut instance = started_ahead("ahead", 365 * 86_400);
    instance.wait_until_issuing();
    instance.dta.set_clock(0);
    instance.wait_until_blocked("clock-fault");
    instance.dta.operator("clock confirm").ok();
    instance.wait_until_issuing();
    // The client remembers the response key from a year in the future, and must still accept the next one.
    let ask = format!("client-share --identity {:?}", new_identity());
    instance.customer.request(&ask).ok();
    instance.assert_survives_restart();
    instance.customer.request(&ask).ok();
    let shares = instance.entries("client-share");
    let [.., before, last] = &shares[..] else {
        panic!("{shares:?}")
    };
    assert_eq!(before["time"], last["time"], "it stands still");
    assert!(
        before["wall"].as_str() < last["wall"].as_str()
            && last["wall"].as_str() < last["time"].as_str()
    );
}

#[test]
fn a_request_is_not_served_again_after_the_clock_went_back() {
    let mut instance = started_ahead("again", 0);
    let request = instance.customer.draft(
        &instance.dta,
        "/v1/client-shares",
        &serde_json::json!({ "identity": new_identity() }),
    );
    assert_eq!(instance.customer.send(&instance.dta, &request).status, 200);
    // Its nonce is forgotten in between.
    for then in [request.created + 3_600, request.created] {
        instance
            .dta
            .set_clock(then.cast_signed() - crate::common::customer::now().cast_signed());
        instance.dta.operator("clock confirm").ok();
        instance.wait_until_issuing();
    }
    assert_eq!(
        instance.customer.send(&instance.dta, &request).problem(),
        "replayed"
    );
}

#[test]
fn a_clock_that_differs_from_those_of_several_customers_is_said() {
    let instance = MonitoredDta::new("off");
    for customer in [
        &instance.customer,
        &TestCustomer::register(&[&instance.dta], "other"),
    ] {
        assert!(
            instance.dta.status()["clock_difference"]
                .as_i64()
                .is_none_or(|ahead| ahead > 0)
        );
        let mut request =
            customer.draft(&instance.dta, "/v1/client-shares", &serde_json::json!({}));
        request.created += 3_600;
        assert_eq!(
            customer.send(&instance.dta, &request).problem(),
            "too-early"
        );
    }
    let printed = "s behind the clocks of most customers";
    wait_for("the warning", || {
        instance.dta.operator("status").stdout.contains(printed)
    });
    wait_for("the metrics", || {
        matches!(
            instance.metric("dta_clock_difference_seconds")[..],
            [..-3_000.0, ..-3_000.0]
        )
    });
    assert_eq!(instance.dta.proxy_log().matches(printed).count(), 1);
}
