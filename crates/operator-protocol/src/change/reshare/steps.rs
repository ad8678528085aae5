//! The steps that only a reshare records in its transcript.
//!
//! The authority prepares in a fixed order ([`prepared`]). Holders then answer in any order. The last step checks that
//! the new shares open the new set.

use std::fmt::Display;

use base::seal::SealWay;
use quorum::{Name, ShareIndex};

use super::sealed::OneTimeKey;
use crate::plan::Plan;
use crate::steps::Step;

/// The names of the steps that run before any holder is asked, in order, for a D-TA with this many HSMs.
pub fn prepared(plan: &Plan, hsms: usize) -> Vec<&'static str> {
    let mut names = vec!["plan"];
    names.extend(plan.approval.as_ref().map(|_| "approvals"));
    names.extend(std::iter::repeat_n("token", hsms));
    names.push("deal");
    names.extend(std::iter::repeat_n("seal-key", hsms));
    names.extend(["k-hsm", "manifest"]);
    names
}

pub fn deal(plan: &Plan, set_id: impl Display, epoch: impl Display) -> Step {
    let threshold = plan.unlock.threshold;
    let domain = plan.domain.as_ref().map_or(String::new(), |domain| {
        format!("; dealt a new domain key {}", domain.threshold)
    });
    let line =
        format!("dealt a new unlock secret {threshold}, set {set_id}, epoch {epoch}{domain}");
    Step::new("deal", line)
}

pub fn seal_key(way: SealWay, label: impl Display, serial: impl Display) -> Step {
    let kind = way.key_kind();
    let line = format!("created {kind} seal key {label} on token {serial}; it cannot be exported");
    Step::new("seal-key", line)
}

pub fn k_hsm() -> Step {
    let line = "each HSM wrapped a new half of the lock with its new seal key";
    Step::new("k-hsm", line)
}

/// An old holder has consented.
pub fn consent(name: impl Display) -> Step {
    let line = format!("{name} presented the old share and signed the new manifest");
    Step::new("consent", line)
}

/// A new holder has confirmed. `key` is the one-time key that the share was encrypted to, if any.
pub fn share(plan: &Plan, index: ShareIndex, name: &Name, key: Option<&OneTimeKey>) -> Step {
    let n = plan.unlock.threshold.n();
    Step::new(
        "share",
        format!("share {index} of {n}: {}", confirmed(name, key)),
    )
}

/// A holder of the new domain set has confirmed.
pub fn domain_share(index: ShareIndex, name: &Name, key: Option<&OneTimeKey>) -> Step {
    let line = format!("domain share {index}: {}", confirmed(name, key));
    Step::new("domain-share", line)
}

fn confirmed(name: &Name, key: Option<&OneTimeKey>) -> String {
    let sent = key.map_or(String::new(), |key| {
        format!("; it was sent under the one-time key {}", key.recipient)
    });
    format!("{name} has opened it, compared it with the manifest and confirmed it{sent}")
}

pub fn waiver(signer: impl Display, absent: &Name) -> Step {
    let line = format!("{signer} signed a waiver: {absent} need not confirm the new share");
    Step::new("waiver", line)
}

pub fn open_set(plan: &Plan) -> Step {
    let sets = if plan.domain.is_some() { "sets" } else { "set" };
    let line = format!("all new shares open the new {sets}, and the HSM opens its half");
    Step::new("open-set", line)
}
