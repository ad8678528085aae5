//! A directory's users as JSON, laid out as a table: a column for each member, and a row for each entry.

use std::collections::HashMap;
use std::fmt;

use csv::StringRecord;
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};

use super::columns::{MAX_COLUMNS, is_group_title, too_many_columns};
use super::{MAX_ROWS, RosterFormat, RosterRow, RosterTable, cells, scim, too_many_people};
use crate::name_normalisation::shorten;

/// The only nested members that are read. People may be allowed to edit Okta's and Keycloak's custom attributes.
const NESTED_MEMBERS: &str = "attributes.locale name.fullName name.givenName name.familyName profile.login profile.email \
    profile.displayName profile.firstName profile.lastName profile.preferredLanguage profile.locale profile.employeeNumber";
/// The members by which APIs speak of pages, in lower case and with only their letters.
const MORE_PAGES_MEMBERS: &str = "odatanextlink more hasmore hasnext hasnextpage truncated istruncated paginationtoken continuationtoken \
    skiptoken previous prev";
const TOTAL_MEMBERS: &str = "total totalresults totalcount totalitems totalelements totalrecords totalsize totalusers count odatacount";
const PAGING_MEMBERS: &str =
    "meta metadata responsemetadata links page pageinfo paging pagination resultinfo";

/// Keycloak's realm, or an answer of an API.
#[derive(Deserialize)]
struct UserListEnvelope {
    #[serde(alias = "value")]
    users: Option<RosterTableBuilder>,
    /// A list response of SCIM (RFC 7644, section 3.4.2).
    #[serde(rename = "Resources", alias = "resources")]
    #[serde(default, deserialize_with = "resources")]
    resources: Option<RosterTableBuilder>,
    #[serde(flatten)]
    others: Map<String, Value>,
}

/// Builds the table one entry at a time, so that the whole file is never in memory as a tree.
#[derive(Default)]
pub(super) struct RosterTableBuilder {
    column_indices: HashMap<String, usize>,
    heading: StringRecord,
    rows: Vec<RosterRow>,
    are_scim: bool,
    /// How many resources of SCIM are no users.
    others: usize,
}

/// A CSV file whose first title is `[Name]` also begins with a bracket, so the next character decides.
pub(super) fn is_json(text: &str) -> bool {
    let inner = text.trim_start().strip_prefix(['[', '{']);
    inner.is_some_and(|inner| inner.trim_start().starts_with(['{', '"', ']', '}']))
}

pub(super) fn parse_table(text: &str) -> Result<RosterTable, String> {
    if text.trim_start().starts_with('[') {
        let entries: RosterTableBuilder = serde_json::from_str(text).map_err(describe_error)?;
        return entries.finish(RosterFormat::Json);
    }

    let all: UserListEnvelope = serde_json::from_str(text).map_err(describe_error)?;
    let resources = match (all.resources, scim::attribute(&all.others, "resources")) {
        (None, Some(list)) => resources(list).map_err(describe_error)?,
        (found, _) => found,
    };
    let entries = all.users.xor(resources);
    let entries = entries.ok_or_else(|| describe_error(Error::missing_field("users")))?;

    match find_paging_member(&all.others, entries.rows.len() + entries.others) {
        Some(member) => Err(format!(
            "this is only one page of the directory, according to the JSON member {:?}; join all pages into one list",
            shorten(member)
        )),
        None => entries.finish(RosterFormat::Json),
    }
}

/// The member by which an answer with `count` users says that there are others, before them or after them.
fn find_paging_member(members: &Map<String, Value>, count: usize) -> Option<&str> {
    members.iter().find_map(|(name, value)| {
        let key = name
            .to_lowercase()
            .replace(|c: char| !c.is_alphabetic(), "");
        let is_among = |keys: &str| keys.split(' ').any(|known| known == key);
        let number = value.as_u64().or_else(|| value.as_str()?.parse().ok());
        let is_over = |limit: usize| number.is_some_and(|number| number > limit as u64);

        let is_set = match value {
            Value::Object(inner) if is_among(PAGING_MEMBERS) => {
                return find_paging_member(inner, count);
            }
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

        let says_so = (is_set && (key.starts_with("next") || is_among(MORE_PAGES_MEMBERS)))
            || (is_among(TOTAL_MEMBERS) && is_over(count))
            || (is_among("start offset skip") && is_over(0))
            || (is_among("startindex page currentpage pages totalpages pagecount lastpage")
                && is_over(1));
        says_so.then_some(&**name)
    })
}

fn resources<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<RosterTableBuilder>, D::Error> {
    let entries = RosterTableBuilder {
        are_scim: true,
        ..RosterTableBuilder::default()
    };
    deserializer.deserialize_seq(entries).map(Some)
}

fn describe_error(error: serde_json::Error) -> String {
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

impl RosterTableBuilder {
    pub(super) fn add(&mut self, number: usize, entry: Map<String, Value>) -> Result<(), String> {
        if self.rows.len() == MAX_ROWS {
            return Err(too_many_people());
        }

        let mut row = Vec::new();
        // Exporters write null for what they have not fetched, so null alone makes no column.
        let members = entry.into_iter().flat_map(flatten_member);
        for (title, value) in members.filter(|(_, value)| !value.is_null()) {
            let text = cell(&value, is_group_title(&title));
            let at = *self
                .column_indices
                .entry(title)
                .or_insert_with_key(|title| {
                    self.heading.push_field(title);
                    self.heading.len() - 1
                });
            if at == MAX_COLUMNS {
                return Err(too_many_columns());
            }
            row.resize(row.len().max(at + 1), String::new());
            row[at] = text;
        }

        self.rows.push((number, row.into()));
        Ok(())
    }

    pub(super) fn finish(self, source: RosterFormat) -> Result<RosterTable, String> {
        let others = (self.others > 0)
            .then(|| format!("SCIM resources that are not users: {}", self.others));
        match (self.rows.is_empty(), others) {
            (true, None) => Err("the list contains no users".into()),
            (true, Some(others)) => Err(format!(
                "the list contains no users, only {others}; export /Users"
            )),
            (false, others) => Ok(RosterTable {
                heading: self.heading,
                rows: self.rows,
                source: if self.are_scim {
                    RosterFormat::Scim
                } else {
                    source
                },
                notes: Vec::from_iter(others),
            }),
        }
    }
}

fn flatten_member((title, value): (String, Value)) -> Vec<(String, Value)> {
    match (&*title, value) {
        ("attributes" | "name" | "profile", Value::Object(members)) => members
            .into_iter()
            .map(|(inner, value)| (format!("{title}.{inner}"), value))
            .filter(|(title, _)| NESTED_MEMBERS.split(' ').any(|known| known == title))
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

impl<'de> Deserialize<'de> for RosterTableBuilder {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(Self::default())
    }
}

impl<'de> Visitor<'de> for RosterTableBuilder {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut list: A) -> Result<Self, A::Error> {
        while let Some(entry) = list.next_element()? {
            self.are_scim |= scim::is_resource(&entry);
            let user = match self.are_scim {
                true => scim::flatten_user(entry).map_err(A::Error::custom)?,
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
