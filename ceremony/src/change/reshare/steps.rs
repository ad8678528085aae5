//! The on-screen steps of a reshare with everybody at one terminal. The command and the printed script share them. The
//! transcript has the authority's own steps instead.

use std::fmt::Display;

use base::plural::pluralise;
use cli_support::fingerprint::BLANK;
use operator_protocol::change::reshare::HolderSetChange;
use operator_protocol::plan::CeremonyPlan;
use operator_protocol::steps::CeremonyStep;
use quorum::{Manifest, Name, SetKind, ShareIndex};

use super::attendance::set_prefix;
use crate::script::fingerprint_in_step;

pub(super) use operator_protocol::change::reshare::steps::consent;

const SHARE: &str = "share";

/// Every step if all holders attend, in order, with blanks for values known only during the ceremony.
pub(crate) fn sequence(plan: &CeremonyPlan, in_force: &Manifest) -> Vec<CeremonyStep> {
    let mut steps = vec![proposal(plan, BLANK, BLANK)];
    steps.extend(HolderSetChange::planned(plan, in_force).iter().map(change));
    steps.extend((0..in_force.unlock.threshold().m()).map(|_| consent(BLANK)));

    for (set, planned) in plan.sets() {
        let holders = planned.threshold.indexes().zip(&planned.holders);
        steps.extend(holders.map(|(index, holder)| share(plan, set, index, &holder.name)));
    }

    steps.push(commit());
    let keys = in_force.hsm_keys.iter();
    steps.extend(keys.map(|key| destroy(in_force, &key.key_label, &key.hsm)));
    steps
}

pub(super) fn proposal(
    plan: &CeremonyPlan,
    set_id: impl Display,
    epoch: impl Display,
) -> CeremonyStep {
    let words = fingerprint_in_step(plan.hash.as_bytes());
    let line = format!(
        "the authority has prepared the new shares (set {set_id}, epoch {epoch}) for the plan with this fingerprint:{words}"
    );
    CeremonyStep::new("proposal", line)
}

pub(super) fn change(change: &HolderSetChange) -> CeremonyStep {
    CeremonyStep::new("change", change.to_string())
}

pub(super) fn share(
    plan: &CeremonyPlan,
    set: SetKind,
    index: ShareIndex,
    name: impl Display,
) -> CeremonyStep {
    let of = set_prefix(set);
    let n = plan.set(set).map_or(0, |set| set.threshold.n());
    let line = format!(
        "{name} has saved new {of}share {index} of {n}, and confirmed that it can be decrypted"
    );
    CeremonyStep::new(SHARE, line)
}

pub(super) fn waiver(index: ShareIndex, name: &Name, signers: usize) -> CeremonyStep {
    let line = format!(
        "share {index} written for {name}, who has not confirmed it; {} signed a waiver",
        pluralise(signers, "old holder")
    );
    CeremonyStep::new("waiver", line)
}

pub(super) fn commit() -> CeremonyStep {
    CeremonyStep::new("commit", "the new shares have replaced the old ones")
}

/// An old seal key was destroyed. Its HSM is named only if the D-TA has several.
pub(super) fn destroy(manifest: &Manifest, key: impl Display, hsm: impl Display) -> CeremonyStep {
    let place = match manifest.hsm_keys.len() {
        1 => "the HSM".to_owned(),
        _ => format!("HSM {hsm}"),
    };
    CeremonyStep::new(
        "destroy",
        format!("the old seal key {key} was destroyed on {place}"),
    )
}
