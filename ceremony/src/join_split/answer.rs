//! A holder signs for a split. This needs only the request and the holder's key: no socket and no network.

use std::path::Path;

use base::Result;
use cli_support::fingerprint;
use holder::split_consent::VerifiedSplitRequest;
use operator_protocol::split_consent::{SplitConsent, SplitConsentRequest};
use quorum::ShareHeader;
use serde_json::{Value, json};

use crate::keys::HolderSecrets;
use crate::terminal::{HolderTurn, screens};
use crate::unlock::HolderCheckpointStore;
use crate::unlock::holder_answer::{self, AnswerOutput, signed_note};

/// A holder who signs for a split, with their decrypted key.
pub(crate) struct SplitConsentSigner<'a> {
    pub(crate) key: &'a HolderSecrets,
    pub(crate) key_file: &'a Path,
    /// The holder's share, if supplied. It serves only to verify the request.
    pub(crate) share: Option<&'a ShareHeader>,
    /// The holder's checkpoint file, if `--seen` names one.
    pub(crate) checkpoint_file: Option<&'a Path>,
    pub(crate) turn: HolderTurn,
}

impl SplitConsentSigner<'_> {
    /// Writes the answer as armoured text, for any channel.
    pub(crate) fn write_answer(
        &self,
        request: &SplitConsentRequest,
        output: AnswerOutput<'_>,
    ) -> Result<Value> {
        let (consent, report) = self.sign(request)?;
        output.deliver(&consent.to_armour(), report, |file| {
            vec![format!(
                "Wrote {file}; send it to the operator over any channel."
            )]
        })
    }

    /// Checks the request against what this holder has seen, shows it, and signs it. Also returns what was asked, for
    /// `--json`.
    pub(super) fn sign(&self, request: &SplitConsentRequest) -> Result<(SplitConsent, Value)> {
        let checkpoint_file = HolderCheckpointStore::for_key(self.key_file, self.checkpoint_file);
        let seen = checkpoint_file.load()?;
        let dealing = VerifiedSplitRequest::check(
            request,
            self.key,
            self.share,
            &seen,
            screens::wall_clock(),
        )?;
        let recognised = dealing.verified;

        let agreed = self.turn.take(self.key, &dealing)?;
        checkpoint_file.save(&recognised.updated_checkpoint_file(signed_note(&recognised)))?;

        let split = request.order.hash();
        let report = json!({
            "asked": holder_answer::request_report(&recognised),
            "split": split,
            "words": fingerprint::from_hash(&split.0),
            "order": request.order,
            "members": request.members,
            "before": request.previous_order,
        });
        Ok((agreed.consent_to_split(), report))
    }
}
