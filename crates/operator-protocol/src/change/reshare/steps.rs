//! The steps that only a reshare records in its transcript.
//!
//! The authority prepares in a fixed order ([`preparation_names`]). Holders then answer in any order. The last step checks that
//! the new shares open the new set.

use std::fmt::Display;

use base::hsm_seal::SealMechanism;
use quorum::{Name, ShareIndex};

use super::share_encryption::OneTimeKey;
use crate::plan::CeremonyPlan;
use crate::steps::CeremonyStep;

/// The names of the steps that run before any holder is asked, in order, for a D-TA with this many HSMs.
pub fn preparation_names(plan: &CeremonyPlan, hsms: usize) -> Vec<&'static str> {
    let mut names = vec!["plan"];
    names.extend(plan.approval.as_ref().map(|_| "approvals"));
    names.extend(std::iter::repeat_n("token", hsms));
    names.push("deal");
    names.extend(std::iter::repeat_n("seal-key", hsms));
    names.extend(["k-hsm", "manifest"]);
    names
}

pub fn deal(plan: &CeremonyPlan, set_id: impl Display, epoch: impl Display) -> CeremonyStep {
    let threshold = plan.unlock.threshold;
    let domain = plan.domain.as_ref().map_or(String::new(), |domain| {
        format!("; dealt a new domain key {}", domain.threshold)
    });
    let line =
        format!("dealt a new unlock secret {threshold}, set {set_id}, epoch {epoch}{domain}");
    CeremonyStep::new("deal", line)
}

pub fn seal_key(way: SealMechanism, label: impl Display, serial: impl Display) -> CeremonyStep {
    let kind = way.key_kind();
    let line = format!("created {kind} seal key {label} on token {serial}; it cannot be exported");
    CeremonyStep::new("seal-key", line)
}

pub fn k_hsm() -> CeremonyStep {
    let line = "each HSM wrapped a new half of the lock with its new seal key";
    CeremonyStep::new("k-hsm", line)
}

/// An old holder has consented.
pub fn consent(name: impl Display) -> CeremonyStep {
    let line = format!("{name} presented the old share and signed the new manifest");
    CeremonyStep::new("consent", line)
}

/// A new holder has confirmed. `key` is the one-time key that the share was encrypted to, if any.
pub fn share(
    plan: &CeremonyPlan,
    index: ShareIndex,
    name: &Name,
    key: Option<&OneTimeKey>,
) -> CeremonyStep {
    let n = plan.unlock.threshold.n();
    CeremonyStep::new(
        "share",
        format!("share {index} of {n}: {}", confirmation_line(name, key)),
    )
}

/// A holder of the new recovery quorum has confirmed.
pub fn domain_share(index: ShareIndex, name: &Name, key: Option<&OneTimeKey>) -> CeremonyStep {
    let confirmation = confirmation_line(name, key);
    CeremonyStep::new(
        "domain-share",
        format!("domain share {index}: {confirmation}"),
    )
    .displayed_as(format!("recovery share {index}: {confirmation}"))
}

fn confirmation_line(name: &Name, key: Option<&OneTimeKey>) -> String {
    let sent = key.map_or(String::new(), |key| {
        format!("; it was sent under the one-time key {}", key.recipient)
    });
    format!("{name} has opened it, compared it with the manifest and confirmed it{sent}")
}

pub fn waiver(signer: impl Display, absent: &Name) -> CeremonyStep {
    let line = format!("{signer} signed a waiver: {absent} need not confirm the new share");
    CeremonyStep::new("waiver", line)
}

pub fn open_set(plan: &CeremonyPlan) -> CeremonyStep {
    let sets = if plan.domain.is_some() { "sets" } else { "set" };
    let line = format!("all new shares open the new {sets}, and the HSM opens its half");
    CeremonyStep::new("open-set", line)
}
