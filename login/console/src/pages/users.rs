//! The list of users, with its filters and its pages, and the reminder for those who have not enrolled.

use login::administration::Reminded;
use login::applications::Form;
use login::help_desk::Newcomer;
use login::names::visible;
use login::{Only, State, UserFilter};
use login_server::verifier::operator::Owner;
use maud::{Markup, html};
use server_support::http::Reply;

use super::{Frame, Tone, badge, in_query, link, search, table};

pub(crate) const USERS_AT_ONCE: u32 = 50;
pub(super) const WHOM_A_REMINDER_REACHES: &str = "A reminder mails a new invitation to each enabled user who has never set up a device, \
    unless their invitation is still open or an operator has withdrawn it.";
/// Each filter, with its value in the query and its label.
const FILTERS: [(Option<Only>, &str, &str); 4] = [
    (None, "", "everybody"),
    (Some(Only::NoDevice), "no-device", "users without a device"),
    (Some(Only::Locked), "locked", "users with a locked device"),
    (Some(Only::Disabled), "disabled", "disabled users"),
];

/// Which users the query of `/users` asks for.
pub(crate) fn filter_of(query: &Form) -> UserFilter {
    let chosen = FILTERS
        .into_iter()
        .find(|(_, value, _)| query.get("only") == Some(*value));
    let skip = query.get("skip").and_then(|count| count.parse().ok());
    UserFilter {
        only: chosen.and_then(|(only, ..)| only),
        skip: skip.unwrap_or(0),
    }
}

impl Frame<'_> {
    /// `found` has one more than [`USERS_AT_ONCE`] if there are more.
    pub(crate) fn users(&self, text: &str, filter: UserFilter, found: &[Owner]) -> Reply {
        let (shown, more) = found.split_at(found.len().min(USERS_AT_ONCE as usize));
        let if_empty = if filter == UserFilter::default() {
            "Nobody has this in their name or address."
        } else {
            "No user fits this filter."
        };
        let titles = ["User", "Name", "Mail address", "Devices"];

        let choice = html! {
            label {
                "Show"
                select name="only" {
                    @for (only, value, words) in FILTERS { option value=(value) selected[only == filter.only] { (words) } }
                }
            }
        };
        let chosen = FILTERS.into_iter().find(|(only, ..)| *only == filter.only);
        let chosen = chosen.map_or("", |(_, value, _)| value);
        let address = |skip: u32| format!("/users?q={}&only={chosen}&skip={skip}", in_query(text));
        let may_remind = self.administers && filter.only == Some(Only::NoDevice);

        let content = html! {
            (search(text, choice))
            (table("Users", &titles, shown.iter().map(row), if_empty))
            div.actions {
                @if filter.skip > 0 { a href=(address(filter.skip.saturating_sub(USERS_AT_ONCE))) { "Previous users" } }
                @if !more.is_empty() { a href=(address(filter.skip.saturating_add(USERS_AT_ONCE))) { "Further users" } }
            }
            @if may_remind {
                h2 { "Reminders" }
                p { (WHOM_A_REMINDER_REACHES) " The search does not limit it." }
                div.actions { (self.form("/remind", html! { button { "Remind them all by mail" } })) }
            }
        };
        self.page(200, "Users", content)
    }

    pub(crate) fn reminded(&self, reminded: &Reminded) -> Reply {
        let content = html! {
            p { "Reminders on their way: " (reminded.mailed) "." }
            p { (WHOM_A_REMINDER_REACHES) }
            @if reminded.unconfirmed > 0 {
                p { "Users who got none, because somebody must first confirm their mail address: " (reminded.unconfirmed) "." }
            }
            @if reminded.left > 0 {
                p { "Users who are still to be reminded: " (reminded.left) "." }
                div.actions { (self.form("/remind", html! { button.main { "Go on" } })) }
            }
            p { a href="/users?only=no-device" { "Users without a device" } }
        };
        self.page(200, "Reminders", content)
    }
}

fn row(Owner { user, devices, .. }: &Owner) -> Vec<Markup> {
    let count = |state: State| devices.iter().filter(|one| one.state == state).count();
    let locked = count(State::Locked);
    let shown = Newcomer::of(user);

    vec![
        link(&user.name),
        html! { (visible(&shown.full_name)) },
        html! { (shown.email) },
        html! {
            @if user.is_disabled() {
                (badge(Tone::Notice, "disabled"))
            } @else {
                (count(State::Active))
                @if locked > 0 { small { (badge(Tone::Notice, &format!("{locked} locked"))) } }
            }
        },
    ]
}
