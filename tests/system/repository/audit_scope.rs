//! Keeps `docs/design/audit-scope.md` and the file lists in `audit_scope.md` accurate. These tests read their tables and
//! compare them with the source files.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const PAGE: &str = include_str!("../../../docs/design/audit-scope.md");
const GUARANTEES: &str = include_str!("../../README.md");
const FILE_LISTS: &str = include_str!("audit_scope.md");

#[test]
fn exactly_the_files_in_a_secrets_row_name_its_types() {
    let mut sources = sources();
    sources.retain(|path, _| is_product(path));
    let code: Vec<(&String, Vec<&str>)> = sources
        .iter()
        .map(|(path, text)| (path, without_test_modules(&tokens(text))))
        .collect();
    let mut faults = Vec::new();
    for row in table(FILE_LISTS, "Files that name a secret's type") {
        let secret = row[0];
        let listed = files_in(row[2]);
        let mut found = BTreeSet::new();
        for name in code_spans(row[1]) {
            let mut is_named = false;
            for (path, tokens) in &code {
                if names_type(path, tokens, name) {
                    found.insert((*path).clone());
                    is_named = true;
                }
            }
            if !is_named {
                faults.push(format!("{secret}: no file names {name}"));
            }
        }
        for path in found.difference(&listed) {
            faults.push(format!("{secret}: add {path}, which names a type"));
        }
        for path in listed.difference(&found) {
            faults.push(format!("{secret}: remove {path}, which names no type"));
        }
    }
    assert!(
        faults.is_empty(),
        "tests/system/repository/audit_scope.md: {faults:#?}"
    );
}

#[test]
fn every_file_that_the_page_names_exists() {
    let mut missing = files_in(PAGE);
    missing.extend(files_in(FILE_LISTS));
    missing.retain(|path| !Path::new(ROOT).join(path).is_file());
    assert!(
        missing.is_empty(),
        "docs/design/audit-scope.md or tests/system/repository/audit_scope.md names {missing:?}"
    );
}

#[test]
fn exactly_the_files_that_the_page_lists_have_unsafe_code() {
    let rows = table(PAGE, "Unsafe code");
    let listed: BTreeSet<String> = rows.iter().flat_map(|row| files_in(row[0])).collect();
    let mut sources = sources();
    sources.retain(|_, text| tokens(text).contains(&"unsafe"));
    let found: BTreeSet<String> = sources.into_keys().collect();
    assert_eq!(found, listed, "the code, and docs/design/audit-scope.md");
}

#[test]
fn every_rule_for_secrets_names_tests_that_exist() {
    let sources = sources();
    for row in table(GUARANTEES, "Rules for secrets") {
        let mut names = code_spans(row[1]);
        names.retain(|name| !name.starts_with("make "));
        assert!(!names.is_empty(), "no test holds the rule: {}", row[0]);
        for name in names {
            let definition = format!("fn {name}(");
            let exists = sources.values().any(|text| text.contains(&definition));
            assert!(exists, "tests/README.md names the missing test {name}");
        }
    }
}

