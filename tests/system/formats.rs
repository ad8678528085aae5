//! `docs/formats.md` names every operation, event and internal path, and only files that exist.

use std::path::Path;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const PAGE: &str = "docs/formats.md";

#[test]
fn every_operator_operation_is_listed() {
    assert_listed("`operator.sock`", &variants("src/operator/op.rs", "Op"));
}

#[test]
fn every_operation_of_the_verifier_is_listed() {
    let orders = variants("src/verifier/operator.rs", "Order");
    assert_listed("The verifier's operator socket", &orders);
}

#[test]
fn every_hsm_operation_is_listed() {
    assert_listed("`hsm.sock`", &variants("hsm/src/protocol.rs", "Request"));
    let officer = variants("hsm/src/officer/protocol.rs", "Request");
    assert_listed("The security officer's process", &officer);
}

#[test]
fn every_audit_event_is_listed() {
    assert_listed("Entries", &variants("crates/audit/src/event.rs", "Event"));
}

#[test]
fn every_internal_path_is_listed() {
    let source = read("src/service/link.rs");
    let paths: Vec<String> = source
        .split('"')
        .filter(|text| text.starts_with("/internal/v"))
        .map(str::to_owned)
        .collect();
    assert_listed("`authority.sock`", &paths);
}

#[test]
fn every_repository_path_exists() {
    let page = read(PAGE);
    let paths: Vec<&str> = page
        .split('`')
        .filter(|text| is_repository_path(text))
        .collect();
    assert!(!paths.is_empty(), "found no path in {PAGE}");
    for path in paths {
        assert!(
            Path::new(ROOT).join(path).exists(),
            "{PAGE} names {path}, which does not exist"
        );
    }
}

/// Each name must be in the first column of a table under the heading.
fn assert_listed(heading: &str, names: &[String]) {
    assert!(!names.is_empty(), "found no names for {heading}");
    let page = read(PAGE);
    let (_, rest) = page.split_once(&format!("\n### {heading}")).unwrap();
    let listed: Vec<&str> = rest
        .lines()
        .take_while(|line| !line.starts_with("##"))
        .filter_map(|line| line.strip_prefix("| ")?.split('|').next())
        .flat_map(|cell| cell.split(['`', '"', ' ']))
        .collect();
    for name in names {
        assert!(
            listed.contains(&name.as_str()),
            "{PAGE} lacks {name} under {heading}"
        );
    }
}

/// The variants of a top-level enum, as serde names them. Relies on rustfmt's indentation.
fn variants(file: &str, name: &str) -> Vec<String> {
    let source = read(file);
    let (_, rest) = source.split_once(&format!("enum {name} {{")).unwrap();
    rest.lines()
        .take_while(|line| *line != "}")
        .filter_map(|line| line.strip_prefix("    "))
        .filter(|line| line.starts_with(char::is_uppercase))
        .map(first_word_in_kebab_case)
        .collect()
}

fn first_word_in_kebab_case(line: &str) -> String {
    let mut word = String::new();
    for letter in line.chars().take_while(char::is_ascii_alphanumeric) {
        if letter.is_ascii_uppercase() && !word.is_empty() {
            word.push('-');
        }
        word.push(letter.to_ascii_lowercase());
    }
    word
}

/// The page also names media types and files written at run time, such as `tile/entries`.
fn is_repository_path(text: &str) -> bool {
    text.contains('/')
        && !text.contains(char::is_whitespace)
        && text
            .split('/')
            .any(|part| matches!(part, "src" | "tests" | "benches" | "docs" | "scripts"))
}

fn read(file: &str) -> String {
    std::fs::read_to_string(Path::new(ROOT).join(file)).expect(file)
}
