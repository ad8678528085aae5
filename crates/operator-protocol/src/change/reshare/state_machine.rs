//! The authority's side of a reshare: a state machine whose inputs are the time and the holders' signed messages.
//!
//! It keeps the new shares until it is committed or dropped. Dropping it wipes them. An invalid message changes
//! nothing. [`ReshareStateMachine::finish`] returns a [`CompletedReshare`] only when:
//!
//! - M old holders have consented **and** proved that they have their shares;
//! - every new holder has confirmed, or was waived by M old holders;
//! - at least M holders of the new set have confirmed.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Instant;

use quorum::{
    Holder, HolderKey, HolderSet, Manifest, ManifestChain, ManifestSignature, Name, NodeSignature,
    QuorumSecret, SetKind, ShareCollector, ShareIndex, ShareVerdict, SignaturePurpose,
    SignedManifest,
};
use zeroize::Zeroizing;

use super::confirmations::{ConfirmationWaiver, NewShareConfirmation, newly_dealt_sets};
use super::error::{HolderNotWaivable, MissingReshareAnswers, ReshareError};
use super::share_encryption::{self, OneTimeKey, SignedOneTimeKey};
use crate::change::SignedProposal;
use crate::plan::PlannedHolder;
use crate::session::{EnvelopeRefusal, QuorumSession, ShareEnvelope};
use crate::share_confirmation::SetConfirmation;

/// A reshare that is waiting for its holders.
pub struct ReshareStateMachine {
    session: QuorumSession,
    chain: ManifestChain,
    proposal: SignedProposal,
    node_signature: NodeSignature,
    shares: Vec<NewShareSlot>,
    /// The one-time keys, by their holders' signing keys. One key serves all of a holder's new shares.
    one_time_keys: BTreeMap<HolderKey, OneTimeKey>,
    consents: BTreeMap<ShareIndex, ManifestSignature>,
    confirmed: BTreeMap<ShareIndex, NewShareConfirmation>,
    /// The holders of a new recovery quorum who have confirmed.
    domain_confirmed: BTreeMap<ShareIndex, SetConfirmation>,
    /// The waivers, keyed by new slot, then by the old holder who signed.
    waivers: BTreeMap<ShareIndex, BTreeMap<ShareIndex, ConfirmationWaiver>>,
}

/// The inputs for a new reshare.
pub struct ReshareInputs {
    pub session: QuorumSession,
    pub chain: ManifestChain,
    pub proposal: SignedProposal,
    pub node_signature: NodeSignature,
    pub shares: Vec<NewShareSlot>,
}

/// A new share and its holder.
pub struct NewShareSlot {
    pub kind: SetKind,
    pub index: ShareIndex,
    pub encoded: Zeroizing<Vec<u8>>,
    pub holder: PlannedHolder,
}

impl NewShareSlot {
    fn needs_key(&self) -> bool {
        self.holder.recipient.plugin().is_some()
    }
}

/// An accepted message and its signer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AcceptedHolderMessage {
    pub holder: Holder,
    /// Whether the message is new. Anyone who relays messages can replay one. A replay changes nothing and needs no log
    /// entry.
    pub is_new: bool,
}

/// What a finished reshare commits.
#[derive(Debug)]
pub struct CompletedReshare {
    /// The chain with the new manifest.
    pub chain: ManifestChain,
    /// The secret combined from the new shares.
    pub secret: QuorumSecret,
    /// The old holders who consented.
    pub consented: Vec<Holder>,
    /// The new holders' confirmations, in slot order.
    pub confirmations: Vec<NewShareConfirmation>,
    /// The new recovery holders' confirmations, in slot order.
    pub domain_confirmations: Vec<SetConfirmation>,
    /// The new holders who did not confirm.
    pub waived: Vec<Holder>,
    /// The old holders' waivers for the holders in `waived`, ordered by slot and signer.
    pub waivers: Vec<ConfirmationWaiver>,
}

