//! Somebody else uses the login's signing key.

use rustix::process::Signal;

use crate::common::clock::Clock;
use crate::common::login_site::{ETC, LoginSite};
use crate::common::process::wait_for;
use crate::common::typed::says;

/// Has a thief fetch a share at the first D-TA, and waits for the alarm.
pub(super) fn rob(site: &LoginSite) {
    let found = || site.json("user status")["logs"]["found"].clone();
    let before = found();
    site.customer.is_robbed_at(&site.dtas[0]);
    site.verifier.as_ref().unwrap().signal(Signal::HUP);
    wait_for("the alarm", || found() != before);
}

#[test]
fn a_copy_of_the_key_raises_an_alarm_that_ends_no_login_and_stays_until_it_is_acknowledged() {
    let mut site = LoginSite::start();
    site.enrolled("alice");
    site.run(&format!(
        "request server-share --config {ETC}/customer.toml"
    ))
    .ok();
    rob(&site);
    site.start_verifier();
    let keyid = site.customer.key.verifying_key().keyid();
    let alarm = format!("somebody else has used the login's signing key {keyid} for 1 request");
    let gauge = |count| format!("\ndta_login_unknown_requests{{role=\"verifier\"}} {count}\n");
    wait_for("the lists", || site.run("user status").code == 0);
    says(site.run("user status").ok(), &alarm);
    says(site.run("doctor --root .").stdout, &alarm);
    says(
        site.run("user events").ok(),
        &format!("revoke the signing key {keyid}"),
    );
    says(&site.monitored("/metrics")[0], &gauge(1));
    site.log_in("alice", "pin").ok();

    let unasked = site.run("user acknowledge");
    says(&unasked.stdout, "a client share at one, in entry");
    says(unasked.failed(2), "pass --yes");
    site.run("user acknowledge --yes").ok();
    says(&site.monitored("/metrics")[0], &gauge(0));
    says(
        site.run("user acknowledge --yes").stderr,
        "no unknown request",
    );
    rob(&site);
    says(site.run("user status").ok(), &alarm);
}

#[test]
fn a_new_signing_key_finds_what_a_thief_did_an_hour_before_it_came() {
    let mut site = LoginSite::start();
    rob(&site);
    site.verifier = None;
    site.customer.is_robbed_at(&site.dtas[0]);
    let roles = "$(printf -- '--role %s ' enrol permit server-share revoke)";
    let order = format!(
        "dta request new-key --out next.key; mkdir orders
         dta request sign-key --config {ETC}/customer.toml --key next.pub --out orders {roles}
         cp next.key {ETC}/customer.key"
    );
    site.customer.sh(&order).ok();

    let an_hour_later = |file| {
        let clock = Clock::of_the_machine(&site.customer.path(file));
        clock.set(3_600);
        Some(clock)
    };
    site.clock = an_hour_later("login.clock");
    for (dta, file) in site.dtas.iter_mut().zip(["one.clock", "two.clock"]) {
        let order = format!("{}/{}-*", site.customer.arg("orders"), dta.name);
        dta.sh(&format!("dta customer key add login --signed-by {order}"))
            .ok();
        (dta.authority, dta.proxy, dta.clock) = (None, None, an_hour_later(file));
        dta.start_authority();
        dta.start_proxy();
        dta.unlock(&[1]);
    }
    site.start_verifier();
    wait_for("the second alarm", || {
        site.run("user status").stdout.contains("for 2 requests")
    });
}
