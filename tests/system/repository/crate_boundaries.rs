//! What each crate may use. Cargo keeps code from calling a crate that is not among its dependencies, and these tests keep
//! the dependencies to what `docs/design/architecture.md` says.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use serde_json::Value;

use super::audit_scope::{is_product, sources};

/// Each of our crates, with what it depends on outside its tests.
struct Workspace(BTreeMap<String, BTreeSet<String>>);

impl Workspace {
    fn read() -> Self {
        let output = Command::new(env!("CARGO"))
            .args(["metadata", "--no-deps", "--offline", "--format-version=1"])
            .current_dir(env!("CARGO_MANIFEST_DIR"))
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        let metadata: Value = serde_json::from_slice(&output.stdout).unwrap();
        let name = |of: &Value| of["name"].as_str().unwrap().to_owned();
        let packages = metadata["packages"].as_array().unwrap().iter();
        Self(
            packages
                .map(|package| {
                    let all = package["dependencies"].as_array().unwrap().iter();
                    let linked = all.filter(|dependency| dependency["kind"] != "dev");
                    (name(package), linked.map(name).collect())
                })
                .collect(),
        )
    }

    /// Everything that a crate depends on, directly or through another of ours.
    fn reach(&self, name: &str) -> BTreeSet<&str> {
        let direct = self.0.get(name).into_iter().flatten();
        direct
            .flat_map(|next| self.reach(next).into_iter().chain([next.as_str()]))
            .collect()
    }
}

#[test]
fn no_process_reaches_what_it_must_not_even_through_another_crate() {
    let workspace = Workspace::read();
    for (name, forbidden) in [
        // `clap` and `cli-support` talk to people; `holder` and `argon2` open holders' shares. So does `bip39`, which depends
        // on a feature: the authority's test of its outside crates keeps it out.
        (
            "operator-protocol",
            "ceremony clap cli-support holder argon2",
        ),
        ("server-support", "state hsm hsm-client audit client login"),
        (
            "authority",
            "ceremony holder client login page clap cli-support hsm cryptoki auditor listener",
        ),
        (
            "proxy",
            "state hsm hsm-client quorum operator-protocol mpin",
        ),
        (
            "login-server",
            "state hsm hsm-client ceremony operator-protocol",
        ),
        (
            "login-console",
            "state hsm hsm-client ceremony operator-protocol",
        ),
    ] {
        let reached = workspace.reach(name);
        assert!(reached.contains("base"), "{name}: {reached:?}");
        for other in forbidden.split(' ') {
            assert!(!reached.contains(other), "{name} must not use {other}");
        }
    }
}

#[test]
fn each_crate_uses_exactly_the_crates_in_its_row_of_the_architecture() {
    let workspace = Workspace::read();
    let page = include_str!("../../../docs/design/architecture.md");
    // The program itself uses them all.
    for (name, dependencies) in workspace.0.iter().filter(|(name, _)| *name != "dta") {
        let row = page
            .lines()
            .find(|line| line.starts_with(&format!("| `{name}` |")));
        let row =
            row.unwrap_or_else(|| panic!("docs/design/architecture.md has no row for {name}"));
        let cell = row.trim_end_matches('|').rsplit('|').next().unwrap();
        let allowed: BTreeSet<_> = cell
            .replace('`', " ")
            .split_whitespace()
            .map(String::from)
            .collect();
        let mut ours = dependencies.clone();
        ours.retain(|other| workspace.0.contains_key(other));
        assert_eq!(ours, allowed, "what {name} uses");
    }
}

#[test]
fn servers_and_clients_reach_a_host_name_only_through_the_crate_dial() {
    // These files connect to one address, which `dial` has given them.
    let expected = ["clients/rust/src/dial.rs", "proxy/src/remote_authority.rs"];

    let mut found = Vec::new();
    for (path, text) in sources() {
        let is_in_scope = ["authority/", "clients/", "login/", "proxy/"]
            .iter()
            .any(|folder| path.starts_with(folder));
        if is_in_scope && is_product(&path) && text.contains("TcpStream::connect(") {
            assert!(
                text.contains(".first_to_answer("),
                "{path}: use `dial::connect`"
            );
            found.push(path);
        }
    }
    assert_eq!(found, expected);
}
