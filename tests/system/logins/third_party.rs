//! Other people's software: browsers on the page and the console, clients of OpenID Connect, and servers of APIs.

use std::net::TcpStream;
use std::process::Command;

use super::rotation;
use crate::common::login_instance::{ETC, LoginInstance};
use crate::common::login_machine::LoginMachine;
use crate::common::process::wait_for;
use crate::common::process::{CommandOutput, ServerProcess, chromium, dta, free_port};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

/// Runs a story from `login/page/tests`.
fn in_a_browser(instance: &LoginInstance, name: &str) {
    CommandOutput::from(story(instance, name).output().unwrap()).ok();
}

fn story(instance: &LoginInstance, story: &str) -> Command {
    let mut node = instance.command("node", "");
    node.arg(format!("{ROOT}/login/page/tests/{story}.js"))
        .env("DTA", dta())
        .env("CHROMIUM", chromium())
        .env("NODE_EXTRA_CA_CERTS", instance.path(ETC).join("ca.pem"))
        .env("ISSUER", &instance.issuer)
        .env("PORT", free_port().to_string());
    node
}

#[test]
fn a_person_enrols_logs_in_and_manages_devices_in_a_browser() {
    let mut instance = LoginInstance::start();
    instance.configure(
        "verifier",
        "mail_command = ['cat']\nverify_at = 'https://www.example/verify'",
    );
    instance.start_verifier();
    in_a_browser(&instance, "person");
}

#[test]
fn a_person_changes_the_pin_on_a_page_with_the_sites_own_look() {
    let mut instance = LoginInstance::start();
    instance.write(&format!("{ETC}/logo.svg"), "<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 2 1'><ellipse cx='1' cy='.5' rx='1' ry='.5' fill='#c60'/></svg>");
    instance.configure(
        "verifier",
        "site_name = '<Acme>'\nlogo = 'logo.svg'\nhelp_contact = 'desk@acme.example'\n\
         [words.en]\ncode.label = 'Badge code'\n[words.fr]\n'pin.title' = '{name}, votre <b>PIN</b>'",
    );
    instance.start_verifier();
    in_a_browser(&instance, "pins");
}

#[test]
fn the_page_tells_the_truth_after_a_wait_a_lost_answer_and_an_outage() {
    with_a_clock("mishaps", |_| String::new());
}

#[test]
fn wherever_an_enrolment_or_a_change_of_pin_is_cut_the_page_names_a_pin_that_works() {
    in_a_browser(&LoginInstance::start(), "interruptions");
}

#[test]
fn after_a_cut_approval_or_removal_the_page_says_what_happened() {
    in_a_browser(&LoginInstance::start(), "lost-replies");
}

#[test]
fn the_page_needs_35_kb_for_a_sign_in_and_125_kb_for_a_first_visit() {
    in_a_browser(&LoginInstance::start(), "weight");
}

#[test]
fn the_page_ends_a_stolen_device_in_one_act_and_keeps_two_people_apart() {
    in_a_browser(&LoginInstance::start(), "theft");
}

#[test]
fn however_a_person_uses_a_browser_that_ends_the_last_persons_sessions_there() {
    in_a_browser(&LoginInstance::start(), "shared-browser");
}

/// The portal and the operator use the first verifier, and the console the second.
#[test]
fn a_console_at_a_second_verifier_on_postgres_ends_a_stolen_device_and_lists_those_that_need_review()
 {
    let mut instance = LoginInstance::prepare("https")
        .with_postgres(true)
        .running();
    instance.configure(
        "verifier",
        "help_desk = { group = 'desk', admin_group = 'root' }",
    );
    instance.start_verifier();
    let second = LoginMachine::join(&instance, "two");
    let config = login_server::verifier::Config::read(&instance.path(&second.config("verifier")));

    let mut story = story(&instance, "review");
    story.env("RELAY", config.unwrap().console_socket());
    CommandOutput::from(story.output().unwrap()).ok();
}

#[test]
fn the_page_helps_after_a_lost_token_and_offers_each_name_once() {
    let mut instance = LoginInstance::start();
    instance.configure("verifier", "mail_command = ['cat']");
    instance.start_verifier();
    in_a_browser(&instance, "returning");
}

