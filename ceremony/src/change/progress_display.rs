//! The progress output that a reshare and a change of HSMs share.

use operator_protocol::change::ManifestChangeRequest;
use operator_protocol::operator::AcceptedShare;
use operator_protocol::steps::{CeremonyStep, CompletedSteps};
use quorum::{Holder, HolderSet};

use crate::terminal::screens;

/// Numbers the steps at a terminal.
pub(super) struct StepPrinter {
    steps: CompletedSteps,
    total: u32,
    is_shown: bool,
}

impl StepPrinter {
    pub(super) fn new(total: usize, is_shown: bool) -> Self {
        Self {
            steps: CompletedSteps::default(),
            total: u32::try_from(total).unwrap_or(u32::MAX),
            is_shown,
        }
    }

    pub(super) fn print_step(&mut self, step: CeremonyStep) {
        if self.is_shown {
            screens::print_step(
                self.steps.record_step(step, screens::wall_clock()),
                self.total,
            );
        }
    }
}

/// Describes the open change, with `left` seconds remaining.
pub(super) fn header(request: &ManifestChangeRequest, left: u64) -> Vec<String> {
    let session = &request.session.session;
    vec![
        format!("session   {}", session.session),
        format!("authority {}", request.chain.current().authority),
        format!("purpose   {}", session.purpose),
        format!("plan      {}", request.proposal.proposal.plan),
        format!(
            "until     {} ({}:{:02} left)",
            session.expires,
            left / 60,
            left % 60
        ),
    ]
}

/// One line per holder of a set, with their status.
pub(super) fn roster(set: &HolderSet, status: impl Fn(&Holder) -> String) -> Vec<String> {
    let line = |holder: &Holder| format!("  {:<10} {}", status(holder), holder.name);
    set.roster().iter().map(line).collect()
}

/// Whether this holder's answer is in the list.
pub(super) fn has_answered(list: &[AcceptedShare], holder: &Holder) -> bool {
    list.iter().any(|share| share.index == holder.index.get())
}
