//! A holder consents to a split, which hands a customer's key to a group of D-TAs.

mod group;

use operator_protocol::consent::{CONSENT, Consent, ConsentRequest};
use operator_protocol::holder::HolderPublic;
use operator_protocol::session::SessionPurpose;
use quorum::{Holder, ManifestSignature, ShareHeader, Timestamp, Version1};

use crate::keys::HolderSecrets;
use crate::session::{AnswerError, Asked, Recognised, Seen, recognise_signer};
use crate::{Agreed, Line, Matter};

pub use group::describe;

/// The holder's own operator could put any keys behind the names, so the fingerprint must come from everybody else.
const COMPARE: &str = "Compare all 24 words with the customer and with every other party. Each party must tell you \
    that it has joined, and under which number. Your signature lets this D-TA's key go to these parties, even if the \
    split never ends.";

/// A request that has passed the checks of the holder with this slot.
#[derive(Debug)]
pub struct Dealing<'a> {
    request: &'a ConsentRequest,
    pub recognised: Recognised<'a>,
    slot: &'a Holder,
}

impl<'a> Dealing<'a> {
    /// Checks the session against the holder's checkpoint file, key and share.
    pub fn check(
        request: &'a ConsentRequest,
        holder: &HolderSecrets,
        share: Option<&ShareHeader>,
        seen: &'a Seen,
        now: Timestamp,
    ) -> Result<Self, AnswerError> {
        let asked = Asked {
            session: &request.session,
            chain: &request.chain,
            purpose: SessionPurpose::Split,
            now,
            seen,
        };
        let (recognised, slot) = recognise_signer(asked, holder, share)?;

        Ok(Self {
            request,
            recognised,
            slot,
        })
    }
}

impl Matter for Dealing<'_> {
    fn lines(&self, holder: &HolderPublic) -> Vec<Line> {
        let ConsentRequest {
            order,
            members,
            before,
            ..
        } = self.request;

        let mut lines = self.recognised.describe(holder);
        lines.extend(self.recognised.changes());

        lines.extend(describe(order, members, before.as_ref()));
        lines.push(Line::hash("split ", &order.hash().0));
        lines.push(Line::text(COMPARE));
        lines
    }
}

impl Agreed<'_, Dealing<'_>> {
    #[must_use]
    pub fn consent_to_split(&self) -> Consent {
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
