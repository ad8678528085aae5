//! A holder answers a change of HSMs remotely. This needs only the request, the reviewed plan and the holder's key: no
//! socket and no network.

use base::{Result, files};
use holder::hsm_change::VerifiedHsmChange;
use operator_protocol::change::ManifestChangeRequest;
use operator_protocol::change::hsms::HsmChangeAnswer;
use operator_protocol::plan::{HsmChangeKind, HsmChangePlan};
use quorum::ShareHeader;
use serde_json::{Value, json};

use super::command::read_hsm_plan;
use crate::cli::plan_file::PlanFile;
use crate::keys::HolderSecrets;
use crate::terminal::{HolderTurn, screens};
use crate::unlock::holder_answer::{self, HolderAnswerOptions, signed_note};
use crate::unlock::{HolderCheckpointStore, share_lookup};

pub(crate) fn run(
    args: &HolderAnswerOptions<'_>,
    change: HsmChangeKind,
    request: &ManifestChangeRequest,
) -> Result {
    let plan = check(args, change, request)?;
    let (key, share) = share_lookup::open_key(&args.files, &request.chain)?;
    answer(args, request, &plan, &key, share.as_ref()).map(drop)
}

/// Compares the plans, so that a mismatch shows before the passphrase prompt.
pub(crate) fn check(
    args: &HolderAnswerOptions<'_>,
    change: HsmChangeKind,
    request: &ManifestChangeRequest,
) -> Result<HsmChangePlan> {
    let (plan, text) = read_hsm_plan(
        change,
        PlanFile::read(args.plan)?.matching_request(&request.plan),
        args.output.json,
    )?;
    request.compare_plan(&text)?;

    args.output.file.map(files::ensure_absent).transpose()?;
    args.key_file()?;
    Ok(plan)
}

pub(crate) fn answer(
    args: &HolderAnswerOptions<'_>,
    request: &ManifestChangeRequest,
    plan: &HsmChangePlan,
    holder: &HolderSecrets,
    share: Option<&ShareHeader>,
) -> Result<Value> {
    let checkpoint_file = HolderCheckpointStore::for_key(args.key_file()?, args.checkpoint_file);
    let (answer, asked) = sign(request, plan, holder, share, &checkpoint_file, args.turn())?;

    let report = json!({ "asked": asked });
    args.output.deliver(&answer.to_armour(), report, |file| {
        vec![format!(
            "Wrote {file}; send it to the operator over any channel."
        )]
    })
}

/// A holder's turn, local or remote: checks the request against the holder's checkpoint file, shows it, and signs it.
/// Also returns what was asked, for `--json`.
pub(super) fn sign(
    request: &ManifestChangeRequest,
    plan: &HsmChangePlan,
    holder: &HolderSecrets,
    share: Option<&ShareHeader>,
    checkpoint_file: &HolderCheckpointStore,
    turn: HolderTurn,
) -> Result<(HsmChangeAnswer, Value)> {
    let seen = checkpoint_file.load()?;
    let change =
        VerifiedHsmChange::check(request, plan, holder, share, &seen, screens::wall_clock())?;
    let recognised = change.verified;

    let answer = turn.take(holder, &change)?.sign_hsm_change()?;
    checkpoint_file.save(&recognised.updated_checkpoint_file(signed_note(&recognised)))?;
    Ok((answer, holder_answer::request_report(&recognised)))
}
