//! The page that says what a pending action would do. Only its button carries the action out.
//!
//! Whoever types a PIN sees an ordinary sign-in page, and somebody else may have sent the form before. So a PIN never
//! stands for consent to an action.

use base::plural::pluralise;
use login::SecretText;
use login::administration::{AdminUserRequest, AppSettingsPatch};
use login::dta_logs::DtaLogFindings;
use login::help_desk::{HelpDeskChange, UserDetails};
use login::name_normalisation::strip_invisible;
use login::settings::{HelpDesk, RegisteredApp};
use login_server::verifier::administration::AppDetails;
use login_server::verifier::operator::UserView;
use maud::{Html, html};
use serde_json::{Value, json};
use server_support::http::BufferedResponse;

use super::administration::APP_REMOVAL_EXPLANATION;
use super::privileges::app_privileges;
use super::users::REMINDER_EXPLANATION;
use super::{
    BadgeColour, PageContext, address_with_source, badge, device_name, facts, hidden,
    session_device, session_place, short_id, url_encode,
};
use crate::app_fields::{self, AppFormField, FormFieldKind};

/// The page's address. Its form leads there too.
pub(crate) const REVIEW_PATH: &str = "/confirmed";
/// Sends a member to type the PIN for an action. They come back to its review page.
pub(crate) const CONFIRM_PATH: &str = "/confirm";
pub(crate) const CANCEL_PATH: &str = "/cancel";

pub(crate) struct ActionReview {
    sentence: String,
    details: Html,
    /// The version of the user or the application that the details describe.
    version: Option<String>,
}

impl ActionReview {
    fn new(sentence: String, details: Html) -> Self {
        Self {
            sentence,
            details,
            version: None,
        }
    }
}

impl PageContext<'_> {
    pub(crate) fn review(&self, review: ActionReview, ticket: &SecretText) -> BufferedResponse {
        let apply = self.pending_action_form(ticket, review.version.as_deref(), "Apply the change");
        let content = html! {
            p { strong { (strip_invisible(&review.sentence)) } }
            (review.details)
            p { "Nothing has changed yet. If you did not ask for this, somebody else has used your browser: cancel, and sign out." }
            div.actions { (apply) a href=(with_ticket(CANCEL_PATH, &ticket.0)) { "Cancel" } }
        };
        self.page(200, "Do you want this change?", content)
    }

    /// For an action that may or may not have been carried out. `seen` is the version that its review has shown.
    pub(crate) fn unconfirmed_page(
        &self,
        ticket: &SecretText,
        seen: Option<&str>,
    ) -> BufferedResponse {
        let content = html! {
            p { "The login service has not confirmed your change. It is safe to try again: if the change was made, you see its result, and it is not made twice." }
            p { "If the problem persists, tell the login service's operator, who can find the cause in the console's log." }
            div.actions { (self.pending_action_form(ticket, seen, "Try again")) }
        };
        self.page(503, "Not confirmed yet", content)
    }

    /// The button that carries out the pending action with this ticket.
    fn pending_action_form(&self, ticket: &SecretText, seen: Option<&str>, label: &str) -> Html {
        let fields = html! {
            (hidden("ticket", &ticket.0))
            @if let Some(version) = seen { (hidden("seen", version)) }
            button.main { (label) }
        };
        self.form(REVIEW_PATH, fields)
    }

    pub(crate) fn nothing_waits_page(&self) -> BufferedResponse {
        let text = "no change is waiting for your confirmation. If your change was not applied, submit the form again";
        self.error_page(409, text)
    }
}

/// One of this file's paths, for the pending action that has this ticket.
pub(crate) fn with_ticket(path: &str, ticket: &str) -> String {
    format!("{path}?ticket={}", url_encode(ticket))
}

pub(super) fn pin_links(ticket: &SecretText) -> Html {
    html! {
        div.actions {
            a href=(with_ticket(CONFIRM_PATH, &ticket.0)) { "Type my PIN" }
            a href=(with_ticket(CANCEL_PATH, &ticket.0)) { "Cancel" }
        }
    }
}

pub(crate) fn for_add_user(user: &UserDetails, groups: &[String], by_mail: bool) -> ActionReview {
    let how = if by_mail {
        "by email"
    } else {
        "with a QR code"
    };
    let details = facts([
        ("Full name", html! { (strip_invisible(&user.full_name)) }),
        ("Email address", html! { (strip_invisible(&user.email)) }),
        (
            "Groups",
            html! { @for group in groups { div { (strip_invisible(group)) } } },
        ),
    ]);
    ActionReview::new(
        format!("Add the user {}, and invite them {how}.", user.name),
        details,
    )
}

