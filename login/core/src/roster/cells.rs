//! What a cell of a list says.

use base::text::is_invisible;

use crate::words::is_language;

/// Without blanks, and without the quotation marks that stay when a blank comes before them.
pub(super) fn trimmed(cell: &str) -> &str {
    let cell = cell.trim_matches(|c: char| c.is_whitespace() || is_invisible(c));
    let quoted = [('"', '"'), ('“', '”'), ('„', '“')]
        .into_iter()
        .find_map(|(open, close)| cell.strip_prefix(open)?.strip_suffix(close));
    quoted
        .filter(|inner| !inner.contains('"'))
        .map_or(cell, str::trim)
}

pub(super) fn truth(cell: &str) -> Option<bool> {
    decide(
        cell,
        "true t yes y 1 x wahr ja vrai oui",
        "false f no n 0 falsch nein faux non",
    )
}

/// Whether the person may log in. Okta has the most words for it.
pub(super) fn status(cell: &str) -> Option<bool> {
    decide(
        cell,
        "active enabled allowed aktiv provisioned pendinguseraction recovery passwordreset passwordexpired lockedout",
        "disabled inactive suspended deactivated deprovisioned staged archived blocked deleted terminated left inaktiv deaktiviert gesperrt",
    )
}

fn decide(cell: &str, yes: &str, no: &str) -> Option<bool> {
    let word = cell.to_lowercase().replace([' ', '_', '-'], "");
    [(yes, true), (no, false)]
        .into_iter()
        .find_map(|(words, verdict)| {
            words
                .split(' ')
                .any(|known| known == word)
                .then_some(verdict)
        })
}

/// `de` of `de-AT`, `de_AT.UTF-8` or `Deutsch`. `None` leaves the site's default.
pub(super) fn language(cell: &str) -> Option<String> {
    let word = cell
        .split(|c: char| !c.is_alphabetic())
        .next()?
        .to_lowercase();
    match word.as_str() {
        "english" | "englisch" => Some("en".to_owned()),
        "german" | "deutsch" => Some("de".to_owned()),
        _ => is_language(&word).then_some(word),
    }
}

/// A directory's name for a group, such as `CN=Staff,DC=example`.
pub(super) fn is_distinguished(text: &str) -> bool {
    text.trim_start()
        .get(..3)
        .is_some_and(|start| start.eq_ignore_ascii_case("cn="))
}

/// `None` if the cell has only the name of a type, as PowerShell prints for a list.
pub(super) fn groups(cell: &str) -> Option<Vec<String>> {
    if cell.starts_with("System.") || cell.starts_with("Microsoft.ActiveDirectory.") {
        return None;
    }
    if let Ok(groups) = serde_json::from_str(cell) {
        return Some(groups);
    }
    // As Python, PowerShell and PostgreSQL print a list.
    let inner = [('[', ']'), ('{', '}')]
        .into_iter()
        .find_map(|(open, close)| cell.strip_prefix(open)?.strip_suffix(close));
    let mut groups = Vec::new();
    for part in inner.unwrap_or(cell).split([';', '|', '\n', '\r']) {
        match is_distinguished(part.trim_start_matches([' ', '"', '\''])) {
            true => groups.extend(distinguished_names(part)),
            false => groups.extend(part.split(',')),
        }
    }
    let bare = |group: &str| trimmed(group).trim_matches(['"', '\'']).to_owned();
    let groups = groups
        .into_iter()
        .map(bare)
        .filter(|group| !group.is_empty());
    Some(groups.collect())
}

/// Their commas belong to them. The next begins with the first `CN=` after a `DC=`.
fn distinguished_names(text: &str) -> Vec<&str> {
    let (lower, mut starts) = (text.to_ascii_lowercase(), vec![0]);
    let mut before = 0;
    for (at, _) in lower.match_indices("cn=") {
        if lower[before..at].contains("dc=") {
            starts.push(at);
        }
        before = at;
    }
    starts.push(text.len());
    starts
        .windows(2)
        .map(|ends| text[ends[0]..ends[1]].trim_matches([' ', ',', '"', '\'']))
        .collect()
}
