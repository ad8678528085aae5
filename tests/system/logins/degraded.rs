//! Each degraded condition of the login service is brought about, shows everywhere, and clears.
//!
//! `rollbacks` has `rolled-back`. The crates `login` and `login-server` have the two that take a long time.

use std::fs;
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;

use cli_support::confirmation::Question;
use rustix::process::Signal;
use serde_json::Value;

use super::machines::phone;
use crate::common::consent::assert_unanswered;
use crate::common::login_instance::{DATABASE, ETC, LoginInstance};
use crate::common::login_machine::{LoginMachine, await_health};
use crate::common::portal_client::TestPortalClient;
use crate::common::process::{ServerProcess, dta, free_port, wait_for};
use crate::common::shell_commands::assert_contains;

impl LoginInstance {
    fn conditions(&self) -> Vec<String> {
        let status: Value = self.run("status --json").stdout.parse().unwrap();
        let reports = status["degraded"].as_array().into_iter().flatten();
        reports
            .map(|one| one["condition"].as_str().unwrap().to_owned())
            .collect()
    }

    fn has_condition(&self, condition: &str) -> bool {
        self.conditions().iter().any(|one| one == condition)
    }

    /// For the verifier and the portal.
    fn has_gauge(&self, condition: &str) -> [bool; 2] {
        let series = format!("dta_degraded{{condition=\"{condition}\"");
        self.monitor_replies("/metrics")
            .map(|metrics| metrics.contains(&series))
    }

    /// The doctor's output, without its line breaks.
    fn diagnosis(&self) -> String {
        let output = self.run("doctor --root .").stdout;
        Vec::from_iter(output.split_whitespace()).join(" ")
    }

    /// Waits for a condition of the verifier, and checks that the status, the doctor and the gauge agree on it.
    #[track_caller]
    fn assert_appears(&self, condition: &str, words: &str) {
        wait_for(condition, || self.has_condition(condition));
        assert!(self.has_gauge(condition)[0], "{condition}");
        assert_contains(self.run("status").stdout, words);
        let diagnosis = self.diagnosis();
        assert_eq!(diagnosis.matches(words).count(), 1, "{diagnosis}");
    }

    #[track_caller]
    fn assert_clears(&self, condition: &str) {
        wait_for(&format!("the end of {condition}"), || {
            !self.has_condition(condition)
        });
        assert!(!self.has_gauge(condition)[0], "{condition}");
    }

    fn reload_with(&self, keys: &str) {
        self.configure("verifier", keys);
        self.verifier.as_ref().unwrap().signal(Signal::HUP);
        self.assert_clears("config-not-reloaded");
    }
}

#[test]
fn settings_and_files_that_weaken_a_protection_are_conditions() {
    let mut instance = LoginInstance::prepare("https")
        .with_postgres(false)
        .running();
    // This edits verifier.toml, and needs no reload.
    instance.add_app("wiki --redirect https://wiki.example/cb");
    assert_eq!(instance.conditions(), [""; 0]);

    // The doctor judges the running verifier, and not only its file.
    instance.reload_with("require_proof = false");
    instance.assert_appears("proof-not-required", "without the device's identity proof");
    instance.configure("verifier", "require_proof = true");
    instance.assert_appears("config-not-reloaded", "until a reload: require_proof");
    instance.assert_appears("proof-not-required", "without the device's identity proof");
    instance.run("status login --root .").ok();
    await_health(&instance, instance.port, 200);
    instance.reload_with("");
    instance.assert_clears("proof-not-required");

    let share = instance.path(ETC).join("server-share");
    fs::set_permissions(&share, fs::Permissions::from_mode(0o660)).unwrap();
    instance.assert_appears("secret-file-shared", "contains a secret");
    fs::set_permissions(&share, fs::Permissions::from_mode(0o666)).unwrap();
    assert!(instance.has_condition("secret-file-shared"));
    fs::set_permissions(&share, fs::Permissions::from_mode(0o600)).unwrap();
    instance.assert_clears("secret-file-shared");

    instance.reload_with("permits = 'off'");
    instance.assert_appears("permits-off", "the D-TAs cannot stop a device");
    instance.reload_with("permits = 'required'");
    instance.assert_clears("permits-off");

    let marker = instance.path(ETC).join("database-made");
    let line = fs::read_to_string(&marker).unwrap();
    fs::remove_file(&marker).unwrap();
    instance.assert_appears("set-up-not-marked", "a lost state directory");
    assert_contains(
        instance.diagnosis(),
        &format!("the one line {}", line.trim()),
    );
    fs::write(&marker, line).unwrap();
    instance.assert_clears("set-up-not-marked");

    let saved = instance.path(DATABASE).with_file_name("login.applications");
    fs::remove_file(&saved).unwrap();
    fs::create_dir(&saved).unwrap();
    instance.run("app remove wiki").ok();
    instance.assert_appears("applications-not-saved", "cannot save the applications");
    fs::remove_dir(&saved).unwrap();
    instance.assert_clears("applications-not-saved");
    assert!(saved.is_file());

    check_portal_and_console(&mut instance);
}

