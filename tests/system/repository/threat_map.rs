//! Holds the map in tests/README.md to the threat model's rows about the D-TA, and to the tests and models that it names.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use crate::common::shell_commands::{assert_contains, shell};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const SECTIONS: [&str; 4] = [
    "Who can do what",
    "One operator",
    "The holder's page",
    "Groups",
];

fn read(file: &str) -> String {
    fs::read_to_string(Path::new(ROOT).join(file)).unwrap_or_default()
}

/// The cells of each row of the tables under a heading.
fn rows<'a>(page: &'a str, heading: &str) -> Vec<Vec<&'a str>> {
    let (_, rest) = page
        .split_once(&format!("\n## {heading}\n"))
        .expect(heading);
    let section = rest.split("\n## ").next().unwrap();
    let cells = |row: &'a str| row.split('|').map(str::trim).collect();
    section
        .split("\n### ")
        .flat_map(|part| {
            let table = part.lines();
            let table = table.filter_map(|line| line.strip_prefix('|')?.strip_suffix('|'));
            table.skip(2).map(cells)
        })
        .collect()
}

/// The tests in a source file that the gate runs: those that are neither ignored nor compiled under a condition.
fn tests_in(source: &str) -> Vec<&str> {
    let mut tests = Vec::new();
    let mut attributes = String::new();
    for line in source.lines().map(str::trim) {
        if line.starts_with("#[") || line.starts_with("//") {
            attributes += line;
            continue;
        }

        let has = |starts: [&str; 2]| starts.iter().any(|start| attributes.contains(start));
        if has(["#[test]", "#[tokio::test"]) && !has(["#[ignore", "#[cfg"]) {
            let function = line.trim_start_matches("async ").trim_start_matches("fn ");
            tests.extend(function.split('(').next());
        }
        attributes.clear();
    }

    // This macro of `mpin` makes two tests of each function in its list.
    for list in source.split("\non_both_backends!(").skip(1) {
        tests.extend(list.split(')').next().unwrap().split(',').map(str::trim));
    }
    tests
}

fn is_proved(model: &str, claim: &str) -> bool {
    read(&format!("tests/models/{model}.pv")).contains(&format!("\n(* expect proved {claim} "))
}

/// Everything that is wrong with the map.
fn faults(threat_model: &str, readme: &str, tests: &[&str]) -> Vec<String> {
    let mut faults = Vec::new();
    let map = rows(readme, "The threat model");

    let mut ids = BTreeSet::new();
    for row in SECTIONS
        .iter()
        .flat_map(|heading| rows(threat_model, heading))
    {
        let id = row[0];
        if !ids.insert(id) {
            faults.push(format!("two rows have the id {id}"));
        }

        let evidence = Vec::from_iter(map.iter().filter(|line| line[0] == id).map(|line| line[2]));
        // The last column of the holder's page is advice.
        let denies = !id.starts_with("page-")
            && row.get(3).is_some_and(|cannot| {
                !cannot.is_empty() && !cannot.starts_with("We claim no defence")
            });
        if evidence.is_empty() {
            faults.push(format!("the map lacks the row {id}"));
        } else if denies && evidence.iter().all(|text| text.starts_with("Conceded")) {
            faults.push(format!("{id} denies something, but the map only concedes"));
        }
    }

    for line in &map {
        let id = line[0];
        let evidence = line[2];
        if !ids.contains(id) {
            faults.push(format!("the threat model has no row {id}"));
        }

        let names = Vec::from_iter(evidence.split('`').skip(1).step_by(2));
        let has_reason = ["Mathematics: ", "Assumed: ", "Conceded"]
            .iter()
            .any(|start| evidence.starts_with(start));
        if names.is_empty() && !has_reason {
            faults.push(format!("a claim of {id} rests on nothing"));
        }
        for name in names {
            match name.split_once('/') {
                Some((model, claim)) if !is_proved(model, claim) => {
                    faults.push(format!("{id}: no model proves {name}"))
                }
                None if !tests.contains(&name) => {
                    faults.push(format!("{id}: the gate runs no test {name}"))
                }
                _ => {}
            }
        }
    }
    faults
}

#[test]
fn every_row_about_the_d_ta_has_a_test_a_model_or_a_reason() {
    let all = "find authority ceremony clients/rust clients/tunnel crates hsm install login/sql proxy src tests/system -name '*.rs' -exec cat {} +";
    let sources = shell(Path::new(ROOT), all).output().unwrap().stdout;
    let sources = String::from_utf8(sources).unwrap();

    let threat_model = read("docs/design/threat-model.md");
    let faults = faults(&threat_model, &read("tests/README.md"), &tests_in(&sources));
    assert!(faults.is_empty(), "correct tests/README.md: {faults:#?}");
}

#[test]
fn a_map_with_a_gap_or_a_dead_name_is_refused() {
    const ROW: &str = "| disk | a disk | They read it. | They get no key. |\n";
    let tests =
        tests_in("#[test]\nfn runs() {}\n#[test]\n#[ignore]\nfn ignored() {}\nfn helper() {}");
    let check = |rows: &str, line: &str| {
        let tables = SECTIONS.map(|heading| format!("\n## {heading}\n| id |\n|---|\n"));
        let map = format!("\n## The threat model\n| id |\n|---|\n{line}");
        faults(&(tables.concat() + rows), &map, &tests).join("\n")
    };

    assert_eq!(
        check(ROW, "| disk | no key | `runs`, `unlock/shares` |"),
        ""
    );
    assert_eq!(check(ROW, "| disk | no key | Mathematics: AES. |"), "");
    assert_contains(check(&ROW.repeat(2), ""), "two rows have the id disk");
    for (line, fault) in [
        ("", "the map lacks the row disk"),
        ("| tape | no key | `runs` |", "has no row tape"),
        ("| disk | no key | It is obvious. |", "rests on nothing"),
        ("| disk | no key | Conceded. |", "the map only concedes"),
        ("| disk | no key | `gone` |", "runs no test gone"),
        ("| disk | no key | `ignored` |", "runs no test ignored"),
        ("| disk | no key | `helper` |", "runs no test helper"),
        ("| disk | no key | `gone/shares` |", "no model proves"),
        ("| disk | no key | `hsms/aborted-half` |", "no model proves"),
    ] {
        assert_contains(check(ROW, line), fault);
    }
}

#[test]
fn the_readme_of_the_models_says_what_each_model_trusts() {
    let page = read("tests/models/README.md");
    for file in fs::read_dir(Path::new(ROOT).join("tests/models")).unwrap() {
        let name = file.unwrap().file_name().into_string().unwrap();
        if let Some(model) = name.strip_suffix(".pv") {
            assert!(
                page.contains(&format!("`{model}` trusts these inputs:\n\n- ")),
                "{model}"
            );
        }
    }
}
