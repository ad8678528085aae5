//! The pages that only an administrator sees: groups, applications, and more about a user.

use std::collections::BTreeMap;

use login::help_desk::{Newcomer, PIN_IS_FRESH};
use login::mail::moment;
use login::names::visible;
use login::settings::App;
use login::{MINUTE, User};
use login_server::verifier::administration::{Application, Changed, Credentials};
use login_server::verifier::help_desk::NEEDS_PIN;
use login_server::verifier::operator::Owner;
use maud::{Markup, html};
use server_support::http::Reply;

use super::app_form::{AppForm, Existing};
use super::powers::powers;
use super::{
    Frame, Tone, address_of, address_of_group, alert, badge, facts, group_link, hidden, in_query,
    link, listed, naming, person_fields, suggesting, table,
};
use crate::terms;

pub(crate) const MEMBERS_AT_ONCE: u32 = 100;

pub(crate) fn address_of_app(id: &str) -> String {
    format!("/app?id={}", in_query(id))
}

impl Frame<'_> {
    /// This page has a link and no button, because a form may lead to this site only.
    pub(crate) fn asking_for_pin(&self) -> Reply {
        let content = html! {
            p {
                "Nothing has changed yet. This change needs your PIN. The console then shows you the change, and makes it if you agree. "
                "You can make others for " (PIN_IS_FRESH / MINUTE) " minutes."
            }
            div.actions { a href="/confirm" { "Type my PIN" } a href="/" { "Cancel" } }
        };
        self.page(NEEDS_PIN, "Confirm that it is you", content)
    }

    // --- Users and groups

    /// A part of the user's page.
    pub(super) fn administration_of(&self, user: &User, groups: &[String]) -> Markup {
        let row = |group: &String| vec![group_link(group), self.leaving(user, group, "user")];
        let join = html! {
            (naming(user))
            (suggesting("group", "Group", groups))
            button { "Add to the group" }
        };
        let name = in_query(&user.name);

        html! {
            div.actions {
                a href={ "/describe?name=" (name) } { "Change name or address" }
                a href={ "/remove?name=" (name) } { "Remove this user" }
            }
            h2 { "Groups" }
            (self.import_undoes_groups())
            (table("Groups", &["Group", "Action"], user.groups.iter().map(row), "This user is in no group."))
            div.actions { (self.form("/join", join)) }
        }
    }

    /// The warning that is shown wherever somebody is about to change a user's groups.
    pub(super) fn import_undoes_groups(&self) -> Markup {
        html! {
            @if let Some(time) = self.groups_imported_at {
                p.warn {
                    "The next import undoes a change of groups that you make here, so change its list too. "
                    "The last import set the groups at " (moment(time)) "."
                }
            }
        }
    }

    /// `seen` is the version of the user `name` with which the form was first filled.
    pub(crate) fn describing(
        &self,
        name: &str,
        seen: Option<&str>,
        values: &Newcomer,
        mistake: Option<&str>,
    ) -> Reply {
        let fields = html! {
            (hidden("user", name))
            @if let Some(seen) = seen { (hidden("seen", seen)) }
            (person_fields([&values.name, &values.full_name, &values.email]))
            (alert(mistake))
            button.main { "Save" }
        };

        let content = html! {
            p {
                "The user keeps their devices and their " code { "sub" } ". Applications take the mail address as verified. "
                "If an import keeps the users, change its list too, or it undoes this. A list without ids takes a renamed user for a leaver."
            }
            (self.form("/describe", fields))
        };
        let status = mistake.map_or(200, |_| 409);
        self.page(status, &format!("Change {name}"), content)
    }

    pub(crate) fn removing(&self, owner: &Owner) -> Reply {
        let name = &owner.user.name;
        let fields = html! {
            (hidden("name", name))
            @if let Some(seen) = owner.version() { (hidden("seen", seen)) }
            button.main { "Remove for good" }
        };

        let content = html! {
            p {
                (link(name)) " is signed out everywhere, and their devices are forgotten. To applications, whoever gets this name next is "
                "somebody else. If the person may come back, disable them instead."
            }
            (self.form("/remove", fields))
        };
        self.page(200, &format!("Remove {name}?"), content)
    }

    /// The page after adding a user to a group. It is shown only if the verifier has a warning.
    pub(crate) fn joined(&self, Changed { user, warnings }: &Changed, group: &str) -> Reply {
        let content = html! {
            p { (link(&user.name)) " is now a member of " (group_link(group)) "." }
            (warning_list(warnings))
            div.actions { (self.leaving(user, group, "user")) a href=(address_of(&user.name)) { "Keep it" } }
        };
        self.page(200, "Check this change", content)
    }

    pub(crate) fn groups(&self, sizes: &BTreeMap<String, u32>) -> Reply {
        let row = |(group, size): (&String, &u32)| vec![group_link(group), html! { (size) }];
        let content = html! {
            (table("Groups", &["Group", "Members"], sizes.iter().map(row), "Nobody is in a group."))
            p { "A group exists while it has a member. To make a new one, add a user to it on the user's page." }
        };
        self.page(200, "Groups", content)
    }

    /// `members` has one more than [`MEMBERS_AT_ONCE`] if there are more. `names` are users to suggest.
    pub(crate) fn group(
        &self,
        group: &str,
        skip: u32,
        members: &[User],
        opens: Markup,
        names: &[String],
    ) -> Reply {
        let row = |user: &User| {
            let who = html! {
                (link(&user.name))
                small {
                    (visible(&user.display_name().unwrap_or_default())) " "
                    @if user.is_disabled() { (badge(Tone::Notice, "disabled")) }
                }
            };
            vec![who, self.leaving(user, group, "group")]
        };

        let (shown, more) = members.split_at(members.len().min(MEMBERS_AT_ONCE as usize));
        let join = html! {
            (hidden("group", group))
            (hidden("from", "group"))
            (suggesting("name", "User name", names))
            button.main { "Add to the group" }
        };

        let content = html! {
            h2 { "What it opens" }
            (opens)
            h2 { "Members" }
            (self.import_undoes_groups())
            div.actions { (self.form("/join", join)) }
            (table("Members", &["User", "Action"], shown.iter().map(row), "Nobody is in this group."))
            @if !more.is_empty() {
                p { a href={ (address_of_group(group)) "&skip=" (skip.saturating_add(MEMBERS_AT_ONCE)) } { "Further members" } }
            }
        };
        self.page(200, &format!("The group {group}"), content)
    }

    /// `from` is the kind of page to come back to.
    fn leaving(&self, user: &User, group: &str, from: &str) -> Markup {
        let fields = html! {
            (naming(user))
            (hidden("group", group))
            (hidden("from", from))
            button aria-label={ "Take out: " (user.name) " from " (group) } { "Take out" }
        };
        self.form("/leave", fields)
    }

    // --- Applications

    pub(crate) fn apps(&self, apps: &[App]) -> Reply {
        let row = |app: &App| {
            vec![
                html! {
                    (app_link(app))
                    @if app.may_enrol { small { (badge(Tone::Notice, "may enrol a device for anybody")) } }
                },
                html! { (app.id) },
                match app.groups.is_empty() {
                    true => html! { "everybody" },
                    false => listed(&app.groups, group_link),
                },
            ]
        };

        let titles = ["Application", "Client id", "Who may enter"];
        let content = html! {
            div.actions { a href="/app/add" { "Add an application" } }
            (table("Applications", &titles, apps.iter().map(row), "There is no application."))
        };
        self.page(200, "Applications", content)
    }

    pub(crate) fn app(
        &self,
        shown: &Application,
        existing: &Existing,
        is_the_console: bool,
    ) -> Reply {
        let app = &shown.app;
        let id = in_query(&shown.app.id);
        let kind = match app.public {
            true => "public client, without a secret",
            false => "confidential client, with a secret",
        };

        let content = html! {
            (facts([("Client id", html! { (app.id) }), ("Kind", html! { (kind) })]))
            (warning_list(&shown.warnings))
            @if is_the_console {
                p { "This application stands for the console, so only an operator can change it." }
            } @else {
                div.actions {
                    @if !app.public { a href={ "/app/secret?id=" (id) } { "Make a new secret" } }
                    a href={ "/app/remove?id=" (id) } { "Remove this application" }
                }
            }
            h2 { "What it may do" }
            (powers(shown))
            @if !is_the_console {
                h2 { "Settings" }
                p { "Only an operator can change what this form lacks." }
                (self.fields_of(&AppForm::of(app), existing, None))
            }
            h2 { "Failed calls" }
            (self.event_table(&shown.failed_calls, "No call of this application has failed lately."))
        };
        self.page(200, app.title(), content)
    }

    pub(crate) fn credentials(&self, id: &str, made: &Credentials) -> Reply {
        let secret = made.secret.as_ref().map(|secret| &*secret.0);
        let values = [
            ("Issuer", Some(made.issuer.as_str())),
            ("Client id", Some(id)),
            ("Client secret", secret),
        ];

        let content = html! {
            p {
                "Enter these in the application."
                @if secret.is_some() { " The secret is shown only now, and the login does not keep it." }
            }
            dl.facts { @for (what, value) in values { @if let Some(value) = value { dt { (what) } dd.link { (value) } } } }
            (warning_list(&made.warnings))
            p { a href=(address_of_app(id)) { "Go to its page" } }
        };
        self.page(200, &format!("What {id} needs"), content)
    }

    pub(crate) fn renewing_secret(&self, shown: &Application) -> Reply {
        let app = &shown.app;
        let fields = html! { (naming_app(shown)) button.main { "Replace the secret" } };
        let content = html! {
            p { "The old secret stops working at once. Nobody can sign in to " (app_link(app)) " until it has the new one." }
            h2 { "What it may do" }
            (powers(shown))
            (self.form("/app/secret", fields))
        };
        self.page(200, &format!("Give {} a new secret?", app.title()), content)
    }

    pub(crate) fn removing_app(&self, shown: &Application) -> Reply {
        let app = &shown.app;
        let fields = html! { (naming_app(shown)) button.main { "Remove for good" } };
        let content = html! {
            p { "Nobody can sign in to " (app_link(app)) " any more, and its tokens end." }
            (self.form("/app/remove", fields))
        };
        self.page(200, &format!("Remove {}?", app.title()), content)
    }
}

/// The fields by which a form names the application as its page has shown it.
fn naming_app(shown: &Application) -> Markup {
    html! { (hidden("id", &shown.app.id)) @if let Some(seen) = &shown.version { (hidden("seen", seen)) } }
}

pub(super) fn app_link(app: &App) -> Markup {
    html! { a href=(address_of_app(&app.id)) { (app.title()) } }
}

fn warning_list(warnings: &[String]) -> Markup {
    // The verifier names a setting by its key, and the form by its label.
    let labelled = |warning: &str| {
        let (place, doubt) = warning.split_once("`: ")?;
        let field = terms::fields().find(|field| place.ends_with(&format!("`{}", field.key)))?;
        Some(format!("{}: {}", field.label, terms::with_labels(doubt)))
    };
    html! { @for warning in warnings { p { (badge(Tone::Notice, labelled(warning).as_ref().unwrap_or(warning))) } } }
}
