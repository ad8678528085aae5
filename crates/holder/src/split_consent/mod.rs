//! A holder consents to a split, which hands a customer's key to a group of D-TAs.

mod describe_groups;

use operator_protocol::holder::HolderPublicKeys;
use operator_protocol::session::SessionPurpose;
use operator_protocol::split_consent::{SPLIT_CONSENT_PURPOSE, SplitConsent, SplitConsentRequest};
use quorum::{FormatVersion1, Holder, ManifestSignature, ShareHeader, Timestamp};

use crate::keys::HolderSecrets;
use crate::session::{
    HolderCheckpointFile, IncomingSession, SessionRefusal, VerifiedSession, verify_for_signer,
};
use crate::{HolderAgreement, ReviewLine, Signable};

pub use describe_groups::describe;

/// The holder's own operator could put any keys behind the names, so the fingerprint must come from everybody else.
const COMPARE_ADVICE: &str = "Compare all 24 words of the fingerprint with the customer and with every other party. Each party must tell you \
    that it has joined, and what its party number is. Your signature lets this D-TA distribute shares of its key to \
    these parties, even if the split is never completed.";

/// A request that has passed the checks of the holder with this slot.
#[derive(Debug)]
pub struct VerifiedSplitRequest<'a> {
    request: &'a SplitConsentRequest,
    pub verified: VerifiedSession<'a>,
    slot: &'a Holder,
}

impl<'a> VerifiedSplitRequest<'a> {
    /// Checks the session against the holder's checkpoint file, key and share.
    pub fn check(
        request: &'a SplitConsentRequest,
        holder: &HolderSecrets,
        share: Option<&ShareHeader>,
        checkpoint_file: &'a HolderCheckpointFile,
        now: Timestamp,
    ) -> Result<Self, SessionRefusal> {
        let incoming = IncomingSession {
            session: &request.session,
            chain: &request.chain,
            purpose: SessionPurpose::Split,
            now,
            checkpoint_file,
        };
        let (verified, slot) = verify_for_signer(incoming, holder, share)?;

        Ok(Self {
            request,
            verified,
            slot,
        })
    }
}

impl Signable for VerifiedSplitRequest<'_> {
    fn verified_session(&self) -> Option<&VerifiedSession<'_>> {
        Some(&self.verified)
    }

    fn lines(&self, holder: &HolderPublicKeys) -> Vec<ReviewLine> {
        let SplitConsentRequest {
            order,
            members,
            previous_order,
            ..
        } = self.request;

        let mut lines = self.verified.describe(holder);
        lines.extend(self.verified.changes());

        lines.extend(describe(order, members, previous_order.as_ref()));
        lines.push(ReviewLine::hash("split ", &order.hash().0));
        lines.push(ReviewLine::text(COMPARE_ADVICE));
        lines
    }
}

impl HolderAgreement<'_, VerifiedSplitRequest<'_>> {
    #[must_use]
    pub fn consent_to_split(&self) -> SplitConsent {
        let VerifiedSplitRequest { request, slot, .. } = self.signable();
        SplitConsent {
            v: FormatVersion1,
            session: request.session.session.session,
            signature: ManifestSignature {
                index: slot.index,
                name: slot.name.clone(),
                signature: self
                    .signing_key()
                    .sign(SPLIT_CONSENT_PURPOSE, &request.hash().0),
            },
        }
    }
}
