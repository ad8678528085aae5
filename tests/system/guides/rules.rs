//! What holds for the manual as a whole.

use std::collections::BTreeSet;
use std::path::Path;

use super::{DOCS, read_guide, sh_blocks, shell};

/// The pages below these folders of the manual.
fn pages_in(folders: &str) -> Vec<String> {
    let found = shell(Path::new(DOCS), &format!("find {folders} -name '*.md'")).ok();
    found.lines().map(str::to_owned).collect()
}

/// Lines in a guide that look like commands but that no test runs.
fn commands_not_run(guide: &str) -> Vec<String> {
    let text = read_guide(guide);
    let mut fence = "";
    let mut found = Vec::new();
    for line in text.lines() {
        let bare = line.trim();
        match bare.strip_prefix("```") {
            Some(kind) => fence = kind,
            None if fence == "sh" => {}
            None if bare.starts_with("$ ") || (!fence.is_empty() && bare.starts_with("dta ")) => {
                found.push(line.to_owned());
            }
            None => {}
        }
    }
    found
}

#[test]
fn no_guide_shows_a_block_of_commands_that_is_not_run() {
    for page in pages_in("guide reference specification/api.md") {
        // The help's examples have a test of their own.
        if page == "reference/commands.md" {
            continue;
        }
        assert_eq!(commands_not_run(&page), [""; 0], "{page}");
    }
}

#[test]
fn each_page_with_commands_is_named_by_a_test() {
    let tests = shell(
        Path::new(DOCS),
        "grep -rhF .md ../tests/system ../login/page/tests ../crates/audit/tests",
    )
    .ok();
    let mut pages = pages_in("guide reference");
    pages.retain(|page| !sh_blocks(&read_guide(page)).is_empty() && !tests.contains(page));
    assert_eq!(pages, [""; 0]);
}

#[test]
fn only_the_contents_and_the_pages_that_a_forge_looks_for_lie_loose() {
    let loose = shell(Path::new(DOCS), "echo *.md").ok();
    assert_eq!(loose, "CONTRIBUTING.md SECURITY.md SUMMARY.md\n");
}

#[test]
fn the_guide_names_only_the_release_from_which_a_system_upgrades() {
    let changelog = read_guide("../CHANGELOG.md");
    let mut named = std::collections::BTreeSet::new();
    for page in pages_in("guide") {
        let text = read_guide(&page);
        let numbers = text.split(|c: char| !c.is_ascii_digit() && c != '.');
        for number in numbers.map(|number| number.trim_matches('.')) {
            if number.matches('.').count() == 2 && changelog.contains(number) {
                named.insert(format!("{page} names {number}"));
            }
        }
    }

    let oldest = base::release::OLDEST_PEER;
    let expected = format!("guide/operations/upgrade.md names {oldest}");
    assert_eq!(named, [expected].into());
}

#[test]
fn every_page_that_a_message_a_comment_or_a_unit_names_exists() {
    let search = r"grep -rhoIP --exclude-dir=node_modules '(docs|doc/dta)/\K[\w./-]+\.md' \
        samples examples openapi.json ../{authority,ceremony,clients,crates,hsm,install,login,packaging,proxy,src,systemd}";
    for page in shell(Path::new(DOCS), search).ok().lines() {
        assert!(Path::new(DOCS).join(page).exists(), "docs/{page} is gone");
    }
}

#[test]
fn every_test_that_a_guide_names_exists() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut sources = String::new();
    let mut folders = vec![root.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            let name = path.file_name().unwrap().to_string_lossy().into_owned();
            if path.is_dir() && !name.starts_with('.') && name != "target" {
                folders.push(path);
            } else if name.ends_with(".rs") {
                sources.push_str(&std::fs::read_to_string(path).unwrap());
            }
        }
    }
    let signatures = sources.split("fn ").skip(1);
    let defined = BTreeSet::from_iter(signatures.filter_map(|rest| rest.split(['(', '<']).next()));

    for guide in ["tests/README.md", "docs/specification/rfc9421.md"] {
        let text = std::fs::read_to_string(root.join(guide)).unwrap();
        let is_test = |name: &&str| {
            let plain =
                |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_';
            name.matches('_').count() >= 3 && name.bytes().all(plain)
        };
        let named: Vec<_> = text.split('`').filter(is_test).collect();
        assert!(named.len() >= 8, "{guide}: {named:?}");
        for name in named {
            assert!(
                defined.contains(name),
                "{guide} names {name}, which no file defines"
            );
        }
    }
}

#[test]
fn the_sample_configurations_name_every_key_and_are_read() {
    let samples = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/samples");
    for (role, missing) in [
        ("authority", "state_dir"),
        ("proxy", "tls_cert"),
        ("hsm", "pin_file"),
        ("verifier", "issuer"),
        ("portal", "tls_cert"),
    ] {
        let text = std::fs::read_to_string(samples.join(format!("{role}.toml"))).unwrap();
        // Commented-out defaults are part of the sample, so test them all too.
        let all: String = text
            .lines()
            .map(|line| match line.strip_prefix("# ") {
                Some(default) if default.contains(" = ") => format!("{default}\n"),
                _ => format!("{line}\n"),
            })
            .collect();
        let table: toml::Table = toml::from_str(&all).unwrap();
        assert!(table.contains_key(missing), "{role}");
        let directory = tempfile::tempdir().unwrap();
        let config = directory.path().join("config.toml");
        std::fs::write(&config, all.replace("/etc/dta/hsm.pin", "no-such-pin")).unwrap();
        let config = config.display().to_string();
        let printed = crate::common::process::run(&format!("{role:?} --config {config:?}"), &[]);
        // The process accepts its configuration, and stops at the first missing file.
        assert!(
            !printed.stderr.contains("unknown key"),
            "{role}: {printed:?}"
        );
        assert!(
            !printed.stderr.contains("not a valid configuration"),
            "{role}: {printed:?}"
        );
        assert_ne!(printed.code, 0, "{role}: {printed:?}");
    }
}