impl ReshareStateMachine {
    pub fn begin(inputs: ReshareInputs) -> Self {
        let ReshareInputs {
            session,
            chain,
            proposal,
            node_signature,
            shares,
        } = inputs;

        Self {
            session,
            chain,
            proposal,
            node_signature,
            shares,
            one_time_keys: BTreeMap::new(),
            consents: BTreeMap::new(),
            confirmed: BTreeMap::new(),
            domain_confirmed: BTreeMap::new(),
            waivers: BTreeMap::new(),
        }
    }

    /// The session that collects the old holders' shares.
    #[must_use]
    pub fn session(&self) -> &QuorumSession {
        &self.session
    }

    #[must_use]
    pub fn proposal(&self) -> &SignedProposal {
        &self.proposal
    }

    /// The proposed manifest.
    #[must_use]
    pub fn manifest(&self) -> &Manifest {
        &self.proposal.proposal.manifest
    }

    /// The new shares, each encrypted to its holder, in index order. Unlock shares come first, then any new recovery
    /// shares. An entry is empty until its holder has supplied the one-time key that it needs.
    pub fn encrypted_shares(&self) -> Result<Vec<String>, ReshareError> {
        let seal = |slot: &NewShareSlot| {
            let key = self.one_time_key(&slot.holder.sign_key);
            share_encryption::encrypt_share(&slot.encoded, &slot.holder.recipient, key).map_err(
                |source| ReshareError::Encrypt {
                    index: slot.index,
                    source: Box::new(source),
                },
            )
        };
        self.shares.iter().map(seal).collect()
    }

    /// Accepts an old holder's consent: the old share in an envelope, and a signature on the successor. Repeating it
    /// changes nothing.
    pub fn consent(
        &mut self,
        envelope: &ShareEnvelope,
        signature: &ManifestSignature,
        now: Instant,
    ) -> Result<AcceptedHolderMessage, ReshareError> {
        let holder = find_holder(self.old_set(), envelope.index, &envelope.holder)?.clone();

        // The envelope proves only that the holder has a share. This signature is the consent to the new manifest.
        let hash = self.manifest().hash();
        let is_valid = signature.index == holder.index
            && signature.name == holder.name
            && holder
                .sign_key
                .verify(
                    SignaturePurpose::MANIFEST,
                    hash.as_bytes(),
                    &signature.signature,
                )
                .is_ok();
        if !is_valid {
            return Err(ReshareError::InvalidConsent(holder.name));
        }

        match self.session.accept(envelope, now)? {
            ShareVerdict::Accepted { .. } => {}
            // A repeated consent is harmless, for example after a lost reply.
            ShareVerdict::Duplicate { of, .. } if of == holder.index => {}
            verdict => return Err(ReshareError::Share(verdict)),
        }

        let is_new = self
            .consents
            .insert(holder.index, signature.clone())
            .is_none();
        Ok(AcceptedHolderMessage { holder, is_new })
    }

    /// Checks a one-time key without accepting it, so that the caller can log it before a share leaves.
    ///
    /// A holder's first key stays. If a second key could replace it, an attacker with the key file could fetch the
    /// share as well as its holder, and nobody would notice.
    pub fn check_one_time_key(
        &self,
        signed: &SignedOneTimeKey,
    ) -> Result<AcceptedHolderMessage, ReshareError> {
        let key = &signed.key;
        self.check_proposal(&key.manifest)?;

        let mut slots = self.shares.iter();
        let holder = slots
            .find(|slot| slot.needs_key() && slot.holder.sign_key == key.sign_key)
            .and_then(|slot| self.manifest().set(slot.kind)?.holder(slot.index))
            .ok_or(ReshareError::KeyNotNeeded(key.sign_key))?
            .clone();

        // The new share is encrypted to this key. Without the signature, whoever relays it could substitute their own.
        if !signed.is_signed() {
            return Err(ReshareError::NotSigned(holder.name));
        }
        if let Err(why) = key.validate() {
            return Err(ReshareError::BadKey {
                holder: holder.name,
                why,
            });
        }

        match self.one_time_key(&key.sign_key) {
            Some(before) if before != key => Err(ReshareError::SecondKey(holder.name)),
            before => Ok(AcceptedHolderMessage {
                holder,
                is_new: before.is_none(),
            }),
        }
    }

