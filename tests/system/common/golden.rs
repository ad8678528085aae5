//! Golden transcripts of what people see. They live in `tests/golden`, and are compared byte for byte after masking the
//! parts that vary.

use std::path::Path;

use super::fingerprints::FINGERPRINT_PROMPT;

/// Compares with `tests/golden/NAME`; with `DTA_UPDATE_GOLDEN` set it writes that file instead.
#[track_caller]
pub fn assert_golden(name: &str, printed: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/golden")
        .join(name);
    let masked = masked(printed);
    if std::env::var_os("DTA_UPDATE_GOLDEN").is_some() {
        std::fs::write(&path, &masked).unwrap();
    }
    let expected = std::fs::read_to_string(&path).unwrap_or_default();
    assert_eq!(
        masked,
        expected,
        "{} differs; DTA_UPDATE_GOLDEN=1 writes it anew",
        path.display()
    );
}

/// Masks hashes, keys, serial numbers, firmware, times and the program's version with `#`, and hashes in words with
/// `...`. Everything else must match exactly.
pub fn masked(printed: &str) -> String {
    let without_versions = printed
        .replace(env!("CARGO_PKG_VERSION"), "#.#.#")
        .replace("firmware 2.5", "firmware #")
        .replace("firmware 2.6", "firmware #");
    let mut text = String::new();
    for line in without_versions.lines() {
        let words: Vec<_> = line.split_whitespace().collect();
        let in_words = words.len() == 6
            && words
                .iter()
                .all(|word| word.bytes().all(|byte| byte.is_ascii_lowercase()));
        if in_words && line.starts_with(' ') {
            text.push_str(&" ".repeat(line.len() - line.trim_start().len()));
            text.push_str("...");
        } else if line.starts_with(FINGERPRINT_PROMPT) {
            text.push_str(FINGERPRINT_PROMPT);
            text.push_str("...");
        } else {
            text.push_str(&without_times(&without_hex(line)));
        }
        text.push('\n');
    }
    text
}

fn without_hex(line: &str) -> String {
    let is_hex = |text: &str| {
        text.len() >= 12
            && text
                .bytes()
                .all(|byte| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte))
    };
    let is_recipient = |text: &str| text.starts_with("age1") && text.len() == 62;

    let mut masked = String::new();
    for part in line.split_inclusive(|c: char| !c.is_ascii_alphanumeric()) {
        let run = part.trim_end_matches(|c: char| !c.is_ascii_alphanumeric());
        let end = &part[run.len()..];
        masked.push_str(if is_hex(run) || is_recipient(run) {
            "#"
        } else {
            run
        });
        masked.push_str(end);
    }
    masked
}

/// Masks times such as `2026-11-20T18:48:00Z`, and remaining minutes and seconds.
fn without_times(line: &str) -> String {
    let is_time = |word: &str| {
        word.len() == 20 && word.ends_with('Z') && word.as_bytes().get(10) == Some(&b'T')
    };
    // Remaining minutes and seconds, and counts of log entries.
    let counts = |word: &str, next: Option<&&str>| match next {
        Some(next) if next.starts_with("left") => word.contains(':'),
        Some(next) if next.starts_with("entries") => word.parse::<u64>().is_ok(),
        _ => false,
    };
    let words: Vec<_> = line.split(' ').collect();
    let masked = words.iter().enumerate().map(|(at, word)| {
        if is_time(word) {
            "TIME"
        } else if counts(word, words.get(at + 1)) {
            if word.starts_with('(') { "(#" } else { "#" }
        } else {
            word
        }
    });
    masked.collect::<Vec<_>>().join(" ")
}
