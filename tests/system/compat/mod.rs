//! Data stored by earlier releases still works: the fixtures in `tests/compat`.

mod logins;
mod upgrade;

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use crate::common::process::{dta, find_chromium};
use crate::common::shell_commands::shell;
use crate::reshares::reshare_faults::is_long_run;

/// Each fixture's commit, its kind, and how many checks its script has for it.
const FIXTURES: [(&str, &str, usize); 21] = [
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
];

/// Another fixture has the same formats as each of these, so only the long run opens them.
const REPETITIONS: [&str; 2] = ["429f07e.tar.gz", "d784589-login.tar.gz"];

/// From this fixture on, `open.sh` also logs in with what the JavaScript package stored in a browser.
const FIRST_WITH_A_BROWSER: &str = "1b7b87a.tar.gz";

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
fn fixtures(kind: &str) -> impl Iterator<Item = (String, usize)> {
    let of_the_kind = FIXTURES.into_iter().filter(move |(_, one, _)| *one == kind);
    of_the_kind.map(|(commit, kind, checks)| (format!("{commit}{kind}.tar.gz"), checks))
}

/// A check that the script skips counts as missing.
fn holds(script: &str, fixture: &str, moves: Option<&str>, checks: usize) {
    if REPETITIONS.contains(&fixture) && !is_long_run() {
        return;
    }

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
    let opened = ["", "-login", "-group", "-folders"]
        .into_iter()
        .flat_map(fixtures);
    assert_eq!(stored, opened.map(|(name, _)| name).collect());
}

// Each kind of fixture has ports of its own, so the kinds can be opened side by side.

#[test]
fn everything_that_a_release_stored_opens() {
    for (fixture, checks) in fixtures("").take_while(|(name, _)| name != FIRST_WITH_A_BROWSER) {
        holds("open.sh", &fixture, None, checks);
    }
}

#[test]
fn what_the_packages_of_a_release_stored_opens_with_its_d_ta() {
    for (fixture, checks) in fixtures("").skip_while(|(name, _)| name != FIRST_WITH_A_BROWSER) {
        holds("open.sh", &fixture, None, checks);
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
