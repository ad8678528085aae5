//! Reads a key request named on the command line, and shows it.

use std::path::Path;

use base::{Result, files, text};
use quorum::Timestamp;
use wire::key_order::{KeyOrder, LONGEST_KEY_ORDER};

/// Reads a request in the canonical form that is signed, however its file was saved.
pub fn read_order_text(path: &Path) -> Result<String> {
    Ok(text::trimmed(&files::read_text(path, 8 * LONGEST_KEY_ORDER as u64)?).to_string())
}

/// Formats a request for people, with dates instead of the file's seconds.
pub fn with_dates(order: &KeyOrder) -> String {
    let shown = |line: &str| match line
        .split_once(' ')
        .map(|(name, value)| (name, value.parse()))
    {
        Some((name @ ("not-before" | "not-after" | "created" | "expires"), Ok(seconds))) => {
            format!("{name} {}\n", date(seconds))
        }
        _ => format!("{line}\n"),
    };
    order.to_text().lines().map(shown).collect()
}

pub fn date(seconds: u64) -> String {
    Timestamp::from_unix_seconds(seconds)
        .map_or_else(|| seconds.to_string(), |time| time.to_string())
}
