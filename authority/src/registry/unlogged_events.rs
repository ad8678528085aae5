//! Events that have happened but are not logged yet. No further change is made until they are.

use std::collections::VecDeque;

use audit::{AppendError, AuditEvent, PendingAppend};
use wire::Problem;

use crate::controller::Controller;
use crate::problems::audit_unavailable;

/// Events that wait to be logged, in order and once each.
#[derive(Debug, Default)]
pub(crate) struct UnloggedEvents {
    events: VecDeque<AuditEvent>,
    /// The first event, if its append timed out. It stays queued and is written once the disk responds.
    in_flight: Option<PendingAppend>,
}

impl UnloggedEvents {
    pub(crate) fn push(&mut self, event: AuditEvent) {
        self.events.push_back(event);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.events.is_empty()
    }
}

impl From<Vec<AuditEvent>> for UnloggedEvents {
    fn from(events: Vec<AuditEvent>) -> Self {
        Self {
            events: events.into(),
            in_flight: None,
        }
    }
}

impl Controller {
    /// Logs all events, and keeps any that fail.
    pub(crate) fn log_all(&self, backlog: &mut UnloggedEvents) -> Result<(), Problem> {
        while let Some(event) = backlog.events.front() {
            let in_flight = match backlog.in_flight.take() {
                Some(in_flight) => in_flight,
                None => (self.shared.log.enqueue(event)).map_err(audit_unavailable)?,
            };

            match in_flight.wait() {
                Err(error @ AppendError::TimedOut { .. }) => {
                    backlog.in_flight = Some(in_flight);
                    return Err(audit_unavailable(error));
                }
                outcome => outcome.map_err(audit_unavailable)?,
            };

            self.record_logged_event(event);
            backlog.events.pop_front();
        }
        Ok(())
    }
}
