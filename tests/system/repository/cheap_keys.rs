//! What makes the tests quick stays out of the program that users get. `no-test-build.sh` checks each packaged one.

use std::process::Command;

use base64::prelude::{BASE64_STANDARD, Engine};

use super::shell::shell;
use crate::common::process::{CommandOutput, authority_for, dta};
use crate::common::{Dta, PASSPHRASE, write_private};

const SETTING: &str = "DTA_TEST_CHEAP_KEYS";

/// The work factor in the header of a key file that this command makes.
fn work_factor(program: &mut Command) -> u8 {
    let directory = tempfile::tempdir().unwrap();
    write_private(&directory.path().join("passphrase"), PASSPHRASE);
    let output = program
        .args(["holder", "new", "ann", "--passphrase-file", "passphrase"])
        .current_dir(&directory)
        .output()
        .unwrap();
    CommandOutput::from(output).ok();
    work_factor_of(&std::fs::read_to_string(directory.path().join("ann.holder")).unwrap())
}

fn work_factor_of(armoured: &str) -> u8 {
    let body = String::from_iter(armoured.lines().filter(|line| !line.starts_with("-----")));
    let file = BASE64_STANDARD.decode(body).unwrap();
    let file = String::from_utf8_lossy(&file);
    let stanza = file.lines().find(|line| line.starts_with("-> scrypt "));
    stanza.unwrap().rsplit(' ').next().unwrap().parse().unwrap()
}

#[test]
fn the_program_under_test_makes_a_cheap_key_only_when_it_is_asked_to() {
    assert_eq!(work_factor(Command::new(dta()).env(SETTING, "1")), 2);
    assert_eq!(work_factor(Command::new(dta()).env_remove(SETTING)), 18);
}

#[test]
fn the_check_of_a_packaged_program_notices_each_shortcut_of_the_tests() {
    // It starts `dta`, and has the setting's name only in pieces.
    const LAUNCHER: &str = r#"
        #include <stdio.h>
        #include <stdlib.h>
        #include <unistd.h>
        int main(int count, char **arguments) {
            char setting[32];
            snprintf(setting, sizeof setting, "DTA_%s_%c%s", "TEST", count ? 'C' : 'X', "HEAP_KEYS");
            if (!IS_WEAK) unsetenv(setting);
            return execv(getenv("REAL"), arguments);
        }"#;
    let top = tempfile::tempdir().unwrap();
    std::fs::write(top.path().join("launcher.c"), LAUNCHER).unwrap();
    let check = |build: &str| {
        let script = format!(
            "export REAL={:?}; take packaging/scripts/no-test-build.sh; rm -f dta*; {build}; no-test-build.sh dta",
            dta()
        );
        shell(&top, &script)
    };

    let sound = "cc -fPIE -pie -DIS_WEAK=0 -o dta launcher.c";
    check(sound).ok();
    for (build, reason) in [
        (
            "cc -fPIE -pie -DIS_WEAK=1 -o dta launcher.c",
            "a work factor of 2",
        ),
        (
            "cc -no-pie -DIS_WEAK=0 -o dta launcher.c",
            "not loaded at a random address",
        ),
        (&format!("{sound}; echo {SETTING} >>dta"), "can weaken keys"),
        (
            &format!("{sound}; ln -s \"$REAL-authority\" dta-authority"),
            "can weaken keys",
        ),
    ] {
        let refusal = check(build).failed(1);
        assert!(refusal.contains(reason), "{build}: {refusal}");
    }
}

#[test]
fn only_the_throwaway_key_of_dev_is_cheap_without_that_setting() {
    let key_after = |script: &str| {
        let script = format!(r#"cd "$DTA_DEV_DIR" && {{ {script}; }} >&2 && cat *.holder"#);
        let dev = Command::new(dta())
            .env_remove(SETTING)
            .args(["dev", "--", "sh", "-c", &script])
            .output();
        CommandOutput::from(dev.unwrap()).ok()
    };
    assert_eq!(work_factor_of(&key_after("true")), 2);

    // Neither the name nor the passphrase of that key makes another key cheap.
    let again = "rm dev.holder* && dta holder new dev --passphrase-file dev.passphrase";
    assert_eq!(work_factor_of(&key_after(again)), 18);
}

#[test]
fn an_authority_that_is_not_told_its_hash_computes_it() {
    let mut dta = Dta::initialise("solo", 1, 1);
    dta.hsm.start_with(&dta.program).unwrap();
    let mut authority = dta.spawn_authority(&[("DTA_TEST_HASHES", "")]);
    authority.wait_until("sealed", || dta.operator("status").code == 3);

    let program = std::fs::read(authority_for(&dta.program)).unwrap();
    assert_eq!(dta.status()["binary"], base::sha256(&program).to_string());
}