#[test]
fn only_code_that_uses_the_very_type_counts_as_naming_it() {
    for (code, name, expected) in [
        ("fn f(key: &KHsm) {}", "KHsm", true),
        ("// KHsm\n/* KHsm */ fn f() {}", "KHsm", false),
        (r##"f("\" KHsm", r#"" KHsm"#);"##, "KHsm", false),
        (r#"fn f<'a>() { g('"', '\'', KHsm) }"#, "KHsm", true),
        ("#[cfg(test)] mod t { fn f() {} use KHsm; }", "KHsm", false),
        ("#[cfg(test)] mod t {} fn f(key: KHsm) {}", "KHsm", true),
        ("#[cfg(test)] mod t; fn f(key: KHsm) {}", "KHsm", true),
        ("pub use khsm::KHsm;", "KHsm", false),
        ("pub use khsm::KHsm as Half;", "KHsm", true),
        ("use hsm::{Officer, Pin};", "hsm::Pin", true),
        ("fn f(pin: hsm::pin::Pin) {}", "hsm::Pin", true),
        ("use std::pin::Pin; enum E { Pin }", "hsm::Pin", false),
        ("use crate::Pin;", "hsm::Pin", false),
        ("use crate::Pin;", "mpin::Pin", true),
    ] {
        let tokens = without_test_modules(&tokens(code));
        let found = names_type("crates/mpin/src/device.rs", &tokens, name);
        assert_eq!(found, expected, "{name} in {code}");
    }
}

/// The cells of each row of the table under a heading of `page`.
fn table(page: &'static str, heading: &str) -> Vec<Vec<&'static str>> {
    let heading = format!("## {heading}");
    let rows: Vec<Vec<&'static str>> = page
        .lines()
        .skip_while(|line| *line != heading)
        .skip(1)
        .take_while(|line| !line.starts_with("## "))
        .filter(|line| line.starts_with('|'))
        .skip(2)
        .map(|line| line.split('|').skip(1).map(str::trim).collect())
        .collect();
    assert!(!rows.is_empty(), "the page has no table under {heading}");
    rows
}

/// Everything that stands between backticks.
fn code_spans(text: &str) -> Vec<&str> {
    text.split('`').skip(1).step_by(2).collect()
}

/// The Rust files that a text names. `src/{a, b}.rs` stands for two files.
fn files_in(text: &str) -> BTreeSet<String> {
    let mut files = BTreeSet::new();
    for span in code_spans(text) {
        if let Some(several) = span.strip_suffix("}.rs") {
            let (folder, names) = several.split_once('{').unwrap();
            files.extend(names.split(", ").map(|name| format!("{folder}{name}.rs")));
        } else if span.ends_with(".rs") {
            files.insert(span.to_owned());
        }
    }
    files
}

/// The text of every Rust file in the repository, by its path from the root.
pub(super) fn sources() -> BTreeMap<String, String> {
    let mut sources = BTreeMap::new();
    let mut folders = vec![String::new()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(Path::new(ROOT).join(&folder)).unwrap() {
            let entry = entry.unwrap();
            let name = entry.file_name().to_string_lossy().into_owned();
            if name.starts_with('.') || name == "target" || name == "node_modules" {
                continue;
            }
            if entry.file_type().unwrap().is_dir() {
                folders.push(format!("{folder}{name}/"));
            } else if name.ends_with(".rs") {
                let text = std::fs::read_to_string(entry.path()).unwrap();
                sources.insert(format!("{folder}{name}"), text);
            }
        }
    }
    sources
}

/// Whether a file is compiled into a program or a library. The names of test files show that they are not.
pub(super) fn is_product(path: &str) -> bool {
    let parts: Vec<&str> = path.trim_end_matches(".rs").split('/').collect();
    parts.contains(&"src") && !parts.into_iter().any(is_for_tests)
}

fn is_for_tests(name: &str) -> bool {
    matches!(name, "tests" | "testing" | "testpage")
}

/// The words and the punctuation of Rust code, without its comments, strings and character literals.
fn tokens(code: &str) -> Vec<&str> {
    let mut tokens = Vec::new();
    let mut rest = code.trim_start();
    while let Some(first) = rest.chars().next() {
        let skipped = comment_or_literal(rest);
        let length = match skipped {
            Some(length) => length,
            None if is_in_word(first) => rest.find(|c| !is_in_word(c)).unwrap_or(rest.len()),
            None if rest.starts_with("::") => 2,
            None => first.len_utf8(),
        };
        if skipped.is_none() {
            tokens.push(&rest[..length]);
        }
        rest = rest[length..].trim_start();
    }
    tokens
}

fn is_in_word(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

/// The length in bytes of the comment, string or character literal with which `code` begins, if it begins with one.
fn comment_or_literal(code: &str) -> Option<usize> {
    if code.starts_with("//") {
        return Some(code.find('\n').unwrap_or(code.len()));
    }
    if code.starts_with("/*") {
        return Some(code.find("*/")? + 2);
    }
    if code.starts_with('"') {
        let bytes = code.as_bytes();
        let mut at = 1;
        while bytes[at] != b'"' {
            at += if bytes[at] == b'\\' { 2 } else { 1 };
        }
        return Some(at + 1);
    }
    if code.starts_with("'\\") {
        return Some(code[3..].find('\'')? + 4);
    }
    if let Some(rest) = code.strip_prefix('\'') {
        // Without a closing quote, this is a lifetime.
        let length = rest.chars().next()?.len_utf8();
        return rest[length..].starts_with('\'').then_some(length + 2);
    }
    let raw = code.strip_prefix("br").or(code.strip_prefix('r'))?;
    let quoted = raw.trim_start_matches('#');
    let content = quoted.strip_prefix('"')?;
    let end = format!("\"{}", "#".repeat(raw.len() - quoted.len()));
    Some(code.len() - content.len() + content.find(&end)? + end.len())
}

/// Leaves out each `#[cfg(test)] mod NAME { ... }`.
fn without_test_modules<'a>(tokens: &[&'a str]) -> Vec<&'a str> {
    let mut kept = Vec::new();
    let mut at = 0;
    while at < tokens.len() {
        if let Some(length) = test_module(&tokens[at..]) {
            at += length;
        } else {
            kept.push(tokens[at]);
            at += 1;
        }
    }
    kept
}

/// The number of tokens in the test module with which `tokens` begins, if it begins with one.
fn test_module(tokens: &[&str]) -> Option<usize> {
    if !tokens.starts_with(&["#", "[", "cfg", "(", "test", ")", "]"]) {
        return None;
    }
    let open = tokens.iter().position(|it| matches!(*it, "{" | ";"))?;
    if tokens[open] != "{" || tokens[open - 2] != "mod" {
        return None;
    }
    let mut depth = 0;
    for (at, token) in tokens.iter().enumerate().skip(open) {
        match *token {
            "{" => depth += 1,
            "}" if depth == 1 => return Some(at + 1),
            "}" => depth -= 1,
            _ => {}
        }
    }
    None
}

/// Whether the file at `path` names a type. A bare name counts wherever it stands, except in a plain re-export. A name
/// such as `hsm::HsmPin` counts only where the file defines it, or reaches it by a path into that crate.
fn names_type(path: &str, tokens: &[&str], name: &str) -> bool {
    let (owner, word) = name.split_once("::").unwrap_or(("", name));
    let is_in_owner = format!("/{path}").contains(&format!("/{owner}/src/"));
    let mut places = (0..tokens.len()).filter(|&at| tokens[at] == word);
    places.any(|at| {
        if owner.is_empty() {
            return !is_plain_reexport(tokens, at);
        }
        let root = root_of_path(tokens, at);
        let is_defined = tokens[..at].ends_with(&["struct"]);
        let is_local = is_defined || matches!(root, "crate" | "super" | "self");
        root == owner || (is_in_owner && is_local)
    })
}

fn is_plain_reexport(tokens: &[&str], at: usize) -> bool {
    let Some(start) = start_of_import(tokens, at) else {
        return false;
    };
    // The parenthesis is that of `pub(crate)`.
    start > 0 && matches!(tokens[start - 1], "pub" | ")") && tokens[at + 1] != "as"
}

/// The first segment of the path or the import that leads to the token at `at`.
fn root_of_path<'a>(tokens: &[&'a str], mut at: usize) -> &'a str {
    if let Some(start) = start_of_import(tokens, at) {
        return tokens[start + 1];
    }
    while at >= 2 && tokens[at - 1] == "::" {
        at -= 2;
    }
    tokens[at]
}

/// The position of the keyword `use`, if the token at `at` is part of an import. A bound `use<'a>` is no import.
fn start_of_import(tokens: &[&str], at: usize) -> Option<usize> {
    (0..at)
        .rev()
        .take_while(|&before| tokens[before] != ";")
        .find(|&before| tokens[before] == "use" && tokens[before + 1] != "<")
}
