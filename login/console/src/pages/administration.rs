//! The pages that only an administrator sees: applications, and more about a user.

use login::email::format_time;
use login::help_desk::{FRESH_PIN_WINDOW, UserDetails};
use login::settings::RegisteredApp;
use login::{MINUTE, SecretText, User};
use login_server::verifier::administration::{AppCredentials, AppDetails, UserChangeResponse};
use login_server::verifier::help_desk::NEEDS_PIN_STATUS;
use login_server::verifier::operator::UserView;
use maud::{Html, html};
use server_support::http::BufferedResponse;

use super::app_form::{AppForm, FormSuggestions};
use super::privileges::app_privileges;
use super::review::pin_links;
use super::{
    BadgeColour, PageContext, alert, badge, comma_separated, current_state_link, facts, group_link,
    hidden, hidden_user_fields, input_with_suggestions, person_fields, table, url_encode,
    user_link, user_url,
};
use crate::app_fields;

pub(super) const APP_REMOVAL_EXPLANATION: &str = "The application gets no logout notification, so whoever is signed in there \
    stays signed in. To have them signed out, first set its “Allowed groups” to a group without members.";

pub(crate) fn app_url(id: &str) -> String {
    format!("/app?id={}", url_encode(id))
}

impl PageContext<'_> {
    /// This page has a link and no button, because a form may lead to this site only.
    pub(crate) fn pin_required_page(&self, ticket: &SecretText) -> BufferedResponse {
        let content = html! {
            p {
                "Nothing has changed yet. This change needs your PIN. You can then review and confirm it. "
                "You can make further changes for " (FRESH_PIN_WINDOW / MINUTE) " minutes."
            }
            (pin_links(ticket))
        };
        self.page(NEEDS_PIN_STATUS, "Confirm that it is you", content)
    }

    // --- Users and groups

    /// A part of the user's page.
    pub(super) fn admin_section(&self, user: &User, groups: &[String]) -> Html {
        let row = |group: &String| {
            vec![
                group_link(group),
                self.leave_group_form(user, group, html! {}),
            ]
        };
        let join = html! {
            (hidden_user_fields(user))
            (input_with_suggestions("group", "Group", groups))
            button { "Add to the group" }
        };
        let name = url_encode(&user.name);

        html! {
            div.actions {
                a href={ "/describe?name=" (name) } { "Change name or address" }
                a href={ "/remove?name=" (name) } { "Remove this user" }
            }
            h2 { "Groups" }
            (self.import_warning())
            (table("Groups", &["Group", "Action"], user.groups.iter().map(row), "This user is in no group."))
            div.actions { (self.form("/join", join)) }
        }
    }

    /// The warning that is shown wherever somebody is about to change a user's groups.
    pub(super) fn import_warning(&self) -> Html {
        html! {
            @if let Some(time) = self.groups_imported_at {
                p.warn {
                    "The next import overwrites group changes made here, so update the imported list too. "
                    "The last import set the groups at " (format_time(time)) "."
                }
            }
        }
    }

    /// `seen` is the version of the user `name` with which the form was first filled.
    pub(crate) fn edit_user_page(
        &self,
        name: &str,
        seen: Option<&str>,
        values: &UserDetails,
        mistake: Option<&str>,
    ) -> BufferedResponse {
        let fields = html! {
            (hidden("user", name))
            @if let Some(seen) = seen { (hidden("seen", seen)) }
            (person_fields([&values.name, &values.full_name, &values.email]))
            (alert(mistake))
            @if mistake.is_some() { (current_state_link(&user_url(name))) }
            button.main { "Save" }
        };

        let content = html! {
            p {
                "The user keeps their devices and their " code { "sub" } ". Applications treat the email address as verified. "
                "A given or family name that is not a part of the new full name is deleted. "
                "If users are imported, update the imported list too, or the next import will undo this change. If \
                 the list has no ids, a renamed user is treated as having left."
            }
            (self.form("/describe", fields))
        };
        let status = mistake.map_or(200, |_| 409);
        self.page(status, &format!("Change {name}"), content)
    }

    pub(crate) fn remove_user_page(&self, user_view: &UserView) -> BufferedResponse {
        let name = &user_view.user.name;
        let fields = html! {
            (hidden_user_fields(&user_view.user))
            @if let Some(seen) = user_view.version() { (hidden("seen", seen)) }
            button.main { "Remove permanently" }
        };

        let content = html! {
            p {
                (user_link(name)) " is signed out everywhere, and their devices are deleted. Applications will treat a new user with this name as "
                "a different person. If the person may return, disable them instead."
            }
            (self.form("/remove", fields))
        };
        self.page(200, &format!("Remove {name}?"), content)
    }

    /// The page after adding a user to a group. It is shown only if the verifier has a warning.
    pub(crate) fn join_warning_page(
        &self,
        UserChangeResponse { user, warnings }: &UserChangeResponse,
        group: &str,
    ) -> BufferedResponse {
        let content = html! {
            p { (user_link(&user.name)) " is now a member of " (group_link(group)) "." }
            (warning_list(warnings))
            div.actions { (self.leave_group_form(user, group, html! {})) a href=(user_url(&user.name)) { "Keep it" } }
        };
        self.page(200, "Check this change", content)
    }

    /// `way_back` has the fields that lead to another page than the user's afterwards.
    pub(super) fn leave_group_form(&self, user: &User, group: &str, way_back: Html) -> Html {
        let fields = html! {
            (hidden_user_fields(user))
            (hidden("group", group))
            (way_back)
            button aria-label={ "Remove: " (user.name) " from " (group) } { "Remove" }
        };
        self.form("/leave", fields)
    }

    // --- Applications

    pub(crate) fn apps(&self, apps: &[RegisteredApp]) -> BufferedResponse {
        let row = |app: &RegisteredApp| {
            vec![
                html! {
                    (app_link(app))
                    @if app.may_enrol { small { (badge(BadgeColour::Notice, "may enrol a device for anybody")) } }
                },
                html! { (app.id) },
                match app.groups.is_empty() {
                    true => html! { "everybody" },
                    false => comma_separated(&app.groups, group_link),
                },
            ]
        };

        let titles = ["Application", "Client id", "Allowed groups"];
        let content = html! {
            div.actions { a href="/app/add" { "Add an application" } }
            (table("Applications", &titles, apps.iter().map(row), "There are no applications."))
        };
        self.page(200, "Applications", content)
    }

    pub(crate) fn app(
        &self,
        shown: &AppDetails,
        existing: &FormSuggestions,
        is_the_console: bool,
        was_saved: bool,
    ) -> BufferedResponse {
        let app = &shown.app;
        let id = url_encode(&shown.app.id);
        let kind = match app.public {
            true => "public client, without a secret",
            false => "confidential client, with a secret",
        };

        let content = html! {
            @if was_saved { p role="status" { (badge(BadgeColour::Good, "The settings were saved.")) } }
            (facts([("Client id", html! { (app.id) }), ("Kind", html! { (kind) })]))
            (warning_list(&shown.warnings))
            @if is_the_console {
                p { "This application is the console itself, so only an operator can change it." }
            } @else {
                div.actions {
                    @if !app.public { a href={ "/app/secret?id=" (id) } { "Generate a new secret" } }
                    a href={ "/app/remove?id=" (id) } { "Remove this application" }
                }
            }
            h2 { "Privileges" }
            (app_privileges(shown))
            @if !is_the_console {
                h2 { "Settings" }
                p { "Only an operator can change settings that are not in this form." }
                (self.render_app_form(&AppForm::from_app(app), existing, None))
            }
            h2 { "Failed calls" }
            (self.event_table(&shown.failed_calls, "This application has no recent failed calls."))
        };
        self.page(200, app.title(), content)
    }

    pub(crate) fn credentials(&self, id: &str, made: &AppCredentials) -> BufferedResponse {
        let secret = made.secret.as_ref().map(|secret| &*secret.0);
        let values = [
            ("Issuer", Some(made.issuer.as_str())),
            ("Client id", Some(id)),
            ("Client secret", secret),
        ];

        let content = html! {
            p {
                "Enter these in the application."
                @if secret.is_some() { " The secret is shown only now, and the login service does not keep it." }
            }
            dl.facts { @for (what, value) in values { @if let Some(value) = value { dt { (what) } dd.link { (value) } } } }
            (warning_list(&made.warnings))
            p { a href=(app_url(id)) { "Go to its page" } }
        };
        self.page(200, &format!("Client settings for {id}"), content)
    }

    pub(crate) fn new_secret_page(&self, shown: &AppDetails) -> BufferedResponse {
        let app = &shown.app;
        let fields = html! { (hidden_app_fields(shown)) button.main { "Replace the secret" } };
        let content = html! {
            p { "The old secret stops working at once. Nobody can sign in to " (app_link(app)) " until it has the new one." }
            h2 { "Privileges" }
            (app_privileges(shown))
            (self.form("/app/secret", fields))
        };
        self.page(200, &format!("Give {} a new secret?", app.title()), content)
    }

    pub(crate) fn remove_app_page(&self, shown: &AppDetails) -> BufferedResponse {
        let app = &shown.app;
        let fields = html! { (hidden_app_fields(shown)) button.main { "Remove permanently" } };
        let content = html! {
            p { "Nobody can sign in to " (app_link(app)) " any more, and its tokens are revoked." }
            p { (APP_REMOVAL_EXPLANATION) }
            (self.form("/app/remove", fields))
        };
        self.page(200, &format!("Remove {}?", app.title()), content)
    }
}

/// The fields by which a form names the application as its page has shown it.
fn hidden_app_fields(shown: &AppDetails) -> Html {
    html! { (hidden("id", &shown.app.id)) (hidden("seen", &shown.version)) }
}

pub(super) fn app_link(app: &RegisteredApp) -> Html {
    html! { a href=(app_url(&app.id)) { (app.title()) } }
}

fn warning_list(warnings: &[String]) -> Html {
    // The verifier names a setting by its key, and the form by its label.
    let labelled = |warning: &str| {
        let (place, doubt) = warning.split_once("`: ")?;
        let field =
            app_fields::fields().find(|field| place.ends_with(&format!("`{}", field.key)))?;
        Some(format!(
            "{}: {}",
            field.label,
            app_fields::with_labels(doubt)
        ))
    };
    html! { @for warning in warnings { p { (badge(BadgeColour::Notice, labelled(warning).as_ref().unwrap_or(warning))) } } }
}