fn check_portal_and_console(instance: &mut LoginInstance) {
    let customer = format!("{ETC}/customer.toml");
    let pins = instance.read(&customer);
    instance.write(
        &customer,
        &pins.replace("https://localhost", "https://127.0.0.1"),
    );
    instance.assert_appears("config-not-reloaded", "customer.toml are not in effect");
    instance.write(&customer, &pins);
    instance.assert_clears("config-not-reloaded");

    instance.reload_with("page = 'https://people.localhost'");
    wait_for("the portal's warning", || {
        instance.has_gauge("portal-serves-everybody")[1]
    });
    instance.configure("portal", "serves = ['applications']");
    let diagnosis = instance.diagnosis();
    assert_contains(&diagnosis, "has no `serves`");
    assert_contains(
        &diagnosis,
        "portal.toml are not in effect until a reload: serves",
    );
    instance.portal.as_ref().unwrap().signal(Signal::HUP);
    for condition in ["config-not-reloaded", "portal-serves-everybody"] {
        wait_for("the portal's reload", || !instance.has_gauge(condition)[1]);
    }

    let [listen, monitor] = [(); 2].map(|()| format!("127.0.0.1:{}", free_port()));
    let file = format!("{ETC}/console.toml");
    let keys = format!(
        "listen = '{listen}'\nurl = 'http://{listen}'\nissuer = '{}'\nmonitor_listen = '{monitor}'\n\
         verifier_socket = 'console.sock'",
        instance.issuer
    );
    instance.write(&file, &keys);
    let command = instance.command(dta(), &format!("console --config {file}"));
    let mut console = ServerProcess::start(command, &instance.path("console.log"));
    console.wait_until("listening", || TcpStream::connect(&monitor).is_ok());
    instance.configure("console", "client_id = 'desk'");
    assert_contains(
        instance.diagnosis(),
        "console.toml are not in effect until a restart: client_id",
    );
    instance.write(&file, &keys);
    assert!(!instance.diagnosis().contains("not in effect"));
}

#[test]
fn the_status_the_doctor_and_the_console_show_the_same_faults() {
    let mut instance = LoginInstance::prepare("https")
        .with_postgres(false)
        .running();
    let (_console, url) = start_console(&mut instance);
    instance.add_enrolled_user("hana");
    wait_for("a permit", || {
        instance.json("status")["covered_until"].as_u64() > Some(base::time::unix_seconds())
    });

    assert_ne!(instance.run("user import no-such-list.csv").code, 0);
    instance.dtas[1].operator("lock").ok();
    instance.configure("verifier", "log_events = true");
    let share = instance.path(ETC).join("server-share");
    fs::set_permissions(&share, fs::Permissions::from_mode(0o660)).unwrap();

    // In the status, a fault is a line that a remedy follows.
    let status = instance.run("status").ok();
    let lines = Vec::from_iter(status.lines().map(|line| &line["degraded  ".len()..]));
    let faults = lines.windows(2).filter(|pair| pair[1].starts_with("try: "));
    let faults = Vec::from_iter(faults.map(|pair| pair[0]));
    let expected = [
        "sign-ins then fail",
        "two: not serving, so nobody can enrol: is locked",
        "no-such-list.csv",
        "server-share contains a secret",
        "until a reload: log_events",
    ];
    assert_eq!(faults.len(), expected.len(), "{status}");

    let page = instance
        .run(&format!(
            "device login --device hana.device --pin-file pin --at {url}/"
        ))
        .ok();
    let (_, list) = page.split_once("<h2>Health</h2>").unwrap();
    let (list, _) = list.split_once("</ul>").unwrap();
    let badges = list.split("<span class=\"badge notice\">").skip(1);
    let summaries = Vec::from_iter(badges.map(|rest| rest.split_once('<').unwrap().0));
    assert_eq!(summaries.len(), expected.len(), "{list}");
    assert!(
        !list.contains("badge bad") && !list.contains(ETC) && !list.contains(".csv"),
        "{list}"
    );

    let doctor = instance.json("doctor --root .");
    for ((fault, words), summary) in faults.into_iter().zip(expected).zip(summaries) {
        assert_contains(fault, words);
        assert_contains(fault, summary);
        let findings = doctor["findings"].as_array().unwrap().iter();
        let same = findings.filter(|finding| fault.ends_with(finding["what"].as_str().unwrap()));
        let levels = Vec::from_iter(same.map(|finding| finding["level"].clone()));
        assert_eq!(levels, ["warn"], "{fault}: {doctor:#}");
    }
}

