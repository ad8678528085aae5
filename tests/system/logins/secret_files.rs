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

#[test]
fn the_package_restricts_the_secrets_of_which_the_last_release_only_warned() {
    let mut instance = LoginInstance::prepare("http").running();
    let file = |name| instance.path(ETC).join(name);
    let names = [
        "server-share",
        "id-token-rs256.pem",
        "id-token-es256.pem",
        "customer.toml",
    ];
    for name in names {
        fs::set_permissions(file(name), Permissions::from_mode(0o660)).unwrap();
    }

    let script = format!(
        r#"eval "$(sed -n '/^restrict_secrets()/,/^}}/p' "$0")"; restrict_secrets {ETC} "$(id -un)""#
    );
    let mut shell = instance.command("sh", "-ec");
    shell.args([
        &script,
        concat!(env!("CARGO_MANIFEST_DIR"), "/packaging/postinst"),
    ]);
    CommandOutput::from(shell.output().unwrap()).ok();

    let modes = names.map(|name| file(name).metadata().unwrap().permissions().mode() & 0o777);
    // Root hands a secret to a service through the group.
    let secret = if rustix::process::geteuid().is_root() {
        0o640
    } else {
        0o600
    };
    assert_eq!(modes, [secret, secret, secret, 0o660]);

    instance.start_verifier();
    instance.run("status").ok();
}
