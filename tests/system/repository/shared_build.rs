//! `make test` reuses all that `make demo` has compiled.

use std::collections::BTreeSet;
use std::process::Command;

use crate::common::process::CommandOutput;

/// Each crate that these kinds of dependency bring into the workspace, with its features.
fn crates_with_features(edges: &str) -> BTreeSet<String> {
    let tree = Command::new(env!("CARGO"))
        .args("tree --locked --workspace --features system-tests --prefix none".split(' '))
        .args(["--edges", edges, "--format", "{p} [{f}]"])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output();

    let tree = CommandOutput::from(tree.unwrap()).ok();
    let lines = tree.lines().map(|line| line.trim_end_matches(" (*)"));
    lines.map(str::to_owned).collect()
}

#[test]
fn no_dev_dependency_adds_a_feature_to_a_crate_of_the_demo() {
    let of_the_demo = crates_with_features("normal,build");
    let of_the_tests = crates_with_features("normal,build,dev");
    assert!(of_the_tests.len() > of_the_demo.len());

    let compiled_twice = Vec::from_iter(of_the_demo.difference(&of_the_tests));
    assert!(
        compiled_twice.is_empty(),
        "the tests give these crates more features, so add those to `system-tests` in Cargo.toml: {compiled_twice:#?}"
    );
}
