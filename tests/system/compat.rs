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

#[test]
fn everything_that_a_release_stored_opens() {
    let files = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/compat")).unwrap();
    let names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
    let fixtures: Vec<_> = names.filter(|name| name.ends_with(".tar.gz")).collect();
    assert!(fixtures.len() >= 3);
    for fixture in fixtures {
        let holds = |script, moves, checks| {
            let said = run(script, &[&fixture], moves);
            let good = said.lines().filter(|line| line.starts_with("ok ")).count();
            assert_eq!(good, checks, "{fixture} {moves:?}:\n{said}");
        };
        if !fixture.contains("-login") {
            holds("open.sh", None, 11);
            continue;
        }
        let [there, and_back] =
            [(); 2].map(|()| Cluster::shared().url(&Cluster::shared().database()));
        let and_back = format!("{and_back} sqlite");
        for moves in [None, Some(&*there), Some(&*and_back)] {
            holds("open-login.sh", moves, 13);
        }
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