    /// Accepts a one-time key. From now on [`ReshareStateMachine::encrypted_shares`] has its holder's shares.
    pub fn accept_one_time_key(
        &mut self,
        signed: &SignedOneTimeKey,
    ) -> Result<AcceptedHolderMessage, ReshareError> {
        let accepted = self.check_one_time_key(signed)?;
        self.one_time_keys
            .insert(signed.key.sign_key, signed.key.clone());
        Ok(accepted)
    }

    /// The one-time key that this holder has supplied, if any.
    #[must_use]
    pub fn one_time_key(&self, holder: &HolderKey) -> Option<&OneTimeKey> {
        self.one_time_keys.get(holder)
    }

    /// Accepts a new holder's confirmation.
    pub fn confirm(
        &mut self,
        confirmation: &NewShareConfirmation,
    ) -> Result<AcceptedHolderMessage, ReshareError> {
        self.check_proposal(&confirmation.manifest)?;
        let set = &self.manifest().unlock;
        let holder = find_holder(set, confirmation.index, &confirmation.holder)?.clone();
        if !confirmation.is_signed_by(&holder.sign_key) {
            return Err(ReshareError::NotSigned(holder.name));
        }
        self.check_released(SetKind::Unlock, &holder)?;

        let before = self.confirmed.insert(holder.index, confirmation.clone());
        let is_new = before.is_none();
        Ok(AcceptedHolderMessage { holder, is_new })
    }

    /// Takes a new recovery holder's confirmation. These cannot be waived: an unusable recovery quorum would go unnoticed
    /// until everything else is lost.
    pub fn confirm_domain(
        &mut self,
        confirmation: &SetConfirmation,
    ) -> Result<AcceptedHolderMessage, ReshareError> {
        let set = self.new_domain().ok_or(ReshareError::NoDomainSet)?;
        let holder = find_holder(set, confirmation.index, &confirmation.name)?.clone();
        confirmation
            .check(self.manifest().hash(), (SetKind::Domain, set))
            .map_err(|_| ReshareError::NotSigned(holder.name.clone()))?;
        self.check_released(SetKind::Domain, &holder)?;

        let before = self
            .domain_confirmed
            .insert(holder.index, confirmation.clone());
        let is_new = before.is_none();
        Ok(AcceptedHolderMessage { holder, is_new })
    }

    /// Accepts an old holder's waiver and returns its signer.
    pub fn waive(
        &mut self,
        waiver: &ConfirmationWaiver,
    ) -> Result<AcceptedHolderMessage, ReshareError> {
        self.check_proposal(&waiver.manifest)?;
        let absent = find_holder(&self.manifest().unlock, waiver.index, &waiver.holder)?.index;

        // The authority runs no age plugin, so it cannot write this holder's share file. The share would be lost.
        if self
            .slot(SetKind::Unlock, absent)
            .is_some_and(NewShareSlot::needs_key)
        {
            return Err(HolderNotWaivable(waiver.holder.clone()).into());
        }

        // Only old holders can waive. Otherwise the operator alone could commit a set whose holders lack their shares.
        let signer = self
            .old_set()
            .holder(waiver.signer)
            .filter(|signer| waiver.is_signed_by(&signer.sign_key))
            .ok_or_else(|| ReshareError::NotSigned(waiver.holder.clone()))?
            .clone();

        // Waivers are counted by signer, so that one holder cannot reach M by repeating a waiver.
        let signers = self.waivers.entry(absent).or_default();
        let is_new = signers.insert(signer.index, waiver.clone()).is_none();
        Ok(AcceptedHolderMessage {
            holder: signer,
            is_new,
        })
    }

