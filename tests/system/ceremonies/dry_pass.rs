//! A failed dry pass ends the ceremony with the reason, and leaves nothing on the disk or the token.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use test_support::full_disk::FullDisk;

use crate::common::Dta;
use crate::common::faulty_hsm::{FaultyHsm, InjectedHsmFault, object_count};
use crate::common::process::CommandOutput;

/// Asserts that `cause` ended the ceremony in its HSM trial or dry pass, and that everything was undone.
#[track_caller]
fn assert_ended_there(dta: &Dta, output: CommandOutput, (code, cause): (i32, &str)) {
    let CommandOutput { stdout, .. } = &output;
    for real in ["] created ", "generated a new", "confirmed"] {
        let after = stdout.lines().filter(|line| !line.contains("dry run"));
        assert!(after.clone().all(|line| !line.contains(real)), "{stdout}");
    }
    let printed = output.failed(code);
    let flat = printed.split_whitespace().collect::<Vec<_>>().join(" ");
    let wanted = match code {
        5 => "error: this HSM is not suitable: ",
        _ => "error: the dry run failed; no real keys or shares were created caused by: ",
    };
    assert!(flat.contains(wanted), "{printed}");
    assert!(flat.contains(cause), "{cause}: {printed}");
    assert!(flat.contains("try: "), "{printed}");
    assert!(!flat.contains("left: "), "{printed}");
    for directory in ["state", "out"] {
        assert!(!dta.path(directory).exists(), "{directory}: {printed}");
    }
    assert_eq!(object_count(&dta.hsm), 0, "{printed}");
}

#[test]
fn an_hsm_that_refuses_any_function_of_the_ceremony_fails_its_trial_and_keeps_nothing() {
    let dta = Dta::before_the_ceremony("balking", 2, 3);
    let hsm = FaultyHsm::in_front_of(&dta.hsm);
    for function in [
        "C_GenerateKey",
        "C_GenerateKeyPair",
        "C_Encrypt",
        "C_Decrypt",
        "C_Sign",
    ] {
        let output = hsm.run(
            InjectedHsmFault::Refuses(function),
            &dta.ceremony_arguments(),
            &[],
        );
        // The ceremony uses the key itself to tell a bad ciphertext from an HSM that decrypts nothing.
        let cause = match function {
            "C_Decrypt" => "it cannot decrypt what it has just encrypted".to_owned(),
            _ => format!("{function} returned CKR_FUNCTION_REJECTED"),
        };
        assert_ended_there(&dta, output, (5, &cause));
    }
    // The same plan and directories, with a working HSM.
    hsm.run(InjectedHsmFault::None, &dta.ceremony_arguments(), &[])
        .ok();
    assert!(dta.path("state/state.db").exists());
}

#[test]
fn a_medium_that_takes_no_share_fails_the_dry_pass() {
    let dta = Dta::before_the_ceremony("fullstick", 2, 3);
    let disk = FullDisk::new();
    disk.fill_at(2);
    let hsm = FaultyHsm::in_front_of(&dta.hsm);
    let shares_of_the_dry_pass = dta.arg("out/.dta-dry-");
    let environment = disk.environment(&shares_of_the_dry_pass);
    let output = hsm.run(
        InjectedHsmFault::None,
        &dta.ceremony_arguments(),
        &environment,
    );
    assert_ended_there(&dta, output, (1, "No space left on device"));
    dta.run_ceremony().ok();
}

/// An age plugin whose hardware key is not plugged in.
const PLUGIN: &str = "#!/bin/sh\necho 'no device' >&2\nexit 1\n";
const RECIPIENT: &str = "age1test1wfjkx6tsd9jkuaqra6j3p";

#[test]
fn a_holder_for_whom_no_share_can_be_sealed_fails_the_dry_pass() {
    let dta = Dta::before_the_ceremony("unplugged-key", 1, 1);
    let plan = std::fs::read_to_string(dta.path("plan.toml")).unwrap();
    let recipient = plan.lines().find(|line| line.starts_with("recipient = "));
    let broken = plan.replace(recipient.unwrap(), &format!("recipient = {RECIPIENT:?}"));
    std::fs::write(dta.path("plan.toml"), broken).unwrap();
    install_plugin(&dta.path("age-plugin-test"));
    let hsm = FaultyHsm::in_front_of(&dta.hsm);
    let path = format!("{}:{}", dta.arg("."), std::env::var("PATH").unwrap());
    let output = hsm.run(
        InjectedHsmFault::None,
        &dta.ceremony_arguments(),
        &[("PATH", &path)],
    );
    assert_ended_there(
        &dta,
        output,
        (
            4,
            "the age plugin for the holder's key failed: age-plugin-test: ",
        ),
    );
    std::fs::write(dta.path("plan.toml"), plan).unwrap();
    dta.run_ceremony().ok();
}

fn install_plugin(path: &Path) {
    std::fs::write(path, PLUGIN).unwrap();
    std::fs::set_permissions(path, PermissionsExt::from_mode(0o755)).unwrap();
}
