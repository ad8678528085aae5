//! Data stored by earlier releases still works: the fixtures in `tests/compat`.

use std::path::Path;
use std::process::Command;

use crate::common::process::dta;

/// Runs a script of `tests/compat` on the program and on files beside it, and returns what it printed.
fn run(script: &str, files: &[&str]) -> String {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let folder = root.join("tests/compat");
    let ran = Command::new(folder.join(script))
        .arg(dta())
        .args(files.iter().map(|file| folder.join(file)))
        .env("NODE_PATH", root.join("login/page/node_modules"))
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
        let (script, checks) = if fixture.contains("-login") {
            ("open-login.sh", 13)
        } else {
            ("open.sh", 11)
        };
        let said = run(script, &[&fixture]);
        let good = said.lines().filter(|line| line.starts_with("ok ")).count();
        assert_eq!(good, checks, "{fixture}:\n{said}");
    }
}

#[test]
fn every_command_flag_key_and_route_of_a_release_is_still_accepted() {
    assert!(run("surface.sh", &["surface.txt", "../../docs/openapi.json"]).contains("accepted"));
}
