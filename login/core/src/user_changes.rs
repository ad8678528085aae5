//! What has changed about a user, as fields for programs and as a text for people. Nothing ever parses that text.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::name_normalisation::strip_invisible;
use crate::records::User;

/// What an event has changed about its user. An event of release 0.9.0 or earlier has only its text.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct UserChanges {
    #[serde(rename = "changes", skip_serializing_if = "Vec::is_empty")]
    pub fields: Vec<UserFieldChange>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub groups_added: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub groups_removed: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserFieldChange {
    /// The user's member in JSON, such as `full_name`.
    pub field: String,
    pub old: Option<String>,
    pub new: Option<String>,
}

impl UserChanges {
    pub(crate) fn between(old: &User, new: &User) -> Self {
        let pairs = old.text_fields().into_iter().zip(new.text_fields());
        let fields = pairs
            .filter(|(old, new)| old != new)
            .map(|((field, old), (_, new))| UserFieldChange {
                field: field.to_owned(),
                old: old.cloned(),
                new: new.cloned(),
            });

        Self {
            fields: fields.collect(),
            ..Self::of_groups(&old.groups, &new.groups)
        }
    }

    pub(crate) fn of_groups(old: &[String], new: &[String]) -> Self {
        let (old, new) = (BTreeSet::from_iter(old), BTreeSet::from_iter(new));
        Self {
            fields: Vec::new(),
            groups_added: new.difference(&old).copied().cloned().collect(),
            groups_removed: old.difference(&new).copied().cloned().collect(),
        }
    }

    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub(crate) fn without_invisible(mut self) -> Self {
        let of_fields = self.fields.iter_mut().flat_map(|change| {
            let values = change.old.iter_mut().chain(&mut change.new);
            values.chain([&mut change.field])
        });
        let groups = self.groups_added.iter_mut().chain(&mut self.groups_removed);
        for text in of_fields.chain(groups) {
            *text = strip_invisible(text);
        }
        self
    }
}

impl UserFieldChange {
    /// The field's name for people.
    pub fn label(&self) -> String {
        self.field.trim_start_matches("stable_").replace('_', " ")
    }
}

impl fmt::Display for UserFieldChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [old, new] =
            [&self.old, &self.new].map(|value| escape(value.as_deref().unwrap_or_default()));
        write!(f, "{} \"{old}\" to \"{new}\"", self.label())
    }
}

impl User {
    /// What differs in `new`, such as `email "a@b" to "c@d"`.
    pub fn changes_to(&self, new: &Self) -> Vec<String> {
        let fields = UserChanges::between(self, new).fields;
        let mut texts = Vec::from_iter(fields.iter().map(UserFieldChange::to_string));

        if self.groups != new.groups {
            let [before, after] = [self, new].map(|user| quote_groups(&user.groups));
            // The groups follow the name and the address, as in a list of users.
            let at = fields.partition_point(|one| matches!(&*one.field, "name" | "email"));
            texts.insert(at, format!("groups {before} to {after}"));
        }
        texts
    }

    /// The fields beside the name that have a value, such as `full_name "Ann Abel"`.
    pub(crate) fn describe_fields(&self) -> Vec<String> {
        let fields = self.text_fields().into_iter().skip(1);
        let mut texts = Vec::from_iter(
            fields.filter_map(|(field, value)| Some(format!("{field} \"{}\"", escape(value?)))),
        );
        if !self.groups.is_empty() {
            texts.push(format!("groups {}", quote_groups(&self.groups)));
        }
        texts
    }

    fn text_fields(&self) -> [(&'static str, Option<&String>); 7] {
        [
            ("name", Some(&self.name)),
            ("email", self.email.as_ref()),
            ("language", self.language.as_ref()),
            ("full_name", self.full_name.as_ref()),
            ("given_name", self.given_name.as_ref()),
            ("family_name", self.family_name.as_ref()),
            ("stable_id", self.stable_id.as_ref()),
        ]
    }
}

/// Such as `"sales, staff"`. A comma within a name is escaped where it would read as the end of that name.
pub(crate) fn quote_groups(groups: &[String]) -> String {
    let names = groups.iter().map(|name| escape(name).replace(", ", "\\, "));
    format!("\"{}\"", Vec::from_iter(names).join(", "))
}

/// Keeps a value from ending its quotation marks early, and from reading as a change of another field.
fn escape(value: &str) -> String {
    value.replace('\\', "\\\\").replace('"', "\\\"")
}