/// Starts a console for the group `staff`, and returns it with its address.
pub(super) fn start_console(instance: &mut LoginInstance) -> (ServerProcess, String) {
    let port = free_port();
    let url = format!("http://localhost:{port}");
    instance.add_app(&format!("console --public --redirect {url}/"));
    instance.configure("verifier", "help_desk = { group = 'staff' }");
    instance.start_verifier();

    let file = format!("{ETC}/console.toml");
    let socket = instance.path("run/dta-login/login/console.sock");
    instance.write(
        &file,
        &format!(
            "listen = '127.0.0.1:{port}'\nurl = '{url}'\nissuer = '{}'\nca_file = 'ca.pem'\nverifier_socket = {socket:?}",
            instance.issuer
        ),
    );
    let command = instance.command(dta(), &format!("console --config {file}"));
    let mut console = ServerProcess::start(command, &instance.path("console.log"));
    console.wait_until("listening", || {
        TcpStream::connect(("127.0.0.1", port)).is_ok()
    });
    (console, url)
}

#[test]
fn failing_commands_and_skipped_revocation_lists_are_conditions() {
    let mut instance = LoginInstance::prepare("https")
        .with_postgres(false)
        .running();
    instance.reload_with("mail_command = ['false']\nsms_command = ['false']");
    instance.add_enrolled_user("alice");
    wait_for("the first attempt", || {
        instance
            .read("verifier.log")
            .contains("did not accept an email")
    });
    // A start makes the next attempt due.
    instance.start_verifier();
    instance.assert_appears("emails-failing", "has not accepted 1 email");

    assert_ne!(instance.run("user invite alice --sms +15555550100").code, 0);
    instance.assert_appears("sms-failing", "did not accept the last text message");
    instance.reload_with("mail_command = ['cat']\nsms_command = ['sh', '-c', 'cat']");
    instance.assert_clears("sms-failing");
    instance.start_verifier();
    instance.assert_clears("emails-failing");

    instance.run("backup login --root . --out backup.db").ok();
    instance.add_enrolled_user("bob");
    instance.verifier = None;
    instance.run("restore backup.db").ok();
    instance.dtas[0].proxy = None;
    instance.start_verifier();
    wait_for("the other D-TA's list", || {
        instance
            .run("status")
            .stdout
            .contains("the revocation list of one;")
    });
    instance.run("login resume").ok();
    instance.start_verifier();
    instance.assert_appears(
        "revocation-lists-skipped",
        "without the revocation list of one,",
    );
    instance.dtas[0].start_proxy();
    instance.start_verifier();
    instance.assert_clears("revocation-lists-skipped");

    // The backup has no record of the requests for Bob's shares.
    instance.assert_appears("requests-unattributed", "cannot tell who made");
    wait_for("both logs to be read and acknowledged", || {
        instance.run("login acknowledge --yes").ok();
        !instance.has_condition("requests-unattributed")
    });
}

