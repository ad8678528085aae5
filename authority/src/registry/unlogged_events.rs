//! Events that have happened but are not logged yet. No further change is made until they are.

use std::collections::VecDeque;

use audit::{AppendError, AuditEvent, PendingAppend};
use base::sync::lock;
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
        if !backlog.is_empty() {
            self.flush_deferred()?;
        }
        self.drain(backlog)
    }

    /// Logs something that has happened and cannot be refused, such as a lock. If the log is blocked, which the status
    /// and an alert show, the entry is written once it resumes, and before any later step. If the process ends first,
    /// the log lacks its `stop` too, which shows auditors that the end is missing.
    pub(crate) fn log_or_defer(&self, event: AuditEvent) {
        lock(&self.shared.deferred).push(event);
        self.log_deferred();
    }

    pub(crate) fn log_deferred(&self) {
        if let Err(problem) = self.flush_deferred() {
            tracing::error!(%problem, "some entries wait until the audit log can be written again");
        }
    }

    pub(crate) fn flush_deferred(&self) -> Result<(), Problem> {
        self.drain(&mut lock(&self.shared.deferred))
    }

    fn drain(&self, backlog: &mut UnloggedEvents) -> Result<(), Problem> {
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
