//! Who gains and who loses privileges in a reshare, in words for a layperson.

use operator_protocol::change::reshare::HolderSetChange;
use operator_protocol::plan::ApprovalPlan;
use quorum::{Epoch, Holder, HolderSet, SetKind};

use super::ProposedReshare;
use super::handover::HANDOVER_NOTICE;
use crate::{ReviewLine, review_lines};

/// The notes at the top of a holder's screen. `waived` are the holders whom the reader is asked to waive.
pub(super) fn notes(proposed: ProposedReshare<'_>, waived: &[&Holder]) -> Vec<ReviewLine> {
    let ProposedReshare {
        request,
        plan,
        reviewed,
    } = proposed;
    let current = request.chain.current();
    let mut notes = Vec::new();
    if proposed.is_handover() {
        notes.push(ReviewLine::note(HANDOVER_NOTICE));
    }

    for (change, (kind, set)) in reviewed.changes().iter().zip(reviewed.newly_dealt_sets()) {
        if kind == SetKind::Domain {
            notes.push(domain_note("A NEW RECOVERY QUORUM is created", set));
        }
        // In a handover everybody joins. The rosters list them, and a note for each would bury the others.
        if proposed.is_handover() {
            continue;
        }

        notes.extend(threshold_note(change));
        notes.extend(roster_notes(change));
        if let Some(before) = current.set(kind) {
            notes.extend(review_lines::new_recipients(before.roster(), set.roster()));
        }
    }

    if let (None, Some(kept)) = (&plan.domain, current.set(SetKind::Domain)) {
        notes.push(domain_note("The recovery quorum is unchanged", kept));
    }

    // The plan has its own notice. Otherwise this is the first history, or somebody has removed the one in the state.
    let epoch = current.unlock.epoch();
    if let Some(history) = &request.proposal.proposal.history
        && history.earlier_keys.since >= epoch
        && epoch != Epoch::GENESIS
        && plan.forget_backups_before.is_none()
    {
        notes.push(ReviewLine::note(format!(
            "The key history does not cover the backups from before epoch {epoch}. If you have saved a .history file in \
             an earlier reshare, ask the operator why."
        )));
    }

    for absent in waived {
        notes.push(ReviewLine::note(format!(
            "{} gets a share without taking part. Nobody confirms that the share arrives, or that it can be decrypted.",
            absent.name
        )));
    }

    // A plan without approvers has a notice of its own.
    notes.extend(plan.approval.as_ref().map(approvers_note));
    notes.extend(review_lines::notices(plan));
    notes
}

fn threshold_note(change: &HolderSetChange) -> Option<ReviewLine> {
    let after = change.after.m;
    let before = change.before.map(|size| size.m).filter(|m| *m != after)?;
    let how_many = if after < before { "FEWER" } else { "More" };

    Some(ReviewLine::note(format!(
        "{how_many} people are needed to {}: {after} instead of {before}.",
        privilege(change.set)
    )))
}

fn domain_note(notice: &str, set: &HolderSet) -> ReviewLine {
    let names = Vec::from_iter(set.roster().iter().map(|holder| holder.name.as_str()));
    ReviewLine::note(format!(
        "{notice}: any {} of {} can read ALL the D-TA's secrets from any later backup. They need nobody else, and no HSM.",
        set.threshold().m(),
        names.join(", ")
    ))
}

fn roster_notes(change: &HolderSetChange) -> Vec<ReviewLine> {
    let HolderSetChange {
        joining, leaving, ..
    } = change;
    let deed = privilege(change.set);

    let mut notes = Vec::new();
    for name in joining {
        let notice = if leaving.contains(name) {
            "gets a NEW KEY"
        } else {
            "JOINS"
        };
        notes.push(ReviewLine::note(format!(
            "{name} {notice}, and can then help to {deed}."
        )));
    }

    for name in leaving.iter().filter(|name| !joining.contains(name)) {
        notes.push(ReviewLine::note(format!(
            "{name} LEAVES, and can no longer help to {deed}."
        )));
    }

    notes
}

fn approvers_note(approval: &ApprovalPlan) -> ReviewLine {
    let names = Vec::from_iter(approval.approvers.iter().map(|one| one.name.as_str()));
    ReviewLine::note(format!(
        "The approvers: any {} of {} can let somebody act as any customer, and so fetch that customer's keys.",
        approval.m,
        names.join(", ")
    ))
}

fn privilege(set: SetKind) -> &'static str {
    match set {
        SetKind::Unlock => "unlock the D-TA",
        SetKind::Admin => "take control of the HSM",
        SetKind::Domain => "read later backups",
    }
}