#[test]
fn on_postgres_logouts_and_revocations_that_fail_are_conditions() {
    let mut instance = LoginInstance::prepare("https")
        .with_postgres(true)
        .running();
    let sql = |instance: &LoginInstance, sql: &str| {
        instance.cluster().sql("login", sql).trim().to_owned()
    };
    await_health(&instance, instance.port, 200);
    instance.assert_appears("commits-not-durable", "fsync is off");
    instance.cluster().configure("fsync = on");
    instance
        .cluster()
        .sql("postgres", "SELECT pg_reload_conf()");
    instance.assert_clears("commits-not-durable");

    let secret = instance.add_app(&format!(
        "app --redirect https://app.example/cb --refresh-tokens --backchannel-logout http://localhost:{}/out",
        free_port()
    ));
    for name in ["alice", "bob"] {
        let mut browser = TestPortalClient::new(&instance);
        phone(&instance, name)
            .code_flow(&mut browser, &secret)
            .unwrap();
    }

    instance.run("user disable alice").ok();
    wait_for("a second attempt", || {
        sql(&instance, "UPDATE visit SET due = 0 WHERE tries = 1");
        instance.has_condition("logouts-failing")
    });
    instance.assert_appears("logouts-failing", "logouts to app are failing");
    sql(
        &instance,
        "UPDATE visit SET due = 0, tries = 32 WHERE tries > 0",
    );
    instance.assert_clears("logouts-failing");
    instance.start_verifier();
    instance.assert_appears("logouts-given-up", "gave up 1 back-channel logout");
    assert_unanswered(
        &instance.run("login acknowledge"),
        Question::AcknowledgeUndelivered,
    );
    assert_eq!(
        instance.json("login acknowledge --yes")["undelivered"]["logouts"],
        1
    );
    instance.assert_clears("logouts-given-up");

    // The removal succeeds, and the revocation of its tokens fails. Only the next start can finish it.
    let open_sessions = "SELECT count(*) FROM visit WHERE due IS NULL";
    sql(&instance, "REVOKE UPDATE ON visit FROM dta");
    instance.run("app remove app").ok();
    instance.assert_appears("access-not-revoked", "are not revoked yet");
    instance.start_verifier();
    assert!(instance.has_condition("access-not-revoked"));
    assert_eq!(sql(&instance, open_sessions), "1");
    sql(&instance, "GRANT UPDATE ON visit TO dta");
    instance.assert_clears("access-not-revoked");
    assert_eq!(sql(&instance, open_sessions), "0");

    let mut two = LoginMachine::join(&instance, "two");

    // In a rolling update, the last verifier with the old keys stops after the new one has started.
    let old_settings = sql(&instance, "SELECT settings FROM verifier LIMIT 1");
    let wrapped_keys = "SELECT count(*) FROM row_key";
    instance.reload_with("id_token_keys = ['id-token-rs256.pem']");
    assert_eq!(sql(&instance, wrapped_keys), "3");
    two.servers[0] = None;
    sql(
        &instance,
        &format!("UPDATE verifier SET seen_at = 0 WHERE settings = '{old_settings}'"),
    );
    wait_for("the removal of the key", || {
        sql(&instance, wrapped_keys) == "2"
    });
}

#[test]
fn invitations_that_cannot_be_emailed_are_a_condition_and_arrive_after_the_outage() {
    let mut instance = LoginInstance::prepare("https")
        .with_postgres(false)
        .running();
    let script = "mail=$(cat); case $mail in *gone@*) exit 67;; esac\n\
                  [ -e server-is-up ] || exit 75; printf '%s\\n' \"$mail\" | case $mail in *gil@*) cat >>mailbox;; *) cat;; esac\n";
    instance.write("sendmail", script);
    instance.reload_with("mail_command = ['sh', 'sendmail']");
    let last_event = |instance: &LoginInstance, name: &str| {
        instance.json(&format!("user events {name} --last 1"))[0]["what"].clone()
    };
    let ask_in_vain = |name: &str| {
        let add = format!("user add {name} --email {name}@example.com --no-mail");
        instance.run(&add).ok();
        TestPortalClient::new(&instance).api("mail", &serde_json::json!({ "name": name }));
        wait_for("the failure's event", || {
            last_event(&instance, name) == "invitation-not-sent"
        });
    };

    ask_in_vain("gone");
    instance.run("user invite gone").failed(1);
    assert_eq!(last_event(&instance, "gone"), "invitation-not-sent");
    assert!(!instance.has_condition("mail-command-failing"));

    ask_in_vain("gil");
    instance.assert_appears("mail-command-failing", "no email is going out");

    // Any email that is accepted ends the condition.
    instance.write("server-is-up", "");
    instance.run("user add ida --email ida@example.com").ok();
    instance.assert_clears("mail-command-failing");

    // A start makes the next attempt due.
    instance.start_verifier();
    wait_for("the invitation", || {
        last_event(&instance, "gil") == "invitation-sent"
    });
    instance.enrol("gil", &instance.read("mailbox")).ok();
}
