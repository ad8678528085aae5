//! The events that record a new or a changed user.
//!
//! A user can have more groups than fit into a line of the log. Such a change becomes several events, so that no group
//! is ever left out.

use std::collections::BTreeSet;

use crate::events::LoginEventKind;
use crate::ids::UserId;
use crate::records::User;
use crate::store::{GroupChanges, NewLoginEvent, json_len};
use crate::{LoginContext, Result};

/// The bytes of JSON for an event's detail and groups. The rest of a line has room for two names of the greatest length.
const MAX_CONTENT_LEN: usize = 2_600;
/// The bytes of JSON for the groups of one event, which names each group twice.
const MAX_GROUPS_LEN: usize = MAX_CONTENT_LEN / 2 - 50;

struct UserEvent<'a> {
    kind: LoginEventKind,
    user: UserId,
    detail: Option<String>,
    groups: GroupChanges<&'a str>,
}

impl LoginContext<'_> {
    pub(super) fn record_added_users(&self, users: &[User]) -> Result<()> {
        let mut events = Vec::new();
        for user in users {
            let mut own = group_events(user.id, GroupChanges::between(&[], &user.groups));
            if own.is_empty() {
                own.push(UserEvent::changed(user.id, None));
            }
            // A program that counts `user-added` must find one for each user.
            own[0].kind = LoginEventKind::UserAdded;
            events.append(&mut own);
        }
        self.record_user_events(&events)
    }

    pub(super) fn record_changed_user(&self, old: &User, new: &User) -> Result<()> {
        let groups = GroupChanges::between(&old.groups, &new.groups);
        let detail = old.changes_to(new).join(", ");
        let named = groups.added.iter().chain(&groups.removed);
        let groups_len: usize = named.map(|group| json_len(group) + 1).sum();

        // Programs read the old and the new list in the detail, so it stays wherever it fits.
        if json_len(&detail) + groups_len <= MAX_CONTENT_LEN {
            let event = UserEvent::changed(new.id, Some(detail));
            return self.record_user_events(&[UserEvent { groups, ..event }]);
        }

        let mut events = group_events(new.id, groups);
        let mut others = old.changes_to(&User {
            groups: old.groups.clone(),
            ..new.clone()
        });
        if events.is_empty() && old.groups != new.groups {
            others.push("groups reordered".to_owned());
        }
        if !others.is_empty() {
            events.push(UserEvent::changed(new.id, Some(others.join(", "))));
        }
        self.record_user_events(&events)
    }

    fn record_user_events(&self, events: &[UserEvent<'_>]) -> Result<()> {
        let events = Vec::from_iter(events.iter().map(|event| NewLoginEvent {
            user: Some(event.user),
            detail: event.detail.as_deref(),
            groups: Some(&event.groups),
            ..NewLoginEvent::new(event.kind)
        }));
        self.store.insert_events(&events, self.now, self.address)
    }
}

impl UserEvent<'_> {
    fn changed(user: UserId, detail: Option<String>) -> Self {
        Self {
            kind: LoginEventKind::UserChanged,
            user,
            detail,
            groups: GroupChanges::default(),
        }
    }
}

impl<'a> GroupChanges<&'a str> {
    fn between(old: &'a [String], new: &'a [String]) -> Self {
        let old = BTreeSet::from_iter(old.iter().map(String::as_str));
        let new = BTreeSet::from_iter(new.iter().map(String::as_str));
        Self {
            added: new.difference(&old).copied().collect(),
            removed: old.difference(&new).copied().collect(),
        }
    }
}

/// As many events as it takes to name every group that was added or removed.
fn group_events(user: UserId, groups: GroupChanges<&str>) -> Vec<UserEvent<'_>> {
    let mut events = Vec::new();
    for added in batches(groups.added) {
        let detail = format!("groups added \"{}\"", added.join(", "));
        let mut event = UserEvent::changed(user, Some(detail));
        event.groups.added = added;
        events.push(event);
    }
    for removed in batches(groups.removed) {
        let detail = format!("groups removed \"{}\"", removed.join(", "));
        let mut event = UserEvent::changed(user, Some(detail));
        event.groups.removed = removed;
        events.push(event);
    }
    events
}

fn batches(groups: Vec<&str>) -> Vec<Vec<&str>> {
    let mut batches: Vec<Vec<&str>> = Vec::new();
    let mut len = 0;
    for group in groups {
        let group_len = json_len(group) + 1;
        len += group_len;
        match batches.last_mut() {
            Some(batch) if len <= MAX_GROUPS_LEN => batch.push(group),
            _ => {
                batches.push(vec![group]);
                len = group_len;
            }
        }
    }
    batches
}
