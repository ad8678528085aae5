//! A holder answers a change of HSMs remotely. This needs only the request, the reviewed plan and the holder's key: no
//! socket and no network.

use base::{Result, files};
use holder::hsms::HsmChange;
use operator_protocol::change::ChangeRequest;
use operator_protocol::change::hsms::HsmAnswer;
use operator_protocol::plan::{HsmPlan, PlannedChange};
use quorum::ShareHeader;
use serde_json::{Value, json};

use super::command::read_plan_of;
use crate::cli::plan_file::PlanFile;
use crate::keys::HolderSecrets;
use crate::terminal::{Turn, screens};
use crate::unlock::answering::{self, Answering, signed_note};
use crate::unlock::{SeenFile, vouching};

pub(crate) fn run(args: &Answering<'_>, change: PlannedChange, request: &ChangeRequest) -> Result {
    let plan = check(args, change, request)?;
    let (key, share) = vouching::open_key(&args.given, &request.chain)?;
    answer(args, request, &plan, &key, share.as_ref()).map(drop)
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
    share: Option<&ShareHeader>,
) -> Result<Value> {
    let memory = SeenFile::of(args.key_file()?, args.seen);
    let (answer, asked) = sign(request, plan, holder, share, &memory, args.turn())?;

    let report = json!({ "asked": asked });
    args.outbox.deliver(&answer.to_armour(), report, |file| {
        vec![format!(
            "Wrote {file}; send it to the operator over any channel."
        )]
    })
}

/// A holder's turn, local or remote: checks the request against the holder's checkpoint file, shows it, and signs it.
/// Also returns what was asked, for `--json`.
pub(super) fn sign(
    request: &ChangeRequest,
    plan: &HsmPlan,
    holder: &HolderSecrets,
    share: Option<&ShareHeader>,
    memory: &SeenFile,
    turn: Turn,
) -> Result<(HsmAnswer, Value)> {
    let seen = memory.load()?;
    let change = HsmChange::check(request, plan, holder, share, &seen, screens::wall_clock())?;
    let recognised = change.recognised;

    let answer = turn.take(holder, &change)?.sign_hsm_change()?;
    memory.save(&recognised.remember(signed_note(&recognised)))?;
    Ok((answer, answering::asked(&recognised)))
}
