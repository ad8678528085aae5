//! Walks a TOML document and collects all mistakes instead of stopping at the first.

use std::fmt;
use std::ops::Range;
use std::str::FromStr;

use toml::de::{DeTable, DeValue};

/// Keys that belong above the first table. TOML assigns a key at the end of a file to the last table.
const TOP_LEVEL_KEYS: [&str; 6] = [
    "authority",
    "succeeds",
    "forget_backups_before",
    "follows",
    "suites",
    "some_hold_two",
];

/// The document's text and the mistakes found so far.
pub(super) struct PlanReader<'t> {
    text: &'t str,
    mistakes: Vec<PlanMistake>,
}

/// One table of the document, with its path for error messages.
pub(super) struct PlanSection<'d> {
    path: String,
    line: usize,
    table: &'d DeTable<'d>,
}

/// A value and its line.
#[derive(Clone, Copy)]
pub(super) struct ValueAtLine<T> {
    pub(super) value: T,
    pub(super) line: usize,
}

impl<'t> PlanReader<'t> {
    pub(super) fn new(text: &'t str) -> Self {
        Self {
            text,
            mistakes: Vec::new(),
        }
    }

    /// Records a mistake in `field` on `line`.
    pub(super) fn record_mistake(
        &mut self,
        line: usize,
        field: impl Into<String>,
        message: impl Into<String>,
    ) {
        self.mistakes.push(PlanMistake {
            line,
            field: field.into(),
            message: message.into(),
        });
    }

    pub(super) fn line_of(&self, span: Range<usize>) -> usize {
        let before = self
            .text
            .as_bytes()
            .get(..span.start)
            .unwrap_or(self.text.as_bytes());
        before.iter().filter(|byte| **byte == b'\n').count() + 1
    }

    /// All mistakes, in line order. A line that is not valid TOML gets only its syntax error, because its fields may be
    /// misread.
    pub(super) fn into_mistakes(mut self) -> Vec<PlanMistake> {
        let is_not_toml = |mistake: &&PlanMistake| mistake.field.is_empty();
        let broken = self.mistakes.iter().filter(is_not_toml);
        let broken: Vec<_> = broken.map(|mistake| mistake.line).collect();
        self.mistakes
            .retain(|mistake| mistake.field.is_empty() || !broken.contains(&mistake.line));

        self.mistakes.sort_by_key(|mistake| mistake.line);
        self.mistakes
    }

