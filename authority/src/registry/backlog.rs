//! Events that have happened but are not logged yet. No further change is made until they are.

use std::collections::VecDeque;

use audit::{AppendError, Event, Handed};
use wire::Problem;

use crate::controller::Controller;
use crate::problems::audit_unavailable;

/// Events that wait to be logged, in order and once each.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    events: VecDeque<Event>,
    /// The first event, if its append timed out. It stays queued and is written once the disk responds.
    handed: Option<Handed>,
}

impl Backlog {
    pub(crate) fn push(&mut self, event: Event) {
        self.events.push_back(event);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.events.is_empty()
    }
}

impl From<Vec<Event>> for Backlog {
    fn from(events: Vec<Event>) -> Self {
        Self {
            events: events.into(),
            handed: None,
        }
    }
}

impl Controller {
    /// Logs all events, and keeps any that fail.
    pub(crate) fn log_all(&self, backlog: &mut Backlog) -> Result<(), Problem> {
        while let Some(event) = backlog.events.front() {
            let handed = match backlog.handed.take() {
                Some(handed) => handed,
                None => (self.shared.log.hand_over(event)).map_err(audit_unavailable)?,
            };

            match handed.wait() {
                Err(error @ AppendError::TimedOut { .. }) => {
                    backlog.handed = Some(handed);
                    return Err(audit_unavailable(error));
                }
                outcome => outcome.map_err(audit_unavailable)?,
            };

            self.note_logged(event);
            backlog.events.pop_front();
        }
        Ok(())
    }
}