#[test]
fn oidc_client_ts_stays_signed_in_and_forms_are_posted() {
    in_a_browser(&LoginInstance::start(), "applications");
}

#[test]
fn a_phone_signs_in_another_screen_and_signs_a_payment_for_openid_client() {
    in_a_browser(&LoginInstance::start(), "bank");
}

#[test]
fn openid_client_signs_a_terminal_in_and_pushes_a_request_by_oauths_metadata() {
    in_a_browser(&LoginInstance::start(), "terminal");
}

#[test]
fn a_token_under_a_fingerprint_moves_to_new_master_keys() {
    let mut instance = LoginInstance::start();
    let config = format!("{ETC}/verifier.toml");
    instance.configure("verifier", "third_factor = true");
    instance.start_verifier();
    let first = instance.read(&config);
    for (key, file, new_pin) in [("k2", "second.toml", false), ("k3", "third.toml", true)] {
        rotation::rotate(&instance, &[&instance.dtas[0], &instance.dtas[1]], key);
        rotation::configure(&instance, key, new_pin);
        instance.write(file, &instance.read(&config));
    }
    instance.write(&config, &first);
    let verifier = instance.verifier.as_ref().unwrap().id().to_string();
    CommandOutput::from(
        story(&instance, "keys")
            .env("VERIFIER", verifier)
            .output()
            .unwrap(),
    )
    .ok();
}

#[test]
fn an_old_form_gets_a_password_that_opens_nothing_else() {
    let instance = LoginInstance::start();
    let port = free_port();
    instance.write(
        "secret",
        &instance.add_app(&format!(
            "wiki --radius --password-form http://127.0.0.1:{port}/login"
        )),
    );
    CommandOutput::from(
        story(&instance, "form")
            .env("PORT", port.to_string())
            .output()
            .unwrap(),
    )
    .ok();
}

/// In a mount namespace, where the guide's commands change only a copy of `/etc`.
#[test]
#[ignore = "needs slapd, and root for a namespace"]
fn an_old_form_logs_in_through_slapd_by_the_guide() {
    let instance = LoginInstance::start();
    let port = free_port();
    let guide = std::fs::read_to_string("docs/reference/applications/recipes.md").unwrap();
    let (_, guide) = guide.split_once("## Password forms and LDAP").unwrap();
    let commands = String::from_iter(
        guide
            .split("```")
            .filter_map(|block| block.strip_prefix("sh\n")),
    );
    instance.write(
        "guide.sh",
        &commands
            .replace("https://login.example", &instance.issuer)
            .replace("https://wiki.example", &format!("http://127.0.0.1:{port}")),
    );
    let node = story(&instance, "form");
    let mut inside = instance.command("unshare", "--mount --pid --fork --mount-proc bash -c");
    inside
        .arg(include_str!("slapd.sh"))
        .args(node.get_args())
        .envs(
            node.get_envs()
                .filter_map(|(name, value)| Some((name, value?))),
        );
    CommandOutput::from(
        inside
            .env("PORT", port.to_string())
            .env("LDAP", format!("ldap://127.0.0.1:{}", free_port()))
            .output()
            .unwrap(),
    )
    .ok();
}

#[test]
fn a_help_desk_works_in_the_console() {
    in_a_browser(&LoginInstance::start(), "console");
}

/// Runs a story in which `root` administers and `desk` is the help desk.
fn at_the_console(name: &str, keys: impl FnOnce(&LoginInstance) -> String) {
    let desk = "help_desk = { group = 'desk', admin_group = 'root' }";
    with_a_clock(name, |instance| format!("{}\n{desk}", keys(instance)));
}

