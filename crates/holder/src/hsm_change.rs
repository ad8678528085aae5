//! A holder signs for a change of HSMs. `operator_protocol::change::hsms` has the protocol.

use base::Result;
use operator_protocol::change::hsms::HsmChangeAnswer;
use operator_protocol::change::{
    KeyHistoryFile, ManifestChangeRequest, VerifiedProposal, verify_proposal,
};
use operator_protocol::holder::HolderPublicKeys;
use operator_protocol::plan::{HsmChangeKind, HsmChangePlan};
use quorum::{FormatVersion1, ShareHeader, Timestamp};

use crate::keys::HolderSecrets;
use crate::session::{HolderCheckpointFile, IncomingSession, VerifiedSession, verify_for_signer};
use crate::{HolderAgreement, ReviewLine, Signable, key_history};

/// A change of HSMs that has passed a holder's checks.
#[derive(Debug)]
pub struct VerifiedHsmChange<'a> {
    pub verified: VerifiedSession<'a>,
    request: &'a ManifestChangeRequest,
    proposal: VerifiedProposal<'a, HsmChangePlan>,
}

impl<'a> VerifiedHsmChange<'a> {
    /// Checks the session against the holder's checkpoint file, key and share, and the proposal against the plan and
    /// its approvals.
    pub fn check(
        request: &'a ManifestChangeRequest,
        plan: &'a HsmChangePlan,
        holder: &HolderSecrets,
        share: Option<&ShareHeader>,
        checkpoint_file: &'a HolderCheckpointFile,
        now: Timestamp,
    ) -> Result<Self> {
        let incoming = IncomingSession {
            session: &request.session,
            chain: &request.chain,
            purpose: plan.change.purpose(),
            now,
            checkpoint_file,
        };
        let (verified, _) = verify_for_signer(incoming, holder, share)?;

        Ok(Self {
            verified,
            request,
            proposal: verify_proposal(request.unverified_proposal(plan))?,
        })
    }
}

impl Signable for VerifiedHsmChange<'_> {
    fn verified_session(&self) -> Option<&VerifiedSession<'_>> {
        Some(&self.verified)
    }

    fn key_history(&self) -> Option<KeyHistoryFile> {
        KeyHistoryFile::from_request(self.request)
    }

    fn lines(&self, holder: &HolderPublicKeys) -> Vec<ReviewLine> {
        let plan = self.proposal.plan();
        let mut lines = self.verified.describe(holder);
        lines.extend(describe(&self.proposal));
        lines.push(ReviewLine::hash("plan     ", plan.hash.as_bytes()));

        lines.extend(self.verified.changes());
        lines.extend(plan.notices().into_iter().map(ReviewLine::note));
        if plan.change == HsmChangeKind::Remove {
            lines.push(ReviewLine::text(
                "The D-TA's keys on that HSM are then destroyed.",
            ));
        }
        lines.extend(self.key_history().map(|_| key_history::action_line()));
        lines.push(ReviewLine::text(
            "You sign the new manifest; your share is not sent.",
        ));
        lines
    }
}

impl HolderAgreement<'_, VerifiedHsmChange<'_>> {
    /// `saved_history` is the [key history](Signable::key_history), as it was read from the holder's own medium.
    pub fn sign_hsm_change(&self, saved_history: Option<&[u8]>) -> Result<HsmChangeAnswer> {
        let change = self.signable();
        key_history::ensure_saved(change.key_history(), saved_history)?;

        Ok(HsmChangeAnswer {
            v: FormatVersion1,
            session: change.verified.session().session,
            signature: change.proposal.sign(self.signing_key())?,
        })
    }
}

/// Describes the HSM that is added or removed, and its node.
#[must_use]
pub fn describe(proposal: &VerifiedProposal<'_, HsmChangePlan>) -> Vec<ReviewLine> {
    let change = proposal.change();
    let what = match change.kind() {
        HsmChangeKind::Add => "add: ",
        HsmChangeKind::Remove => "remove: ",
    };
    let key = change.key();
    let node = change.node();

    let mut lines = vec![
        ReviewLine::entry(what, format!("HSM {}, token {}", key.hsm, key.token_label)),
        ReviewLine::detail("  seal key ", &key.key_label),
        ReviewLine::detail("  node     ", &node.node),
        ReviewLine::detail("  ", hex::encode(node.public_key())),
    ];

    if change.kind() == HsmChangeKind::Add {
        lines.push(ReviewLine::note(
            "Whoever controls this HSM can ask for your share.",
        ));
    }
    lines
}
