//! The keys of an application that its form shows, and how a filled form becomes their values.

use login::administration::Terms;
use login::applications::Form;
use serde_json::json;

#[derive(Clone, Copy)]
pub(crate) enum Kind {
    Text,
    /// One value in each line.
    List,
    Switch,
}

pub(crate) struct Field {
    /// As in an `[[app]]` table.
    pub(crate) key: &'static str,
    pub(crate) kind: Kind,
    pub(crate) label: &'static str,
    /// What only the form says after the label.
    pub(crate) hint: &'static str,
}

const fn field(key: &'static str, kind: Kind, label: &'static str) -> Field {
    let hint = match kind {
        Kind::List => ", one in each line",
        Kind::Text | Kind::Switch => "",
    };
    Field {
        key,
        kind,
        label,
        hint,
    }
}

/// The keys that are not here keep what an operator has given them.
pub(crate) const FIELDS: &[Field] = &[
    field("name", Kind::Text, "Name that people see"),
    field(
        "redirect",
        Kind::List,
        "Addresses to return to after signing in",
    ),
    field(
        "logout_redirect",
        Kind::List,
        "Addresses to return to after signing out",
    ),
    field(
        "backchannel_logout",
        Kind::Text,
        "Address at which it hears of a logout",
    ),
    Field {
        hint: ", one in each line. Without any, everybody may",
        ..field("groups", Kind::List, "Groups that may enter")
    },
    field(
        "refresh_tokens",
        Kind::Switch,
        "People stay signed in, with refresh tokens",
    ),
    field(
        "phone",
        Kind::Switch,
        "A phone may sign somebody in on another screen",
    ),
    field(
        "device_grant",
        Kind::Switch,
        "A terminal may sign in by a code. Whoever gets a person to approve one gets in as them",
    ),
    field(
        "may_call",
        Kind::List,
        "Resources of the APIs that it may call",
    ),
    field(
        "client_credentials",
        Kind::Switch,
        "It may call those APIs in its own name",
    ),
    field(
        "resource",
        Kind::Text,
        "If it is an API: its resource, such as https://api.example",
    ),
    field(
        "introspect",
        Kind::Switch,
        "It may ask whether a token for it is active",
    ),
];

pub(crate) fn of(form: &Form) -> Terms {
    let value = |Field { key, kind, .. }: &Field| {
        let text = form.get(key).map(str::trim).filter(|text| !text.is_empty());
        match kind {
            Kind::Text => json!(text),
            Kind::Switch => json!(text.is_some()),
            Kind::List => {
                let lines = text.unwrap_or_default().lines().map(str::trim);
                lines.filter(|line| !line.is_empty()).collect()
            }
        }
    };
    let entry = |field: &Field| (field.key.to_owned(), value(field));
    FIELDS.iter().map(entry).collect()
}
