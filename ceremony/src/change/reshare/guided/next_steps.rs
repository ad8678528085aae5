//! What a guided reshare tells the operator: where it stands, and who has to do what next.

use base::plural::pluralise;
use base::{Error, Result};
use cli_support::output::{self, AwaitedParty, is_json, print_json};
use cli_support::terminal_io::{print_line, print_wrapped};
use holder::RequestToHolder;
use holder::keys::sharefile::file_name_mark;
use holder::plan_approval::{PLAN_FINGERPRINT, summary};
use operator_protocol::approval::TooFewApprovals;
use operator_protocol::change::reshare::HolderSetChange;
use operator_protocol::operator::AcceptedShare;
use operator_protocol::plan::CeremonyPlan;
use operator_protocol::temporary_holder;
use quorum::Manifest;
use serde_json::json;

use super::completed::CompletedPlan;
use super::workspace::ReshareFiles;
use super::{GuidedReshare, OpenReshare};
use crate::answers::{AwaitedHolder, has_answered};
use crate::change::reshare::attendance::{awaited_confirmations, awaited_consents};
use crate::change::reshare::command::ReshareHolderArgs;
use crate::cli::plan_file::print_notices;
use crate::terminal::screens;

pub(super) fn describe_changes(plan: &CeremonyPlan, current: &Manifest) -> Vec<String> {
    Vec::from_iter(
        HolderSetChange::planned(plan, current)
            .iter()
            .map(ToString::to_string),
    )
}

pub(super) fn print_plan(plan: &CeremonyPlan, current: &Manifest, files: &ReshareFiles) {
    // `dta init` has shown the people of a handover when it asked for consent.
    if temporary_holder::is_in(current) {
        print_line(&format!("The plan is {}.", files.plan.display()));
        return cli_support::fingerprint::print_hash(PLAN_FINGERPRINT, plan.hash.as_bytes());
    }

    print_line(&format!("The plan is {}:", files.plan.display()));
    screens::print(&summary(plan));
    print_notices(&plan.notices());

    print_line("");
    for change in describe_changes(plan, current) {
        print_wrapped("", &change);
    }
    if plan.domain.is_none() && current.domain.is_some() {
        print_line("The recovery quorum stays as it is.");
    }
}

/// A further sentence that tells holders how to recognise the shares of a request that has ended without a commit.
pub(super) fn void_share_marks(request: &RequestToHolder) -> String {
    let Some(request) = request.change() else {
        return String::new();
    };
    let sets = request.proposal.proposal.manifest.sets();
    let dealt = sets.filter(|(_, set)| request.chain.find_set(&set.set_id()).is_none());
    let marks = Vec::from_iter(dealt.map(|(_, set)| file_name_mark(set.set_id())));
    format!(" Such a share has {} in its file name.", marks.join(" or "))
}

/// Says what the approvers have to do. Returns the error that ends this run.
pub(super) fn wait_for_approvers(
    plan: &CeremonyPlan,
    too_few: &TooFewApprovals,
    reshare: &GuidedReshare,
) -> Error {
    let GuidedReshare {
        files,
        command,
        next_run,
        ..
    } = reshare;
    let approvers = plan
        .approval
        .iter()
        .flat_map(|approval| &approval.approvers);
    let waiting = approvers.filter(|approver| !too_few.given.contains(&approver.name.to_name()));
    let waiting = Vec::from_iter(waiting.map(|approver| approver.name.as_str()));
    let needed = usize::from(too_few.needed).saturating_sub(too_few.given.len());
    let shown = files.plan.display();

    print_line("");
    print_wrapped(
        "Next: ",
        &format!(
            "send {shown} to {}, and to the holders for review. The approvers read the plan's fingerprint to each other. \
             Each then chooses \"Approve a plan\" in dta-holder.html, or runs:",
            waiting.join(", ")
        ),
    );
    print_line(&format!("  dta ceremony approve {shown} --holder-key KEY"));
    if !temporary_holder::is_in(reshare.chain.current()) {
        print_wrapped(
            "",
            &format!(
                "If the approvers are lost, run `{command} --cancel`. Then begin again with --approver-pub for each new \
                 approver, or with --no-approvers. Every holder must approve that plan."
            ),
        );
    }

    output::waiting(
        AwaitedParty::Approvers,
        &waiting,
        json!({ "plan": files.plan }),
        format!(
            "the plan needs {}, from {}",
            pluralise(needed, "approval"),
            waiting.join(", ")
        ),
    )
    .remedy_is(format!(
        "put their .approval files into this directory, and run `{next_run}` again"
    ))
}

