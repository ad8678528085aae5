//! The holders' side of a reshare. Old holders verify and sign the proposal. New holders decrypt and confirm their
//! shares.

use operator_protocol::change::reshare::confirmations::slot_message;
use operator_protocol::change::reshare::{
    CONFIRMATION_PURPOSE, ConfirmationWaiver, HolderSetChange, NewShareConfirmation,
    SignedOneTimeKey, WAIVER_PURPOSE, check_waivable, newly_dealt_sets,
};
use operator_protocol::change::{self, ProposalError, UnverifiedProposal, VerifiedProposal};
use operator_protocol::holder::ShareRecipient;
use operator_protocol::plan::CeremonyPlan;
use operator_protocol::share_confirmation::SetConfirmation;
use quorum::{FormatVersion1, Holder, HolderSet, Manifest, ManifestSignature, NotAHolder, SetKind};
use subtle::ConstantTimeEq;

use super::generate_one_time_key;
use crate::HolderAgreement;
use crate::keys::HolderSecrets;
use crate::keys::sharefile::{DecryptedShare, ShareFileError};

/// A reshare's proposal that matches the plan. Holders can sign for no other kind.
#[derive(Debug)]
pub struct ReviewedReshare<'a>(VerifiedProposal<'a, CeremonyPlan>);

/// Checks a proposal against the chain and the plan.
///
/// # Errors
/// The first reason not to sign.
pub fn review_proposal(
    unverified: UnverifiedProposal<'_, CeremonyPlan>,
) -> Result<ReviewedReshare<'_>, ProposalError> {
    change::verify_proposal(unverified).map(ReviewedReshare)
}

impl<'a> ReviewedReshare<'a> {
    /// The proposed manifest.
    #[must_use]
    pub fn manifest(&self) -> &'a Manifest {
        self.0.manifest()
    }

    /// How each dealt set would change.
    #[must_use]
    pub fn changes(&self) -> Vec<HolderSetChange> {
        HolderSetChange::between(self.0.chain().current(), self.manifest())
    }

    /// The sets whose holders must confirm: the unlock set, and the recovery quorum if a new one is dealt.
    #[must_use]
    pub fn newly_dealt_sets(&self) -> Vec<(SetKind, &'a HolderSet)> {
        newly_dealt_sets(self.manifest(), self.0.chain().current())
    }

    /// Checks that a decrypted share is the share of `set` that the manifest describes for this holder.
    pub(super) fn check_share<'s>(
        &self,
        set: &'s HolderSet,
        holder: &HolderSecrets,
        decrypted: &DecryptedShare,
    ) -> Result<&'s Holder, NewShareMismatch> {
        let share = decrypted.share();
        let mismatch = |what| NewShareMismatch {
            holder: holder.name().to_string(),
            what,
        };

        let slot = set
            .holder_by_key(&holder.public().sign_key)
            .ok_or_else(|| mismatch("holder"))?;
        let planned = slot.recipient.as_str().parse::<ShareRecipient>();
        let needs_plugin = planned.is_ok_and(|recipient| recipient.plugin().is_some());

        let mismatches = [
            ("authority", share.genesis != self.0.chain().authority_id()),
            ("set", share.set_id != set.set_id()),
            ("epoch", share.epoch != set.epoch()),
            ("threshold", share.threshold != set.threshold()),
            ("index", share.index() != slot.index),
            ("holder", share.holder != slot.name),
            // With a one-time key, the share opens even if the plan has another recipient than the holder's.
            (
                "recipient",
                needs_plugin && slot.recipient != holder.public().recipient.to_recipient(),
            ),
            // A share that does not match the commitments would fail only at the next unlock.
            ("value", !set.commitments().verifies(&share.value)),
            ("encoding", share.encode().ct_ne(decrypted.encoded()).into()),
        ];

        match mismatches.iter().find(|(_, wrong)| *wrong) {
            Some((what, _)) => Err(mismatch(what)),
            None => Ok(slot),
        }
    }
}

