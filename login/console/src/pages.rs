//! The console's pages. `maud` escapes every value that is not `Html`, and keeps it otherwise as it is, so a form
//! sends back exactly what it was filled with. Text that no rule has checked is shown without its invisible characters.

pub(crate) mod administration;
pub(crate) mod app_form;
mod events;
pub(crate) mod groups;
mod health;
pub(crate) mod lineage;
pub(crate) mod privileges;
pub(crate) mod review;
pub(crate) mod users;

use std::collections::BTreeMap;

use base::plural::pluralise;
use login::api::{DeviceView, SessionKind, SessionView};
use login::applications::FormParams;
use login::email::format_time;
use login::name_normalisation::strip_invisible;
use login::{DailyLoginCounts, DeviceState, LoginEvent, Seconds, SecretText, User};
use login_server::portal::page_assets::PAGE_ASSETS;
use login_server::portal_protocol::HTML;
use login_server::verifier::VerifierStatus;
use login_server::verifier::operator::{InvitationOutcome, InvitationView, UserView};
use login_server::verifier::status_text::{key_theft_alarm, rollback_alarm, unknown_request};
use maud::{DOCTYPE, Html, html};
use qrcode::QrCode;
use qrcode::render::svg;
use server_support::http::{BufferedResponse, reply};

use crate::event_query::EventPage;
use crate::submissions::NONCE_FIELD;

/// The limit on suggestions for one field. A browser becomes slow with more.
pub(crate) const MAX_SUGGESTIONS: usize = 500;
const FAILURE_MESSAGE: &str = "the console got no usable answer from the login service. Reload this page: a change that you have sent is made only \
    once. If the problem persists, tell the login service's operator, who can find the cause in the console's log";
const NO_EMAIL: &str =
    "This login service sends no email, because its operator has not set that up.";
const ALREADY_DONE: &str = "This form was sent before, and its change was made then. Nothing has changed now. If it created \
    an invitation or a secret that you have not seen, create a new one.";
/// As many digits of a device's identity as `dta user show` prints.
const SHORT_ID_LEN: usize = 12;
const NO_EVENTS: &str = "There are no events yet.";

/// What every page of a session has.
#[derive(Clone, Copy)]
pub(crate) struct PageContext<'a> {
    /// The path of the request.
    pub(crate) path: &'a str,
    pub(crate) name: &'a str,
    pub(crate) is_admin: bool,
    /// The names of the applications, by their ids.
    pub(crate) apps: &'a BTreeMap<String, String>,
    /// When an import last set the users' groups, if the next one will do so too.
    pub(crate) groups_imported_at: Option<Seconds>,
    pub(crate) sends_email: bool,
    pub(crate) csrf_token: &'a SecretText,
    pub(crate) logout: &'a str,
}

pub(crate) fn static_file(path: &str) -> Option<BufferedResponse> {
    let (media_type, content) = match path {
        "/console.css" => (
            "text/css",
            [
                &PAGE_ASSETS["/page.css"].content[..],
                include_bytes!("console.css"),
            ]
            .concat(),
        ),
        "/icon.svg" => ("image/svg+xml", PAGE_ASSETS[path].content.to_vec()),
        _ => return None,
    };
    Some(reply(200, media_type, content, None))
}

pub(crate) fn user_url(name: &str) -> String {
    format!("/user?name={}", url_encode(name))
}

pub(crate) fn group_url(group: &str) -> String {
    format!("/group?name={}", url_encode(group))
}

/// What a person reads about an error. They can act on a refusal. The causes of a failure go to the log.
pub(crate) fn reason_for(error: &base::Error) -> String {
    if error.exit() == base::ExitKind::Refused {
        return error.to_string();
    }

    log_failure(error);
    FAILURE_MESSAGE.to_owned()
}

pub(crate) fn log_failure(error: &base::Error) {
    tracing::warn!(
        error = base::error::error_chain(error),
        "a request has failed"
    );
}

/// The error page for somebody who has no session.
pub(crate) fn error_page(status: u16, error: &base::Error) -> BufferedResponse {
    let content = html! {
        p { (format_reason(&reason_for(error))) }
        p { a href="/" { "Go to the start page" } }
    };
    page(status, "That did not work", html! {}, content)
}

