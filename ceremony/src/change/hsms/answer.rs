//! A holder signs a change of HSMs.

use base::Result;
use holder::hsm_change::VerifiedHsmChange;
use operator_protocol::change::ManifestChangeRequest;
use serde_json::json;

use crate::answers::turn::{Answer, Respondent, plan_of};
use crate::terminal::screens;
use crate::unlock::holder_answer::{request_report, signed_note};

/// Checks the request against the holder's share and checkpoint file, shows it, and signs it.
pub(crate) fn sign(holder: &Respondent<'_>, request: &ManifestChangeRequest) -> Result<Answer> {
    let plan = plan_of(request)?;
    let share = holder.share_header(&request.chain)?;
    let seen = holder.checkpoint_file.load()?;
    let change = VerifiedHsmChange::check(
        request,
        &plan,
        holder.key,
        share.as_ref(),
        &seen,
        screens::wall_clock(),
    )?;
    let recognised = change.verified;

    let answer = holder.turn.take(holder.key, &change)?.sign_hsm_change()?;
    let seen = recognised.updated_checkpoint_file(signed_note(&recognised));
    holder.checkpoint_file.save(&seen)?;

    let report = json!({ "asked": request_report(&recognised) });
    Ok(Answer::new(answer.to_armour(), report))
}
