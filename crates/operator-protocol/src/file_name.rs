//! The names of the files that holders keep.

use unicode_normalization::UnicodeNormalization;

/// Drops accents and replaces other special characters with `_`, so that the name can be typed on any keyboard and needs
/// no shell quoting.
#[must_use]
pub fn portable_file_name(name: &str) -> String {
    let name = name.trim_start_matches(['-', '.']);
    name.chars().map(portable_char).collect()
}

/// One character of a [`portable_file_name`].
#[must_use]
pub fn portable_char(c: char) -> char {
    match c.nfd().next() {
        Some(letter) if letter.is_ascii_alphanumeric() => letter,
        _ if c.is_alphanumeric() || "-.".contains(c) => c,
        _ => '_',
    }
}
