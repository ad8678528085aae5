//! The pages in `docs/specification` name every operation, event and internal path. No page names a file that does not
//! exist, or has a link that leads nowhere.

use std::path::{Path, PathBuf};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const SOCKETS: &str = "docs/specification/sockets.md";
const LOGIN: &str = "docs/specification/login.md";
const AUDIT_LOG: &str = "docs/specification/audit-log.md";

#[test]
fn every_operator_operation_is_listed() {
    assert_listed(
        SOCKETS,
        "`operator.sock`",
        &variants(
            "crates/operator-protocol/src/operator/operation.rs",
            "OperatorOp",
        ),
    );
}

#[test]
fn every_operation_of_the_verifier_is_listed() {
    let orders = variants(
        "login/server/src/verifier/operator.rs",
        "LoginOperatorRequest",
    );
    assert_listed(LOGIN, "The verifier's operator socket", &orders);
}

#[test]
fn every_hsm_operation_is_listed() {
    assert_listed(
        SOCKETS,
        "`hsm.sock`",
        &variants("crates/hsm-client/src/protocol.rs", "HsmRequest"),
    );
    let officer = variants(
        "hsm/src/security_officer/protocol.rs",
        "SecurityOfficerRequest",
    );
    assert_listed(SOCKETS, "The security officer's process", &officer);
}

#[test]
fn every_audit_event_is_listed() {
    assert_listed(
        AUDIT_LOG,
        "Entries",
        &variants("crates/audit/src/event.rs", "AuditEvent"),
    );
}

#[test]
fn every_internal_path_is_listed() {
    let source = read("crates/server-support/src/proxy_link.rs");
    let paths: Vec<String> = source
        .split('"')
        .filter(|text| text.starts_with("/internal/v"))
        .map(str::to_owned)
        .collect();
    assert_listed(SOCKETS, "`authority.sock`", &paths);
}

#[test]
fn every_repository_path_exists() {
    let mut named = 0;
    let mut missing = Vec::new();
    for page in pages(Path::new(ROOT)) {
        let text = prose(&page);
        let quoted = text.split('`').skip(1).step_by(2);
        for path in quoted.filter(|text| is_repository_path(text)) {
            named += 1;
            // A page may count from its own folder, and name a module without `.rs`.
            let places = [Path::new(ROOT).join(path), page.with_file_name(path)];
            let exists = |place: &PathBuf| place.exists() || place.with_extension("rs").exists();
            if !places.iter().any(exists) {
                missing.push(format!("{}: {path}", page.display()));
            }
        }
    }
    assert!(named > 0, "found no path");
    assert!(missing.is_empty(), "these do not exist: {missing:#?}");
}

#[test]
fn every_relative_link_leads_to_a_file_and_its_heading() {
    let mut links = 0;
    let mut broken = Vec::new();
    for page in pages(Path::new(ROOT)) {
        let text = prose(&page);
        for rest in text.split("](").skip(1) {
            let link = rest.split(')').next().unwrap();
            if link.contains("://") {
                continue;
            }
            links += 1;
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = match file {
                "" => page.clone(),
                _ => page.with_file_name(file),
            };
            if !target.exists() || !(anchor.is_empty() || has_anchor(&target, anchor)) {
                broken.push(format!("{}: {link}", page.display()));
            }
        }
    }
    assert!(links > 0, "found no link");
    assert!(broken.is_empty(), "these lead nowhere: {broken:#?}");
}

/// Each name must be in the first column of a table under the heading.
fn assert_listed(page: &str, heading: &str, names: &[String]) {
    assert!(!names.is_empty(), "found no names for {heading}");
    let text = read(page);
    let (_, rest) = text.split_once(&format!("\n## {heading}")).unwrap();
    let listed: Vec<&str> = rest
        .lines()
        .take_while(|line| !line.starts_with("##"))
        .filter_map(|line| line.strip_prefix("| ")?.split('|').next())
        .flat_map(|cell| cell.split(['`', '"', ' ']))
        .collect();
    for name in names {
        assert!(
            listed.contains(&name.as_str()),
            "{page} lacks {name} under {heading}"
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

/// Every Markdown page under a folder, apart from what is built, fetched or hidden.
fn pages(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        if name.starts_with('.') || name == "target" || name == "node_modules" {
            continue;
        }
        if path.is_dir() {
            found.extend(pages(&path));
        } else if path.extension().is_some_and(|ending| ending == "md") {
            found.push(path);
        }
    }
    found
}

/// A page without its blocks of code.
fn prose(page: &Path) -> String {
    let text = std::fs::read_to_string(page).unwrap();
    text.split("```").step_by(2).collect()
}

/// GitHub's rule: a heading in lower case, with hyphens for spaces, and without other punctuation.
fn has_anchor(page: &Path, anchor: &str) -> bool {
    let text = prose(page);
    let mut headings = text.lines().filter(|line| line.starts_with('#'));
    headings.any(|line| {
        let heading = line.trim_start_matches('#').trim();
        let mut slug = heading.to_lowercase().replace(' ', "-");
        slug.retain(|letter| letter.is_alphanumeric() || matches!(letter, '-' | '_'));
        slug == anchor
    })
}

/// The pages also name media types, patterns, and files written at run time, such as `tile/entries`.
fn is_repository_path(text: &str) -> bool {
    const FOLDERS: [&str; 7] = [
        "benches",
        "crates",
        "docs",
        "packaging",
        "scripts",
        "src",
        "tests",
    ];
    text.contains('/')
        && !text.contains(char::is_whitespace)
        && !text.contains(['*', '{'])
        && text.split('/').any(|part| FOLDERS.contains(&part))
}

fn read(file: &str) -> String {
    std::fs::read_to_string(Path::new(ROOT).join(file)).expect(file)
}