    /// Ends the reshare if its deadline has passed. Returns whether it has expired.
    pub fn expire(&mut self, now: Instant) -> bool {
        self.session.expire(now)
    }

    /// When the reshare's session ends, by the monotonic clock.
    #[must_use]
    pub fn deadline(&self) -> Instant {
        self.session.deadline()
    }

    /// The old holders who have consented.
    pub fn consented(&self) -> impl Iterator<Item = &Holder> {
        let consented = self.consents.keys();
        consented.filter_map(|index| self.old_set().holder(*index))
    }

    /// The new holders who have confirmed.
    pub fn confirmed(&self) -> impl Iterator<Item = &Holder> {
        let confirmed = self.confirmed.keys();
        confirmed.filter_map(|index| self.manifest().unlock.holder(*index))
    }

    /// The holders of the new recovery quorum who have confirmed.
    pub fn domain_confirmed(&self) -> impl Iterator<Item = &Holder> {
        let set = self.new_domain();
        let confirmed = self.domain_confirmed.keys();
        confirmed.filter_map(move |index| set?.holder(*index))
    }

    /// The old holders' waivers, ordered by slot and signer.
    pub fn waivers(&self) -> impl Iterator<Item = &ConfirmationWaiver> {
        self.waivers.values().flat_map(BTreeMap::values)
    }

    /// What is still missing. `None` when [`ReshareStateMachine::finish`] would succeed.
    #[must_use]
    pub fn missing(&self) -> Option<MissingReshareAnswers> {
        let set = &self.manifest().unlock;
        let unconfirmed = set.roster().iter().filter(|holder| {
            !self.confirmed.contains_key(&holder.index) && !self.is_waived(holder.index)
        });

        let domain = self.new_domain().map_or(&[][..], HolderSet::roster).iter();
        let domain = domain.filter(|holder| !self.domain_confirmed.contains_key(&holder.index));

        let mut keys = Vec::new();
        for slot in self.shares.iter().filter(|slot| self.awaits_key(slot)) {
            let name = slot.holder.name.to_name();
            if !keys.contains(&name) {
                keys.push(name);
            }
        }

        let missing = MissingReshareAnswers {
            keys,
            consents: usize::from(self.old_set().threshold().m())
                .saturating_sub(self.consents.len()),
            confirmations: unconfirmed.map(|holder| holder.name.clone()).collect(),
            domain: domain.map(|holder| holder.name.clone()).collect(),
            // Waivers do not count here. With fewer than M confirmed shares, the new set might be unable to unlock.
            present: usize::from(set.threshold().m()).saturating_sub(self.confirmed.len()),
        };

        let complete = missing.consents == 0
            && missing.confirmations.is_empty()
            && missing.domain.is_empty()
            && missing.present == 0;
        (!complete).then_some(missing)
    }

    /// Returns the signed successor and the secret that opens it.
    ///
    /// # Errors
    /// [`ReshareError::Refused`] when the reshare has expired, or [`ReshareError::Incomplete`]. Any other error means a
    /// faulty computation, and nothing may be committed.
    pub fn finish(&mut self, now: Instant) -> Result<CompletedReshare, ReshareError> {
        if self.expire(now) {
            return Err(EnvelopeRefusal::Expired.into());
        }
        if let Some(missing) = self.missing() {
            return Err(ReshareError::Incomplete(missing));
        }

        let mut chain = self.chain.clone();
        chain.append(SignedManifest {
            manifest: self.manifest().clone(),
            signatures: self.consents.values().cloned().collect(),
            node_signature: Some(self.node_signature.clone()),
            endorsement: None,
        })?;

        // Prove that the new shares reconstruct their secrets before anything is committed.
        let secret = self.combine_new_shares(&chain, SetKind::Unlock)?;
        if let (Some(_), Some(domain)) = (self.new_domain(), &self.manifest().domain) {
            let secret = self.combine_new_shares(&chain, SetKind::Domain)?;

            // The master secrets are escrowed to the manifest's public key. If the shares give
            // another key, no recovery works.
            if secret.domain_key(&domain.set.set_id()).public() != domain.public_key {
                return Err(ReshareError::OtherDomainKey);
            }
        }

        let of = |set: &HolderSet, indexes: Vec<ShareIndex>| -> Vec<Holder> {
            let holder = |index| set.holder(index).cloned();
            indexes.into_iter().filter_map(holder).collect()
        };
        let set = &self.manifest().unlock;
        let absent = set.threshold().indexes();
        let absent = absent.filter(|index| !self.confirmed.contains_key(index));

        Ok(CompletedReshare {
            consented: of(self.old_set(), self.consents.keys().copied().collect()),
            confirmations: self.confirmed.values().cloned().collect(),
            domain_confirmations: self.domain_confirmed.values().cloned().collect(),
            waived: of(set, absent.collect()),
            waivers: self.waivers().cloned().collect(),
            chain,
            secret,
        })
    }

