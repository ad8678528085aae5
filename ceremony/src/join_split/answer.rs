//! A holder signs for a split.

use base::Result;
use cli_support::fingerprint;
use holder::split_consent::VerifiedSplitRequest;
use operator_protocol::split_consent::SplitConsentRequest;
use serde_json::json;

use crate::answers::turn::{Answer, Respondent};
use crate::terminal::screens;
use crate::unlock::holder_answer::{request_report, signed_note};

/// Checks the request against the holder's share and checkpoint file, shows it, and signs it.
pub(crate) fn sign(holder: &Respondent<'_>, request: &SplitConsentRequest) -> Result<Answer> {
    let share = holder.share_header(&request.chain)?;
    let seen = holder.checkpoint_file.load()?;
    let dealing = VerifiedSplitRequest::check(
        request,
        holder.key,
        share.as_ref(),
        &seen,
        screens::wall_clock(),
    )?;
    let recognised = dealing.verified;

    let agreed = holder.turn.take(holder.key, &dealing)?;
    let seen = recognised.updated_checkpoint_file(signed_note(&recognised));
    holder.checkpoint_file.save(&seen)?;

    let split = request.order.hash();
    let report = json!({
        "asked": request_report(&recognised),
        "split": split,
        "words": fingerprint::from_hash(&split.0),
        "order": request.order,
        "members": request.members,
        "before": request.previous_order,
    });
    Ok(Answer::new(agreed.consent_to_split().to_armour(), report))
}
