//! The steps of using the SO PIN.

use std::fmt::Display;

use operator_protocol::approval::approval_line;
use operator_protocol::plan::{ApprovalPlan, HolderSetPlan};
use operator_protocol::steps::CeremonyStep;
use quorum::{AdminChain, ShareIndex, Threshold};

const SHARE: &str = "share";

/// What happened to an HSM's user PIN.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UserPinOutcome {
    /// It was replaced, and the new PIN logs in.
    Replaced,
    Unchanged,
}

/// The number of steps, on this many HSMs.
pub(crate) fn count(hsms: usize, next: &HolderSetPlan, approval: Option<&ApprovalPlan>) -> usize {
    5 + 2 * hsms + usize::from(next.threshold.n()) + usize::from(approval.is_some())
}

/// Which set holds the SO PIN, and who gets the next set.
pub(super) fn status(set: &str, next: &str, threshold: Threshold) -> CeremonyStep {
    let line = format!("{set}; the next set ({threshold} holders) is for {next}");
    CeremonyStep::new("standing", line)
}

pub(super) fn approvals(names: &str, needed: u8) -> CeremonyStep {
    CeremonyStep::new("approvals", approval_line(&names, needed))
}

pub(super) fn shares(names: &str, number: impl Display) -> CeremonyStep {
    let line = format!("{names} gave valid shares of admin set {number}; this is logged");
    CeremonyStep::new("shares", line)
}

pub(super) fn check(hsm: impl Display, number: impl Display) -> CeremonyStep {
    let line = format!("HSM {hsm} accepts the SO PIN of set {number}");
    CeremonyStep::new("check", line)
}

pub(super) fn deal(threshold: Threshold, id: impl Display, number: impl Display) -> CeremonyStep {
    let line = format!(
        "generated a new SO PIN, and split it for admin set {id} (number {number}, {threshold} holders)"
    );
    CeremonyStep::new("deal", line)
}

pub(super) fn share(index: ShareIndex, n: u8, name: impl Display) -> CeremonyStep {
    let line = format!("share {index} of {n} written, read back and confirmed by {name}");
    CeremonyStep::new(SHARE, line)
}

pub(super) fn waived(index: ShareIndex, n: u8, name: impl Display) -> CeremonyStep {
    let line = format!("share {index} of {n} written; absent, not confirmed: {name}");
    CeremonyStep::new(SHARE, line)
}

pub(super) fn record(number: impl Display, names: &str) -> CeremonyStep {
    let line = format!("stored the record of set {number}, signed by {names}");
    CeremonyStep::new("record", line)
}

pub(super) fn change(hsm: impl Display, user_pin: UserPinOutcome) -> CeremonyStep {
    let line = match user_pin {
        UserPinOutcome::Replaced => {
            format!("HSM {hsm}: changed the user PIN and the SO PIN; the new user PIN logs in")
        }
        UserPinOutcome::Unchanged => format!("HSM {hsm}: changed the SO PIN"),
    };
    CeremonyStep::new("change", line)
}

pub(super) fn done(set: &str, waived: &str) -> CeremonyStep {
    let line = match waived {
        "" => format!("{set} from now on"),
        _ => format!("{set} from now on; not confirmed by {waived}"),
    };
    CeremonyStep::new("done", line)
}

/// The step in which `finish` has moved an HSM to the newest set.
pub(super) fn settled(serial: &str, number: u32, already: bool) -> CeremonyStep {
    let how = match already {
        true => "was already active",
        false => "is now active",
    };
    let line = format!("HSM {serial}: the SO PIN of set {number} {how}");
    CeremonyStep::new("settled", line)
}

/// Describes the newest set of a chain.
pub(super) fn describe_current_set(chain: &AdminChain) -> String {
    let set = chain.current();
    format!(
        "admin set {} (number {}, {} holders) holds the SO PIN",
        set.set_id(),
        chain.number(),
        set.threshold()
    )
}
