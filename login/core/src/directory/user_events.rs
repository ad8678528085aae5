//! The events that record a new, a changed or a removed user.
//!
//! A change can be longer than a line of the log. It then becomes several events, so that nothing is ever left out.

use serde_json::json;

use crate::email::format_time;
use crate::events::LoginEventKind;
use crate::ids::UserId;
use crate::name_normalisation::fold_name;
use crate::records::User;
use crate::store::{NewLoginEvent, json_len};
use crate::user_changes::{UserChanges, quote_groups};
use crate::{Error, LoginContext, Result};

/// The bytes of JSON for an event's detail and changes. The rest of a line has room for two names of the greatest length.
const MAX_CONTENT_LEN: usize = 2_600;
/// What remains of those for the names of groups.
const MAX_GROUPS_LEN: usize = MAX_CONTENT_LEN - 100;

struct UserEvent {
    kind: LoginEventKind,
    user: UserId,
    detail: Option<String>,
    changes: UserChanges,
}

impl LoginContext<'_> {
    pub(super) fn record_added_users(&self, users: &[User]) -> Result<()> {
        let mut events = Vec::new();
        for user in users {
            let mut own = split_into_events(user.id, UserChanges::of_groups(&[], &user.groups));
            if own.is_empty() {
                own.push(UserEvent::changed(user.id, None, UserChanges::default()));
            }
            // A program that counts `user-added` must find one for each user.
            own[0].kind = LoginEventKind::UserAdded;
            events.append(&mut own);
        }
        self.record_user_events(&events)
    }

    pub(super) fn record_changed_user(&self, old: &User, new: &User) -> Result<()> {
        let changes = UserChanges::between(old, new);
        let detail = old.changes_to(new).join(", ");

        // Programs read the old and the new list of groups in the detail, so it stays wherever it fits.
        if json_len(&detail) + json!(changes).to_string().len() <= MAX_CONTENT_LEN {
            return self.record_user_events(&[UserEvent::changed(new.id, Some(detail), changes)]);
        }

        let has_same_groups = changes.groups_added.is_empty() && changes.groups_removed.is_empty();
        let mut events = split_into_events(new.id, changes);
        if has_same_groups && old.groups != new.groups {
            let detail = Some("groups reordered".to_owned());
            events.push(UserEvent::changed(new.id, detail, UserChanges::default()));
        }
        self.record_user_events(&events)
    }

    /// Whose events somebody means by `text`: the user with this name, or else any user with this `sub`, or else the
    /// removed user who had this name.
    pub fn subject_of_events(&self, text: &str) -> Result<UserId> {
        if let Some(user) = self.find_user(text)? {
            return Ok(user.id);
        }

        let wanted = fold_name(text);
        if let Ok(sub) = wanted.parse()
            && (self.store.find_user(sub)?.is_some() || !self.events(Some(sub), 1)?.is_empty())
        {
            return Ok(sub);
        }

        let mut removed = self.store.removed_users()?;
        removed.retain(|(_, name, _)| fold_name(name) == wanted);
        match removed[..] {
            [] => self.require_user(text).map(|user| user.id),
            [(sub, ..)] => Ok(sub),
            _ => {
                let subs = removed
                    .iter()
                    .map(|(sub, _, at)| format!("{sub} (removed {})", format_time(*at)));
                Err(Error::Mistake(format!(
                    "several removed users had the name {text:?}; give the sub of one instead: {}",
                    Vec::from_iter(subs).join(", ")
                )))
            }
        }
    }

    fn record_user_events(&self, events: &[UserEvent]) -> Result<()> {
        let events = Vec::from_iter(events.iter().map(|event| NewLoginEvent {
            user: Some(event.user),
            detail: event.detail.as_deref(),
            changes: Some(&event.changes).filter(|changes| !changes.is_empty()),
            ..NewLoginEvent::new(event.kind)
        }));
        self.store.insert_events(&events, self.now, self.address)
    }
}

impl UserEvent {
    fn changed(user: UserId, detail: Option<String>, changes: UserChanges) -> Self {
        Self {
            kind: LoginEventKind::UserChanged,
            user,
            detail,
            changes,
        }
    }
}

/// As many events as it takes to name every group that was added or removed, and one for each other field.
fn split_into_events(user: UserId, changes: UserChanges) -> Vec<UserEvent> {
    let mut events = Vec::new();
    for groups_added in batches(changes.groups_added) {
        let detail = format!("groups added {}", quote_groups(&groups_added));
        let part = UserChanges {
            groups_added,
            ..UserChanges::default()
        };
        events.push(UserEvent::changed(user, Some(detail), part));
    }
    for groups_removed in batches(changes.groups_removed) {
        let detail = format!("groups removed {}", quote_groups(&groups_removed));
        let part = UserChanges {
            groups_removed,
            ..UserChanges::default()
        };
        events.push(UserEvent::changed(user, Some(detail), part));
    }
    for field in changes.fields {
        let detail = field.to_string();
        let part = UserChanges {
            fields: vec![field],
            ..UserChanges::default()
        };
        events.push(UserEvent::changed(user, Some(detail), part));
    }
    events
}

fn batches(groups: Vec<String>) -> Vec<Vec<String>> {
    let mut batches: Vec<Vec<String>> = Vec::new();
    let mut len = 0;
    for group in groups {
        // An event names each group twice: in its list, and in its detail.
        let group_len = json_len(&group) + json_len(&quote_groups(std::slice::from_ref(&group)));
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