/// Runs a story that can set the verifier's clock. `keys` go into `verifier.toml`.
fn with_a_clock(name: &str, keys: impl FnOnce(&LoginInstance) -> String) {
    // On PostgreSQL, the verifier takes its time from the database.
    let mut instance = LoginInstance::prepare("https").with_clock().running();
    instance.configure("verifier", &keys(&instance));
    instance.start_verifier();
    if name == "alarm" {
        super::stolen_key::use_stolen_key(&instance);
        // An anchor that is ahead of the database raises the other alarm.
        instance.verifier = None;
        let file = "var/lib/dta-login/login/login.anchor";
        let anchor = std::fs::read_to_string(instance.path(file)).unwrap();
        let (_, rest) = anchor.split_once('\n').unwrap();
        instance.write(file, &format!("9000000000000\n{rest}")[..]);
        instance.start_verifier();
        wait_for("the lists", || {
            let status: serde_json::Value = instance.run("status --json").stdout.parse().unwrap();
            status["issuing"] == true
        });
    }
    // Nothing else goes by that clock.
    instance.clock = None;
    instance.start_portal();
    in_a_browser(&instance, name);
}

#[test]
fn over_tls_a_form_of_the_console_that_is_sent_twice_acts_once() {
    at_the_console("second-click", |instance| {
        let script = "cat >>mailbox; while [ -e mail-is-slow ]; do sleep 0.05; done";
        instance.write("sendmail", script);
        "mail_command = ['sh', 'sendmail']".to_owned()
    });
}

#[test]
fn a_change_whose_reply_the_console_has_lost_is_made_once_and_shown() {
    at_the_console("console-cuts", |_| String::new());
}

#[test]
fn the_console_shows_a_stolen_key_until_an_administrator_acknowledges_it() {
    at_the_console("alarm", |_| String::new());
}

#[test]
fn an_administrator_does_a_weeks_work_in_the_console() {
    at_the_console("administrator", |_| String::new());
}

#[test]
fn saving_any_form_of_the_console_unchanged_changes_nothing() {
    at_the_console("unchanged", |_| String::new());
}

#[test]
fn what_came_through_the_help_desk_is_shown_before_a_promotion_and_ends_with_its_member() {
    at_the_console("addresses", |instance| {
        instance.write("sendmail", "[ ! -e mail-is-refused ] && cat >>mailbox");
        "mail_command = ['sh', 'sendmail']".to_owned()
    });
}

#[test]
fn a_browser_that_met_a_hostile_service_worker_shows_the_honest_page_again() {
    let mut instance = LoginInstance::prepare("http").running();
    instance.portal = None;
    in_a_browser(&instance, "hostile-worker");
}

#[test]
fn after_a_clean_up_a_browser_runs_nothing_that_a_false_portal_left_in_its_cache() {
    let mut instance = LoginInstance::prepare("http").running();
    instance.portal = None;
    in_a_browser(&instance, "forged-cache");
}

fn started(instance: &LoginInstance, port: u16, mut application: Command) -> ServerProcess {
    let ca = instance.path(ETC).join("ca.pem");
    application
        .env("ISSUER", &instance.issuer)
        .env("PORT", port.to_string())
        .envs(
            ["NODE_EXTRA_CA_CERTS", "REQUESTS_CA_BUNDLE", "SSL_CERT_FILE"].map(|name| (name, &ca)),
        );
    let mut server = ServerProcess::start(application, &instance.path("application.log"));
    server.wait_until("listening", || {
        TcpStream::connect(("127.0.0.1", port)).is_ok()
    });
    server
}

/// Starts an application whose page shows the user's address, and logs in to it: with RS256, and with ES256.
fn logs_in(path: &str, application: impl Fn(&LoginInstance, u16, &str) -> Command) {
    let instance = LoginInstance::start();
    instance.add_enrolled_user("alice");
    for algorithm in ["", "--es256"] {
        let port = free_port();
        let secret = instance.add_app(&format!(
            "my-app {algorithm} --redirect http://localhost:{port}/oauth2/callback"
        ));
        instance.write("secret", &secret);
        let server = started(&instance, port, application(&instance, port, &secret));
        let output = instance.log_in("alice", &format!("pin --at http://localhost:{port}{path}"));
        assert!(
            output.code == 0 && output.stdout.contains("alice@example.com"),
            "{output:?}\n{}",
            server.log()
        );
        instance.run("app remove my-app").ok();
    }
}

#[test]
fn openid_client() {
    logs_in("/", |instance, _, _| {
        let mut node = instance.command("node", "");
        node.arg(format!("{ROOT}/login/page/tests/openid-client.js"));
        node
    });
}

