//! A directory's users as JSON, laid out as a table: a column for each member, and a row for each entry.

use std::collections::HashMap;
use std::fmt;

use csv::StringRecord;
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};

use super::columns::{MOST_COLUMNS, is_of_groups, too_many_columns};
use super::{MOST_ROWS, Row, Source, Table, cells, scim, too_many_people};
use crate::names::shortened;

/// The only nested members that are read. People may be allowed to edit Okta's and Keycloak's custom attributes.
const INNER: &str = "attributes.locale name.fullName name.givenName name.familyName profile.login profile.email \
    profile.displayName profile.firstName profile.lastName profile.preferredLanguage profile.locale profile.employeeNumber";
/// The members by which APIs speak of pages, in lower case and with only their letters.
const MORE: &str = "odatanextlink more hasmore hasnext hasnextpage truncated istruncated paginationtoken continuationtoken \
    skiptoken previous prev";
const TOTALS: &str = "total totalresults totalcount totalitems totalelements totalrecords totalsize totalusers count odatacount";
const ABOUT_PAGES: &str =
    "meta metadata responsemetadata links page pageinfo paging pagination resultinfo";

/// Keycloak's realm, or an answer of an API.
#[derive(Deserialize)]
struct Wrapped {
    #[serde(alias = "value")]
    users: Option<Entries>,
    /// A list response of SCIM (RFC 7644, section 3.4.2).
    #[serde(rename = "Resources", alias = "resources")]
    #[serde(default, deserialize_with = "resources")]
    resources: Option<Entries>,
    #[serde(flatten)]
    others: Map<String, Value>,
}

/// Builds the table one entry at a time, so that the whole file is never in memory as a tree.
#[derive(Default)]
pub(super) struct Entries {
    places: HashMap<String, usize>,
    heading: StringRecord,
    rows: Vec<Row>,
    are_scim: bool,
    /// How many resources of SCIM are no users.
    others: usize,
}

/// A CSV file whose first title is `[Name]` also begins with a bracket, so the next character decides.
pub(super) fn is_json(text: &str) -> bool {
    let inner = text.trim_start().strip_prefix(['[', '{']);
    inner.is_some_and(|inner| inner.trim_start().starts_with(['{', '"', ']', '}']))
}

pub(super) fn table(text: &str) -> Result<Table, String> {
    if text.trim_start().starts_with('[') {
        let entries: Entries = serde_json::from_str(text).map_err(explained)?;
        return entries.finish(Source::Json);
    }

    let all: Wrapped = serde_json::from_str(text).map_err(explained)?;
    let resources = match (all.resources, scim::attribute(&all.others, "resources")) {
        (None, Some(list)) => resources(list).map_err(explained)?,
        (found, _) => found,
    };
    let entries = all.users.xor(resources);
    let entries = entries.ok_or_else(|| explained(Error::missing_field("users")))?;

    match sign_of_pages(&all.others, entries.rows.len() + entries.others) {
        Some(member) => Err(format!(
            "this is only one page of the directory, as its member {:?} shows; join all pages into one list",
            shortened(member)
        )),
        None => entries.finish(Source::Json),
    }
}

/// The member by which an answer with `count` users says that there are others, before them or after them.
fn sign_of_pages(members: &Map<String, Value>, count: usize) -> Option<&str> {
    members.iter().find_map(|(name, value)| {
        let key = name
            .to_lowercase()
            .replace(|c: char| !c.is_alphabetic(), "");
        let is_among = |keys: &str| keys.split(' ').any(|known| known == key);
        let number = value.as_u64().or_else(|| value.as_str()?.parse().ok());
        let is_over = |most: usize| number.is_some_and(|number| number > most as u64);

        let is_set = match value {
            Value::Object(inner) if is_among(ABOUT_PAGES) => return sign_of_pages(inner, count),
            Value::Object(inner) => inner.values().any(|value| !value.is_null()),
            Value::Array(links) if key == "links" => {
                return links
                    .iter()
                    .any(|link| link["rel"] == "next")
                    .then_some(&**name);
            }
            Value::String(text) => !text.is_empty() && text != "false",
            Value::Bool(is_true) => *is_true,
            _ => is_over(0),
        };

        let says_so = (is_set && (key.starts_with("next") || is_among(MORE)))
            || (is_among(TOTALS) && is_over(count))
            || (is_among("start offset skip") && is_over(0))
            || (is_among("startindex page currentpage pages totalpages pagecount lastpage")
                && is_over(1));
        says_so.then_some(&**name)
    })
}

fn resources<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Entries>, D::Error> {
    let entries = Entries {
        are_scim: true,
        ..Entries::default()
    };
    deserializer.deserialize_seq(entries).map(Some)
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

    format!(
        "{what}; JSON must be one list of users in [ ], alone or as \"users\", \"value\" or \"Resources\""
    )
}

impl Entries {
    pub(super) fn add(&mut self, number: usize, entry: Map<String, Value>) -> Result<(), String> {
        if self.rows.len() == MOST_ROWS {
            return Err(too_many_people());
        }

        let mut row = Vec::new();
        // Exporters write null for what they have not fetched, so null alone makes no column.
        let members = entry.into_iter().flat_map(flattened);
        for (title, value) in members.filter(|(_, value)| !value.is_null()) {
            let text = cell(&value, is_of_groups(&title));
            let at = *self.places.entry(title).or_insert_with_key(|title| {
                self.heading.push_field(title);
                self.heading.len() - 1
            });
            if at == MOST_COLUMNS {
                return Err(too_many_columns());
            }
            row.resize(row.len().max(at + 1), String::new());
            row[at] = text;
        }

        self.rows.push((number, row.into()));
        Ok(())
    }

    pub(super) fn finish(self, source: Source) -> Result<Table, String> {
        let others = (self.others > 0)
            .then(|| format!("resources of SCIM that are no users: {}", self.others));
        match (self.rows.is_empty(), others) {
            (true, None) => Err("the list contains no users".into()),
            (true, Some(others)) => Err(format!(
                "the list contains no users, only {others}; export /Users"
            )),
            (false, others) => Ok(Table {
                heading: self.heading,
                rows: self.rows,
                source: if self.are_scim { Source::Scim } else { source },
                notes: Vec::from_iter(others),
            }),
        }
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
/// A list of groups stays a list, so that nothing in a group's name is taken for punctuation.
fn cell(value: &Value, has_groups: bool) -> String {
    match value {
        Value::String(text) if has_groups => text.trim().to_owned(),
        Value::String(text) => cells::trimmed(text).to_owned(),
        Value::Array(items) => match &items[..] {
            [] | [Value::Null] => String::new(),
            [one @ Value::String(text)] if !has_groups && !text.contains([',', ';', '|']) => {
                cell(one, false)
            }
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
            self.are_scim |= scim::is_resource(&entry);
            let user = match self.are_scim {
                true => scim::user(entry).map_err(A::Error::custom)?,
                false => Some(entry),
            };
            match user {
                Some(user) => self
                    .add(self.rows.len() + self.others + 1, user)
                    .map_err(A::Error::custom)?,
                None => self.others += 1,
            }
        }
        Ok(self)
    }
}
