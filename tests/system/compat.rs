//! Data stored by earlier releases still works: the fixtures in `tests/compat`.

use std::path::Path;
use std::process::Command;

use sql::harness::Cluster;

use crate::common::process::dta;

/// Runs a script of `tests/compat` on the program and on files beside it, and returns what it printed. With `moves`,
/// the login first moves through these databases.
fn run(script: &str, files: &[&str], moves: Option<&str>) -> String {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let folder = root.join("tests/compat");
    let ran = Command::new(folder.join(script))
        .arg(moves.map_or_else(|| dta().to_owned(), |_| folder.join("moving.sh")))
        .args(files.iter().map(|file| folder.join(file)))
        .env("NODE_PATH", root.join("login/page/node_modules"))
        .env("PROGRAM", dta())
        .env("MOVES", moves.unwrap_or_default())
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&ran.stdout).into_owned();
    assert!(ran.status.success(), "{script} {files:?}:\n{said}");
    said
}

/// The fixtures of one kind: those named `COMMIT` and then `kind`.
fn fixtures(kind: &str) -> Vec<String> {
    let files = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/compat")).unwrap();
    let names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
    let is_wanted = |name: &String| {
        let Some(stem) = name.strip_suffix(".tar.gz") else {
            return false;
        };
        let found = stem.trim_start_matches(|c: char| c.is_ascii_hexdigit());
        assert!(["", "-login", "-group"].contains(&found), "{name}");
        found == kind
    };
    names.filter(is_wanted).collect()
}

/// A check that the script skips counts as missing.
fn holds(script: &str, fixture: &str, moves: Option<&str>, checks: usize) {
    let said = run(script, &[fixture], moves);
    let good = said.lines().filter(|line| line.starts_with("ok ")).count();
    assert_eq!(good, checks, "{fixture} {moves:?}:\n{said}");
}

// Each kind of fixture has ports of its own, so these three tests can run side by side.

#[test]
fn everything_that_a_release_stored_opens() {
    let fixtures = fixtures("");
    assert!(fixtures.len() >= 3);
    for fixture in fixtures {
        holds("open.sh", &fixture, None, 11);
    }
}

#[test]
fn the_login_of_a_release_opens_and_moves_to_postgres_and_back() {
    let fixtures = fixtures("-login");
    assert!(fixtures.len() >= 2);
    for fixture in fixtures {
        let [there, and_back] =
            [(); 2].map(|()| Cluster::shared().url(&Cluster::shared().database()));
        let and_back = format!("{and_back} sqlite");
        for moves in [None, Some(&*there), Some(&*and_back)] {
            holds("open-login.sh", &fixture, moves, 13);
        }
    }
}

#[test]
fn the_group_of_a_release_opens_with_its_login_and_its_machines() {
    let fixtures = fixtures("-group");
    assert!(!fixtures.is_empty());
    for fixture in fixtures {
        holds("open-group.sh", &fixture, None, 25);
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
