//! Data stored by earlier releases still works: the fixtures in `tests/compat`.

use std::path::Path;
use std::process::Command;

use crate::common::process::dta;

#[test]
fn everything_that_a_release_stored_opens() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/compat");
    let files = std::fs::read_dir(&folder)
        .unwrap()
        .map(|file| file.unwrap().path());
    let fixtures: Vec<_> = files
        .filter(|path| path.extension().is_some_and(|end| end == "gz"))
        .collect();
    assert!(!fixtures.is_empty());
    for fixture in fixtures {
        let ran = Command::new(folder.join("open.sh"))
            .arg(dta())
            .arg(&fixture)
            .output()
            .unwrap();
        let said = String::from_utf8_lossy(&ran.stdout);
        let good = said.lines().filter(|line| line.starts_with("ok ")).count();
        assert!(ran.status.success() && good == 11, "{fixture:?}:\n{said}");
    }
}