/// The page for somebody whose session ended before they sent a form. It has a link and no button, because a form may
/// lead to this site only.
pub(crate) fn session_ended_page(ticket: &SecretText) -> BufferedResponse {
    let content = html! {
        p {
            "Your session has ended, so this click has changed nothing. The console has kept what you typed. "
            "After you enter your PIN, you can review and confirm the change."
        }
        (review::pin_links(ticket))
    };
    page(403, "Confirm that it is you", html! {}, content)
}

/// The page for somebody who sends a completed form again after their session has ended.
pub(crate) fn already_done_page() -> BufferedResponse {
    let content = html! { p { (ALREADY_DONE) } p { a href="/" { "Go to the start page" } } };
    page(200, "Already done", html! {}, content)
}

impl PageContext<'_> {
    pub(crate) fn overview(
        &self,
        status: &VerifierStatus,
        days: &[DailyLoginCounts],
        events: &[LoginEvent],
    ) -> BufferedResponse {
        let counts = &status.counts;
        let logs = &status.logs;
        let figures = [
            ("Users", counts.users),
            ("Devices", counts.devices),
            ("Locked devices", counts.locked),
            ("Queued emails", counts.mails),
        ];

        let content = html! {
            @if let Some(alarm) = key_theft_alarm(&logs.findings) {
                h2 { "Alarm" }
                p { strong { "Signing key" } (badge(BadgeColour::Error, &alarm)) }
                (unknown_requests(&logs.findings))
                p { "Tell the login service's operator now. Its keys must be rotated." }
                @if self.is_admin {
                    (self.form("/acknowledge", html! { (hidden("last", &logs.findings.found.to_string())) button { "Acknowledge" } }))
                }
            }
            @if let Some(alarm) = &counts.rollback {
                h2 { "Alarm" }
                p { strong { "Database" } (badge(BadgeColour::Error, &rollback_alarm(alarm))) }
                p {
                    "Disabled users, former members of groups and locked devices may be back. Repeat your changes since then, "
                    "and tell the login service's operator, who acknowledges this alarm."
                }
            }
            (search("", html! {}))
            dl.figures { @for (what, count) in figures { div { dt { (what) } dd { (count) } } } }
            h2 { "Health" }
            (health::list(status))
            h2 { "Sign-ins by day" }
            (chart(days))
            h2 { "Latest events" }
            (self.event_table(events, NO_EVENTS))
            p { a href="/events" { "All events" } }
        };
        self.page(200, "Overview", content)
    }

    /// A user's page. `protected_group` puts the user out of the help desk's reach. `groups` are those to suggest.
    pub(crate) fn user(
        &self,
        user_view: &UserView,
        events: &[LoginEvent],
        protected_group: Option<&String>,
        groups: &[String],
    ) -> BufferedResponse {
        let UserView {
            user,
            devices,
            shares_address_with,
            ..
        } = user_view;

        let state = match (user.is_disabled(), user.is_unlisted()) {
            (false, _) => badge(BadgeColour::Good, "enabled"),
            (true, false) if user_view.disabled_by_help_desk == Some(true) => {
                badge(BadgeColour::Notice, "disabled by the help desk")
            }
            (true, false) => badge(BadgeColour::Notice, "disabled"),
            (true, true) => badge(
                BadgeColour::Notice,
                "disabled, because the last import did not list this user",
            ),
        };
        let invitation = match &user_view.invitation {
            Some(open) => format!(
                "open until {}, from {}",
                format_time(open.expires),
                open.invited_by.display_name()
            ),
            None => "none is open".to_owned(),
        };
        let facts = facts([
            ("State", state),
            ("Invitation", html! { (strip_invisible(&invitation)) }),
            (
                "Name",
                html! { (strip_invisible(&user.display_name().unwrap_or_default())) },
            ),
            ("Email address", address_with_source(user_view)),
            (
                "Same address",
                html! { (strip_invisible(&shares_address_with.join(", "))) },
            ),
            (
                "Groups",
                html! { @if !self.is_admin { (strip_invisible(&user.groups.join(", "))) } },
            ),
        ]);

        let row = |device: &DeviceView| {
            // A thief may have removed or revoked the device, after adding others.
            let may_revoke = device.state != DeviceState::Revoked
                || user_view.ending_with.contains_key(&device.identity);
            let address = format!(
                "/revoke?name={}&device={}",
                url_encode(&user.name),
                device.identity
            );
            vec![
                html! {
                    (device.label) small { (short_id(&device.identity.to_string())) }
                    (self.review_notice(user_view, device, protected_group.is_none()))
                },
                badge(
                    BadgeColour::Notice.unless(device.state == DeviceState::Active),
                    device.state.as_str(),
                ),
                html! { (format_time(device.enrolled_at)) " by " (inviter_label(device, devices)) },
                html! { (format_time(device.last_login.unwrap_or_default())) },
                html! {
                    @if may_revoke && protected_group.is_none() {
                        a href=(address) aria-label={ "Revoke: " (device_name(device)) } { "Revoke" }
                    }
                },
            ]
        };
        let devices = table(
            "Devices",
            &["Device", "State", "Added", "Last used", "Action"],
            devices.iter().rev().map(row),
            "This user has not set up a device yet.",
        );

        let content = html! {
            (facts)
            div.actions {
                @if let Some(group) = protected_group {
                    p { "Only an administrator or an operator can change a member of the group " (group) "." }
                } @else {
                    (self.actions_on(user_view))
                }
            }
            @if self.is_admin { (self.admin_section(user, groups)) }
            h2 { "Devices" }
            (devices)
            @if let Some(sessions) = &user_view.sessions {
                h2 { "Sessions" }
                (self.sessions(user_view, sessions, protected_group.is_none()))
                @if protected_group.is_none() && !sessions.is_empty() {
                    div.actions { (self.form("/end-sessions", html! { (hidden_user_fields(user)) button { "End all sessions" } })) }
                }
            }
            h2 { "Events" }
            (self.event_table(events, NO_EVENTS))
            p { a href={ "/events?name=" (url_encode(&user.name)) } { "All events of this user" } }
        };
        self.page(200, &user.name, content)
    }

    fn sessions(&self, user_view: &UserView, sessions: &[SessionView], may_end: bool) -> Html {
        let user = &user_view.user;
        let row = |session: &SessionView| {
            let place = session_place(session);
            let end = html! { (hidden_user_fields(user)) (hidden("session", &session.id)) button aria-label={ "End: " (place) } { "End" } };
            vec![
                html! { (place) },
                html! { (format_time(session.began)) " on " (session_device(session, user_view)) },
                html! { (format_time(session.last_used)) },
                html! { @if may_end { (self.form("/end-session", end)) } },
            ]
        };

        let titles = ["Signed in to", "PIN typed", "Last used", "Action"];
        table(
            "Sessions",
            &titles,
            sessions.iter().map(row),
            "This user has no active sessions.",
        )
    }

    /// `found` is a page of events, or the mistake in the filter. `names` are users to suggest.
    pub(crate) fn events(
        &self,
        query: &FormParams,
        found: Result<EventPage, String>,
        names: &[String],
    ) -> BufferedResponse {
        let typed = |name| query.get(name).unwrap_or_default();
        let content = html! {
            form role="search" action="/events" {
                label { "User name" input name="name" value=(typed("name")) list="name" autocomplete="off"; }
                label { "Application" input name="app" value=(typed("app")) list="app" autocomplete="off"; }
                label {
                    "Kind"
                    select name="what" {
                        option value="" { "all" }
                        @for (kind, words) in LoginEvent::described_kinds() { option value=(kind) selected[kind == typed("what")] { (words) } }
                    }
                }
                label { "Up to this day (UTC)" input type="date" name="day" value=(typed("day")); }
                button.main { "Filter" }
                (suggestions("name", names))
                (suggestions("app", self.apps.values()))
            }
            @match &found {
                Ok(EventPage { events, older }) => {
                    (self.event_table(events, "No event matches this filter."))
                    @if let Some(older) = older { p { a href=(older) { "Older events" } } }
                },
                Err(mistake) => (alert(Some(mistake))),
            }
        };
        self.page(found.map_or(409, |_| 200), "Events", content)
    }

    fn actions_on(&self, user_view: &UserView) -> Html {
        let user = &user_view.user;
        let form =
            |path, fields: Html| self.form(path, html! { (hidden_user_fields(user)) (fields) });

        if user.is_disabled() {
            let is_the_desks = user_view.disabled_by_help_desk == Some(true);
            if !self.is_admin && !is_the_desks {
                return html! { p { "Only an administrator or an operator can enable this user." } };
            }
            return html! {
                (form("/enable", html! { button.main { "Enable" } }))
                @if self.is_admin && is_the_desks { (form("/disable", html! { button { "Stop the help desk from enabling" } })) }
            };
        }

        let needs_confirming = user_view
            .address_source()
            .is_some_and(|source| source.needs_confirming);

        html! {
            (form("/invite", html! {
                button.main { "Invite with a QR code" }
                @if self.sends_email && user.email.is_some() && !needs_confirming { button name="mail" value="yes" { "Invite by email" } }
            }))
            @if let Some(address) = user.email.as_ref().filter(|_| needs_confirming) {
                (form("/address", html! { (hidden("email", address)) button { "Confirm the email address" } }))
            }
            (form("/disable", html! { button { "Disable" } }))
        }
    }

    pub(crate) fn revoke_device_page(
        &self,
        user_view: &UserView,
        device: &DeviceView,
    ) -> BufferedResponse {
        let fields = html! {
            (hidden_user_fields(&user_view.user))
            (hidden("device", &device.identity.to_string()))
            (checkbox("lost", "It is lost or stolen", true))
            (self.line_of(user_view, device))
            button.main { "Revoke permanently" }
        };
        let content = html! {
            p { "This device of " (user_link(&user_view.user.name)) " is signed out at once, and can never sign in again." }
            (self.form("/revoke", fields))
        };
        self.page(200, &format!("Revoke {}?", device_name(device)), content)
    }

    /// `typed` fills the form again after a `mistake`.
    pub(crate) fn add_user_page(
        &self,
        typed: &FormParams,
        mistake: Option<&str>,
    ) -> BufferedResponse {
        let values = ["name", "full_name", "email"].map(|name| typed.get(name).unwrap_or_default());
        let fields = html! {
            (person_fields(values))
            @if self.is_admin {
                label {
                    "Groups" small { "One per line." }
                    textarea name="member_of" rows="2" { (typed.get("member_of").unwrap_or_default()) }
                }
            }
            (alert(mistake))
            @if self.sends_email {
                (checkbox("mail", "Send the invitation by email", typed.get("mail").is_some()))
            } @else {
                p { (NO_EMAIL) " You get a link and a QR code to pass on." }
            }
            button.main { "Add and invite" }
        };

        let content = html! {
            p {
                "Applications treat the email address as verified, and the login service records that you entered it. "
                "If users are imported, add this person to the imported list too, or the next import will disable them."
            }
            (self.form("/add", fields))
        };
        self.page(mistake.map_or(200, |_| 409), "Add a user", content)
    }

    /// `by_mail` is whether the member has asked for an email.
    pub(crate) fn invitation_page(
        &self,
        outcome: &InvitationOutcome,
        by_mail: bool,
    ) -> BufferedResponse {
        let content = html! {
            @for warning in &outcome.changes.warnings { p { (badge(BadgeColour::Notice, warning)) } }
            @for one in &outcome.invitations { (invitation(one, by_mail)) }
        };
        self.page(200, "Invitation", content)
    }

    pub(crate) fn error_page(&self, status: u16, text: &str) -> BufferedResponse {
        self.error_page_about(status, text, None)
    }

    /// `subject` is the address of the user or the application that was to be changed.
    pub(crate) fn error_page_about(
        &self,
        status: u16,
        text: &str,
        subject: Option<&str>,
    ) -> BufferedResponse {
        let content = html! {
            p { (format_reason(text)) }
            @if let Some(subject) = subject { (current_state_link(subject)) }
        };
        self.page(status, "That did not work", content)
    }

    pub(crate) fn already_done_page(&self) -> BufferedResponse {
        self.page(200, "Already done", html! { p { (ALREADY_DONE) } })
    }

    /// For a reload of an invitation that no longer works.
    pub(crate) fn invitation_ended_page(&self, name: &str) -> BufferedResponse {
        let content = html! { p { "This invitation for " (user_link(name)) " has been used, replaced or cancelled." } };
        self.page(200, "Invitation", content)
    }

    /// For a change whose reply was lost. `result` is the address of the page that shows its effect.
    pub(crate) fn change_made_page(&self, result: &str) -> BufferedResponse {
        let content = html! {
            p {
                "The login service's reply was lost, but your change was made. If it created an invitation or a "
                "secret that nobody has received, create a new one."
            }
            (current_state_link(result))
        };
        self.page(200, "The change was made", content)
    }

    fn form(&self, path: &str, fields: Html) -> Html {
        html! {
            form method="post" action=(path) {
                (hidden("token", &self.csrf_token.0))
                (hidden(NONCE_FIELD, &login::random::<16>().to_string()))
                (fields)
            }
        }
    }

    fn page(&self, status: u16, title: &str, content: Html) -> BufferedResponse {
        let item = |path: &str, name: &str| {
            let current = if path == self.path {
                Some("page")
            } else {
                (section_of(self.path) == Some(path)).then_some("true")
            };
            html! { a href=(path) aria-current=[current] { (name) } }
        };

        let links = html! {
            nav {
                (item("/", "Overview"))
                (item("/users", "Users"))
                (item("/add", "Add a user"))
                (item("/events", "Events"))
                @if self.is_admin {
                    (item("/groups", "Groups"))
                    (item("/apps", "Applications"))
                }
                a href=(self.logout) { "Sign out " (strip_invisible(self.name)) }
            }
        };
        page(status, title, links, content)
    }
}

