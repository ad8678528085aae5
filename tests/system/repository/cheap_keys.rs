//! What makes the tests quick stays out of the program that users get.

use std::path::Path;
use std::process::Command;

use base64::prelude::{BASE64_STANDARD, Engine};

use crate::common::process::{CommandOutput, authority_for, dta};
use crate::common::{Dta, PASSPHRASE, write_private};

const SETTING: &str = "DTA_TEST_CHEAP_KEYS";
/// What `make program` builds. The package and the image differ from it only in how far they are optimised.
const PROGRAM: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/target/quick/release/dta");

/// The work factor in the header of a key file that this command makes.
fn work_factor(program: &mut Command) -> u8 {
    let directory = tempfile::tempdir().unwrap();
    write_private(&directory.path().join("passphrase"), PASSPHRASE);
    let output = program
        .args(["holder", "new", "ann", "--passphrase-file", "passphrase"])
        .current_dir(&directory)
        .output()
        .expect("`make test-slow` builds the program");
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
fn the_program_that_users_get_has_no_setting_for_cheap_keys_or_known_hashes() {
    assert_eq!(work_factor(Command::new(PROGRAM).env(SETTING, "1")), 18);

    for setting in [SETTING, "DTA_TEST_HASHES"] {
        let searcher = aho_corasick::AhoCorasick::new([setting]).unwrap();
        let knows_it = |program: &Path| searcher.is_match(&std::fs::read(program).unwrap());
        assert!(
            knows_it(dta()) && !knows_it(Path::new(PROGRAM)),
            "{setting}"
        );
    }
}

#[test]
fn only_the_throwaway_key_of_dev_is_cheap_in_the_program_that_users_get() {
    let key_after = |script: &str| {
        let script = format!(r#"cd "$DTA_DEV_DIR" && {{ {script}; }} >&2 && cat *.holder"#);
        let dev = Command::new(PROGRAM)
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
    let mut dta = Dta::initialise("hashed", 1, 1);
    dta.hsm.start_with(&dta.program).unwrap();
    let mut authority = dta.spawn_authority(&[("DTA_TEST_HASHES", "")]);
    authority.wait_until("sealed", || dta.operator("status").code == 3);

    let program = std::fs::read(authority_for(&dta.program)).unwrap();
    assert_eq!(dta.status()["binary"], base::sha256(&program).to_string());
}

#[test]
fn the_program_that_users_get_is_loaded_at_a_random_address() {
    /// `ET_DYN`, as the field `e_type` of a little-endian ELF header.
    const RELOCATABLE: [u8; 2] = [3, 0];
    assert_eq!(std::fs::read(PROGRAM).unwrap()[16..18], RELOCATABLE);
}
