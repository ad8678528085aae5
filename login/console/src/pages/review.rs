//! The page that says what a pending action would do. Only its button carries the action out.
//!
//! Whoever types a PIN sees an ordinary sign-in page, and somebody else may have sent the form before. So a PIN never
//! stands for consent to an action.

use base::words::counted;
use login::Secret;
use login::administration::{Terms, UserOrder};
use login::dta_logs::Findings;
use login::help_desk::{Change, Newcomer};
use login::names::visible;
use login::settings::{App, HelpDesk};
use login_server::verifier::administration::Application;
use login_server::verifier::operator::Owner;
use maud::{Markup, html};
use serde_json::{Value, json};
use server_support::http::Reply;

use super::powers::powers;
use super::users::WHOM_A_REMINDER_REACHES;
use super::{Frame, Tone, address_with_source, badge, facts, hidden};
use crate::terms::{self, Field, Kind};

/// The page's address. Its form leads there too.
pub(crate) const REVIEW: &str = "/confirmed";

pub(crate) struct Review {
    sentence: String,
    details: Markup,
    /// The version of the user or the application that the details describe.
    version: Option<String>,
}

impl Review {
    fn new(sentence: String, details: Markup) -> Self {
        Self {
            sentence,
            details,
            version: None,
        }
    }
}

impl Frame<'_> {
    pub(crate) fn review(&self, review: Review, ticket: &Secret) -> Reply {
        let fields = html! {
            (hidden("ticket", &ticket.0))
            @if let Some(version) = &review.version { (hidden("seen", version)) }
            button.main { "Carry it out" }
        };

        let content = html! {
            p { strong { (visible(&review.sentence)) } }
            (review.details)
            p { "Nothing has changed yet. If you did not ask for this, somebody else has used your browser: cancel, and sign out." }
            div.actions { (self.form(REVIEW, fields)) a href="/" { "Cancel" } }
        };
        self.page(200, "Do you want this change?", content)
    }
}

pub(crate) fn of_adding(user: &Newcomer, by_mail: bool) -> Review {
    let how = if by_mail { "by mail" } else { "with a QR code" };
    let details = facts([
        ("Full name", html! { (visible(&user.full_name)) }),
        ("Mail address", html! { (visible(&user.email)) }),
    ]);
    Review::new(
        format!("Add the user {}, and invite them {how}.", user.name),
        details,
    )
}

pub(crate) fn of_change(owner: &Owner, change: &Change) -> Review {
    let name = &owner.user.name;
    let sentence = match change {
        Change::Invite { by_mail: true } => {
            format!("Mail {name} an invitation. Whoever reads that mail can sign in as {name}.")
        }
        Change::Invite { by_mail: false } => {
            format!("Show an invitation for {name}. Whoever uses it can sign in as {name}.")
        }
        Change::Disable => format!("Disable {name}."),
        Change::Enable => format!("Enable {name}, who can then sign in again."),
        Change::ConfirmAddress(address) => {
            format!("Confirm that {address} belongs to {name}, so that invitations can go there.")
        }
        Change::EndSession(id) => format!("End the session {id} of {name}."),
        Change::EndAllSessions => format!("End all sessions of {name}."),
        Change::Revoke { device, .. } => format!("Revoke the device {device} of {name}."),
    };

    Review::new(sentence, who(owner))
}

pub(crate) fn of_user(
    owner: &Owner,
    order: &UserOrder,
    desk: &HelpDesk,
    frame: &Frame<'_>,
) -> Review {
    let name = &owner.user.name;
    let (sentence, details) = match order {
        UserOrder::Describe(new) => {
            let old = Newcomer::of(&owner.user);
            let changes = [
                ("User name", &old.name, &new.name),
                ("Full name", &old.full_name, &new.full_name),
                ("Mail address", &old.email, &new.email),
            ];
            let changes = changes.map(|(what, old, new)| (what, json!(old), json!(new)));
            (format!("Change the user {name}."), differences(changes))
        }
        UserOrder::Join(group) => {
            let is_promotion = desk
                .promotion(&owner.user, std::slice::from_ref(group))
                .is_some();
            let details = html! {
                (who(owner))
                (frame.import_undoes_groups())
                @if is_promotion { (doubts(owner)) }
            };
            (format!("Add {name} to the group {group}."), details)
        }
        UserOrder::Leave(group) => {
            let details = html! { (who(owner)) (frame.import_undoes_groups()) };
            (format!("Take {name} out of the group {group}."), details)
        }
        UserOrder::Remove => (format!("Remove the user {name} for good."), who(owner)),
    };

    Review {
        version: owner.version().map(str::to_owned),
        ..Review::new(sentence, details)
    }
}

