//! A holder signs a change of HSMs.

use std::path::Path;

use base::Result;
use holder::Signable;
use holder::hsm_change::VerifiedHsmChange;
use holder::key_history::KEEP_HISTORY;
use operator_protocol::change::ManifestChangeRequest;
use serde_json::json;

use crate::answers::turn::{Answer, Respondent, plan_of};
use crate::terminal::{own_copy, screens};
use crate::unlock::holder_answer::{request_report, signed_note};

/// Checks the request against the holder's share and checkpoint file, shows it, and signs it. `folder` is the one that the
/// holder has chosen for the key history.
pub(crate) fn sign(
    holder: &Respondent<'_>,
    request: &ManifestChangeRequest,
    folder: Option<&Path>,
) -> Result<Answer> {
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

    let agreed = holder.turn.take(holder.key, &change)?;
    let history = own_copy::save_history(holder.key, change.key_history(), folder, holder.turn)?;
    let answer = agreed.sign_hsm_change(history.as_deref())?;
    let seen = recognised.updated_checkpoint_file(signed_note(&recognised));
    holder.checkpoint_file.save(&seen)?;

    let report = json!({ "asked": request_report(&recognised) });
    Ok(Answer {
        advice: Vec::from_iter(history.map(|_| KEEP_HISTORY.to_owned())),
        ..Answer::new(answer.to_armour(), report)
    })
}
