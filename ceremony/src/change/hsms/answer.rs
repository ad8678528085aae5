//! A holder answers a change of HSMs remotely. This needs only the request, the reviewed plan and the holder's key: no
//! share, no socket and no network.

use base::{Result, files};
use control::change::hsms::HsmAnswer;
use control::change::{ChangeRequest, Examined, examine};
use control::plan::{HsmPlan, PlannedChange};
use quorum::Version1;
use serde_json::{Value, json};

use super::command::{described, read_plan_of};
use crate::change::driver::candidate;
use crate::cli::plan_file::PlanFile;
use crate::cli::share_args::open_keys;
use crate::keys::HolderSecrets;
use crate::terminal::{console, screens};
use crate::unlock::answering::{self, Answering};
use crate::unlock::asking::{agree, tell_lines};
use crate::unlock::{Asked, Recognised, Seen, SeenFile, recognise};
use crate::words;

pub(crate) fn run(args: &Answering<'_>, change: PlannedChange, request: ChangeRequest) -> Result {
    let plan = check(args, change, &request)?;
    let opened = open_keys(args.given.holder_keys, args.given.passphrase_files)?;
    answer(args, &request, &plan, &opened[0]).map(drop)
}

/// Compares the plans, so that a mismatch shows before the passphrase prompt.
pub(crate) fn check(
    args: &Answering<'_>,
    change: PlannedChange,
    request: &ChangeRequest,
) -> Result<HsmPlan> {
    let (plan, text) = read_plan_of(
        change,
        PlanFile::read(args.plan)?.like_request(&request.plan),
        args.outbox.json,
    )?;
    request.compare_plan(&text)?;
    args.outbox.file.map(files::refuse_existing).transpose()?;
    args.key_file()?;
    Ok(plan)
}

pub(crate) fn answer(
    args: &Answering<'_>,
    request: &ChangeRequest,
    plan: &HsmPlan,
    holder: &HolderSecrets,
) -> Result<Value> {
    let memory = SeenFile::of(args.key_file()?, args.seen);
    let seen = memory.load()?;
    let (recognised, reviewed) = review(request, plan, &seen)?;
    // Refuse a key that is not a current holder's before showing anything.
    let signature = reviewed.sign(holder.signing_key())?;
    show(holder, plan, &recognised, &reviewed)?;
    // The holder must confirm even if the answer or JSON goes to standard output.
    if args.asks() {
        agree()?;
    }
    memory.save(&recognised.remember())?;
    let answer = HsmAnswer {
        v: Version1,
        session: request.session.session.session,
        signature,
    };
    let report = json!({ "asked": answering::asked(&recognised) });
    args.outbox.deliver(&answer.to_armour(), report, |file| {
        vec![format!(
            "Wrote {file}; send it to the operator over any channel."
        )]
    })
}

/// The holder's checks on a request: the manifest chain and what this holder has seen of it, the session and its
/// purpose, the approvals, and that the proposal matches the plan.
pub(crate) fn review<'a>(
    request: &'a ChangeRequest,
    plan: &'a HsmPlan,
    seen: &'a Seen,
) -> Result<(Recognised<'a>, Examined<'a, HsmPlan>)> {
    let recognised = recognise(Asked {
        session: &request.session,
        chain: &request.chain,
        purpose: plan.change.purpose(),
        now: screens::wall_clock(),
        seen,
    })?;
    let reviewed = examine(candidate(request, plan))?;
    Ok((recognised, reviewed))
}

/// Shows the request, its sender, the changes, and what this holder is about to sign.
fn show(
    holder: &HolderSecrets,
    plan: &HsmPlan,
    recognised: &Recognised<'_>,
    reviewed: &Examined<'_, HsmPlan>,
) -> Result {
    let own = holder.public().sign_key;
    let mut roster = recognised.roster().iter();
    let own = roster.find(|slot| slot.sign_key == own);
    let mut lines = answering::describe(recognised, own);
    lines.extend(described(reviewed));
    lines.push(format!("plan      {}", plan.hash));
    let read_out = words::lines_of_hash(plan.hash.as_bytes());
    lines.extend(read_out.iter().map(|line| format!("          {line}")));
    for note in answering::notes(recognised)
        .into_iter()
        .chain(plan.notices())
    {
        lines.extend(console::wrapped("note: ", &note));
    }
    lines.push("You sign the new manifest; no share is shown.".to_owned());
    tell_lines(&lines)
}