    /// The required table under `key`.
    pub(super) fn table<'d>(
        &mut self,
        section: &PlanSection<'d>,
        key: &str,
    ) -> Option<PlanSection<'d>> {
        let found = self.required(section, key, "a table")?;
        let path = section.field_path(key);
        match found.value {
            DeValue::Table(table) => Some(PlanSection {
                path,
                line: found.line,
                table,
            }),
            other => self.wrong_type(found.line, path, "a table", other),
        }
    }

    /// The table under `key`, if present.
    pub(super) fn optional_table<'d>(
        &mut self,
        section: &PlanSection<'d>,
        key: &str,
    ) -> Option<PlanSection<'d>> {
        self.find(section, key)?;
        self.table(section, key)
    }

    /// The tables `[[key]]`. At least one is required.
    pub(super) fn tables<'d>(
        &mut self,
        section: &PlanSection<'d>,
        key: &str,
    ) -> Option<Vec<PlanSection<'d>>> {
        let found = self.required(section, key, "one or more tables")?;
        let path = section.field_path(key);
        let DeValue::Array(array) = found.value else {
            return self.wrong_type(found.line, path, "tables written [[...]]", found.value);
        };

        let mut tables = Vec::new();
        for (at, element) in array.iter().enumerate() {
            let line = self.line_of(element.span());
            let path = format!("{path}[{}]", at + 1);
            match element.get_ref() {
                DeValue::Table(table) => tables.push(PlanSection { path, line, table }),
                other => self.wrong_type(line, path, "a table", other).unwrap_or(()),
            }
        }

        Some(tables)
    }

    /// The required string under `key`.
    pub(super) fn string<'d>(
        &mut self,
        section: &PlanSection<'d>,
        key: &str,
    ) -> Option<ValueAtLine<&'d str>> {
        let found = self.required(section, key, "a string")?;
        self.as_string(found, section.field_path(key))
    }

    /// The string under `key`, if present.
    pub(super) fn optional_string<'d>(
        &mut self,
        section: &PlanSection<'d>,
        key: &str,
    ) -> Option<ValueAtLine<&'d str>> {
        let found = self.find(section, key)?;
        self.as_string(found, section.field_path(key))
    }

    /// The required, non-empty array of strings under `key`.
    pub(super) fn strings<'d>(
        &mut self,
        section: &PlanSection<'d>,
        key: &str,
    ) -> Option<Vec<ValueAtLine<&'d str>>> {
        let found = self.required(section, key, "a list of strings")?;
        let path = section.field_path(key);
        let DeValue::Array(array) = found.value else {
            return self.wrong_type(found.line, path, "a list of strings", found.value);
        };
        if array.is_empty() {
            self.record_mistake(found.line, path, "is empty; name at least one");
            return None;
        }

        let elements: Vec<_> = array
            .iter()
            .map(|element| ValueAtLine {
                value: element.get_ref(),
                line: self.line_of(element.span()),
            })
            .collect();
        elements
            .into_iter()
            .map(|element| self.as_string(element, path.clone()))
            .collect()
    }

    /// The required whole number under `key`.
    pub(super) fn integer(
        &mut self,
        section: &PlanSection<'_>,
        key: &str,
    ) -> Option<ValueAtLine<u64>> {
        let found = self.required(section, key, "a whole number")?;
        let path = section.field_path(key);
        let DeValue::Integer(integer) = found.value else {
            return self.wrong_type(found.line, path, "a whole number", found.value);
        };

        match u64::from_str_radix(integer.as_str(), integer.radix()) {
            Ok(value) => Some(ValueAtLine {
                value,
                line: found.line,
            }),
            Err(_) => {
                self.record_mistake(
                    found.line,
                    path,
                    format!(
                        "is {}; expected a whole number, 0 or more",
                        integer.as_str()
                    ),
                );
                None
            }
        }
    }

    /// Reports every key of `section` that is not in `known`, and suggests the nearest known key.
    pub(super) fn report_unknown_keys(&mut self, section: &PlanSection<'_>, known: &[&str]) {
        self.report_unknown_keys_except(section, known, &[]);
    }

    /// Reports unknown keys as [`Self::report_unknown_keys`] does, except those in `refused`, for which the caller has its own message.
    pub(super) fn report_unknown_keys_except(
        &mut self,
        section: &PlanSection<'_>,
        known: &[&str],
        refused: &[&str],
    ) {
        for key in section.table.keys() {
            let name = key.get_ref().as_ref();
            if !known.contains(&name) && !refused.contains(&name) {
                let line = self.line_of(key.span());
                let hint = match nearest(name, known) {
                    _ if !section.path.is_empty() && TOP_LEVEL_KEYS.contains(&name) => {
                        "is inside a table; move the line up to just below `plan = 1`".to_owned()
                    }
                    Some(near) => format!("is not a known key; did you mean `{near}`?"),
                    None => format!(
                        "is not a known key; the keys allowed here are {}",
                        known.join(", ")
                    ),
                };
                self.record_mistake(line, section.field_path(&shorten(name)), hint);
            }
        }
    }

    /// The line of `key`, if it is present.
    pub(super) fn line_of_key(&self, section: &PlanSection<'_>, key: &str) -> Option<usize> {
        self.find(section, key).map(|found| found.line)
    }

    fn find<'d>(
        &self,
        section: &PlanSection<'d>,
        key: &str,
    ) -> Option<ValueAtLine<&'d DeValue<'d>>> {
        let (name, value) = section.table.get_key_value(key)?;
        Some(ValueAtLine {
            value: value.get_ref(),
            line: self.line_of(name.span()),
        })
    }

    fn required<'d>(
        &mut self,
        section: &PlanSection<'d>,
        key: &str,
        kind: &str,
    ) -> Option<ValueAtLine<&'d DeValue<'d>>> {
        let found = self.find(section, key);
        if found.is_none() {
            self.record_mistake(
                section.line,
                section.field_path(key),
                format!("is missing; expected {kind}"),
            );
        }
        found
    }

    fn as_string<'d>(
        &mut self,
        found: ValueAtLine<&'d DeValue<'d>>,
        path: String,
    ) -> Option<ValueAtLine<&'d str>> {
        match found.value {
            DeValue::String(text) => Some(ValueAtLine {
                value: text.as_ref(),
                line: found.line,
            }),
            other => self.wrong_type(found.line, path, "a string", other),
        }
    }

    fn wrong_type<T>(
        &mut self,
        line: usize,
        path: String,
        kind: &str,
        value: &DeValue<'_>,
    ) -> Option<T> {
        self.record_mistake(
            line,
            path,
            format!("has type {}; expected {kind}", value.type_str()),
        );
        None
    }
}

