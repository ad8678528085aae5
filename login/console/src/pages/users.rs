//! The list of users, with its filters and its pages, and the reminder for those who have not enrolled.

use base::plural::pluralise;
use login::administration::ReminderOutcome;
use login::applications::FormParams;
use login::help_desk::UserDetails;
use login::name_normalisation::strip_invisible;
use login::{DeviceState, UserFilter, UserStatusFilter};
use login_server::verifier::operator::UserView;
use maud::{Html, html};
use server_support::http::BufferedResponse;

use super::{BadgeColour, NO_EMAIL, PageContext, badge, search, table, url_encode, user_link};

pub(crate) const USERS_PER_PAGE: u32 = 50;
pub(super) const REMINDER_EXPLANATION: &str = "A reminder emails a new invitation to each enabled user who has never set up a device. Users are skipped if their \
    invitation is still valid or was withdrawn by an operator.";
/// Each filter, with its value in the query and its label.
const FILTERS: [(Option<UserStatusFilter>, &str, &str); 4] = [
    (None, "", "everybody"),
    (
        Some(UserStatusFilter::NoDevice),
        "no-device",
        "users without a device",
    ),
    (
        Some(UserStatusFilter::Locked),
        "locked",
        "users with a locked device",
    ),
    (
        Some(UserStatusFilter::Disabled),
        "disabled",
        "disabled users",
    ),
];

/// Which users the query of `/users` asks for.
pub(crate) fn parse_filter(query: &FormParams) -> UserFilter {
    let chosen = FILTERS
        .into_iter()
        .find(|(_, value, _)| query.get("only") == Some(*value));
    let skip = query.get("skip").and_then(|count| count.parse().ok());
    UserFilter {
        only: chosen.and_then(|(only, ..)| only),
        skip: skip.unwrap_or(0),
    }
}

impl PageContext<'_> {
    /// `found` has one more than [`USERS_PER_PAGE`] if there are more.
    pub(crate) fn users(
        &self,
        text: &str,
        filter: UserFilter,
        found: &[UserView],
        total: Option<u32>,
    ) -> BufferedResponse {
        let (shown, more) = found.split_at(found.len().min(USERS_PER_PAGE as usize));
        let if_empty = if filter == UserFilter::default() {
            "No user's name or email address matches this search."
        } else {
            "No user matches this filter."
        };
        let titles = ["User", "Name", "Email address", "Devices"];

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
        let address =
            |skip: u32| format!("/users?q={}&only={chosen}&skip={skip}", url_encode(text));
        let may_remind = self.is_admin && filter.only == Some(UserStatusFilter::NoDevice);

        let content = html! {
            (search(text, choice))
            @if let Some(total) = total.filter(|_| !shown.is_empty()) {
                p { "Found " (pluralise(total, "user")) "." }
            }
            (table("Users", &titles, shown.iter().map(row), if_empty))
            div.actions {
                @if filter.skip > 0 { a href=(address(filter.skip.saturating_sub(USERS_PER_PAGE))) { "Previous users" } }
                @if !more.is_empty() { a href=(address(filter.skip.saturating_add(USERS_PER_PAGE))) { "More users" } }
            }
            @if may_remind {
                h2 { "Reminders" }
                @if self.sends_email {
                    p { (REMINDER_EXPLANATION) " The search filter does not apply to reminders." }
                    div.actions { (self.form("/remind", html! { button { "Remind them all by email" } })) }
                } @else {
                    p { (NO_EMAIL) }
                }
            }
        };
        self.page(200, "Users", content)
    }

    pub(crate) fn reminders_page(&self, reminded: &ReminderOutcome) -> BufferedResponse {
        let skipped = reminded.skipped;
        let reasons = [
            ("Their invitation is still valid", skipped.still_invited),
            ("They have no email address", skipped.no_address),
            ("Their email address is not confirmed", reminded.unconfirmed),
            (
                "An operator has withdrawn their invitation",
                skipped.withdrawn,
            ),
            (
                "They have had a device, so invite each on their own page",
                skipped.had_a_device,
            ),
        ];
        let rows = reasons.into_iter().filter(|(_, count)| *count > 0);
        let rows = rows.map(|(reason, count)| vec![html! { (reason) }, html! { (count) }]);

        let content = html! {
            p { "Reminders queued: " (reminded.mailed) "." }
            h2 { "Skipped" }
            (table("Skipped users", &["Reason", "Users"], rows, "Nobody was skipped."))
            @if reminded.left > 0 {
                p { "Users who are still to be reminded: " (reminded.left) "." }
                div.actions { (self.form("/remind", html! { button.main { "Continue" } })) }
            }
            p { a href="/users?only=no-device" { "Users without a device" } }
        };
        self.page(200, "Reminders", content)
    }
}

fn row(UserView { user, devices, .. }: &UserView) -> Vec<Html> {
    let count = |state: DeviceState| devices.iter().filter(|one| one.state == state).count();
    let locked = count(DeviceState::Locked);
    let shown = UserDetails::from_user(user);

    vec![
        user_link(&user.name),
        html! { (strip_invisible(&shown.full_name)) },
        html! { (shown.email) },
        html! {
            @if user.is_disabled() {
                (badge(BadgeColour::Notice, "disabled"))
            } @else {
                (count(DeviceState::Active))
                @if locked > 0 { small { (badge(BadgeColour::Notice, &format!("{locked} locked"))) } }
            }
        },
    ]
}