pub(crate) fn for_help_desk_change(user_view: &UserView, change: &HelpDeskChange) -> ActionReview {
    let name = &user_view.user.name;
    let sentence = match change {
        HelpDeskChange::Invite { by_mail: true } => {
            format!("Email {name} an invitation. Whoever reads that email can sign in as {name}.")
        }
        HelpDeskChange::Invite { by_mail: false } => {
            format!("Show an invitation for {name}. Whoever uses it can sign in as {name}.")
        }
        HelpDeskChange::Disable => format!("Disable {name}."),
        HelpDeskChange::Enable => format!("Enable {name}, who can then sign in again."),
        HelpDeskChange::ConfirmAddress(address) => {
            format!("Confirm that {address} belongs to {name}, so that invitations can go there.")
        }
        HelpDeskChange::EndSession(id) => {
            match user_view
                .sessions
                .iter()
                .flatten()
                .find(|one| one.id == *id)
            {
                Some(session) => format!(
                    "End this session of {name}: {}, from the device {}.",
                    session_place(session),
                    session_device(session, user_view)
                ),
                None => format!("End the session {} of {name}.", short_id(id)),
            }
        }
        HelpDeskChange::EndAllSessions => format!("End all sessions of {name}."),
        HelpDeskChange::Revoke { device, lost, keep } => {
            let line = match (lost, keep.is_empty()) {
                (false, _) => "",
                (true, true) => " The devices that a thief may have added end too.",
                (true, false) => {
                    " The devices that a thief may have added end too, except those that you have kept."
                }
            };
            format!(
                "Revoke the device {} of {name}.{line}",
                name_by_id(user_view, device)
            )
        }
        HelpDeskChange::Keep(device) => format!(
            "Keep the device {} of {name}.",
            name_by_id(user_view, device)
        ),
    };

    ActionReview::new(sentence, user_summary(user_view))
}

fn name_by_id(user_view: &UserView, id: &str) -> String {
    let known = (user_view.devices.iter()).find(|one| one.identity.to_string() == id);
    known.map_or_else(|| id.to_owned(), device_name)
}

pub(crate) fn for_user_change(
    user_view: &UserView,
    request: &AdminUserRequest,
    desk: &HelpDesk,
    context: &PageContext<'_>,
) -> ActionReview {
    let name = &user_view.user.name;
    let (sentence, details) = match request {
        AdminUserRequest::Describe(new) => {
            let old = UserDetails::from_user(&user_view.user);
            let changes = [
                ("User name", &old.name, &new.name),
                ("Full name", &old.full_name, &new.full_name),
                ("Email address", &old.email, &new.email),
            ];
            let changes = changes.map(|(what, old, new)| (what, json!(old), json!(new)));
            (format!("Change the user {name}."), differences(changes))
        }
        AdminUserRequest::Join(group) => {
            let is_promotion = desk
                .promotion(&user_view.user, std::slice::from_ref(group))
                .is_some();
            let details = html! {
                (user_summary(user_view))
                (context.import_warning())
                @if is_promotion { (help_desk_warnings(user_view)) }
            };
            (format!("Add {name} to the group {group}."), details)
        }
        AdminUserRequest::Leave(group) => {
            let details = html! { (user_summary(user_view)) (context.import_warning()) };
            (format!("Remove {name} from the group {group}."), details)
        }
        AdminUserRequest::Remove => (
            format!("Remove the user {name} permanently."),
            user_summary(user_view),
        ),
    };

    ActionReview {
        version: user_view.version().map(str::to_owned),
        ..ActionReview::new(sentence, details)
    }
}

pub(crate) fn for_reminders() -> ActionReview {
    let sentence = "Remind everybody who has not enrolled.".to_owned();
    ActionReview::new(sentence, html! { p { (REMINDER_EXPLANATION) } })
}

pub(crate) fn for_acknowledgement(mut findings: DtaLogFindings, last: u64) -> ActionReview {
    findings.unknown.retain(|one| one.number <= last);
    let count = last.saturating_sub(findings.acknowledged);
    let sentence = format!(
        "Acknowledge the alarm about {} that the login service has not made.",
        pluralise(count, "request")
    );
    ActionReview::new(sentence, super::unknown_requests(&findings))
}

