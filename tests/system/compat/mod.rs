//! Data stored by earlier releases still works: the fixtures in `tests/compat`.

mod logins;
mod upgrade;

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use crate::common::process::{dta, find_chromium};
use crate::common::sample::shuffled;
use crate::common::shell_commands::shell;
use crate::reshares::reshare_faults::is_long_run;

/// Each fixture's commit, its kind, and how many checks its script has for it. The oldest come first.
const FIXTURES: [(&str, &str, usize); 24] = [
    ("89ee70b", "", 11),
    ("d93f273", "", 11),
    ("d93f273", "-login", 13),
    ("1edc691", "", 11),
    ("1edc691", "-login", 13),
    ("1edc691", "-group", 25),
    ("429f07e", "", 11),
    ("429f07e", "-login", 26),
    ("429f07e", "-group", 34),
    ("d784589", "", 11),
    ("d784589", "-login", 26),
    ("d784589", "-group", 34),
    ("d784589", "-folders", 11),
    ("1b7b87a", "", 13),
    ("1b7b87a", "-folders", 16),
    ("cd651b3", "", 20),
    ("cd651b3", "-folders", 20),
    ("e58d71c", "", 21),
    ("e58d71c", "-folders", 26),
    ("b27a60e", "", 21),
    ("b27a60e", "-folders", 26),
    ("18871cb", "", 21),
    ("18871cb", "-folders", 26),
    ("18871cb", "-off-site", 13),
];

const KINDS: [&str; 5] = ["", "-login", "-group", "-folders", "-off-site"];

/// How many fixtures a run opens besides those that every run opens.
const SAMPLED_FIXTURES: usize = 3;

/// `open-folders.sh` has a check that runs for no other fixture, so every run opens this one.
const WITH_A_CHECK_OF_ITS_OWN: &str = "1b7b87a-folders.tar.gz";

/// `open.sh` has this many checks for a fixture without the packages' data. They need no browser.
const CHECKS_WITHOUT_A_BROWSER: usize = 11;

/// Runs a script of `tests/compat` on the program and on files beside it, and returns what it printed. With `moves`,
/// the login first moves through these databases.
fn run(script: &str, files: &[&str], moves: Option<&str>) -> String {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let folder = root.join("tests/compat");

    // The scripts take the `chromium` that comes first in the path.
    let first = tempfile::tempdir().unwrap();
    if let Some(browser) = find_chromium() {
        let link = format!("ln -s \"$(command -v {browser})\" chromium");
        shell(first.path(), &link).status().unwrap();
    }
    let path = format!(
        "{}:{}",
        first.path().display(),
        std::env::var("PATH").unwrap()
    );

    let output = Command::new(folder.join(script))
        .env("PATH", path)
        .arg(moves.map_or_else(|| dta().to_owned(), |_| folder.join("moving.sh")))
        .args(files.iter().map(|file| folder.join(file)))
        .env("NODE_PATH", root.join("login/page/node_modules"))
        .env("PYTHON", root.join("target/clients/bin/python"))
        .env("CHECKOUT", root)
        .env("PROGRAM", dta())
        .env("MOVES", moves.unwrap_or_default())
        .output()
        .unwrap();
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{script} {files:?}:\n{printed}");
    printed
}

/// The fixtures whose names are `COMMIT` and then `kind`, each with its number of checks.
fn all_fixtures(kind: &str) -> Vec<(String, usize)> {
    let of_the_kind = FIXTURES.into_iter().filter(|(_, one, _)| *one == kind);
    of_the_kind
        .map(|(commit, kind, checks)| (format!("{commit}{kind}.tar.gz"), checks))
        .collect()
}

/// The fixtures of a kind that this run opens: the oldest, the newest, and a sample of those in between. The long run
/// opens all.
fn fixtures(kind: &str) -> Vec<(String, usize)> {
    let mut fixtures = all_fixtures(kind);
    if !is_long_run() {
        let left_out = &shuffled(KINDS.into_iter().flat_map(optional_fixtures))[SAMPLED_FIXTURES..];
        fixtures.retain(|(name, _)| !left_out.contains(name));
    }
    fixtures
}

/// The fixtures of a kind whose checks all run for its oldest or its newest fixture too.
fn optional_fixtures(kind: &str) -> impl Iterator<Item = String> {
    let mut fixtures = all_fixtures(kind);
    fixtures.pop();
    let in_between = fixtures.into_iter().skip(1).map(|(name, _)| name);
    in_between.filter(|name| name != WITH_A_CHECK_OF_ITS_OWN)
}

/// A check that the script skips counts as missing.
fn holds(script: &str, fixture: &str, moves: Option<&str>, checks: usize) {
    let printed = run(script, &[fixture], moves);
    let good = printed
        .lines()
        .filter(|line| line.starts_with("ok "))
        .count();
    assert_eq!(good, checks, "{fixture} {moves:?}:\n{printed}");
}

#[test]
fn every_fixture_is_opened_by_a_test() {
    let files = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/compat")).unwrap();
    let names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
    let stored = BTreeSet::from_iter(names.filter(|name| name.ends_with(".tar.gz")));
    let opened = KINDS.into_iter().flat_map(all_fixtures);
    assert_eq!(stored, opened.map(|(name, _)| name).collect());
}

// Each kind of fixture has ports of its own, so the kinds can be opened side by side.

#[test]
fn everything_that_a_release_stored_opens() {
    for (fixture, checks) in fixtures("") {
        if checks == CHECKS_WITHOUT_A_BROWSER {
            holds("open.sh", &fixture, None, checks);
        }
    }
}

#[test]
fn what_the_packages_of_a_release_stored_opens_with_its_d_ta() {
    for (fixture, checks) in fixtures("") {
        if checks > CHECKS_WITHOUT_A_BROWSER {
            holds("open.sh", &fixture, None, checks);
        }
    }
}

#[test]
fn the_off_site_copy_of_a_release_and_its_pending_seal_key_open() {
    for (fixture, checks) in fixtures("-off-site") {
        holds("open-off-site.sh", &fixture, None, checks);
    }
}

#[test]
fn every_command_flag_key_and_route_of_a_release_is_still_accepted() {
    assert!(
        run(
            "surface.sh",
            &["surface.txt", "../../docs/openapi.json"],
            None
        )
        .contains("accepted")
    );
}

#[test]
fn every_exit_code_json_member_and_metric_of_a_release_is_still_printed() {
    let listed = include_str!("../../compat/outputs.txt").lines();
    let count = listed.filter(|line| !line.starts_with('#')).count();

    let printed = run("outputs.sh", &["outputs.txt"], None);
    assert_eq!(printed, format!("{count} of {count} are still there\n"));
}