impl AsRef<Self> for ReviewedReshare<'_> {
    fn as_ref(&self) -> &Self {
        self
    }
}

/// What a holder signs who has agreed to a reviewed proposal.
impl<'a, M: AsRef<ReviewedReshare<'a>>> HolderAgreement<'_, M> {
    /// Signs the proposed manifest as an old holder's consent.
    pub fn sign_successor(&self) -> Result<ManifestSignature, ProposalError> {
        self.signable().as_ref().0.sign(self.signing_key())
    }

    /// Generates and signs the key that a new holder with a plugin's key supplies for their shares.
    ///
    /// # Errors
    /// When the plugin is missing, or the hardware key does not decrypt what the plugin encrypted. Nothing is signed.
    pub fn one_time_key(&self) -> Result<SignedOneTimeKey, ShareFileError> {
        let manifest = self.signable().as_ref().manifest().hash();
        Ok(generate_one_time_key(manifest, self.key())?.sign(self.signing_key()))
    }

    /// Signs a new holder's confirmation of the share they opened.
    ///
    /// # Errors
    /// [`NewShareMismatch`]: nothing is signed.
    pub fn confirm(
        &self,
        decrypted: &DecryptedShare,
    ) -> Result<NewShareConfirmation, NewShareMismatch> {
        let reviewed = self.signable().as_ref();
        let slot = reviewed.check_share(&reviewed.manifest().unlock, self.key(), decrypted)?;

        let hash = reviewed.manifest().hash();
        Ok(NewShareConfirmation {
            v: FormatVersion1,
            manifest: hash,
            index: slot.index,
            holder: slot.name.clone(),
            signature: self
                .signing_key()
                .sign(CONFIRMATION_PURPOSE, &slot_message(&hash, slot.index)),
        })
    }

    /// Signs the confirmation of a holder of the new recovery quorum.
    ///
    /// # Errors
    /// [`NewShareMismatch`]: nothing is signed.
    pub fn confirm_domain(
        &self,
        decrypted: &DecryptedShare,
    ) -> Result<SetConfirmation, NewShareMismatch> {
        let mismatch = |what| NewShareMismatch {
            holder: self.key().name().to_string(),
            what,
        };

        let reviewed = self.signable().as_ref();
        let mut sets = reviewed.newly_dealt_sets().into_iter();
        let (_, set) = sets
            .find(|(kind, _)| *kind == SetKind::Domain)
            .ok_or_else(|| mismatch("set"))?;
        reviewed.check_share(set, self.key(), decrypted)?;

        let hash = reviewed.manifest().hash();
        SetConfirmation::sign(hash, (SetKind::Domain, set), self.signing_key())
            .ok_or_else(|| mismatch("holder"))
    }

    /// Signs an old holder's waiver, so that the new holder `absent` need not confirm.
    pub fn waive(&self, absent: &Holder) -> Result<ConfirmationWaiver, ProposalError> {
        let ReviewedReshare(proposal) = self.signable().as_ref();
        let key = self.signing_key();
        check_waivable(proposal.plan(), absent.name.as_str())?;

        let signers = &proposal.chain().current().unlock;
        let signer = signers.holder_by_key(&key.public()).ok_or(NotAHolder)?;

        let hash = proposal.manifest().hash();
        Ok(ConfirmationWaiver {
            v: FormatVersion1,
            manifest: hash,
            index: absent.index,
            holder: absent.name.clone(),
            signer: signer.index,
            signature: key.sign(WAIVER_PURPOSE, &slot_message(&hash, absent.index)),
        })
    }
}

/// The decrypted share is not the one that the manifest describes for this holder.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the new share of {holder} does not match the new manifest: its {what} differs")]
pub struct NewShareMismatch {
    holder: String,
    what: &'static str,
}

base::into_error!(NewShareMismatch => |_| base::ExitKind::Refused);

impl NewShareMismatch {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        Some("do not confirm; tell the operator and the other holders")
    }
}
