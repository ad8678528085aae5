//! Which groups a cell names. A group grants access, so no piece of a name may pass for a name.

use std::collections::HashSet;

use super::cells::trimmed;
use crate::name_normalisation::{is_email_address, normalise_group};

const OBJECTS_ADVICE: &str = "export the groups joined by semicolons";
const AMBIGUITY_ADVICE: &str = r#"these groups can be read in two ways; write them as a list such as ["sales, north", "readers"]"#;

/// What the other cells of a column show of the way in which it was written.
#[derive(Clone, Copy, Default)]
pub(super) struct GroupColumnStyle {
    /// The format has lists of its own, so brackets in a text belong to a name.
    is_structured: bool,
    /// Some tools write a list of one as a text.
    has_lists: bool,
    /// Some cell has groups that are joined by something else than a comma.
    avoids_commas: bool,
}

impl GroupColumnStyle {
    pub(super) fn detect<'c>(cells: impl Iterator<Item = &'c str>, is_structured: bool) -> Self {
        let mut style = Self {
            is_structured,
            ..Self::default()
        };
        for cell in cells {
            match as_list(cell) {
                Some(_) => style.has_lists |= is_structured,
                None => style.avoids_commas |= split_unquoted(cell, is_divider).len() > 1,
            }
        }

        style
    }

    /// # Errors
    /// What was expected instead.
    pub(super) fn read(self, cell: &str) -> Result<Vec<String>, &'static str> {
        if has_objects(cell) {
            return Err(OBJECTS_ADVICE);
        }
        as_list(cell).map_or_else(|| self.split_joined(cell).ok_or(AMBIGUITY_ADVICE), Ok)
    }

    fn split_joined(self, cell: &str) -> Option<Vec<String>> {
        // As Python, PowerShell and PostgreSQL print a list.
        let inner = [('[', ']'), ('{', '}')]
            .into_iter()
            .find_map(|(open, close)| {
                let inner = cell.strip_prefix(open)?.strip_suffix(close)?;
                (split_unquoted(inner, |c| c == close).len() == 1).then_some(inner)
            });
        let text = inner.unwrap_or(cell);

        // GAM joins the addresses of Google's groups by spaces. Where other cells are joined in another way, this one may
        // be a single name.
        if is_several_addresses(text) && !self.avoids_commas && !self.is_structured {
            return Some(text.split_whitespace().map(str::to_owned).collect());
        }

        let kinds = [";", "|", "\r\n"]
            .into_iter()
            .filter(|kind| split_unquoted(text, |c| kind.contains(c)).len() > 1)
            .count();

        let mut groups = Vec::new();
        let mut has_commas = false;
        let mut has_spaced_addresses = false;
        for part in split_unquoted(text, is_divider) {
            let pieces = split_unquoted(part, |c| c == ',');
            let plain = pieces
                .iter()
                .take_while(|one| !is_distinguished(unquote(one)));
            let plain = Vec::from_iter(plain.copied());
            let taken: usize = plain.iter().map(|piece| piece.len() + 1).sum();
            let rest = part.get(taken..).unwrap_or_default();

            let named = plain.iter().filter(|piece| !unquote(piece).is_empty());
            has_commas |= named.count() + usize::from(!rest.is_empty()) > 1;
            has_spaced_addresses |= plain.iter().copied().any(is_several_addresses);
            groups.extend(
                plain
                    .into_iter()
                    .map(unquote)
                    .chain(distinguished_names(rest)),
            );
        }
        groups.retain(|group| !group.is_empty());

        let may_be_in_a_name = kinds > 0
            || ((self.avoids_commas || self.is_structured)
                && inner.is_none()
                && text.contains(", "));
        // `CN=a|b|CN=c,DC=example` is one group with an odd name.
        let is_a_stump = |group: &&str| {
            is_distinguished(group) && split_unquoted(group, |c| c == ',').len() == 1
        };
        let is_cut_up =
            groups.iter().any(is_a_stump) && !groups.iter().all(|group| is_distinguished(group));

        let is_unclear = kinds > 1
            || is_cut_up
            || has_spaced_addresses
            || (has_commas && may_be_in_a_name)
            || (self.is_structured && inner.is_some())
            || (self.has_lists && groups.len() > 1);
        (!is_unclear).then(|| groups.into_iter().map(str::to_owned).collect())
    }
}

/// Each group once, in the form in which it is stored.
pub(crate) fn distinct(groups: &[String]) -> Vec<String> {
    let mut seen = HashSet::new();
    let all = groups
        .iter()
        .map(|group| normalise_group(group).into_owned());
    all.filter(|group| !group.is_empty() && seen.insert(group.clone()))
        .collect()
}

/// A directory's name for a group, such as `CN=Staff,DC=example`.
pub(crate) fn is_distinguished(text: &str) -> bool {
    text.trim_start()
        .get(..3)
        .is_some_and(|start| ["cn=", "ou="].contains(&&*start.to_ascii_lowercase()))
}

/// Whether the cell has objects in JSON, or the text that PowerShell prints for an object.
pub(super) fn has_objects(cell: &str) -> bool {
    let is_an_object = |text: &str| {
        let starts = [
            "[{",
            "@{",
            "System.Collections.",
            "Microsoft.ActiveDirectory.",
            "Microsoft.Graph.",
        ];
        starts.iter().any(|start| text.starts_with(start))
            || (text.starts_with("System.") && text.ends_with("[]"))
    };

    is_an_object(cell) || as_list(cell).is_some_and(|all| all.iter().any(|one| is_an_object(one)))
}

/// The names in a list of JSON count exactly as they are written.
fn as_list(cell: &str) -> Option<Vec<String>> {
    cell.starts_with('[')
        .then(|| serde_json::from_str(cell).ok())?
}

fn is_several_addresses(text: &str) -> bool {
    let mut words = text.split_whitespace();
    words.clone().nth(1).is_some() && words.all(is_email_address)
}

fn is_divider(c: char) -> bool {
    matches!(c, ';' | '|' | '\n' | '\r')
}

/// Splits at each such character, unless it follows a backslash or stands in a name in quotation marks.
fn split_unquoted(text: &str, divides: impl Fn(char) -> bool) -> Vec<&str> {
    let mut parts = Vec::new();
    let mut start = 0;
    let mut quote = None;
    let mut is_escaped = false;
    let mut begins_a_name = true;
    for (at, c) in text.char_indices() {
        match c {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            _ if quote.is_some() => quote = quote.filter(|open| *open != c),
            '"' | '\'' if begins_a_name && text[at + 1..].contains(c) => quote = Some(c),
            _ if divides(c) => {
                parts.push(&text[start..at]);
                start = at + c.len_utf8();
            }
            _ => {}
        }
        begins_a_name = c == ',' || is_divider(c) || (begins_a_name && " [{".contains(c));
    }

    parts.push(&text[start..]);
    parts
}

/// Without blanks, and without a pair of quotation marks.
fn unquote(group: &str) -> &str {
    let group = trimmed(group);
    let inner = || group.strip_prefix('\'')?.strip_suffix('\'');
    inner().unwrap_or(group)
}

/// Splits a run of distinguished names, whose commas belong to them. The next name begins with the first `CN=` after a
/// `DC=`.
fn distinguished_names(text: &str) -> Vec<&str> {
    let lower = text.to_ascii_lowercase();
    let mut starts = vec![0];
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
