//! The list of groups, and a group's page with its members.

use std::collections::BTreeMap;

use base::plural::pluralise;
use login::User;
use login::applications::FormParams;
use login::name_normalisation::strip_invisible;
use maud::{Html, html};
use server_support::http::BufferedResponse;

use super::{
    BadgeColour, PageContext, badge, group_link, group_url, hidden, input_with_suggestions, table,
    url_encode, user_link,
};

pub(crate) const MEMBERS_PER_PAGE: u32 = 100;

/// Which of a group's members a page shows. Its forms carry this along, so a change leads back to the same place.
#[derive(Clone, Copy)]
pub(crate) struct MemberListPosition<'a> {
    /// What the members are searched for.
    pub(crate) text: &'a str,
    pub(crate) skip: u32,
}

pub(crate) struct MemberList<'a> {
    pub(crate) position: MemberListPosition<'a>,
    /// One more than [`MEMBERS_PER_PAGE`] if there are more.
    pub(crate) members: &'a [User],
    /// The size of the whole group.
    pub(crate) total: u32,
}

impl<'a> MemberListPosition<'a> {
    pub(crate) fn parse(fields: &'a FormParams) -> Self {
        let skip = fields.get("skip").and_then(|count| count.parse().ok());
        Self {
            text: fields.get("q").unwrap_or_default(),
            skip: skip.unwrap_or(0),
        }
    }

    pub(crate) fn url(self, group: &str) -> String {
        format!(
            "{}&q={}&skip={}",
            group_url(group),
            url_encode(self.text),
            self.skip
        )
    }

    fn hidden_fields(self) -> Html {
        html! { (hidden("from", "group")) (hidden("q", self.text)) (hidden("skip", &self.skip.to_string())) }
    }
}

impl PageContext<'_> {
    pub(crate) fn groups(&self, sizes: &BTreeMap<String, u32>) -> BufferedResponse {
        let row = |(group, size): (&String, &u32)| vec![group_link(group), html! { (size) }];
        let content = html! {
            (table("Groups", &["Group", "Members"], sizes.iter().map(row), "Nobody is in a group."))
            p { "A group exists while it has a member. To create a group, add a user to it on the user's page." }
        };
        self.page(200, "Groups", content)
    }

    /// `names` are users to suggest.
    pub(crate) fn group(
        &self,
        group: &str,
        list: &MemberList<'_>,
        opens: Html,
        names: &[String],
    ) -> BufferedResponse {
        let position = list.position;
        let row = |user: &User| {
            let who = html! {
                (user_link(&user.name))
                small {
                    (strip_invisible(&user.display_name().unwrap_or_default())) " "
                    @if user.is_disabled() { (badge(BadgeColour::Notice, "disabled")) }
                }
            };
            vec![
                who,
                self.leave_group_form(user, group, position.hidden_fields()),
            ]
        };

        let (shown, more) = list
            .members
            .split_at(list.members.len().min(MEMBERS_PER_PAGE as usize));
        let join = html! {
            (hidden("group", group))
            (position.hidden_fields())
            (input_with_suggestions("name", "User name", names))
            button.main { "Add to the group" }
        };
        let page_at = |skip| MemberListPosition { skip, ..position }.url(group);
        let if_empty = match (list.total, position.skip) {
            (0, _) => "Nobody is in this group.",
            (_, 0) => "No member matches this search.",
            _ => "There are no further members.",
        };
        let first = u64::from(position.skip) + 1;
        let is_one_of_several_pages = !shown.is_empty() && (first > 1 || !more.is_empty());

        let content = html! {
            h2 { "Privileges" }
            (opens)
            h2 { "Members" }
            (self.import_warning())
            div.actions { (self.form("/join", join)) }
            @if list.total > 0 {
                form role="search" action="/group" {
                    (hidden("name", group))
                    label { "Find a member" input type="search" name="q" value=(position.text); }
                    button { "Search" }
                }
                p {
                    "This group has " (pluralise(list.total, "member")) "."
                    @if is_one_of_several_pages {
                        " This page shows " @if !position.text.is_empty() { "matches " }
                        (first) " to " (first + shown.len() as u64 - 1) "."
                    }
                }
            }
            (table("Members", &["User", "Action"], shown.iter().map(row), if_empty))
            div.actions {
                @if position.skip > 0 { a href=(page_at(position.skip.saturating_sub(MEMBERS_PER_PAGE))) { "Previous members" } }
                @if !more.is_empty() { a href=(page_at(position.skip.saturating_add(MEMBERS_PER_PAGE))) { "More members" } }
            }
        };
        self.page(200, &format!("The group {group}"), content)
    }
}
