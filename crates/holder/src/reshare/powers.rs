//! Who gains and who loses privileges in a reshare, in words for a layperson.

use operator_protocol::change::reshare::SetChange;
use operator_protocol::plan::ApprovalPlan;
use quorum::{Holder, SetDescription, SetKind};

use super::Proposed;
use crate::{Line, shown};

/// The notes at the top of a holder's screen. `waived` are the holders whom the reader is asked to waive.
pub(super) fn notes(proposed: Proposed<'_>, waived: &[&Holder]) -> Vec<Line> {
    let Proposed {
        request,
        plan,
        reviewed,
    } = proposed;
    let current = request.chain.current();
    let mut notes = Vec::new();

    for (change, (kind, set)) in reviewed.changes().iter().zip(reviewed.dealt()) {
        notes.extend(of_threshold(change));
        if kind == SetKind::Domain {
            notes.push(of_domain("A NEW DOMAIN SET is made", set));
        }
        notes.extend(of_people(change));
        if let Some(before) = current.set(kind) {
            notes.extend(shown::new_recipients(before.roster(), set.roster()));
        }
    }

    if let (None, Some(kept)) = (&plan.domain, current.set(SetKind::Domain)) {
        notes.push(of_domain("The domain set stays", kept));
    }

    for absent in waived {
        notes.push(Line::note(format!(
            "{} gets a share without taking part. Nobody shows that it arrives, or that it opens.",
            absent.name
        )));
    }

    // A plan without approvers has a notice of its own.
    notes.extend(plan.approval.as_ref().map(of_approvers));
    notes.extend(shown::notices(plan));
    notes
}

fn of_threshold(change: &SetChange) -> Option<Line> {
    let after = change.after.m;
    let before = change.before.map(|size| size.m).filter(|m| *m != after)?;
    let how_many = if after < before { "FEWER" } else { "More" };

    Some(Line::note(format!(
        "{how_many} people are needed to {}: {after} instead of {before}.",
        deed(change.set)
    )))
}

fn of_domain(news: &str, set: &SetDescription) -> Line {
    let names = Vec::from_iter(set.roster().iter().map(|holder| holder.name.as_str()));
    Line::note(format!(
        "{news}: any {} of {} can read ALL the D-TA's secrets from any later backup. They need nobody else, and no HSM.",
        set.threshold().m(),
        names.join(", ")
    ))
}

fn of_people(change: &SetChange) -> Vec<Line> {
    let SetChange {
        joining, leaving, ..
    } = change;
    let deed = deed(change.set);

    let mut notes = Vec::new();
    for name in joining {
        let news = if leaving.contains(name) {
            "gets a NEW KEY"
        } else {
            "JOINS"
        };
        notes.push(Line::note(format!(
            "{name} {news}, and can then help to {deed}."
        )));
    }

    for name in leaving.iter().filter(|name| !joining.contains(name)) {
        notes.push(Line::note(format!(
            "{name} LEAVES, and can no longer help to {deed}."
        )));
    }

    notes
}

fn of_approvers(approval: &ApprovalPlan) -> Line {
    let names = Vec::from_iter(approval.approvers.iter().map(|one| one.name.as_str()));
    Line::note(format!(
        "The approvers: any {} of {} can let somebody act as any customer, and so fetch that customer's keys.",
        approval.m,
        names.join(", ")
    ))
}

fn deed(set: SetKind) -> &'static str {
    match set {
        SetKind::Unlock => "unlock the D-TA",
        SetKind::Admin => "take over the HSM",
        SetKind::Domain => "read later backups",
    }
}
