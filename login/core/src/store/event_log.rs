//! Formats events as lines of JSON for a SIEM. `docs/reference/login/security.md` describes the members.

use serde::Serialize;

use super::{LoginStore, NewLoginEvent};
use crate::ids::UserId;
use crate::name_normalisation::strip_invisible;
use crate::records::LoginEvent;
use crate::{Result, Seconds};

#[derive(Serialize)]
struct EventLogLine {
    /// Distinguishes events from the other lines of the log.
    message: &'static str,
    #[serde(flatten)]
    event: LoginEvent,
    sub: Option<String>,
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
                sub: user.map(|user| user.to_string()),
            };
            lines
                .push(serde_json::to_string(&line).expect("strings and integers always serialise"));
        }
        Ok(lines)
    }
}
