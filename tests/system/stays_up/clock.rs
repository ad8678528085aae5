//! Machines that were paused, and clocks that were set.

use crate::common::clock::Clock;
use crate::common::customer::{Customer, new_identity};
use crate::common::process::wait_for;
use crate::common::watched::Watched;

fn started_ahead(name: &str, seconds: i64) -> Watched {
    Watched::with(name, |dta| {
        dta.clock = Some(Clock::of_the_machine(&dta.path("clock")));
        dta.set_clock(seconds);
        dta.spawn_authority(&[])
    })
}

#[test]
fn a_short_pause_is_taken_over_and_a_long_one_takes_an_operators_word() {
    let mut site = started_ahead("paused", 0);
    for ahead in [13, 120, 20] {
        site.dta.set_clock(ahead);
        site.issues();
    }
    assert!(
        site.dta
            .operator("clock confirm")
            .ok()
            .starts_with("nothing to confirm")
    );
    site.dta.set_clock(400);
    assert!(site.is_blocked("clock-fault").contains("dta clock confirm"));
    assert!(
        site.dta
            .operator("clock confirm")
            .ok()
            .starts_with("confirmed")
    );
    site.issues();
    assert_eq!(
        site.entries("clock-confirmed")[0]["operator"],
        rustix::process::geteuid().as_raw()
    );
    assert_eq!(site.entries("clock-fault").len(), 1);
    assert_eq!(site.entries("unlocked").len(), 1);
}

#[test]
fn a_start_with_a_clock_that_was_a_year_ahead_is_mended_once_and_for_good() {
    let mut site = started_ahead("ahead", 365 * 86_400);
    site.issues();
    site.dta.set_clock(0);
    site.is_blocked("clock-fault");
    site.dta.operator("clock confirm").ok();
    site.issues();
    // The client remembers the response key from a year in the future, and must still accept the next one.
    let ask = format!("client-share --identity {:?}", new_identity());
    site.customer.request(&ask).ok();
    site.survives_a_restart();
    site.customer.request(&ask).ok();
    let shares = site.entries("client-share");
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
    let mut site = started_ahead("again", 0);
    let request = site.customer.draft(
        &site.dta,
        "/v1/client-shares",
        &serde_json::json!({ "identity": new_identity() }),
    );
    assert_eq!(site.customer.send(&site.dta, &request).status, 200);
    // Its nonce is forgotten in between.
    for then in [request.created + 3_600, request.created] {
        site.dta
            .set_clock(then.cast_signed() - crate::common::customer::now().cast_signed());
        site.dta.operator("clock confirm").ok();
        site.issues();
    }
    assert_eq!(
        site.customer.send(&site.dta, &request).problem(),
        "replayed"
    );
}

#[test]
fn a_clock_that_differs_from_those_of_several_customers_is_said() {
    let site = Watched::new("off");
    for customer in [&site.customer, &Customer::of(&[&site.dta], "other")] {
        assert!(
            site.dta.status()["clock_difference"]
                .as_i64()
                .is_none_or(|ahead| ahead > 0)
        );
        let mut request = customer.draft(&site.dta, "/v1/client-shares", &serde_json::json!({}));
        request.created += 3_600;
        assert_eq!(customer.send(&site.dta, &request).problem(), "too-early");
    }
    let said = "s behind the clocks of most customers";
    wait_for("the warning", || {
        site.dta.operator("status").stdout.contains(said)
    });
    wait_for("the metrics", || {
        matches!(
            site.metric("dta_clock_difference_seconds")[..],
            [..-3_000.0, ..-3_000.0]
        )
    });
    assert_eq!(site.dta.proxy_log().matches(said).count(), 1);
}