    /// Reconstructs the secret of one of the successor's sets, after checking every share that was dealt.
    fn combine_new_shares(
        &self,
        chain: &ManifestChain,
        kind: SetKind,
    ) -> Result<QuorumSecret, ReshareError> {
        let mut collector =
            ShareCollector::for_kind(chain, kind).ok_or(ReshareError::NoDomainSet)?;
        for slot in self.shares.iter().filter(|slot| slot.kind == kind) {
            if !collector.offer(slot.index, &slot.encoded).is_accepted() {
                return Err(ReshareError::NewShare(slot.index));
            }
        }
        Ok(collector.combine()?)
    }

    /// The recovery quorum, if a new one was dealt.
    fn new_domain(&self) -> Option<&HolderSet> {
        let mut dealt = newly_dealt_sets(self.manifest(), self.chain.current()).into_iter();
        dealt.find_map(|(kind, set)| (kind == SetKind::Domain).then_some(set))
    }

    fn old_set(&self) -> &HolderSet {
        &self.chain.current().unlock
    }

    fn slot(&self, kind: SetKind, index: ShareIndex) -> Option<&NewShareSlot> {
        let mut slots = self.shares.iter();
        slots.find(|slot| slot.kind == kind && slot.index == index)
    }

    fn awaits_key(&self, slot: &NewShareSlot) -> bool {
        slot.needs_key() && !self.one_time_keys.contains_key(&slot.holder.sign_key)
    }

    /// Refuses a confirmation for a share that has not left the authority.
    fn check_released(&self, kind: SetKind, holder: &Holder) -> Result<(), ReshareError> {
        match self.slot(kind, holder.index) {
            Some(slot) if self.awaits_key(slot) => Err(ReshareError::NoKeyYet(holder.name.clone())),
            _ => Ok(()),
        }
    }

    fn is_waived(&self, index: ShareIndex) -> bool {
        let signers = self.waivers.get(&index).map_or(0, BTreeMap::len);
        signers >= usize::from(self.old_set().threshold().m())
    }

    fn check_proposal(&self, manifest: &quorum::ManifestHash) -> Result<(), ReshareError> {
        if *manifest == self.manifest().hash() {
            Ok(())
        } else {
            Err(ReshareError::OtherProposal)
        }
    }
}

impl fmt::Debug for ReshareStateMachine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let consents = self.consents.len();
        let confirmed = self.confirmed.len();
        write!(
            f,
            "ReshareStateMachine({consents} consents, {confirmed} confirmed, ..)"
        )
    }
}

fn find_holder<'s>(
    set: &'s HolderSet,
    index: ShareIndex,
    name: &Name,
) -> Result<&'s Holder, ReshareError> {
    set.holder(index)
        .filter(|holder| holder.name == *name)
        .ok_or_else(|| ReshareError::UnknownHolder {
            index,
            name: name.clone(),
        })
}
