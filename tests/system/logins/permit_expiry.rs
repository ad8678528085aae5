//! The permits run out while a D-TA gives no new ones.

use rustix::process::Signal;
use serde_json::json;

use super::machines::phone;
use crate::common::login_instance::{LoginInstance, set_policy};
use crate::common::login_machine::LoginMachine;
use crate::common::portal_client::TestPortalClient;
use crate::common::process::wait_for;

const DAY: i64 = 86_400;
pub(super) const NOBODY_ENROLS: &str = "warning: nobody can enrol right now";
pub(super) const RUN_OUT: &str = "have run out for 1 device, which cannot sign in";

#[test]
fn logins_outlast_a_weekend_and_only_refreshes_outlast_the_permits() {
    let mut instance = LoginInstance::prepare("https").with_clock().running();
    let secret = instance.add_app("app --refresh-tokens --redirect https://app.example/cb");
    let ann = phone(&instance, "ann");
    instance.wait_for_a_weeks_permits();

    // Friday evening.
    instance.dtas[1].operator("lock").ok();
    instance.start_verifier();
    let until = instance.json("status")["covered_until"].as_i64().unwrap();
    let deadline = format!(
        "until {}; sign-ins then fail",
        login::email::format_time(until)
    );
    let status = instance.run("status login --root .").ok();
    assert!(status.contains(&deadline), "{status}");
    let doctor = instance.run("doctor --root .").ok();
    assert!(has_line(&doctor, "WARN permits", &deadline), "{doctor}");

    // A newcomer hears of the outage before she chooses a PIN, and so does whoever invites her.
    let added = instance.run("user add ida --no-mail");
    assert!(
        has_line(&added.stderr, NOBODY_ENROLS, "sealed"),
        "{added:?}"
    );
    let refused = instance.enrol("ida", &added.ok()).failed(1);
    assert!(refused.contains("no device can enrol"), "{refused}");
    instance.write("users.csv", "name\nann\nida\njo\n");
    for line in ["user invite ida --no-mail", "user import users.csv"] {
        let invited = instance.run(line);
        assert!(invited.stderr.contains(NOBODY_ENROLS), "{invited:?}");
    }

    // Monday morning.
    let clock = instance.clock.as_ref().unwrap();
    clock.set(62 * 3_600);
    let mut browser = TestPortalClient::new(&instance);
    let tokens = ann.code_flow(&mut browser, &secret).unwrap();

    clock.set(7 * DAY);
    let status = instance.run("status login --root .");
    assert!(
        has_line(&status.stdout, "state", "no-permits"),
        "{status:?}"
    );
    assert!(status.failed(1).contains(RUN_OUT));
    let doctor = instance.run("doctor --root .");
    assert!(
        has_line(&doctor.stdout, "FAIL permits", RUN_OUT),
        "{doctor:?}"
    );
    assert!(!doctor.stdout.contains("people can sign in"), "{doctor:?}");
    doctor.failed(1);

    // The log has gone unchecked because the D-TA is sealed, and not because it is old.
    let mut doctor = String::new();
    wait_for("the unchecked log", || {
        let mut command = instance.command(&instance.program, "doctor --root .");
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
    for reply in instance.monitor_replies("/health") {
        assert!(reply.starts_with("HTTP/1.1 200"), "{reply}");
    }
    let token = tokens["refresh_token"].as_str().unwrap();
    let form = format!(
        "grant_type=refresh_token&client_id=app&client_secret={secret}&refresh_token={token}"
    );
    assert_eq!(browser.send("POST /token", &[], &form).status, 200);

    turn_permits_off(&instance);
    instance.run("status login --root .").ok();
    browser.sign_in("ann");
}

#[test]
fn an_invitation_outlasts_a_sealed_d_ta_and_works_as_soon_as_that_is_unlocked() {
    let instance = LoginInstance::start();
    let added = instance.run("user add ida --no-mail");
    assert!(!added.stderr.contains(NOBODY_ENROLS), "{added:?}");
    let invitation = added.ok();
    let code = json!({ "code": invitation.trim().split_once("code=").unwrap().1 });
    let mut browser = TestPortalClient::new(&instance);

    instance.dtas[1].operator("lock").ok();
    wait_for("the outage", || {
        browser.api("invitation", &code)["no_shares"] == true
    });
    instance.verifier.as_ref().unwrap().signal(Signal::HUP);
    wait_for("the status", || {
        instance.json("status")["dtas"]["two"].is_string()
    });

    // The status lags behind by up to a minute.
    instance.dtas[1].unlock(&[1]);
    wait_for("the D-TA's proxy", || instance.run("request key").code == 0);
    let invited = browser.api("invitation", &code);
    assert_eq!(invited["name"], "ida");
    assert_eq!(invited.get("no_shares"), None);
    instance.enrol("ida", &invitation).ok();
}

#[test]
fn a_verifier_on_postgres_finds_for_itself_whether_a_d_ta_that_answers_gives_permits() {
    let mut instance = LoginInstance::prepare("https")
        .with_postgres(true)
        .running();
    set_policy(&instance.dtas[1], "operations = ['client-share']");
    instance.configure("verifier", "permits = 'off'");
    instance.start_verifier();
    instance.add_enrolled_user("ann");
    instance.configure("verifier", "permits = 'required'");
    instance.start_verifier();
    let other = LoginMachine::join(&instance, "two");
    let at_both = || [instance.run("status"), other.run(&instance, "status")];

    for status in at_both() {
        assert!(status.stdout.contains("two: healthy"), "{status:?}");
        assert!(status.failed(1).contains(RUN_OUT));
    }
    for port in [instance.port, other.port] {
        assert_eq!(
            TestPortalClient::at(&instance, port).get("/health").status,
            200
        );
    }

    // An empty stock alone is no failure.
    set_policy(
        &instance.dtas[1],
        "permit_window_days = 7\noperations = ['client-share', 'server-share', 'time-permit']",
    );
    for status in at_both() {
        assert!(has_line(&status.ok(), "state", "ready"));
    }
    TestPortalClient::at(&instance, other.port).sign_in("ann");
}

/// The instance must have a device, because only then does its status show the change.
pub(super) fn turn_permits_off(instance: &LoginInstance) {
    instance.configure("verifier", "permits = 'off'");
    instance.verifier.as_ref().unwrap().signal(Signal::HUP);
    wait_for("the reload", || {
        !instance.run("status").stdout.contains("\npermits ")
    });
}

fn has_line(text: &str, start: &str, part: &str) -> bool {
    text.lines()
        .any(|line| line.trim_start().starts_with(start) && line.contains(part))
}
