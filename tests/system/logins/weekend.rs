//! The permits run out while a D-TA gives no new ones.

use rustix::process::Signal;
use serde_json::json;

use super::machines::phone;
use crate::common::clock::{Clock, Monotonic};
use crate::common::login_site::LoginSite;
use crate::common::machine::Machine;
use crate::common::process::wait_for;
use crate::common::visitor::Visitor;
use crate::common::{Dta, write_private};

const DAY: i64 = 86_400;
pub(super) const NOBODY_ENROLS: &str = "warning: nobody can enrol right now";
pub(super) const RUN_OUT: &str = "have run out for 1 device, which cannot log in";

#[test]
fn logins_outlast_a_weekend_and_only_refreshes_outlast_the_permits() {
    let mut site = LoginSite::prepare("https");
    site.clock = Some(Clock::new(&site.path("clock"), Monotonic::Stays));
    for dta in &site.dtas {
        set_policy(dta, "permit_window_days = 7");
    }
    let mut site = site.running();
    let secret = site.app("app --refresh-tokens --redirect https://app.example/cb");
    let ann = phone(&site, "ann");
    let in_six_days = base::time::unix_seconds().cast_signed() + 6 * DAY;
    wait_for("a week's permits", || {
        site.json("user status")["covered_until"].as_i64() > Some(in_six_days)
    });

    // Friday evening.
    site.dtas[1].operator("lock").ok();
    site.start_verifier();
    let until = site.json("user status")["covered_until"].as_i64().unwrap();
    let deadline = format!("until {}; logins then fail", login::mail::moment(until));
    let status = site.run("status login --root .").ok();
    assert!(status.contains(&deadline), "{status}");
    let doctor = site.run("doctor --root .").ok();
    assert!(has_line(&doctor, "WARN permits", &deadline), "{doctor}");

    // A newcomer hears of the outage before she chooses a PIN, and so does whoever invites her.
    let added = site.run("user add ida --no-mail");
    assert!(
        has_line(&added.stderr, NOBODY_ENROLS, "sealed"),
        "{added:?}"
    );
    let refused = site.enrol("ida", &added.ok()).failed(1);
    assert!(refused.contains("no device can enrol"), "{refused}");
    site.write("users.csv", "name\nann\nida\njo\n");
    for line in ["user invite ida --no-mail", "user import users.csv"] {
        let invited = site.run(line);
        assert!(invited.stderr.contains(NOBODY_ENROLS), "{invited:?}");
    }

    // Monday morning.
    let clock = site.clock.as_ref().unwrap();
    clock.set(62 * 3_600);
    let mut browser = Visitor::of(&site);
    let tokens = ann.code_flow(&mut browser, &secret).unwrap();

    clock.set(7 * DAY);
    let status = site.run("status login --root .");
    assert!(
        has_line(&status.stdout, "state", "no-permits"),
        "{status:?}"
    );
    assert!(status.failed(1).contains(RUN_OUT));
    let doctor = site.run("doctor --root .");
    assert!(
        has_line(&doctor.stdout, "FAIL permits", RUN_OUT),
        "{doctor:?}"
    );
    assert!(!doctor.stdout.contains("people can log in"), "{doctor:?}");
    doctor.failed(1);

    // The log has gone unchecked because the D-TA is sealed, and not because it is old.
    let mut doctor = String::new();
    wait_for("the unchecked log", || {
        let mut command = site.command(&site.program, "doctor --root .");
        let output = command.envs(clock.environment()).output().unwrap();
        doctor = String::from_utf8(output.stdout).unwrap();
        doctor.contains("the log of two")
    });
    let (_, rest) = doctor.split_once("the log of two").unwrap();
    let (_, remedy) = rest.split_once("try:").unwrap();
    let remedy = remedy.lines().next().unwrap();
    assert!(remedy.contains("start and unlock it"), "{doctor}");

    assert_eq!(
        browser.prove("ann", &json!({ "to": "sign-in" })),
        json!({ "error": "unavailable", "no_permit": true })
    );

    // A load balancer goes on sending what needs no permit.
    assert_eq!(browser.get("/health").status, 200);
    for reply in site.monitored("/health") {
        assert!(reply.starts_with("HTTP/1.1 200"), "{reply}");
    }
    let token = tokens["refresh_token"].as_str().unwrap();
    let form = format!(
        "grant_type=refresh_token&client_id=app&client_secret={secret}&refresh_token={token}"
    );
    assert_eq!(browser.send("POST /token", &[], &form).status, 200);

    turn_permits_off(&site);
    site.run("status login --root .").ok();
    browser.sign_in("ann");
}

#[test]
fn an_invitation_outlasts_a_sealed_d_ta_and_works_as_soon_as_that_is_unlocked() {
    let site = LoginSite::start();
    let added = site.run("user add ida --no-mail");
    assert!(!added.stderr.contains(NOBODY_ENROLS), "{added:?}");
    let invitation = added.ok();
    let code = json!({ "code": invitation.trim().split_once("code=").unwrap().1 });
    let mut browser = Visitor::of(&site);

    site.dtas[1].operator("lock").ok();
    wait_for("the outage", || {
        browser.api("invitation", &code)["no_shares"] == true
    });
    site.verifier.as_ref().unwrap().signal(Signal::HUP);
    wait_for("the status", || {
        site.json("user status")["dtas"]["two"].is_string()
    });

    // The status lags behind by up to a minute.
    site.dtas[1].unlock(&[1]);
    wait_for("the D-TA's proxy", || site.run("request key").code == 0);
    let invited = browser.api("invitation", &code);
    assert_eq!(invited["name"], "ida");
    assert_eq!(invited.get("no_shares"), None);
    site.enrol("ida", &invitation).ok();
}

#[test]
fn a_verifier_on_postgres_finds_for_itself_whether_a_d_ta_that_answers_gives_permits() {
    let mut site = LoginSite::prepare("https").with_postgres(true).running();
    set_policy(&site.dtas[1], "operations = ['client-share']");
    site.configure("verifier", "permits = 'off'");
    site.start_verifier();
    site.enrolled("ann");
    site.configure("verifier", "permits = 'required'");
    site.start_verifier();
    let other = Machine::join(&site, "two");
    let at_both = || [site.run("user status"), other.run(&site, "user status")];

    for status in at_both() {
        assert!(status.stdout.contains("two: answers"), "{status:?}");
        assert!(status.failed(1).contains(RUN_OUT));
    }
    for port in [site.port, other.port] {
        assert_eq!(Visitor::at(&site, port).get("/health").status, 200);
    }

    // An empty stock alone is no failure.
    set_policy(&site.dtas[1], "permit_window_days = 7");
    for status in at_both() {
        assert!(has_line(&status.ok(), "state", "ready"));
    }
    Visitor::at(&site, other.port).sign_in("ann");
}

/// The site must have a device, because only then does its status show the change.
pub(super) fn turn_permits_off(site: &LoginSite) {
    site.configure("verifier", "permits = 'off'");
    site.verifier.as_ref().unwrap().signal(Signal::HUP);
    wait_for("the reload", || {
        !site.run("user status").stdout.contains("\npermits ")
    });
}

fn set_policy(dta: &Dta, policy: &str) {
    let file = dta.path("policy.toml");
    write_private(&file, policy);
    dta.operator(&format!("customer policy set login --file {file:?}"))
        .ok();
}

fn has_line(text: &str, start: &str, part: &str) -> bool {
    text.lines()
        .any(|line| line.trim_start().starts_with(start) && line.contains(part))
}
