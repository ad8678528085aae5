//! Somebody else uses the login's signing key.

use rustix::process::Signal;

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
