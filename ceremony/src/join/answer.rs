//! A holder signs for a split. This needs only the request and the holder's key: no socket and no network.

use std::path::Path;

use base::Result;
use cli_support::words;
use holder::splits::Dealing;
use operator_protocol::consent::{Consent, ConsentRequest};
use quorum::ShareHeader;
use serde_json::{Value, json};

use crate::keys::HolderSecrets;
use crate::terminal::{Turn, screens};
use crate::unlock::SeenFile;
use crate::unlock::answering::{self, Outbox, signed_note};

/// A holder who signs for a split, with their decrypted key.
pub(crate) struct Signer<'a> {
    pub(crate) key: &'a HolderSecrets,
    pub(crate) key_file: &'a Path,
    /// The holder's share, if supplied. It serves only to verify the request.
    pub(crate) share: Option<&'a ShareHeader>,
    /// The holder's checkpoint file, if `--seen` names one.
    pub(crate) seen: Option<&'a Path>,
    pub(crate) turn: Turn,
}

impl Signer<'_> {
    /// Writes the answer as armoured text, for any channel.
    pub(crate) fn write_answer(
        &self,
        request: &ConsentRequest,
        outbox: Outbox<'_>,
    ) -> Result<Value> {
        let (consent, report) = self.sign(request)?;
        outbox.deliver(&consent.to_armour(), report, |file| {
            vec![format!(
                "Wrote {file}; send it to the operator over any channel."
            )]
        })
    }

    /// Checks the request against what this holder has seen, shows it, and signs it. Also returns what was asked, for
    /// `--json`.
    pub(super) fn sign(&self, request: &ConsentRequest) -> Result<(Consent, Value)> {
        let memory = SeenFile::of(self.key_file, self.seen);
        let seen = memory.load()?;
        let dealing = Dealing::check(request, self.key, self.share, &seen, screens::wall_clock())?;
        let recognised = dealing.recognised;

        let agreed = self.turn.take(self.key, &dealing)?;
        memory.save(&recognised.remember(signed_note(&recognised)))?;

        let split = request.order.hash();
        let report = json!({
            "asked": answering::asked(&recognised),
            "split": split,
            "words": words::of_hash(&split.0),
            "order": request.order,
            "members": request.members,
            "before": request.before,
        });
        Ok((agreed.consent_to_split(), report))
    }
}
