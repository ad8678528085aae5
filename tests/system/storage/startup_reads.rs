//! Compares the specification's table of what the authority reads at startup with the files that it really looks at.

use std::collections::BTreeSet;
use std::process::Command;

use crate::common::Dta;
use crate::common::customer::TestCustomer;
use crate::common::process::{ServerProcess, authority_for, dta, wait_for};

#[test]
fn every_file_that_a_start_and_an_unlock_look_at_is_in_the_specification() {
    let mut instance = Dta::unlocked("solo");
    TestCustomer::register(&[&instance], "acme");
    instance.authority.take().unwrap().terminate();
    let program = authority_for(dta());
    let mut traced = Command::new("strace");
    // With -D the authority is our child, and ends with the test.
    traced
        .args([
            "-D",
            "-f",
            "-e",
            "trace=%file",
            "-o",
            &instance.arg("trace"),
        ])
        .arg(&program);
    traced.args((program == dta()).then_some("authority"));
    traced.args(["--config", &instance.arg("authority.toml")]);
    instance.authority = Some(ServerProcess::start(traced, &instance.path("traced.log")));
    wait_for("its start", || instance.operator("status").code == 3);
    instance.unlock(&[1, 2]);

    let page = std::fs::read_to_string("docs/specification/state.md").unwrap();
    let (_, table) = page.split_once("| what is read |").unwrap();
    let rows = table.lines().take_while(|line| !line.is_empty());
    let first_cells = String::from_iter(rows.filter_map(|row| row.split('|').nth(1)));
    let listed = Vec::from_iter(first_cells.split('`').skip(1).step_by(2));

    let trace = std::fs::read_to_string(instance.path("trace")).unwrap();
    let state = instance.arg("state/");
    let paths = trace
        .split('"')
        .filter_map(|path| path.strip_prefix(&state));
    // A draft is only written, and a directory has no content of its own.
    let read = BTreeSet::from_iter(
        paths.filter(|path| !path.contains(".dta-") && !["", "audit"].contains(path)),
    );
    assert!(
        read.contains("state.db") && read.contains("key-names.json"),
        "{read:?}"
    );
    let is_listed = |path: &&str| {
        listed
            .iter()
            .any(|one| std::path::Path::new(path).starts_with(one))
    };
    let missing = Vec::from_iter(read.into_iter().filter(|path| !is_listed(path)));
    assert!(missing.is_empty(), "the table lacks {missing:?}");
}
