//! The keys of an application that its form shows, and how a filled form becomes their values.

use login::administration::AppSettingsPatch;
use login::applications::FormParams;
use serde_json::{Map, Value, json};

/// More than an application may have, so that the verifier's message names the limit.
const MAX_ROWS: usize = 500;

#[derive(Clone, Copy)]
pub(crate) enum FormFieldKind {
    Text,
    /// One value in each line.
    List,
    /// A list that limits something. An empty box sets no limit, and the tick `KEY.none` stands for an empty list.
    Limit,
    Switch,
    /// A list of rules. Each of these members of rule N has the input `KEY.N.MEMBER`, and `KEY` has the number of rows.
    Rules(&'static [RuleColumn]),
}

pub(crate) struct RuleColumn {
    pub(crate) key: &'static str,
    pub(crate) label: &'static str,
    is_optional: bool,
}

pub(crate) struct AppFormField {
    /// The key, as in an `[[app]]` table.
    pub(crate) key: &'static str,
    pub(crate) kind: FormFieldKind,
    /// The label includes the term that applications' own manuals use, where they have one.
    pub(crate) label: &'static str,
    /// What only the form says after the label.
    pub(crate) hint: &'static str,
}

/// The fields for one kind of application.
pub(crate) struct AppFormSection {
    pub(crate) title: &'static str,
    pub(crate) fields: &'static [AppFormField],
}

const fn field(
    key: &'static str,
    kind: FormFieldKind,
    label: &'static str,
    hint: &'static str,
) -> AppFormField {
    AppFormField {
        key,
        kind,
        label,
        hint,
    }
}

const fn rule_column(key: &'static str, label: &'static str) -> RuleColumn {
    RuleColumn {
        key,
        label,
        is_optional: false,
    }
}

const ONE_PER_LINE_HINT: &str = "One per line.";
const CLAIMS: FormFieldKind = FormFieldKind::Rules(&[
    rule_column("name", "Claim"),
    rule_column("group", "Members of"),
    rule_column("value", "Value"),
]);
const SCOPES: FormFieldKind = FormFieldKind::Rules(&[
    rule_column("resource", "API"),
    rule_column("scope", "Scope"),
    RuleColumn {
        is_optional: true,
        ..rule_column("group", "Only for members of")
    },
]);

/// The keys that are not here keep what an operator has given them.
#[rustfmt::skip]
pub(crate) const SECTIONS: &[AppFormSection] = &[
    AppFormSection { title: "General", fields: &[
        field("name", FormFieldKind::Text, "Display name", ""),
        field("groups", FormFieldKind::List, "Allowed groups", "One per line. Leave empty to allow all users."),
    ]},
    AppFormSection { title: "User sign-in", fields: &[
        field("redirect", FormFieldKind::List, "Addresses to return to after signing in (redirect URIs)", ONE_PER_LINE_HINT),
        field("logout_redirect", FormFieldKind::List, "Addresses to return to after signing out (post-logout redirect URIs)", ONE_PER_LINE_HINT),
        field("backchannel_logout", FormFieldKind::Text, "Address for logout notifications (back-channel logout URI)", ""),
        field("refresh_tokens", FormFieldKind::Switch, "People stay signed in (refresh tokens)", ""),
        field("phone", FormFieldKind::Switch, "Users may sign in on another screen with their phone", ""),
        field("device_grant", FormFieldKind::Switch, "A terminal may sign in with a code (device authorization grant)",
            "An attacker who persuades a user to approve a code is signed in as that user."),
    ]},
    AppFormSection { title: "Access to APIs", fields: &[
        field("may_call", FormFieldKind::List, "Resources of the APIs that it may call (audiences)", ONE_PER_LINE_HINT),
        field("default_resource", FormFieldKind::Text, "Default resource", "For an application that cannot send the resource parameter."),
        field("allowed_scopes", SCOPES, "Scopes that the application may request for these APIs", "A rule without a group applies to all users."),
    ]},
    AppFormSection { title: "Service account", fields: &[
        field("client_credentials", FormFieldKind::Switch, "It may call those APIs on its own behalf (client credentials)", ""),
        field("service_groups", FormFieldKind::List, "Groups of the service", "One per line. These groups apply to APIs, and never to this console."),
    ]},
    AppFormSection { title: "API (resource server)", fields: &[
        field("resource", FormFieldKind::Text, "Its resource (audience)", "Such as https://api.example"),
        field("api_scopes", FormFieldKind::List, "Scopes of the API", "One per line, such as orders:read"),
        field("introspect", FormFieldKind::Switch, "The API may check whether its access tokens are active (token introspection)", ""),
    ]},
    AppFormSection { title: "User information", fields: &[
        field("scopes", FormFieldKind::Limit, "What it may read about a person (scopes)", "One per line: profile, email or groups. Leave empty to allow all."),
        field("visible_groups", FormFieldKind::Limit, "Visible groups", "One per line. Leave empty to make all groups visible."),
        field("claims", CLAIMS, "Claims", "The first matching rule sets the value."),
        field("list_claims", CLAIMS, "Claims that are lists", "Each matching rule adds its value."),
    ]},
];

pub(crate) fn fields() -> impl Iterator<Item = &'static AppFormField> {
    SECTIONS.iter().flat_map(|section| section.fields)
}

/// A message of the verifier, with the form's labels in the place of the keys that it names.
pub(crate) fn with_labels(message: &str) -> String {
    let mut text = message.replace("`plain_backchannel`", "an operator's permission");
    for AppFormField { key, label, .. } in fields() {
        text = text.replace(&format!("`{key}`"), &format!("“{label}”"));
    }
    text
}

/// The values in a box that has one in each line.
pub(crate) fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().map(str::trim).filter(|line| !line.is_empty())
}

pub(crate) fn parse_form(form: &FormParams) -> AppSettingsPatch {
    let text = |name: &str| {
        form.get(name)
            .map(str::trim)
            .filter(|text| !text.is_empty())
    };

    let value = |AppFormField { key, kind, .. }: &AppFormField| {
        let lines = Vec::from_iter(lines(text(key).unwrap_or_default()));
        Some(match kind {
            FormFieldKind::Text => json!(text(key)),
            FormFieldKind::Switch => json!(text(key).is_some()),
            FormFieldKind::Limit if lines.is_empty() && text(&format!("{key}.none")).is_none() => {
                Value::Null
            }
            FormFieldKind::List | FormFieldKind::Limit => json!(lines),
            FormFieldKind::Rules(members) => {
                let rule = |row: usize| {
                    let cell = |one: &RuleColumn| text(&format!("{key}.{row}.{}", one.key));
                    let entry = |one: &RuleColumn| {
                        let value = cell(one).or((!one.is_optional).then_some(""))?;
                        Some((one.key.to_owned(), json!(value)))
                    };
                    let is_filled = members.iter().any(|one| cell(one).is_some());
                    is_filled.then(|| Map::from_iter(members.iter().filter_map(entry)))
                };

                let rows = MAX_ROWS.min(text(key)?.parse().ok()?);
                (0..rows).filter_map(rule).collect()
            }
        })
    };

    let entry = |field: &AppFormField| Some((field.key.to_owned(), value(field)?));
    fields().filter_map(entry).collect()
}