pub(crate) fn for_add_app(id: &str, public: bool, terms: &AppSettingsPatch) -> ActionReview {
    let kind = if public {
        "without a secret"
    } else {
        "and show its secret"
    };
    let details = changed_settings(&RegisteredApp::default(), terms);
    ActionReview::new(format!("Add the application {id}, {kind}."), details)
}

pub(crate) fn for_change_app(app: &RegisteredApp, terms: &AppSettingsPatch) -> ActionReview {
    ActionReview::new(
        format!("Change the application {}.", app.id),
        changed_settings(app, terms),
    )
}

pub(crate) fn for_new_secret(shown: &AppDetails) -> ActionReview {
    let sentence = format!(
        "Replace the secret of the application {}, and show the new one.",
        shown.app.id
    );
    ActionReview {
        version: Some(shown.version.clone()),
        ..ActionReview::new(sentence, app_privileges(shown))
    }
}

pub(crate) fn for_remove_app(shown: &AppDetails) -> ActionReview {
    let sentence = format!("Remove the application {} permanently.", shown.app.id);
    ActionReview {
        version: Some(shown.version.clone()),
        ..ActionReview::new(sentence, html! { p { (APP_REMOVAL_EXPLANATION) } })
    }
}

/// Enough to tell the user from another with a similar name.
fn user_summary(user_view: &UserView) -> Html {
    let user = &user_view.user;
    facts([
        (
            "Full name",
            html! { (strip_invisible(&user.display_name().unwrap_or_default())) },
        ),
        ("Email address", address_with_source(user_view)),
        (
            "Current groups",
            html! { (strip_invisible(&user.groups.join(", "))) },
        ),
    ])
}

fn help_desk_warnings(user_view: &UserView) -> Html {
    let name = strip_invisible(&user_view.user.name);
    let warnings = user_view.through_help_desk();
    html! {
        @if !warnings.is_empty() {
            h2 { "Added by the help desk" }
            ul { @for warning in warnings { li { (badge(BadgeColour::Notice, warning)) } } }
            p {
                "A member of the help desk may be able to sign in as " (name) ", and would gain this group. "
                "Unless you know that all of this belongs to " (name) ", cancel. Then revoke those devices, correct the address, "
                "and invite " (name) " yourself."
            }
        }
    }
}

fn changed_settings(old: &RegisteredApp, terms: &AppSettingsPatch) -> Html {
    let old = json!(old);
    let changes = differences(app_fields::fields().filter_map(|field| {
        let new = terms.get(field.key)?;
        Some((
            field.label,
            display_value(field, &old[field.key]),
            display_value(field, new),
        ))
    }));

    html! {
        (changes)
        @if terms.get("groups").is_some_and(is_empty_value) { p { "If no group is set, all users may sign in." } }
    }
}

/// A key that is not set may be left out of an application's table, and then reads like its default.
fn display_value(field: &AppFormField, value: &Value) -> Value {
    let items = value.as_array().into_iter().flatten();
    match field.kind {
        FormFieldKind::Text => value.clone(),
        FormFieldKind::Switch => json!(*value == true),
        FormFieldKind::Limit if value.is_null() => json!("no limit"),
        FormFieldKind::List if field.key == "groups" && is_empty_value(value) => json!("everybody"),
        FormFieldKind::List | FormFieldKind::Limit => items.cloned().collect(),
        FormFieldKind::Rules(members) => items
            .map(|rule| {
                let given = members.iter().filter_map(|one| {
                    Some(format!("{}: {:?}", one.label, rule[one.key].as_str()?))
                });
                Vec::from_iter(given).join("; ")
            })
            .collect(),
    }
}

/// A table of the fields whose old and new values differ.
fn differences(fields: impl IntoIterator<Item = (&'static str, Value, Value)>) -> Html {
    let changed = fields.into_iter().filter(|(_, old, new)| old != new);
    let rows = changed.map(|(what, old, new)| vec![html! { (what) }, value(&old), value(&new)]);
    super::table(
        "Changes",
        &["Setting", "Current value", "New value"],
        rows,
        "No settings have changed.",
    )
}

fn value(value: &Value) -> Html {
    html! {
        @match value {
            _ if is_empty_value(value) => em { "nothing" },
            Value::Bool(is_on) => (if *is_on { "yes" } else { "no" }),
            Value::Array(all) => { @for one in all { div { (self::value(one)) } } },
            other => (strip_invisible(other.as_str().unwrap_or_default())),
        }
    }
}

fn is_empty_value(value: &Value) -> bool {
    value.is_null() || *value == json!("") || *value == json!([])
}
