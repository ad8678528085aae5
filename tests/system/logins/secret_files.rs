//! Secret files that more people can use than must.

use crate::common::login_instance::{ETC, LoginInstance};
use crate::common::process::{CommandOutput, dta};
use crate::common::shell_commands::assert_contains;

#[test]
fn a_new_login_refuses_each_secret_that_a_group_can_change_and_doctor_names_it() {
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