#[test]
#[ignore = "needs Authlib"]
fn authlib() {
    logs_in("/", |instance, _, _| {
        let mut python = instance.command(format!("{ROOT}/target/authlib/bin/python"), "");
        python.arg(format!("{ROOT}/tests/system/logins/flask_app.py"));
        python
    });
}

fn proxy_of_the_guide(instance: &LoginInstance, port: u16, _: &str) -> Command {
    let guide = std::fs::read_to_string("docs/reference/applications/recipes.md").unwrap();
    let config = guide
        .split("```")
        .find_map(|block| block.strip_prefix("toml"))
        .unwrap();
    instance.write(
        "proxy.cfg",
        &config
            .replace("https://login.example", &instance.issuer)
            .replace("https://wiki.example", &format!("http://localhost:{port}"))
            .replace("COOKIE", &"c".repeat(32)),
    );
    instance.command(
        "oauth2-proxy",
        &format!(
            "--config proxy.cfg --client-id my-app --client-secret-file secret \
             --http-address 127.0.0.1:{port} --provider-ca-file {ETC}/ca.pem"
        ),
    )
}

#[test]
#[ignore = "needs oauth2-proxy"]
fn oauth2_proxy() {
    logs_in("/oauth2/start?rd=/oauth2/userinfo", proxy_of_the_guide);
    with_application("proxy-logout", proxy_of_the_guide);
}

/// Runs a story beside an application whose back channel is where mod_auth_openidc has it.
fn with_application(name: &str, application: impl Fn(&LoginInstance, u16, &str) -> Command) {
    let instance = LoginInstance::start();
    let port = free_port();
    let back = format!("http://localhost:{port}/oauth2/callback");
    let secret = instance.add_app(&format!(
        "my-app --redirect {back} --backchannel-logout {back}?logout=backchannel"
    ));
    instance.write("secret", &secret);
    let server = started(&instance, port, application(&instance, port, &secret));
    let output = CommandOutput::from(
        story(&instance, name)
            .env("PORT", port.to_string())
            .output()
            .unwrap(),
    );
    assert!(output.code == 0, "{}\n{}", server.log(), output.stderr);
}

fn apache(instance: &LoginInstance, _: u16, secret: &str) -> Command {
    instance.write(
        "apache.conf",
        &include_str!("apache.conf").replace("SECRET", secret),
    );
    // Apache drops root privileges.
    instance.command("chmod", "755 .").status().unwrap();
    instance.command(
        "/usr/sbin/apache2",
        &format!("-X -d {} -f apache.conf", instance.customer.arg("")),
    )
}

#[test]
#[ignore = "needs Apache"]
fn mod_auth_openidc() {
    logs_in("/", apache);
}

#[test]
#[ignore = "needs Apache"]
fn mod_auth_openidc_ends_its_session_when_the_back_channel_says_so() {
    with_application("back-channel", apache);
}

#[test]
#[ignore = "needs Spring Security"]
fn spring_security_enforces_a_scope() {
    in_a_browser(&LoginInstance::start(), "spring");
}

#[test]
#[ignore = "needs go-oidc"]
fn go_oidc_checks_a_terminals_id_token() {
    in_a_browser(&LoginInstance::start(), "go-oidc");
}

#[test]
#[ignore = "needs the MCP SDK"]
fn the_mcp_sdk_reaches_a_server_as_a_person_and_as_a_service() {
    in_a_browser(&LoginInstance::start(), "mcp");
}

#[test]
#[ignore = "needs kube-apiserver"]
fn kube_apiserver_gives_a_service_a_role_by_its_group() {
    in_a_browser(&LoginInstance::start(), "kubernetes");
}

#[test]
#[ignore = "needs Firefox"]
fn a_person_enrols_and_signs_in_to_an_application_in_firefox() {
    in_a_browser(&LoginInstance::start(), "firefox");
}

#[test]
#[ignore = "needs WebKitGTK"]
fn a_person_enrols_and_signs_in_to_an_application_in_webkit() {
    in_a_browser(&LoginInstance::start(), "webkit");
}
