//! The keys of an application that its form shows, and how a filled form becomes their values.

use login::administration::Terms;
use login::applications::Form;
use serde_json::{Map, Value, json};

/// More than an application may have, so that the verifier's message names the limit.
const MOST_ROWS: usize = 500;

#[derive(Clone, Copy)]
pub(crate) enum Kind {
    Text,
    /// One value in each line.
    List,
    /// A list that limits something. An empty box sets no limit, and the tick `KEY.none` stands for an empty list.
    Limit,
    Switch,
    /// A list of rules. Each of these members of rule N has the input `KEY.N.MEMBER`, and `KEY` has the number of rows.
    Rules(&'static [Member]),
}

pub(crate) struct Member {
    pub(crate) key: &'static str,
    pub(crate) label: &'static str,
    is_optional: bool,
}

pub(crate) struct Field {
    /// The key, as in an `[[app]]` table.
    pub(crate) key: &'static str,
    pub(crate) kind: Kind,
    /// The label includes the term that applications' own manuals use, where they have one.
    pub(crate) label: &'static str,
    /// What only the form says after the label.
    pub(crate) hint: &'static str,
}

/// The fields for one kind of application.
pub(crate) struct Section {
    pub(crate) title: &'static str,
    pub(crate) fields: &'static [Field],
}

const fn field(key: &'static str, kind: Kind, label: &'static str, hint: &'static str) -> Field {
    Field {
        key,
        kind,
        label,
        hint,
    }
}

const fn member(key: &'static str, label: &'static str) -> Member {
    Member {
        key,
        label,
        is_optional: false,
    }
}

const LINES: &str = "One in each line.";
const CLAIMS: Kind = Kind::Rules(&[
    member("name", "Claim"),
    member("group", "Members of"),
    member("value", "Get the value"),
]);
const SCOPES: Kind = Kind::Rules(&[
    member("resource", "API"),
    member("scope", "Scope"),
    Member {
        is_optional: true,
        ..member("group", "Only for members of")
    },
]);

/// The keys that are not here keep what an operator has given them.
#[rustfmt::skip]
pub(crate) const SECTIONS: &[Section] = &[
    Section { title: "Every application", fields: &[
        field("name", Kind::Text, "Name that people see", ""),
        field("groups", Kind::List, "Groups that may enter", "One in each line. Without any, everybody may."),
    ]},
    Section { title: "If people sign in to it", fields: &[
        field("redirect", Kind::List, "Addresses to return to after signing in (redirect URIs)", LINES),
        field("logout_redirect", Kind::List, "Addresses to return to after signing out (post-logout redirect URIs)", LINES),
        field("backchannel_logout", Kind::Text, "Address at which it hears of a logout (back-channel logout URI)", ""),
        field("refresh_tokens", Kind::Switch, "People stay signed in (refresh tokens)", ""),
        field("phone", Kind::Switch, "A phone may sign somebody in on another screen", ""),
        field("device_grant", Kind::Switch, "A terminal may sign in by a code (device authorization grant)",
            "Whoever gets a person to approve a code gets in as them."),
    ]},
    Section { title: "If it calls APIs", fields: &[
        field("may_call", Kind::List, "Resources of the APIs that it may call (audiences)", LINES),
        field("default_resource", Kind::Text, "Default resource", "For an application that cannot send the parameter resource."),
        field("allowed_scopes", SCOPES, "Scopes that it may get at those APIs", "A rule without a group is for everybody."),
    ]},
    Section { title: "If it is a service", fields: &[
        field("client_credentials", Kind::Switch, "It may call those APIs in its own name (client credentials)", ""),
        field("service_groups", Kind::List, "Groups of the service", "One in each line. They count at APIs, and never in this console."),
    ]},
    Section { title: "If it is an API", fields: &[
        field("resource", Kind::Text, "Its resource (audience)", "Such as https://api.example"),
        field("api_scopes", Kind::List, "Scopes of the API", "One in each line, such as orders:read"),
        field("introspect", Kind::Switch, "It may ask whether a token for it is active (token introspection)", ""),
    ]},
    Section { title: "What it learns", fields: &[
        field("scopes", Kind::Limit, "What it may read about a person (scopes)", "One in each line, of profile, email and groups. Without any, it may read all."),
        field("visible_groups", Kind::Limit, "Groups that it sees", "One in each line. Without any, it sees all."),
        field("claims", CLAIMS, "Claims", "The first rule that fits gives the value."),
        field("list_claims", CLAIMS, "Claims that are lists", "Each rule that fits adds its value."),
    ]},
];

pub(crate) fn fields() -> impl Iterator<Item = &'static Field> {
    SECTIONS.iter().flat_map(|section| section.fields)
}

/// A message of the verifier, with the form's labels in the place of the keys that it names.
pub(crate) fn with_labels(message: &str) -> String {
    let mut text = message.replace("`plain_backchannel`", "an operator's permission");
    for Field { key, label, .. } in fields() {
        text = text.replace(&format!("`{key}`"), &format!("“{label}”"));
    }
    text
}

pub(crate) fn of(form: &Form) -> Terms {
    let text = |name: &str| {
        form.get(name)
            .map(str::trim)
            .filter(|text| !text.is_empty())
    };

    let value = |Field { key, kind, .. }: &Field| {
        let lines = text(key).unwrap_or_default().lines().map(str::trim);
        let lines = Vec::from_iter(lines.filter(|line| !line.is_empty()));
        Some(match kind {
            Kind::Text => json!(text(key)),
            Kind::Switch => json!(text(key).is_some()),
            Kind::Limit if lines.is_empty() && text(&format!("{key}.none")).is_none() => {
                Value::Null
            }
            Kind::List | Kind::Limit => json!(lines),
            Kind::Rules(members) => {
                let rule = |row: usize| {
                    let cell = |one: &Member| text(&format!("{key}.{row}.{}", one.key));
                    let entry = |one: &Member| {
                        let value = cell(one).or((!one.is_optional).then_some(""))?;
                        Some((one.key.to_owned(), json!(value)))
                    };
                    let is_filled = members.iter().any(|one| cell(one).is_some());
                    is_filled.then(|| Map::from_iter(members.iter().filter_map(entry)))
                };

                let rows = MOST_ROWS.min(text(key)?.parse().ok()?);
                (0..rows).filter_map(rule).collect()
            }
        })
    };

    let entry = |field: &Field| Some((field.key.to_owned(), value(field)?));
    fields().filter_map(entry).collect()
}
