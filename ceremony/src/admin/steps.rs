//! The steps of using the SO PIN.

use std::fmt::Display;

use cli_support::words::BLANK;
use operator_protocol::approval::approved;
use operator_protocol::plan::{ApprovalPlan, SetPlan};
use operator_protocol::steps::Step;
use quorum::{AdminChain, Manifest, ShareIndex, Threshold};

/// The name of the step that the holders come to the keyboard for.
pub(super) const SHARES: &str = "shares";
const SHARE: &str = "share";

/// What happened to an HSM's user PIN.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UserPin {
    /// It was replaced, and the new PIN logs in.
    SetAnew,
    AsBefore,
}

/// The number of steps, on this many HSMs.
pub(crate) fn count(hsms: usize, next: &SetPlan, approval: Option<&ApprovalPlan>) -> usize {
    5 + 2 * hsms + usize::from(next.threshold.n()) + usize::from(approval.is_some())
}

/// Every step in order, assuming that all holders attend. Facts known only during the ceremony are blank.
pub(crate) fn sequence(
    (next, approval): (&SetPlan, Option<&ApprovalPlan>),
    manifest: &Manifest,
    user_pin: UserPin,
) -> Vec<Step> {
    let threshold = next.threshold;
    let hsms = || manifest.hsm_keys.iter().map(|key| &key.hsm);

    let mut steps = vec![standing(&holds(BLANK, BLANK, BLANK), BLANK, threshold)];
    steps.extend(approval.map(|approval| approvals(BLANK, approval.m)));
    steps.push(shares(BLANK, BLANK));
    steps.extend(hsms().map(|hsm| check(hsm, BLANK)));

    steps.push(deal(threshold, BLANK, BLANK));
    let holders = threshold.indexes().zip(&next.holders);
    steps.extend(holders.map(|(index, holder)| share(index, threshold.n(), &holder.name)));
    steps.push(record(BLANK, BLANK));

    // Only the first HSM gets the user PIN.
    let pins = std::iter::once(user_pin).chain(std::iter::repeat(UserPin::AsBefore));
    steps.extend(hsms().zip(pins).map(|(hsm, pin)| change(hsm, pin)));
    steps.push(done(&holds(BLANK, BLANK, threshold), ""));
    steps
}

/// Which set holds the SO PIN, and who gets the next set.
pub(super) fn standing(set: &str, next: &str, threshold: Threshold) -> Step {
    let line = format!("{set}; the next one is for {next}, {threshold}");
    Step::new("standing", line)
}

pub(super) fn approvals(names: &str, needed: u8) -> Step {
    Step::new("approvals", approved(&names, needed))
}

pub(super) fn shares(names: &str, number: impl Display) -> Step {
    let line =
        format!("{names} entered shares that match the commitment of set {number}; this is logged");
    Step::new(SHARES, line)
}

pub(super) fn check(hsm: impl Display, number: impl Display) -> Step {
    let line = format!("HSM {hsm} accepts the SO PIN of set {number}");
    Step::new("check", line)
}

pub(super) fn deal(threshold: Threshold, id: impl Display, number: impl Display) -> Step {
    let line = format!("dealt a new SO PIN {threshold}: admin set {id}, number {number}");
    Step::new("deal", line)
}

pub(super) fn share(index: ShareIndex, n: u8, name: impl Display) -> Step {
    let line = format!("share {index} of {n} written, read back and confirmed by {name}");
    Step::new(SHARE, line)
}

pub(super) fn waived(index: ShareIndex, n: u8, name: impl Display) -> Step {
    let line = format!("share {index} of {n} written; absent, not confirmed: {name}");
    Step::new(SHARE, line)
}

pub(super) fn record(number: impl Display, names: &str) -> Step {
    let line = format!("stored the record of set {number}, signed by {names}");
    Step::new("record", line)
}

pub(super) fn change(hsm: impl Display, user_pin: UserPin) -> Step {
    let line = match user_pin {
        UserPin::SetAnew => {
            format!("HSM {hsm}: changed the user PIN and the SO PIN; the new user PIN logs in")
        }
        UserPin::AsBefore => format!("HSM {hsm}: changed the SO PIN"),
    };
    Step::new("change", line)
}

pub(super) fn done(set: &str, waived: &str) -> Step {
    let line = match waived {
        "" => format!("{set} from now on"),
        _ => format!("{set} from now on; not confirmed by {waived}"),
    };
    Step::new("done", line)
}

/// The step in which `finish` has moved an HSM to the newest set.
pub(super) fn settled(serial: &str, number: u32, already: bool) -> Step {
    let how = match already {
        true => "was already active",
        false => "is now active",
    };
    let line = format!("HSM {serial}: the SO PIN of set {number} {how}");
    Step::new("settled", line)
}

/// Describes the newest set of a chain.
pub(super) fn in_force(chain: &AdminChain) -> String {
    let set = chain.current();
    holds(set.set_id(), chain.number(), set.threshold())
}

fn holds(id: impl Display, number: impl Display, threshold: impl Display) -> String {
    format!("admin set {id}, number {number}, {threshold}, holds the SO PIN")
}
