//! Parses single cells of a list of users.

use base::text::is_invisible;

use crate::name_normalisation::{first_invisible, strip_invisible};
use crate::translations::is_language;

/// Stands for an object in JSON, or for a list of them.
pub(super) const NESTED: &str = "[{...}]";
/// Stands for a person's groups, of which the directory has given only a part.
pub(super) const CUT_OFF: &str = "[...]";

/// The classes of LDAP for machines, trusts and the addresses of outsiders. Active Directory counts some as persons.
pub(super) const NON_PERSON_CLASSES: &str = "computer device contact trusteddomain sambatrusteddomain sambatrusteddomainpassword ipahost ipaservice \
    msds-managedserviceaccount msds-groupmanagedserviceaccount";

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

/// What an exporter has written in its own way: a database's empty value, or the hex of csvde.
pub(super) fn decode(cell: &str) -> String {
    let from_hex =
        || String::from_utf8(hex::decode(cell.strip_prefix("X'")?.strip_suffix('\'')?).ok()?).ok();
    match cell {
        "NULL" | "\\N" => String::new(),
        _ => from_hex()
            .filter(|text| !text.contains(|c: char| c.is_control()))
            .unwrap_or_else(|| cell.to_owned()),
    }
}

/// A real name is only displayed, so a pasted tab or direction mark is removed instead of refused.
pub(super) fn real_name(cell: &str) -> String {
    match first_invisible(cell) {
        None => cell.to_owned(),
        Some(_) => {
            let words = cell.split_whitespace().map(strip_invisible);
            Vec::from_iter(words.filter(|word| !word.is_empty())).join(" ")
        }
    }
}

/// Of Microsoft's `SMTP:ann@a.example+smtp:ann@b.example`, the one after capitals. Any other cell is an address.
pub(super) fn primary_address(cell: &str) -> &str {
    let lower = cell.to_ascii_lowercase();
    if !["smtp:", "sip:", "x500:"]
        .iter()
        .any(|kind| lower.contains(kind))
    {
        return cell;
    }

    let rest = cell.split_once("SMTP:").unwrap_or_default().1;
    let host = rest.find('@').unwrap_or_default();
    &rest[..rest[host..]
        .find(['+', ';', ',', ' ', '"'])
        .map_or(rest.len(), |end| host + end)]
}

pub(super) fn parse_bool(cell: &str) -> Option<bool> {
    match_yes_or_no(
        cell,
        "true t yes y 1 x wahr ja vrai oui",
        "false f no n 0 falsch nein faux non",
    )
}

/// Whether the person may log in. Okta has the most words for it.
pub(super) fn parse_status(cell: &str) -> Option<bool> {
    match_yes_or_no(
        cell,
        "active enabled allowed aktiv provisioned pendinguseraction recovery passwordreset passwordexpired lockedout",
        "disabled inactive suspended deactivated deprovisioned staged archived blocked deleted terminated left inaktiv deaktiviert gesperrt",
    ).or_else(|| parse_bool(cell))
}

fn match_yes_or_no(cell: &str, yes: &str, no: &str) -> Option<bool> {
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

/// `de` of `de-AT`, `de_AT.UTF-8` or `Deutsch`. `None` leaves the instance's default.
pub(super) fn parse_language(cell: &str) -> Option<String> {
    let word = cell
        .split(|c: char| !c.is_alphabetic())
        .find(|word| !word.is_empty())?
        .to_lowercase();
    match word.as_str() {
        "english" | "englisch" => Some("en".to_owned()),
        "german" | "deutsch" => Some("de".to_owned()),
        _ => is_language(&word).then_some(word),
    }
}
