//! The holders' side of a reshare. Old holders verify and sign the proposal. New holders decrypt and confirm their
//! shares.

use operator_protocol::change::reshare::papers::slot_of;
use operator_protocol::change::reshare::{
    CONFIRMATION, Confirmation, SetChange, SignedOneTimeKey, WAIVER, Waiver, check_waivable, dealt,
};
use operator_protocol::change::{self, Candidate, ExamineError, Examined};
use operator_protocol::confirmation::SetConfirmation;
use operator_protocol::holder::ShareRecipient;
use operator_protocol::plan::Plan;
use quorum::{Holder, Manifest, ManifestSignature, NotAHolder, SetDescription, SetKind, Version1};
use subtle::ConstantTimeEq;

use super::make_one_time_key;
use crate::Agreed;
use crate::keys::HolderSecrets;
use crate::keys::sharefile::{OpenedShare, ShareFileError};

/// A reshare's proposal that matches the plan. Holders can sign for no other kind.
#[derive(Debug)]
pub struct Reviewed<'a>(Examined<'a, Plan>);

/// Checks a proposal against the chain and the plan.
///
/// # Errors
/// The first reason not to sign.
pub fn examine(candidate: Candidate<'_, Plan>) -> Result<Reviewed<'_>, ExamineError> {
    change::examine(candidate).map(Reviewed)
}

impl<'a> Reviewed<'a> {
    /// The proposed manifest.
    #[must_use]
    pub fn manifest(&self) -> &'a Manifest {
        self.0.manifest()
    }

    /// How each dealt set would change.
    #[must_use]
    pub fn changes(&self) -> Vec<SetChange> {
        SetChange::between(self.0.chain().current(), self.manifest())
    }

    /// The sets whose holders must confirm: the unlock set, and the domain set if a new one is dealt.
    #[must_use]
    pub fn dealt(&self) -> Vec<(SetKind, &'a SetDescription)> {
        dealt(self.manifest(), self.0.chain().current())
    }

    /// Checks that a decrypted share is the share of `set` that the manifest describes for this holder.
    pub(super) fn check_share<'s>(
        &self,
        set: &'s SetDescription,
        holder: &HolderSecrets,
        opened: &OpenedShare,
    ) -> Result<&'s Holder, NotMyShare> {
        let share = opened.share();
        let not_mine = |what| NotMyShare {
            holder: holder.name().to_string(),
            what,
        };

        let slot = set
            .holder_by_key(&holder.public().sign_key)
            .ok_or_else(|| not_mine("holder"))?;
        let planned = slot.recipient.as_str().parse::<ShareRecipient>();
        let needs_plugin = planned.is_ok_and(|recipient| recipient.plugin().is_some());

        let faults = [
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
            ("value", !set.commitments().accept(&share.value)),
            ("encoding", share.encode().ct_ne(opened.encoded()).into()),
        ];

        match faults.iter().find(|(_, wrong)| *wrong) {
            Some((what, _)) => Err(not_mine(what)),
            None => Ok(slot),
        }
    }
}

impl AsRef<Self> for Reviewed<'_> {
    fn as_ref(&self) -> &Self {
        self
    }
}

/// What a holder signs who has agreed to a reviewed proposal.
impl<'a, M: AsRef<Reviewed<'a>>> Agreed<'_, M> {
    /// Signs the proposed manifest as an old holder's consent.
    pub fn sign_successor(&self) -> Result<ManifestSignature, ExamineError> {
        self.matter().as_ref().0.sign(self.signing_key())
    }

    /// Generates and signs the key that a new holder with a plugin's key supplies for their shares.
    ///
    /// # Errors
    /// When the plugin is missing, or the hardware key does not decrypt what the plugin encrypted. Nothing is signed.
    pub fn one_time_key(&self) -> Result<SignedOneTimeKey, ShareFileError> {
        let manifest = self.matter().as_ref().manifest().hash();
        Ok(make_one_time_key(manifest, self.key())?.sign(self.signing_key()))
    }

    /// Signs a new holder's confirmation of the share they opened.
    ///
    /// # Errors
    /// [`NotMyShare`]: nothing is signed.
    pub fn confirm(&self, opened: &OpenedShare) -> Result<Confirmation, NotMyShare> {
        let reviewed = self.matter().as_ref();
        let slot = reviewed.check_share(&reviewed.manifest().unlock, self.key(), opened)?;

        let hash = reviewed.manifest().hash();
        Ok(Confirmation {
            v: Version1,
            manifest: hash,
            index: slot.index,
            holder: slot.name.clone(),
            signature: self
                .signing_key()
                .sign(CONFIRMATION, &slot_of(&hash, slot.index)),
        })
    }

    /// Signs the confirmation of a holder of the new domain set.
    ///
    /// # Errors
    /// [`NotMyShare`]: nothing is signed.
    pub fn confirm_domain(&self, opened: &OpenedShare) -> Result<SetConfirmation, NotMyShare> {
        let not_mine = |what| NotMyShare {
            holder: self.key().name().to_string(),
            what,
        };

        let reviewed = self.matter().as_ref();
        let mut sets = reviewed.dealt().into_iter();
        let (_, set) = sets
            .find(|(kind, _)| *kind == SetKind::Domain)
            .ok_or_else(|| not_mine("set"))?;
        reviewed.check_share(set, self.key(), opened)?;

        let hash = reviewed.manifest().hash();
        SetConfirmation::sign(hash, (SetKind::Domain, set), self.signing_key())
            .ok_or_else(|| not_mine("holder"))
    }

    /// Signs an old holder's waiver, so that the new holder `absent` need not confirm.
    pub fn waive(&self, absent: &Holder) -> Result<Waiver, ExamineError> {
        let Reviewed(examined) = self.matter().as_ref();
        let key = self.signing_key();
        check_waivable(examined.plan(), absent.name.as_str())?;

        let signers = &examined.chain().current().unlock;
        let signer = signers.holder_by_key(&key.public()).ok_or(NotAHolder)?;

        let hash = examined.manifest().hash();
        Ok(Waiver {
            v: Version1,
            manifest: hash,
            index: absent.index,
            holder: absent.name.clone(),
            signer: signer.index,
            signature: key.sign(WAIVER, &slot_of(&hash, absent.index)),
        })
    }
}

/// The decrypted share is not the one that the manifest describes for this holder.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the new share of {holder} does not match the new manifest: its {what} differs")]
pub struct NotMyShare {
    holder: String,
    what: &'static str,
}

base::into_error!(NotMyShare => |_| base::Exit::Refused);

impl NotMyShare {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        Some("do not confirm; tell the operator and the other holders")
    }
}
