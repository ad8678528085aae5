//! Reads a key request named on the command line, and shows it.

use std::path::{Path, PathBuf};

use base::{Result, files, text};
use quorum::Timestamp;
use wire::key_request::{KeyRequest, MAX_KEY_REQUEST_LEN};

/// Reads a request in the canonical form that is signed, however its file was saved.
pub fn read_request_text(path: &Path) -> Result<String> {
    Ok(text::tidy_and_trim(&files::read_text(path, 8 * MAX_KEY_REQUEST_LEN as u64)?).to_string())
}

/// The file in which the plan that names the approvers goes to them with a request.
pub fn plan_beside(request: &Path) -> PathBuf {
    request.with_added_extension("plan")
}

/// Formats a request for people, with dates instead of the file's seconds.
pub fn format_with_dates(request: &KeyRequest) -> String {
    let shown = |line: &str| match line
        .split_once(' ')
        .map(|(name, value)| (name, value.parse()))
    {
        Some((name @ ("not-before" | "not-after" | "created" | "expires"), Ok(seconds))) => {
            format!("{name} {}\n", format_date(seconds))
        }
        _ => format!("{line}\n"),
    };
    request.to_text().lines().map(shown).collect()
}

pub fn format_date(seconds: u64) -> String {
    Timestamp::from_unix_seconds(seconds)
        .map_or_else(|| seconds.to_string(), |time| time.to_string())
}
