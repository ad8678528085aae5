//! Formats events as lines of JSON for a SIEM. `docs/reference/login/security.md` describes the members.

use serde::Serialize;

use super::{LoginStore, NewLoginEvent};
use crate::ids::UserId;
use crate::name_normalisation::strip_invisible;
use crate::records::LoginEvent;
use crate::{Result, Seconds};

/// Every line is shorter. `journalctl -o json` gives `null` for a field of 4,096 bytes, and rsyslog cuts at 8,096.
const LINE_LIMIT: usize = 4_000;
/// A part of a detail is never shorter, so that splitting ends whatever the other members hold.
const MIN_PART_LEN: usize = 500;

#[derive(Serialize)]
struct EventLogLine {
    /// Distinguishes events from the other lines of the log.
    message: &'static str,
    #[serde(flatten)]
    event: LoginEvent,
    /// Counts from 1, if the detail takes several lines.
    #[serde(skip_serializing_if = "Option::is_none")]
    part: Option<u32>,
}

/// An event of the open transaction, still without its user's name.
pub(super) struct PendingLogEvent {
    user: Option<UserId>,
    event: LoginEvent,
}

impl LoginStore<'_> {
    /// If events are logged, queues the event until the open transaction commits.
    pub(crate) fn log_after_commit(&self, event: &NewLoginEvent<'_>, at: Seconds, address: &str) {
        debug_assert!(self.sql.access().is_some());
        if self.event_log.is_none() {
            return;
        }

        let changes = event.changes.cloned().unwrap_or_default();
        self.pending_events.borrow_mut().push(PendingLogEvent {
            user: event.user,
            event: LoginEvent {
                at,
                what: event.kind.name().to_owned(),
                user: String::new(),
                device: event.device.map(|device| device.to_string()),
                client: event.client.map(strip_invisible),
                address: strip_invisible(address),
                detail: event.detail.map(strip_invisible),
                sub: event.user.map(|user| user.to_string()),
                device_label: None,
                device_enrolled_at: None,
                changes: changes.without_invisible(),
            },
        });
    }

    /// The lines for the queued events. This is the last step of a transaction, which may add or rename their users.
    pub(super) fn take_event_lines(&self) -> Result<Vec<String>> {
        let mut lines = Vec::new();
        for PendingLogEvent { user, mut event } in self.pending_events.take() {
            if let Some(user) = user {
                let mut names =
                    self.query_column::<String>("SELECT name FROM user WHERE id = ?1", &[&user])?;
                event.user = strip_invisible(&names.pop().unwrap_or_else(|| user.to_string()));
            }

            let line = EventLogLine {
                message: "login-event",
                event,
                part: None,
            };
            line.append_to(&mut lines);
        }
        Ok(lines)
    }
}

impl EventLogLine {
    /// A detail that is too long continues on further lines. If it were cut, padding could hide a change.
    fn append_to(mut self, lines: &mut Vec<String>) {
        let whole = self.to_json();
        let Some(detail) = self
            .event
            .detail
            .take()
            .filter(|_| whole.len() >= LINE_LIMIT)
        else {
            return lines.push(whole);
        };

        self.part = Some(u32::MAX);
        let room = LINE_LIMIT.saturating_sub(self.to_json().len());
        let mut rest = detail.as_str();
        for part in 1.. {
            let (start, end) = rest.split_at(part_end(rest, room.max(MIN_PART_LEN)));
            self.part = Some(part);
            self.event.detail = Some(start.to_owned());
            lines.push(self.to_json());

            rest = end;
            if rest.is_empty() {
                break;
            }
        }
    }

    fn to_json(&self) -> String {
        serde_json::to_string(self).expect("strings and integers always serialise")
    }
}

/// Where the first part of `text` ends, if it may take `room` bytes of JSON. A part ends after a space if it can, so
/// that a search still finds each word.
fn part_end(text: &str, room: usize) -> usize {
    let mut len = 0;
    for (at, character) in text.char_indices() {
        len += escaped_len(character);
        if len > room {
            return text[..at].rfind(' ').map_or(at, |space| space + 1);
        }
    }
    text.len()
}

/// The length of visible text as a JSON string, with its quotation marks.
pub(crate) fn json_len(text: &str) -> usize {
    text.chars().map(escaped_len).sum::<usize>() + 2
}

/// The other characters that JSON escapes are invisible, so no line has them.
fn escaped_len(character: char) -> usize {
    character.len_utf8() + usize::from(matches!(character, '"' | '\\'))
}