impl<'d> PlanSection<'d> {
    pub(super) fn root(table: &'d DeTable<'d>) -> Self {
        Self {
            path: String::new(),
            line: 1,
            table,
        }
    }

    pub(super) fn line(&self) -> usize {
        self.line
    }

    /// The path of `key` in this section, such as `unlock.holders[2].name`.
    pub(super) fn field_path(&self, key: &str) -> String {
        if self.path.is_empty() {
            key.to_owned()
        } else {
            format!("{}.{key}", self.path)
        }
    }
}

/// The known name that `name` is most likely a typo for.
fn nearest<'k>(name: &str, known: &[&'k str]) -> Option<&'k str> {
    if name.len() > 64 {
        return None;
    }

    let scored = known
        .iter()
        .map(|candidate| (strsim::levenshtein(name, candidate), *candidate));
    scored
        .min()
        .filter(|(edits, near)| *edits <= near.len().max(3) / 3)
        .map(|(_, near)| near)
}

fn shorten(name: &str) -> String {
    name.chars().take(64).collect()
}

pub(super) fn read_parsed<T: FromStr<Err: fmt::Display>>(
    reader: &mut PlanReader<'_>,
    section: &PlanSection<'_>,
    key: &str,
) -> Option<T> {
    let text = reader.string(section, key)?;
    parse_value(reader, section.field_path(key), text)
}

/// One mistake in a plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlanMistake {
    /// The line, from 1. For something that is missing, the line of the table it is missing from.
    pub line: usize,
    /// The field, such as `unlock.holders[2].name`. Empty for a TOML syntax error.
    pub field: String,
    /// What is wrong, worded to follow the field's name.
    pub message: String,
}

impl fmt::Display for PlanMistake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.field.is_empty() {
            write!(f, "line {}: {}", self.line, self.message)
        } else {
            write!(f, "line {}: `{}` {}", self.line, self.field, self.message)
        }
    }
}

pub(super) fn parse_value<T: FromStr<Err: fmt::Display>>(
    reader: &mut PlanReader<'_>,
    field: String,
    text: ValueAtLine<&str>,
) -> Option<T> {
    text.value
        .parse()
        .map_err(|error| reader.record_mistake(text.line, field, format!("is not valid: {error}")))
        .ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typos_are_near_and_other_words_are_not() {
        assert_eq!(nearest("sign-key", &["name", "sign_key"]), Some("sign_key"));
        assert_eq!(nearest("holder", &["m", "n", "holders"]), Some("holders"));
        assert_eq!(nearest("pin", &["token_label", "token_serial"]), None);
    }
}
