//! The form that adds or changes an application.

use login::administration::AppSettingsPatch;
use login::applications::FormParams;
use login::name_normalisation::strip_invisible;
use login::settings::RegisteredApp;
use maud::{Html, html};
use serde_json::{Value, json};
use server_support::http::BufferedResponse;

use super::administration::app_url;
use super::{
    FieldRequirement, MAX_SUGGESTIONS, PageContext, alert, checkbox, current_state_link, hidden,
    input, suggestions,
};
use crate::app_fields::{self, AppFormField, AppFormSection, FormFieldKind, RuleColumn, SECTIONS};

/// The form has no script that could add a row.
const EMPTY_ROWS: usize = 2;

/// What the form of an application shows.
pub(crate) struct AppForm<'a> {
    id: &'a str,
    public: bool,
    /// The version of the application that it changes. `None` if it adds one.
    seen: Option<String>,
    terms: AppSettingsPatch,
}

/// The groups and the resources that exist, which the form suggests.
pub(crate) struct FormSuggestions {
    pub(crate) groups: Vec<String>,
    pub(crate) resources: Vec<String>,
}

impl<'a> AppForm<'a> {
    /// The form as somebody has submitted it.
    pub(crate) fn from_submitted(form: &'a FormParams, seen: Option<String>) -> Self {
        Self {
            id: form.get("id").unwrap_or_default(),
            public: form.get("public").is_some(),
            seen,
            terms: app_fields::parse_form(form),
        }
    }

    pub(super) fn from_app(app: &'a RegisteredApp) -> Self {
        Self {
            id: &app.id,
            public: app.public,
            seen: Some(app.version()),
            terms: json!(app).as_object().cloned().unwrap_or_default(),
        }
    }

    /// A section is folded unless it has a setting, or the `mistake` names one of its fields.
    fn is_expanded(&self, section: &AppFormSection, mistake: Option<&str>) -> bool {
        section.fields.iter().any(|field| {
            let is_set = match self.terms.get(field.key).unwrap_or(&Value::Null) {
                Value::Null | Value::Bool(false) => false,
                Value::Array(items) => {
                    !items.is_empty() || matches!(field.kind, FormFieldKind::Limit)
                }
                _ => true,
            };

            // Every application needs its groups considered, and most new ones are for people to sign in to.
            let is_usual =
                field.key == "groups" || (field.key == "redirect" && self.seen.is_none());
            let is_named = mistake.is_some_and(|mistake| mistake.contains(field.label));
            is_set || is_usual || is_named
        })
    }
}

impl PageContext<'_> {
    pub(crate) fn app_form(
        &self,
        form: &AppForm<'_>,
        existing: &FormSuggestions,
        mistake: Option<&str>,
    ) -> BufferedResponse {
        let title = match form.seen {
            Some(_) => format!("Change {}", form.id),
            None => "Add an application".to_owned(),
        };
        let status = mistake.map_or(200, |_| 409);
        self.page(
            status,
            &title,
            self.render_app_form(form, existing, mistake),
        )
    }

    pub(super) fn render_app_form(
        &self,
        form: &AppForm<'_>,
        existing: &FormSuggestions,
        mistake: Option<&str>,
    ) -> Html {
        let labelled = mistake.map(app_fields::with_labels);
        let mistake = labelled.as_deref();

        let fields = html! {
            (alert(mistake))
            @if let Some(seen) = &form.seen {
                @if mistake.is_some() { (current_state_link(&app_url(form.id))) }
                (hidden("id", form.id))
                (hidden("seen", seen))
            } @else {
                (input("id", "Client id", form.id, FieldRequirement::Required))
                (checkbox("public", "It runs in a browser or on a phone, and cannot keep a secret (public client)", form.public))
            }
            @for section in SECTIONS {
                details.part open[form.is_expanded(section, mistake)] {
                    summary { (section.title) }
                    fieldset aria-label=(section.title) {
                        @for one in section.fields { (field(one, form.terms.get(one.key).unwrap_or(&Value::Null), existing)) }
                    }
                }
            }
            (suggestions("group", &existing.groups))
            (suggestions("resource", &existing.resources))
            button.main { @if form.seen.is_some() { "Save" } @else { "Add" } }
        };
        self.form(form.seen.as_ref().map_or("/app/add", |_| "/app"), fields)
    }
}

fn field(
    AppFormField {
        key,
        kind,
        label,
        hint,
    }: &AppFormField,
    value: &Value,
    existing: &FormSuggestions,
) -> Html {
    let items = value.as_array().map_or(&[][..], Vec::as_slice);
    let lines = Vec::from_iter(items.iter().filter_map(Value::as_str));
    let hint = html! { @if !hint.is_empty() { small { (hint) } } };

    // A browser suggests values only in a field of one line, so a box has them below it.
    let (title, known) = match *key {
        "groups" => ("Existing groups", &existing.groups[..]),
        "may_call" => ("Existing APIs", &existing.resources[..]),
        _ => ("", &[][..]),
    };

    html! {
        @match kind {
            FormFieldKind::Text => label {
                (label) (hint)
                input name=(key) value=(value.as_str().unwrap_or_default()) autocomplete="off"
                    list=[(*key == "default_resource").then_some("resource")];
            },
            FormFieldKind::Switch => label.tick { input type="checkbox" name=(key) checked[*value == true]; span { (label) (hint) } },
            FormFieldKind::List | FormFieldKind::Limit => {
                // The box has room for every line, so that nobody saves one that is scrolled out of sight.
                label { (label) (hint) textarea name=(key) rows=((lines.len() + 1).max(2)) spellcheck="false" { (lines.join("\n")) } }
                @if matches!(kind, FormFieldKind::Limit) && *value == json!([]) {
                    (checkbox(&format!("{key}.none"), "Allow none if the field is empty", true))
                }
                @if !known.is_empty() {
                    details {
                        summary { (title) }
                        @for one in known.iter().take(MAX_SUGGESTIONS) { div { (strip_invisible(one)) } }
                        @if known.len() > MAX_SUGGESTIONS { div { "and " (known.len() - MAX_SUGGESTIONS) " more" } }
                    }
                }
            },
            FormFieldKind::Rules(members) => fieldset.rules {
                legend { (label) (hint) small { "Empty a row to remove its rule. Saving gives you more rows." } }
                // The order of these rules counts, so a new one can also come first.
                @let first = (*key == "claims" && !items.is_empty()).then_some(&Value::Null);
                @let rows = Vec::from_iter(first.into_iter().chain(items).chain([&Value::Null; EMPTY_ROWS]));
                (hidden(key, &rows.len().to_string()))
                @for (row, rule) in rows.into_iter().enumerate() {
                    div { @for member in *members { (cell(&format!("{key}.{row}"), member, rule)) } }
                }
            },
        }
    }
}

fn cell(row: &str, RuleColumn { key, label, .. }: &RuleColumn, rule: &Value) -> Html {
    let value = rule[key].as_str().unwrap_or_default();
    let list = ["group", "resource"].contains(key).then_some(key);
    html! { label { (label) input name={ (row) "." (key) } value=(value) autocomplete="off" list=[list]; } }
}
