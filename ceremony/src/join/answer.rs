//! A holder signs for a split. This needs only the request and the holder's key: no share, no socket and no network.

use std::path::Path;

use base::Result;
use base::error::refused;
use control::consent::{CONSENT, Consent, ConsentRequest};
use control::holder::HolderPublic;
use control::session::SessionPurpose;
use quorum::{Holder, ManifestSignature, Version1};
use serde_json::{Value, json};
use site::{console, words};

use super::group;
use crate::keys::HolderSecrets;
use crate::terminal::{Agreed, Matter, Turn, screens};
use crate::unlock::answering::{self, Outbox};
use crate::unlock::{Asked, Recognised, SeenFile, recognise};

/// The holder's own operator could put any keys behind the names, so the words must come from everybody else.
const COMPARE: &str = "Compare all 24 words with the customer and with every other party. Each party must tell you \
    that it has joined, and under which number. Your signature lets this D-TA's key go to these parties, even if the \
    split never ends.";

/// A holder with an opened key.
pub(crate) struct Signer<'a> {
    pub(crate) key: &'a HolderSecrets,
    pub(crate) key_file: &'a Path,
    /// `--seen`
    pub(crate) seen: Option<&'a Path>,
    pub(crate) turn: Turn,
}

/// A request that has passed the checks of the holder with this slot.
struct Dealing<'a> {
    request: &'a ConsentRequest,
    recognised: Recognised<'a>,
    slot: &'a Holder,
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
        let recognised = recognise(Asked {
            session: &request.session,
            chain: &request.chain,
            purpose: SessionPurpose::Split,
            now: screens::wall_clock(),
            seen: &seen,
        })?;
        let set = &request.chain.current().unlock;
        let slot = set
            .holder_by_key(&self.key.public().sign_key)
            .ok_or_else(|| {
                refused(format!(
                    "{} is not a current holder of {}",
                    self.key.name(),
                    recognised.authority()
                ))
                .remedy_is("use the holder key whose public key is in the manifest")
            })?;
        let dealing = Dealing {
            request,
            recognised,
            slot,
        };
        let agreed = self.turn.take(self.key, &dealing)?;
        memory.save(&recognised.remember())?;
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

impl Matter for Dealing<'_> {
    fn lines(&self, holder: &HolderPublic) -> Vec<String> {
        let Self {
            request,
            recognised,
            ..
        } = self;
        let mut lines = answering::describe(recognised, holder);
        lines.extend(group::describe(
            &request.order,
            &request.members,
            request.before.as_ref(),
        ));
        lines.extend(group::read_out(&request.order));
        lines.extend(screens::note_lines(&answering::notes(recognised)));
        lines.extend(console::wrapped("", COMPARE));
        lines
    }
}

impl Agreed<'_, Dealing<'_>> {
    fn consent_to_split(&self) -> Consent {
        let Dealing { request, slot, .. } = self.matter();
        Consent {
            v: Version1,
            session: request.session.session.session,
            signature: ManifestSignature {
                index: slot.index,
                name: slot.name.clone(),
                signature: self.signing_key().sign(CONSENT, &request.hash().0),
            },
        }
    }
}
