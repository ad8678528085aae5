//! The rules for text that names a user, a group or a device, and for mail addresses.

use unicode_normalization::UnicodeNormalization;

pub(crate) const LONGEST_TEXT: usize = 254;
/// Invisible, but Persian and the scripts of India are spelt with them.
const JOINERS: [char; 2] = ['\u{200c}', '\u{200d}'];

/// Names that differ only in case, or in how an accent is encoded, count as the same name.
pub(crate) fn folded(name: &str) -> String {
    name.trim()
        .to_lowercase()
        .replace(JOINERS, "")
        .nfc()
        .collect()
}

/// At most 64 characters, without any that move a terminal's cursor or reverse the text direction.
pub(crate) fn shortened(text: &str) -> String {
    visible(text.trim()).chars().take(64).collect()
}

pub fn visible(text: &str) -> String {
    text.replace(|c| !is_visible(c), "")
}

fn is_visible(c: char) -> bool {
    !(c.is_control()
        || base::text::is_invisible(c)
        || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}'))
}

pub fn is_name(text: &str) -> bool {
    (1..=LONGEST_TEXT).contains(&text.len()) && text.trim() == text && hidden_in(text).is_none()
}

/// The first character that a name cannot have. A joiner may stand between two letters that are not ASCII.
pub(crate) fn hidden_in(text: &str) -> Option<char> {
    let is_foreign = |c: Option<char>| c.is_some_and(|c| !c.is_ascii() && is_visible(c));
    let joins = |at: usize, c: char| {
        JOINERS.contains(&c)
            && is_foreign(text[..at].chars().next_back())
            && is_foreign(text[at..].chars().nth(1))
    };
    text.char_indices()
        .find(|&(at, c)| !is_visible(c) && !joins(at, c))
        .map(|(_, c)| c)
}

pub(crate) fn is_address(text: &str) -> bool {
    for_mail(text).is_some()
}

/// A single address with its domain in ASCII. `None` if a character is special to a mail header or `sendmail`.
pub fn for_mail(text: &str) -> Option<String> {
    let is_part = |part: &str| {
        part.starts_with(|c: char| c.is_alphanumeric() || c == '_')
            && part
                .chars()
                .all(|c| c.is_alphanumeric() || ".-_+'=&#".contains(c))
            && !part.split('.').any(str::is_empty)
    };
    let (local, host) = text
        .split_once('@')
        .filter(|(local, host)| text.len() <= LONGEST_TEXT && is_part(local) && is_part(host))?;
    match host.is_ascii() {
        true => Some(text.to_owned()),
        false => Some(format!("{local}@{}", url::Host::parse(host).ok()?)),
    }
}
