//! Secret files that more people can use than must.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use login_server::verifier::operator::LoginOperatorRequest;
use login_server::verifier::{Config, call_verifier};

use crate::common::login_instance::{ETC, LoginInstance};
use crate::common::process::{CommandOutput, dta};
use crate::common::shell_commands::assert_contains;

#[test]
fn a_login_refuses_each_secret_that_a_group_can_change_and_doctor_names_it() {
    let instance = LoginInstance::prepare("http");
    instance.set_up("").ok();
    let shell = |line: &str| {
        CommandOutput::from(
            instance
                .command("sh", "-ec")
                .arg(line)
                .current_dir(instance.path(ETC))
                .output()
                .unwrap(),
        )
    };
    let files = shell("ls server-share id-token-*.pem").ok();
    for file in files.lines() {
        shell(&format!("chmod 660 {file}")).ok();
        let line = format!(
            "timeout 60 '{}' verifier --config verifier.toml",
            dta().display()
        );
        let refused = shell(&line).failed(4);
        assert_contains(&refused, file);
        assert_contains(&refused, "its group can read or change it");
        assert_contains(
            shell(&format!(
                "'{}' doctor --root {}",
                dta().display(),
                instance.path("").display()
            ))
            .stdout,
            "contains a secret",
        );
        shell(&format!("chmod 600 {file}")).ok();
    }
    assert!(files.lines().count() > 1);
}

#[test]
fn a_reload_refuses_a_secret_that_a_group_can_change() {
    let instance = LoginInstance::prepare("http").running();
    let config = Config::read(&instance.path(ETC).join("verifier.toml")).unwrap();
    let reload = || call_verifier::<()>(&config, &LoginOperatorRequest::Reload);
    reload().unwrap();

    let secret = instance.path(ETC).join("server-share");
    fs::set_permissions(secret, Permissions::from_mode(0o660)).unwrap();
    test_support::assert_refused(reload(), "its group can read or change it");
}
