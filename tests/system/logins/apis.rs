//! Tokens for APIs, as other people's libraries get and check them.

use std::process::Command;

use crate::common::login_instance::{ETC, LoginInstance};
use crate::common::portal_client::TestPortalClient;
use crate::common::process::{CommandOutput, dta};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const ORDERS: &str = "https://orders.example";

/// Runs a program beside two APIs, a service and an application, to which Alice has just come back at `CALLBACK`.
fn runs(instance: &LoginInstance, mut program: Command) {
    let apps = [
        format!("orders --resource {ORDERS} --introspect --list-claim policy staff read"),
        "stock --resource https://stock.example --introspect --es256".to_owned(),
        format!("nightly --client-credentials --may-call {ORDERS}"),
        format!(
            "shop --redirect https://shop.example/cb --may-call {ORDERS} --visible-group staff \
             --claim role admins Admin --claim role staff Viewer"
        ),
    ];
    for app in apps {
        let id = app.split(' ').next().unwrap();
        instance.write(&format!("{id}.secret"), &instance.add_app(&app));
    }
    instance.add_enrolled_user("alice");
    instance
        .run("user set alice --group staff --group union")
        .ok();
    let mut browser = TestPortalClient::new(instance);
    browser.sign_in("alice");
    let back = browser.get(&format!(
        "/authorize?client_id=shop&response_type=code&scope=openid+groups\
         &redirect_uri=https://shop.example/cb&resource={ORDERS}"
    ));
    let ca = instance.path(ETC).join("ca.pem");
    program
        .env("DTA", dta())
        .env("ISSUER", &instance.issuer)
        .env("CALLBACK", back.header("location").unwrap())
        .envs(["NODE_EXTRA_CA_CERTS", "REQUESTS_CA_BUNDLE"].map(|name| (name, &ca)));
    CommandOutput::from(program.output().unwrap()).ok();
}

#[test]
fn openid_client_gets_tokens_for_an_api_and_jose_checks_them() {
    let instance = LoginInstance::start();
    let mut node = instance.command("node", "");
    node.arg(format!("{ROOT}/login/page/tests/apis.js"));
    runs(&instance, node);

    let file = format!("{ETC}/verifier.toml");
    let before = instance.read(&file);
    for (change, reason) in [
        (
            &*format!("stock --resource {ORDERS}"),
            "already the resource of orders",
        ),
        ("shop --claim sub staff root", "is a registered claim"),
        ("stock --client-credentials", "requires `may_call`"),
    ] {
        let output = instance.run(&format!("app set {change}"));
        assert!(
            output.code != 0 && output.stderr.contains(reason),
            "{output:?}"
        );
    }
    assert_eq!(instance.read(&file), before);
    for (change, doubt) in [
        (
            "set shop --claim role Staff Viewer",
            "`claims`: no user is in the group \"Staff\" yet; did you mean \"staff\"?",
        ),
        (
            "remove stock",
            "application \"nightly\", `may_call`: no API has the resource \"https://stock.example\"",
        ),
    ] {
        let output = instance.run(&format!("app {change}"));
        assert!(
            output.code == 0 && output.stderr.contains(doubt),
            "{output:?}"
        );
        assert!(instance.run("doctor --root .").stdout.contains(doubt));
    }
    instance.run("app set shop --no-claims").ok();
    assert!(before.contains("Viewer") && !instance.read(&file).contains("Viewer"));
}

#[test]
#[ignore = "needs Authlib"]
fn authlib_guards_an_api_by_introspection_and_offline() {
    let instance = LoginInstance::start();
    let mut python = instance.command(format!("{ROOT}/target/authlib/bin/python"), "");
    python.arg(format!("{ROOT}/tests/system/logins/flask_api.py"));
    runs(&instance, python);
}
