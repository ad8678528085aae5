//! A holder answers a change of HSMs remotely. This needs only the request, the reviewed plan and the holder's key: no
//! share, no socket and no network.

use base::{Result, files};
use control::change::hsms::HsmAnswer;
use control::change::{ChangeRequest, ExamineError, Examined, examine};
use control::holder::HolderPublic;
use control::plan::{HsmPlan, PlannedChange};
use quorum::{NotAHolder, Version1};
use serde_json::{Value, json};
use site::words;

use super::command::{described, read_plan_of};
use crate::change::driver::candidate;
use crate::cli::plan_file::PlanFile;
use crate::cli::share_args::open_keys;
use crate::keys::HolderSecrets;
use crate::terminal::{Agreed, Matter, Turn, screens};
use crate::unlock::answering::{self, Answering};
use crate::unlock::{Asked, Recognised, Seen, SeenFile, recognise};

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
    let (answer, asked) = sign((request, plan), (holder, &memory), args.turn())?;
    let report = json!({ "asked": asked });
    args.outbox.deliver(&answer.to_armour(), report, |file| {
        vec![format!(
            "Wrote {file}; send it to the operator over any channel."
        )]
    })
}

/// A holder's turn, here or elsewhere: checks the request against what the holder has seen, shows it, and signs it. Also
/// returns what was asked, for `--json`.
pub(super) fn sign(
    (request, plan): (&ChangeRequest, &HsmPlan),
    (holder, memory): (&HolderSecrets, &SeenFile),
    turn: Turn,
) -> Result<(HsmAnswer, Value)> {
    let seen = memory.load()?;
    let (recognised, reviewed) = review(request, plan, &seen)?;
    // Refuse a key that is not a current holder's before showing anything.
    if request
        .chain
        .current()
        .unlock
        .holder_by_key(&holder.public().sign_key)
        .is_none()
    {
        return Err(ExamineError::from(NotAHolder).into());
    }
    let proposed = Proposed {
        recognised,
        reviewed,
    };
    let answer = turn.take(holder, &proposed)?.sign_hsm_change()?;
    memory.save(&recognised.remember())?;
    Ok((answer, answering::asked(&recognised)))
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

/// A change of HSMs that has passed a holder's checks.
struct Proposed<'a> {
    recognised: Recognised<'a>,
    reviewed: Examined<'a, HsmPlan>,
}

impl Matter for Proposed<'_> {
    fn lines(&self, holder: &HolderPublic) -> Vec<String> {
        let plan = self.reviewed.plan();
        let mut lines = answering::describe(&self.recognised, holder);
        lines.extend(described(&self.reviewed));
        lines.extend(words::hash_lines("plan     ", plan.hash.as_bytes()));
        lines.extend(screens::note_lines(
            &[answering::notes(&self.recognised), plan.notices()].concat(),
        ));
        if plan.change == PlannedChange::Remove {
            lines.push("The D-TA's keys on that HSM are then destroyed.".to_owned());
        }
        lines.push("You sign the new manifest; no share is shown.".to_owned());
        lines
    }
}

impl Agreed<'_, Proposed<'_>> {
    fn sign_hsm_change(&self) -> Result<HsmAnswer, ExamineError> {
        let Proposed {
            recognised,
            reviewed,
        } = self.matter();
        Ok(HsmAnswer {
            v: Version1,
            session: recognised.session().session,
            signature: reviewed.sign(self.signing_key())?,
        })
    }
}