pub(crate) fn of_reminding() -> Review {
    let sentence = "Remind everybody who has not enrolled.".to_owned();
    Review::new(sentence, html! { p { (WHOM_A_REMINDER_REACHES) } })
}

pub(crate) fn of_acknowledging(mut findings: Findings, last: u64) -> Review {
    findings.unknown.retain(|one| one.number <= last);
    let count = last.saturating_sub(findings.acknowledged);
    let sentence = format!(
        "End the alarm about {} that the login has not made.",
        counted(count, "request")
    );
    Review::new(sentence, super::unknown_requests(&findings))
}

pub(crate) fn of_adding_app(id: &str, public: bool, terms: &Terms) -> Review {
    let kind = if public {
        "without a secret"
    } else {
        "and show its secret"
    };
    let details = settings(&App::default(), terms);
    Review::new(format!("Add the application {id}, {kind}."), details)
}

pub(crate) fn of_changing_app(app: &App, terms: &Terms) -> Review {
    Review::new(
        format!("Change the application {}.", app.id),
        settings(app, terms),
    )
}

pub(crate) fn of_new_secret(shown: &Application) -> Review {
    let sentence = format!(
        "Replace the secret of the application {}, and show the new one.",
        shown.app.id
    );
    Review {
        version: shown.version.clone(),
        ..Review::new(sentence, powers(shown))
    }
}

pub(crate) fn of_removing_app(shown: &Application) -> Review {
    let sentence = format!("Remove the application {} for good.", shown.app.id);
    Review {
        version: shown.version.clone(),
        ..Review::new(sentence, html! {})
    }
}

/// Enough to tell the user from another with a similar name.
fn who(owner: &Owner) -> Markup {
    let user = &owner.user;
    facts([
        (
            "Full name",
            html! { (visible(&user.display_name().unwrap_or_default())) },
        ),
        ("Mail address", address_with_source(owner)),
        (
            "Groups so far",
            html! { (visible(&user.groups.join(", "))) },
        ),
    ])
}

fn doubts(owner: &Owner) -> Markup {
    let name = visible(&owner.user.name);
    let doubts = owner.through_help_desk();
    html! {
        @if !doubts.is_empty() {
            h2 { "What came through the help desk" }
            ul { @for doubt in doubts { li { (badge(Tone::Notice, doubt)) } } }
            p {
                "A member of the help desk may be able to sign in as " (name) ", and would gain this group. "
                "Unless you know that all of this belongs to " (name) ", cancel. Then revoke those devices, correct the address, "
                "and invite " (name) " yourself."
            }
        }
    }
}

fn settings(old: &App, terms: &Terms) -> Markup {
    let old = json!(old);
    let changes = differences(terms::fields().filter_map(|field| {
        let new = terms.get(field.key)?;
        Some((
            field.label,
            in_words(field, &old[field.key]),
            in_words(field, new),
        ))
    }));

    html! {
        (changes)
        @if terms.get("groups").is_some_and(is_nothing) { p { "Without a group, everybody may enter." } }
    }
}

/// A key that is not set may be left out of an application's table, and then reads like its default.
fn in_words(field: &Field, value: &Value) -> Value {
    let items = value.as_array().into_iter().flatten();
    match field.kind {
        Kind::Text => value.clone(),
        Kind::Switch => json!(*value == true),
        Kind::Limit if value.is_null() => json!("no limit"),
        Kind::List if field.key == "groups" && is_nothing(value) => json!("everybody"),
        Kind::List | Kind::Limit => items.cloned().collect(),
        Kind::Rules(members) => items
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
fn differences(fields: impl IntoIterator<Item = (&'static str, Value, Value)>) -> Markup {
    let changed = fields.into_iter().filter(|(_, old, new)| old != new);
    let rows = changed.map(|(what, old, new)| vec![html! { (what) }, value(&old), value(&new)]);
    super::table(
        "Changes",
        &["Setting", "So far", "From now on"],
        rows,
        "No setting differs.",
    )
}

fn value(value: &Value) -> Markup {
    html! {
        @match value {
            _ if is_nothing(value) => em { "nothing" },
            Value::Bool(is_on) => (if *is_on { "yes" } else { "no" }),
            Value::Array(all) => { @for one in all { div { (self::value(one)) } } },
            other => (visible(other.as_str().unwrap_or_default())),
        }
    }
}

fn is_nothing(value: &Value) -> bool {
    value.is_null() || *value == json!("") || *value == json!([])
}