/// The new holders who have not confirmed their shares, and whom no signed waivers excuse.
fn unconfirmed(open: &OpenReshare) -> Vec<AwaitedHolder> {
    awaited_confirmations(open, &ReshareHolderArgs::default())
}

pub(super) fn print_missing_holders(open: &OpenReshare) {
    print_line("\nStill needed:");

    let may_consent = awaited_consents(open);
    if !may_consent.is_empty() {
        let m = open.request.chain.current().unlock.threshold().m();
        let text = format!(
            "{} of {} must consent, with their old share",
            usize::from(m) - open.progress.consented.len(),
            AwaitedHolder::names(&may_consent).join(", ")
        );
        print_wrapped("  - ", &text);
    }

    let unconfirmed = unconfirmed(open);
    if !unconfirmed.is_empty() {
        let names = AwaitedHolder::names(&unconfirmed).join(", ");
        print_wrapped("  - ", &format!("{names} must take their new share"));
    }
}

/// Says what the holders have to do. Returns the error that ends this run.
pub(super) fn wait_for_holders(open: &OpenReshare, files: &ReshareFiles, command: &str) -> Error {
    let may_consent = awaited_consents(open);
    let unconfirmed = unconfirmed(open);
    let until = open.request.session.session.expires;
    let request = files.request.display();

    print_missing_holders(open);
    print_wrapped(
        "Next: ",
        &format!(
            "send them {request}, and {} unless they have it. Tell them that it is for a reshare, and that they must \
             answer by {until}. Each chooses \"Take part in a reshare\" in dta-holder.html, or runs:",
            files.plan.display()
        ),
    );
    print_line(&format!("  dta answer {request}"));
    if temporary_holder::is_in(open.request.chain.current()) {
        print_wrapped(
            "",
            "They have no share to choose yet. Each holder types the other people's fingerprints, so let everybody \
             read theirs out in one call. Never relay a fingerprint.",
        );
    } else if !may_consent.is_empty() {
        print_wrapped(
            "",
            "Whoever consents must hear each newcomer's fingerprint from that person. Never relay a fingerprint.",
        );
    }

    for name in &open.progress.one_time_keys {
        if AwaitedHolder::names(&unconfirmed).contains(&name.as_str()) {
            let text = format!(
                "{name} must answer a second time: {request} now contains their new share, so send it again."
            );
            print_wrapped("note: ", &text);
        }
    }

    let missing = [may_consent, unconfirmed].concat();
    let mut names = AwaitedHolder::names(&missing);
    names.sort_unstable();

    let report = json!({
        "plan": files.plan,
        "request_file": files.request,
        "progress": open.progress,
    });
    let message = "not enough holders have answered";
    output::waiting(AwaitedParty::Holders, &names, report, message).remedy_is(format!(
        "put their answer files into this directory, and run `{command}` again"
    ))
}

/// Shows what the operator is about to commit, from the authority's proposal.
pub(super) fn print_ready(open: &OpenReshare) {
    let proposed = &open.request.proposal.proposal.manifest;
    let progress = &open.progress;

    print_line("\nNobody is missing.");
    for change in HolderSetChange::between(open.request.chain.current(), proposed) {
        print_wrapped("", &change.to_string());
    }
    print_wrapped("Consented: ", &names(&progress.consented));
    let confirmed = [progress.confirmed.as_slice(), &progress.domain_confirmed].concat();
    print_wrapped("Confirmed their new share: ", &names(&confirmed));

    for holder in proposed.unlock.roster() {
        if !has_answered(&progress.confirmed, holder) {
            print_wrapped("Excused from confirming: ", holder.name.as_str());
        }
    }
}

fn names(answers: &[AcceptedShare]) -> String {
    Vec::from_iter(answers.iter().map(|answer| answer.holder.as_str())).join(", ")
}

pub(super) fn print_already_done(completed: &CompletedPlan, command: &str) -> Result {
    let files = &completed.files;
    if is_json() {
        let epoch = completed.commit.chain.current().unlock.epoch();
        return print_json(
            &json!({ "already_done": true, "epoch": epoch, "plan": files.plan, "out": files.out }),
        );
    }

    print_wrapped(
        "",
        &format!(
            "The reshare of {} is already done, and its records are in {}. To give the same holders new shares once \
             more, run `{command} --yes`.",
            files.plan.display(),
            files.out.display()
        ),
    );
    Ok(())
}
