//! The program `dta-authority`: its command line, and the third-party crates that it links.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;
use std::process::Command;

#[test]
fn it_links_exactly_the_outside_crates_in_the_list() {
    // Not offline, because a build fetches only the crates for its own processor.
    let tree = Command::new(env!("CARGO"))
        .args("tree --locked --package authority --edges normal --prefix none".split(' '))
        .args(["--target", "x86_64-unknown-linux-gnu"])
        .args(["--target", "aarch64-unknown-linux-gnu"])
        .output()
        .unwrap();
    assert!(tree.status.success(), "{tree:?}");
    let tree = String::from_utf8(tree.stdout).unwrap();
    let outside = tree.lines().filter(|line| !line.contains(" (/"));
    let linked = BTreeSet::from_iter(outside.filter_map(|line| line.split_whitespace().next()));
    // `operator-protocol` has words for hashes under its feature `texts`. The same crate reads shares on paper.
    assert!(
        !linked.contains("bip39"),
        "the authority must not link bip39"
    );

    let listed = BTreeSet::from_iter(include_str!("../outside-crates.txt").split_whitespace());
    let differing = Vec::from_iter(linked.symmetric_difference(&listed));
    assert!(
        differing.is_empty(),
        "review these, and then correct outside-crates.txt: {differing:?}"
    );
}

#[test]
fn it_takes_a_configuration_and_nothing_else() {
    let run = |line: &str| {
        let output = Command::new(env!("CARGO_BIN_EXE_dta-authority"))
            .args(line.split(' '))
            .output()
            .unwrap();
        (
            output.status.code().unwrap(),
            String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
        )
    };
    assert_eq!(
        run("--version"),
        (0, format!("dta-authority {}\n", env!("CARGO_PKG_VERSION")))
    );
    for (line, code, said) in [
        ("--help", 0, "Usage: dta-authority"),
        ("status", 2, "\ntry: dta-authority [--config FILE"),
        ("--config", 2, "error: cannot use"),
        ("--config /nowhere.toml", 2, "/nowhere.toml"),
        ("--config=/nowhere.toml", 2, "/nowhere.toml"),
    ] {
        let output = run(line);
        assert!(
            output.0 == code && output.1.contains(said),
            "{line}: {output:?}"
        );
    }
}