/// The item of the menu below which a page lies.
fn section_of(path: &str) -> Option<&'static str> {
    match path.split('/').nth(1)? {
        "user" | "describe" | "invite" | "remind" | "remove" | "revoke" | "to-review" => {
            Some("/users")
        }
        "group" => Some("/groups"),
        "app" => Some("/apps"),
        _ => None,
    }
}

fn unknown_requests(findings: &login::dta_logs::DtaLogFindings) -> Html {
    html! { ul { @for request in &findings.unknown { li { (unknown_request(request)) } } } }
}

fn page(status: u16, title: &str, links: Html, content: Html) -> BufferedResponse {
    let title = strip_invisible(title);
    let whole = html! {
        (DOCTYPE)
        html lang="en" {
            meta charset="utf-8";
            meta name="viewport" content="width=device-width, initial-scale=1";
            meta name="color-scheme" content="light dark";
            title { (title) " · Console" }
            link rel="icon" href="/icon.svg";
            link rel="stylesheet" href="/console.css";
            header { span { img src="/icon.svg" alt="" width="28" height="28"; "Console" } (links) }
            main { h1 { (title) } (content) }
        }
    };
    reply(status, HTML, whole.into_string().into(), None)
}

fn invitation(one: &InvitationView, by_mail: bool) -> Html {
    let whom = user_link(&one.name);
    let until = format_time(one.expires);
    let Some(url) = &one.url else {
        let address = one.email.as_deref().unwrap_or_default();
        return html! { p { "The invitation for " (whom) " was sent to " (address) ". It works until " (until) "." } };
    };

    let code = QrCode::new(&url.0).map(|code| code.render::<svg::Color<'_>>().build());
    let code = code.unwrap_or_default();
    // The only markup that `maud` has not made. It has nothing but the library's rectangles.
    let picture =
        Html::from_already_escaped(code[code.find("<svg").unwrap_or_default()..].to_owned());

    html! {
        @if by_mail {
            p id="message" role="alert" {
                @if one.mail_failed { "The email could not be sent." }
                @else if one.email.is_none() { "No email was sent, because this user has no email address." }
                @else { "No email was sent. " (NO_EMAIL) }
                " Pass the invitation on yourself."
            }
        }
        p {
            "Show this only to " (whom) ", after you have verified their identity. It can set up one device until " (until)
            ", and replaces earlier invitations."
        }
        div.qr role="img" aria-label="QR code of the invitation" { (picture) }
        p.link { (url.0) }
    }
}

/// The user's mail address, and who gave it at the console.
fn address_with_source(user_view: &UserView) -> Html {
    html! {
        @if let Some(address) = &user_view.user.email { (address) }
        @if let Some(source) = user_view.address_source() {
            ", given by " (strip_invisible(&source.given_by))
            @if source.needs_confirming {
                div { (badge(BadgeColour::Notice, "No invitations are sent to this address until it is confirmed. Check it with the user first.")) }
            }
        }
    }
}

/// Who made the invitation of `device`, which is one of `all`.
fn inviter_label(device: &DeviceView, all: &[DeviceView]) -> String {
    let sponsor = all
        .iter()
        .find(|one| Some(one.identity) == device.added_by.device());
    sponsor.map_or_else(|| device.added_by.display_name(), device_name)
}

/// Many devices have the same label, so a device is never named by its label alone.
fn device_name(device: &DeviceView) -> String {
    describe_device(
        &device.label,
        &device.identity.to_string(),
        device.enrolled_at,
    )
}

fn describe_device(label: &str, identity: &str, enrolled_at: Seconds) -> String {
    format!(
        "“{label}” ({}, set up {})",
        short_id(identity),
        format_time(enrolled_at)
    )
}

fn short_id(identity: &str) -> &str {
    identity.get(..SHORT_ID_LEN).unwrap_or(identity)
}

fn session_place(session: &SessionView) -> String {
    let app = session.name.as_ref().or(session.application.as_ref());
    let app = app.map_or("", String::as_str);
    match session.kind {
        SessionKind::Browser => "The login service, in a browser".to_owned(),
        SessionKind::Application => app.to_owned(),
        SessionKind::Screen => format!("{app}, on another screen"),
        SessionKind::Terminal => format!("{app}, in a terminal"),
    }
}

/// The device on which the session's PIN was typed.
fn session_device(session: &SessionView, owner: &UserView) -> String {
    let device = (owner.devices.iter()).find(|one| one.identity == session.device_id);
    device.map_or_else(|| session.device.clone(), device_name)
}

/// A reload would send a refused form again, so its page has this link.
fn current_state_link(address: &str) -> Html {
    html! { p { a href=(address) { "See how it is now" } } }
}

/// A list, so that a screen reader gets the figures and a narrow screen can wrap it.
fn chart(days: &[DailyLoginCounts]) -> Html {
    let most = days
        .iter()
        .map(|day| day.logins + day.wrong_pins)
        .max()
        .unwrap_or(0)
        .max(1);

    let bar = |day: &DailyLoginCounts| {
        let [right, wrong] =
            [day.logins, day.wrong_pins].map(|count| 100.0 * f64::from(count) / f64::from(most));
        let date = &format_time(day.from)[..10];
        let (logins, wrong_pins) = (day.logins, day.wrong_pins);
        let said = format!(
            "{date}: {}, {}",
            pluralise(logins, "sign-in"),
            pluralise(wrong_pins, "wrong PIN")
        );
        let rounded = |length: f64| format!("{length:.1}");

        html! {
            li title=(said) {
                svg role="img" aria-label=(said) viewBox="0 0 1 100" preserveAspectRatio="none" {
                    rect y=(rounded(100.0 - right)) width="1" height=(rounded(right)) {}
                    rect.notice y=(rounded(100.0 - right - wrong)) width="1" height=(rounded(wrong)) {}
                }
                strong aria-hidden="true" { (logins) }
                small aria-hidden="true" { (date[5..]) }
            }
        }
    };

    html! {
        ol.chart { @for day in days { (bar(day)) } }
        p.legend { (badge(BadgeColour::Good, "sign-ins")) (badge(BadgeColour::Notice, "wrong PINs")) "Days end at midnight UTC." }
    }
}

/// On a narrow screen each row becomes a block, in which `data-title` names the cells.
fn table(
    name: &str,
    titles: &[&str],
    rows: impl Iterator<Item = Vec<Html>>,
    if_empty: &str,
) -> Html {
    let rows = Vec::from_iter(rows);
    html! {
        @if rows.is_empty() {
            p { (if_empty) }
        } @else {
            section.table tabindex="0" aria-label=(name) {
                table {
                    thead { tr { @for title in titles { th scope="col" { (title) } } } }
                    @for cells in rows { tr { @for (cell, title) in cells.iter().zip(titles) { td data-title=(title) { (cell) } } } }
                }
            }
        }
    }
}

fn is_empty(html: &Html) -> bool {
    html.clone().into_string().is_empty()
}

/// Leaves out the facts that are empty.
fn facts<const N: usize>(all: [(&str, Html); N]) -> Html {
    html! {
        dl.facts { @for (what, fact) in all { @if !is_empty(&fact) { dt { (what) } dd { (fact) } } } }
    }
}

/// `more` has further fields.
fn search(text: &str, more: Html) -> Html {
    html! {
        form role="search" action="/users" {
            label { "Name or email address" input type="search" name="q" value=(text); }
            (more)
            button.main { "Search" }
        }
    }
}

/// The colour of a badge.
#[derive(Clone, Copy, PartialEq)]
enum BadgeColour {
    Good,
    /// Amber: worth knowing, though nothing has failed.
    Notice,
    /// Red.
    Error,
}

impl BadgeColour {
    fn unless(self, is_good: bool) -> Self {
        if is_good { Self::Good } else { self }
    }
}

fn badge(tone: BadgeColour, text: &str) -> Html {
    html! { span.badge.notice[tone == BadgeColour::Notice].bad[tone == BadgeColour::Error] { (strip_invisible(text)) } }
}

fn user_link(name: &str) -> Html {
    html! { a href=(user_url(name)) { (strip_invisible(name)) } }
}

fn group_link(group: &str) -> Html {
    html! { a href=(group_url(group)) { (strip_invisible(group)) } }
}

fn comma_separated(all: &[String], show: fn(&str) -> Html) -> Html {
    html! { @for (at, one) in all.iter().enumerate() { @if at > 0 { ", " } (show(one)) } }
}

/// The fields for the name, the full name and the email address, filled with these values.
fn person_fields([name, full_name, email]: [&str; 3]) -> Html {
    html! {
        (input("name", "User name", name, FieldRequirement::Required))
        (input("full_name", "Full name", full_name, FieldRequirement::Optional))
        (input("email", "Email address", email, FieldRequirement::Optional))
    }
}

#[derive(PartialEq)]
enum FieldRequirement {
    Required,
    Optional,
}

fn input(name: &str, label: &str, value: &str, requirement: FieldRequirement) -> Html {
    html! { label { (label) input name=(name) value=(value) autocomplete="off" required[requirement == FieldRequirement::Required]; } }
}

/// An empty field that is required, and for which the browser suggests these values.
fn input_with_suggestions(name: &str, label: &str, values: &[String]) -> Html {
    html! { label { (label) input name=(name) list=(name) autocomplete="off" required; } (suggestions(name, values)) }
}

fn suggestions<'v>(id: &str, values: impl IntoIterator<Item = &'v String>) -> Html {
    html! { datalist id=(id) { @for value in values.into_iter().take(MAX_SUGGESTIONS) { option value=(value) {} } } }
}

fn checkbox(name: &str, label: &str, is_set: bool) -> Html {
    html! { label.tick { input type="checkbox" name=(name) checked[is_set]; (label) } }
}

fn alert(mistake: Option<&str>) -> Html {
    html! { @if let Some(mistake) = mistake { p id="message" role="alert" { (format_reason(mistake)) } } }
}

/// The fields by which a form names this very user.
fn hidden_user_fields(user: &User) -> Html {
    html! { (hidden("name", &user.name)) (hidden("sub", &user.id.to_string())) }
}

fn hidden(name: &str, value: &str) -> Html {
    html! { input type="hidden" name=(name) value=(value); }
}

fn format_reason(message: &str) -> String {
    let stop = if message.ends_with('?') { "" } else { "." };
    format!("Reason: {}{stop}", strip_invisible(message))
}

fn url_encode(text: &str) -> String {
    url::form_urlencoded::byte_serialize(text.as_bytes()).collect()
}
