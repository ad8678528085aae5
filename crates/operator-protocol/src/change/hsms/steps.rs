//! The steps that only a change of HSMs records in its transcript.

use std::fmt::Display;

use crate::plan::{HsmChangeKind, HsmChangePlan};
use crate::steps::CeremonyStep;

/// The names of all steps, in order, for a change with this number of signatures.
pub fn names(plan: &HsmChangePlan, reached: bool, signatures: usize) -> Vec<&'static str> {
    let is_addition = plan.change == HsmChangeKind::Add;
    let mut names = vec!["plan"];
    names.extend(plan.approval.as_ref().map(|_| "approvals"));
    names.extend(reached.then_some("token"));
    names.extend(is_addition.then_some("keys"));
    names.push("manifest");
    names.extend(std::iter::repeat_n("signature", signatures));
    if is_addition {
        names.extend(["proof", "k-hsm"]);
    }
    names
}

pub fn keys(plan: &HsmChangePlan, key: impl Display, node: impl Display) -> CeremonyStep {
    let kind = plan.token.seal.key_kind();
    let serial = &plan.token.serial;
    let line = format!(
        "created {kind} seal key {key} and node key {node} on token {serial}; they cannot be exported"
    );
    CeremonyStep::new("keys", line)
}

pub fn signature(name: impl Display) -> CeremonyStep {
    CeremonyStep::new("signature", format!("{name} has signed the new manifest"))
}

/// The new HSM has shown that it has the node key that the holders approved.
pub fn proof(node: impl Display) -> CeremonyStep {
    let line = format!("the HSM has signed the new manifest with node key {node}");
    CeremonyStep::new("proof", line)
}

pub fn k_hsm() -> CeremonyStep {
    let line = "the HSM wrapped its half of the lock with the new seal key, and can unwrap it";
    CeremonyStep::new("k-hsm", line)
}
