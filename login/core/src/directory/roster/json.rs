//! A directory's users as JSON, laid out as a table: a column for each member, and a row for each entry.

use std::collections::HashMap;
use std::fmt;

use csv::StringRecord;
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};

use super::columns::{MOST_COLUMNS, too_many_columns};
use super::{MOST_ROWS, Source, Table, cells, too_many_people};

/// The only nested members that are read. People may be allowed to edit Okta's and Keycloak's custom attributes.
const INNER: &str = "attributes.locale name.fullName name.givenName name.familyName profile.login profile.email \
    profile.displayName profile.firstName profile.lastName profile.preferredLanguage profile.locale profile.employeeNumber";

/// Keycloak's realm, or an answer of Google's or Microsoft's API.
#[derive(Deserialize)]
struct Wrapped {
    #[serde(alias = "value")]
    users: Entries,
    #[serde(
        rename = "nextPageToken",
        alias = "@odata.nextLink",
        alias = "odata.nextLink"
    )]
    next_page: Option<String>,
}

/// Filled one entry at a time, so that the whole file is never in memory as a tree.
#[derive(Default)]
struct Entries {
    places: HashMap<String, usize>,
    heading: StringRecord,
    rows: Vec<StringRecord>,
}

/// A CSV file whose first title is `[Name]` also begins with a bracket, so the next character decides.
pub(super) fn is_json(text: &str) -> bool {
    let inner = text.trim_start().strip_prefix(['[', '{']);
    inner.is_some_and(|inner| inner.trim_start().starts_with(['{', '"', ']', '}']))
}

pub(super) fn table(text: &str) -> Result<Table, String> {
    let read = match text.trim_start().starts_with('[') {
        true => serde_json::from_str(text).map(|entries| (entries, None)),
        false => serde_json::from_str(text).map(|all: Wrapped| (all.users, all.next_page)),
    };
    let (Entries { heading, rows, .. }, next_page) = read.map_err(explained)?;
    if next_page.is_some_and(|link| !link.is_empty()) {
        return Err("this is only one page of the directory; join all pages into one list".into());
    }
    match rows.is_empty() {
        true => Err("the list contains no users".into()),
        false => Ok(Table {
            heading,
            rows: (1..).zip(rows).collect(),
            source: Source::Json,
        }),
    }
}

fn explained(error: serde_json::Error) -> String {
    let mut what = error.to_string();
    // serde quotes the text, which may be a whole export with the hashes of its passwords.
    if what.starts_with("invalid type: string") {
        what = format!(
            "unexpected text at line {} column {}",
            error.line(),
            error.column()
        );
    }
    format!("{what}; JSON must be one list of users in [ ], alone or as \"users\" or \"value\"")
}

impl Entries {
    fn add(&mut self, entry: Map<String, Value>) -> Result<(), String> {
        if self.rows.len() == MOST_ROWS {
            return Err(too_many_people());
        }
        let mut row = Vec::new();
        // Exporters write null for what they have not fetched, so null alone makes no column.
        let members = entry.into_iter().flat_map(flattened);
        for (title, value) in members.filter(|(_, value)| !value.is_null()) {
            let at = *self.places.entry(title).or_insert_with_key(|title| {
                self.heading.push_field(title);
                self.heading.len() - 1
            });
            if at == MOST_COLUMNS {
                return Err(too_many_columns());
            }
            row.resize(row.len().max(at + 1), String::new());
            row[at] = cell(&value);
        }
        self.rows.push(row.into());
        Ok(())
    }
}

fn flattened((title, value): (String, Value)) -> Vec<(String, Value)> {
    match (&*title, value) {
        ("attributes" | "name" | "profile", Value::Object(members)) => members
            .into_iter()
            .map(|(inner, value)| (format!("{title}.{inner}"), value))
            .filter(|(title, _)| INNER.split(' ').any(|known| known == title))
            .collect(),
        (_, value) => vec![(title, value)],
    }
}

/// What is nested stays out, since hashes of passwords are among it. LDAP's tools write each value as a list of one.
fn cell(value: &Value) -> String {
    match value {
        Value::String(text) => cells::trimmed(text).to_owned(),
        Value::Array(items) => match &items[..] {
            [] | [Value::Null] => String::new(),
            [one @ Value::String(text)] if !text.contains([',', ';', '|']) => cell(one),
            _ if items.iter().all(Value::is_string) => value.to_string(),
            _ => cells::NESTED.to_owned(),
        },
        Value::Object(members) if members.is_empty() => String::new(),
        Value::Object(_) => cells::NESTED.to_owned(),
        other => other.to_string(),
    }
}

impl<'de> Deserialize<'de> for Entries {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(Self::default())
    }
}

impl<'de> Visitor<'de> for Entries {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut list: A) -> Result<Self, A::Error> {
        while let Some(entry) = list.next_element()? {
            self.add(entry).map_err(A::Error::custom)?;
        }
        Ok(self)
    }
}
