//! The rules for text that names a user, a group or a device, and for mail addresses.

use unicode_normalization::UnicodeNormalization;

pub(crate) const LONGEST_TEXT: usize = 254;

/// Names that differ only in case, or in how an accent is encoded, count as the same name.
pub(crate) fn folded(name: &str) -> String {
    name.trim().to_lowercase().nfc().collect()
}

/// At most 64 characters, without any that move a terminal's cursor or reverse the text direction.
pub(crate) fn shortened(text: &str) -> String {
    visible(text.trim()).chars().take(64).collect()
}

pub(crate) fn visible(text: &str) -> String {
    text.replace(|c| !is_visible(c), "")
}

fn is_visible(c: char) -> bool {
    !(c.is_control()
        || base::text::is_invisible(c)
        || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}'))
}

pub(crate) fn is_name(text: &str) -> bool {
    (1..=LONGEST_TEXT).contains(&text.len()) && text.trim() == text && text.chars().all(is_visible)
}

/// A single address, with no characters that are special to a mail header or `sendmail`.
pub(crate) fn is_address(text: &str) -> bool {
    let is_part = |part: &str| {
        part.starts_with(|c: char| c.is_alphanumeric() || c == '_')
            && part
                .chars()
                .all(|c| c.is_alphanumeric() || ".-_+'=&#".contains(c))
    };
    text.len() <= LONGEST_TEXT
        && text
            .split_once('@')
            .is_some_and(|(local, host)| is_part(local) && is_part(host))
}
