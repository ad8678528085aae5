//! The on-screen steps of a change of HSMs with everybody at one terminal. The command and the printed script share
//! them. The transcript has the authority's own steps instead.

use cli_support::fingerprint::BLANK;
use operator_protocol::plan::HsmChangePlan;
use operator_protocol::steps::CeremonyStep;

use crate::script::fingerprint_in_step;

pub(super) use operator_protocol::change::hsms::steps::signature;

/// All steps for this many holders, in order, with blanks for values known only during the ceremony.
pub(super) fn sequence(plan: &HsmChangePlan, holders: usize) -> Vec<CeremonyStep> {
    let mut steps = vec![opened(plan)];
    steps.resize(1 + holders, signature(BLANK));
    steps.push(commit());
    steps
}

pub(super) fn opened(plan: &HsmChangePlan) -> CeremonyStep {
    let serial = &plan.token.serial;
    let label = &plan.token.label;
    let line = format!(
        "ready to {} HSM {serial} (token {label}); the plan's fingerprint is:{}",
        plan.change,
        fingerprint_in_step(plan.hash.as_bytes())
    );
    CeremonyStep::new("plan", line)
}

pub(super) fn commit() -> CeremonyStep {
    CeremonyStep::new("commit", "enough holders have signed")
}
