//! Builds a D-TA's first manifest without I/O: deal, confirm each share, finish.
//!
//! [`GenesisDealing`] splits a fresh secret for each set in the plan and forgets the secret at once. [`ManifestDraft`] keeps
//! the shares until every holder has confirmed theirs. The share read back from the holder's file must match the one
//! dealt. An unlock holder then signs the manifest, and any other holder signs a [`SetConfirmation`].
//!
//! [`ManifestDraft::finish`] opens every set from the shares that were read back. So a D-TA is created only if its
//! holders can open it. An unfinished draft has no value, and dropping it leaves nothing.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use base::error::{failed, refused};
use base::{Error, Result};
use operator_protocol::change::reshare::UnpinnedManifestFields;
use operator_protocol::holder::ShareRecipient;
use operator_protocol::plan::{CeremonyPlan, HolderSetPlan, PlannedHolder};
use operator_protocol::share_confirmation::SetConfirmation;
use quorum::{
    AuthorityId, CheckValue, DomainPublicKey, DomainSecretKey, DomainSet, Epoch,
    FeldmanCommitments, FormatVersion1, HolderSet, HolderShare, HsmKey, Manifest, ManifestChain,
    ManifestSignature, Name, NodeKey, NodeSignature, NotAHolder, QuorumSecret, SetId, SetKind,
    ShareCollector, ShareIndex, ShareValue, SignedManifest, Timestamp, split,
};
use rand_core::CryptoRng;
use zeroize::Zeroizing;

use super::consent::{ManifestOffer, RecoveryAuthorisation};
use crate::keys::share_copy::{CHECK_MEDIUM, mismatch_error};
use crate::keys::sharefile::DecryptedShare;
use crate::terminal::HolderAgreement;

/// A fresh split for each set, before the manifest that describes them.
#[derive(Debug)]
pub struct GenesisDealing {
    unlock: DealtSet,
    further: Vec<DealtSet>,
}

/// A recovery's fresh unlock set, before its manifest is complete.
#[derive(Debug)]
pub(crate) struct RecoveryDealing {
    unlock: DealtSet,
    /// The recovery's manifest, which still has the [`UnpinnedManifestFields`] of the one before it.
    manifest: Manifest,
    before: ManifestChain,
}

#[derive(Debug)]
struct DealtSet {
    kind: SetKind,
    plan: HolderSetPlan,
    set_id: SetId,
    epoch: Epoch,
    values: Vec<ShareValue>,
    commitments: FeldmanCommitments,
    domain_key: Option<DomainPublicKey>,
}

/// The contents of a genesis manifest, apart from its sets.
#[derive(Clone, Debug)]
pub struct GenesisParameters {
    pub authority: Name,
    /// The seal key of this epoch.
    pub hsm_key: HsmKey,
    pub node_key: NodeKey,
    /// The check value of this set's `k_hsm`.
    pub check_value: CheckValue,
    /// The suites that customers' keys may have.
    pub suites: Vec<Name>,
    /// The current time.
    pub created: Timestamp,
}

/// A genesis or recovery manifest that is waiting for its holders to sign.
#[derive(Debug)]
pub struct ManifestDraft {
    manifest: Manifest,
    slots: Vec<ShareSlot>,
    /// In a recovery, the chain that this manifest continues.
    before: Option<ManifestChain>,
    /// The signatures of the recovery holders who authorise a recovery.
    authorised: Vec<ManifestSignature>,
}

#[derive(Debug)]
struct ShareSlot {
    kind: SetKind,
    share: HolderShare,
    recipient: ShareRecipient,
    confirmed: Option<ConfirmedShare>,
}

#[derive(Debug)]
struct ConfirmedShare {
    read_back: DecryptedShare,
    signed: ConfirmingSignature,
}

#[derive(Debug)]
enum ConfirmingSignature {
    Manifest(ManifestSignature),
    Share(SetConfirmation),
}

/// A D-TA whose holders have proved that they can open it.
#[derive(Debug)]
pub struct InitialisedDta {
    /// The chain up to the new manifest. Its signers are the node and all N unlock holders, or in a recovery the node
    /// and M recovery holders.
    pub chain: ManifestChain,
    /// The unlock secret, from the shares that were read back.
    pub secret: QuorumSecret,
    /// The admin set's secret, if there is such a set, from the shares that were read back.
    pub admin: Option<QuorumSecret>,
    /// The confirmations of the admin and recovery holders, and in a recovery also of the unlock holders. Ordered by set,
    /// then by roster.
    pub confirmations: Vec<(SetKind, SetConfirmation)>,
}

impl GenesisDealing {
    /// For each set in the plan, splits a fresh secret M of N under a fresh set id.
    pub fn deal<'p>(
        unlock: &HolderSetPlan,
        further: impl IntoIterator<Item = (SetKind, &'p HolderSetPlan)>,
        rng: &mut impl CryptoRng,
    ) -> Self {
        let first = Epoch::GENESIS;
        Self {
            unlock: DealtSet::deal((SetKind::Unlock, unlock), first, rng),
            further: further
                .into_iter()
                .filter(|(kind, _)| *kind != SetKind::Unlock)
                .map(|set| DealtSet::deal(set, first, rng))
                .collect(),
        }
    }

    /// The id of the unlock set's split.
    #[must_use]
    pub fn set_id(&self) -> SetId {
        self.unlock.set_id
    }

    /// Every set with the id of its split, the unlock set first.
    pub fn set_ids(&self) -> impl Iterator<Item = (SetKind, SetId)> {
        let all = [&self.unlock].into_iter().chain(&self.further);
        all.map(|set| (set.kind, set.set_id))
    }

    /// Writes the manifest and addresses the shares.
    pub fn into_genesis(self, facts: GenesisParameters) -> Result<ManifestDraft> {
        let mut manifest = facts.manifest(self.unlock.describe()?);
        for dealt in &self.further {
            let set = dealt.describe()?;
            match dealt.domain_key {
                Some(public_key) => manifest.domain = Some(DomainSet { set, public_key }),
                None => manifest.admin = Some(set),
            }
        }

        let authority = manifest.hash().into();
        let all = [self.unlock].into_iter().chain(self.further);
        Ok(ManifestDraft {
            slots: all.flat_map(|dealt| dealt.into_slots(authority)).collect(),
            manifest,
            before: None,
            authorised: Vec::new(),
        })
    }
}

impl RecoveryDealing {
    /// Splits a fresh unlock secret for the epoch after `before`. The set's id pins a manifest that continues `before`,
    /// keeps its other sets, and has `node_key` as its only node.
    pub(crate) fn deal(
        plan: &CeremonyPlan,
        node_key: NodeKey,
        before: &ManifestChain,
        rng: &mut impl CryptoRng,
    ) -> Result<Self> {
        let current = before.current();
        let epoch = current.unlock.epoch().next();
        let epoch =
            epoch.ok_or_else(|| failed("the limit on the number of epochs has been reached"))?;

        let mut unlock = DealtSet::deal((SetKind::Unlock, &plan.unlock), epoch, rng);
        let manifest = Manifest {
            predecessor: Some(current.hash()),
            authorised_by: Some(SetKind::Domain),
            unlock: unlock.describe()?,
            node_keys: vec![node_key],
            suites: Some(plan.suite_names()),
            ..current.clone()
        }
        .with_pinning_set_id();

        // The shares must name the id that pins the manifest, and not the random one that they were dealt under.
        unlock.set_id = manifest.unlock.set_id();

        Ok(Self {
            unlock,
            manifest,
            before: before.clone(),
        })
    }

    /// The new unlock set.
    pub(crate) fn set(&self) -> &HolderSet {
        &self.manifest.unlock
    }

    /// Completes the manifest and addresses the shares.
    pub(crate) fn into_draft(self, facts: UnpinnedManifestFields) -> ManifestDraft {
        ManifestDraft {
            slots: self.unlock.into_slots(self.before.authority_id()).collect(),
            manifest: Manifest {
                hsm_keys: facts.hsm_keys,
                check_value: facts.check_value,
                created: facts.created,
                ..self.manifest
            },
            before: Some(self.before),
            authorised: Vec::new(),
        }
    }
}

impl GenesisParameters {
    /// A genesis manifest with one set.
    fn manifest(self, unlock: HolderSet) -> Manifest {
        Manifest {
            version: FormatVersion1,
            authority: self.authority,
            predecessor: None,
            authorised_by: None,
            unlock,
            admin: None,
            domain: None,
            hsm_keys: vec![self.hsm_key],
            node_keys: vec![self.node_key],
            check_value: self.check_value,
            suites: Some(self.suites),
            created: self.created,
        }
    }
}

impl DealtSet {
    fn deal(
        (kind, plan): (SetKind, &HolderSetPlan),
        epoch: Epoch,
        rng: &mut impl CryptoRng,
    ) -> Self {
        let set_id = SetId::random(rng);
        let secret = QuorumSecret::random(rng);
        let (values, commitments) = split(&secret, plan.threshold, rng);

        Self {
            kind,
            plan: plan.clone(),
            set_id,
            epoch,
            values,
            commitments,
            domain_key: (kind == SetKind::Domain).then(|| secret.domain_key(&set_id).public()),
        }
    }

    fn describe(&self) -> Result<HolderSet> {
        let commitments = self.commitments.clone();
        self.plan
            .to_holder_set(self.set_id, self.epoch, commitments)
            .map_err(|error| failed("the holder set in the plan is not valid").because(error))
    }

    /// Pairs each share with its recipient.
    fn into_slots(self, genesis: AuthorityId) -> impl Iterator<Item = ShareSlot> {
        let set_id = self.set_id;
        let epoch = self.epoch;
        let kind = self.kind;
        let threshold = self.plan.threshold;
        let slot = move |(value, planned): (ShareValue, PlannedHolder)| ShareSlot {
            kind,
            share: HolderShare {
                genesis,
                set_id,
                epoch,
                threshold,
                holder: planned.name.to_name(),
                value,
            },
            recipient: planned.recipient,
            confirmed: None,
        };
        self.values.into_iter().zip(self.plan.holders).map(slot)
    }
}

impl ManifestDraft {
    /// The manifest that the holders sign.
    #[must_use]
    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// The manifest, for the holders to see and agree to.
    ///
    /// # Errors
    /// When the unlock set's id pins another manifest. No holder could use a share of that set.
    pub fn offer(&self) -> Result<ManifestOffer> {
        self.manifest.check_set_id().map_err(refused)?;

        let before = self.before.as_ref().map(ManifestChain::current);
        Ok(ManifestOffer::new(self.manifest.clone(), before.cloned()))
    }

    /// A set's share at `index`, and its recipient. `None` beyond N.
    #[must_use]
    pub fn share(
        &self,
        kind: SetKind,
        index: ShareIndex,
    ) -> Option<(&HolderShare, &ShareRecipient)> {
        let mut slots = self.slots.iter();
        slots
            .find(|slot| slot.matches(kind, index))
            .map(|slot| (&slot.share, &slot.recipient))
    }

    /// Confirms a set's share at `index` against what was read back from its file, and has the holder sign.
    ///
    /// # Errors
    /// When the share differs, or the key is not the one in the plan. The slot is then unchanged.
    pub fn confirm(
        &mut self,
        (kind, index): (SetKind, ShareIndex),
        read_back: DecryptedShare,
        agreed: &HolderAgreement<'_, ManifestOffer>,
    ) -> Result {
        let manifest = &agreed.signable().manifest;
        let key = agreed.signing_key();
        let other_share = || mismatch_error(index).remedy_is(CHECK_MEDIUM);
        let set = self.manifest.set(kind).ok_or_else(other_share)?;
        let mut slots = self.slots.iter_mut();
        let slot = slots
            .find(|slot| slot.matches(kind, index))
            .ok_or_else(other_share)?;

        // The comparison catches a faulty medium, and the commitments catch a faulty dealing.
        if verify_slices_are_equal(&slot.share.encode(), read_back.encoded()).is_err()
            || !set.commitments().verifies(&read_back.share().value)
        {
            return Err(other_share());
        }

        let signed = match (kind, &self.before) {
            (SetKind::Unlock, None) => manifest.sign(set, key).map(ConfirmingSignature::Manifest),
            _ => {
                let confirmed = SetConfirmation::sign(manifest.hash(), (kind, set), key);
                confirmed.map(ConfirmingSignature::Share).ok_or(NotAHolder)
            }
        };
        let signed = signed.map_err(cannot_sign)?;

        // Signing succeeds with the key of any holder of the set, but a colleague must not confirm this share.
        if signed.index() != index {
            let message = format!(
                "the signing key of {} is not the one that the plan lists for holder {index}",
                agreed.key().name()
            );
            let remedy = "use the key file of the holder named in the plan";
            return Err(failed(message).remedy_is(remedy));
        }

        slot.confirmed = Some(ConfirmedShare { read_back, signed });
        Ok(())
    }

    /// Has a holder of the existing recovery quorum authorise a recovery.
    pub fn authorise(&mut self, agreed: &HolderAgreement<'_, RecoveryAuthorisation<'_>>) -> Result {
        let before = self.before.as_ref().map(ManifestChain::current);
        let domain = before.and_then(|manifest| manifest.set(SetKind::Domain));
        let sign = |domain| {
            agreed
                .signable()
                .offer
                .manifest
                .sign(domain, agreed.signing_key())
        };

        let signed = domain.ok_or(NotAHolder).and_then(sign);
        self.authorised.push(signed.map_err(cannot_sign)?);
        Ok(())
    }

    /// Opens every set from the shares that were read back and closes the chain.
    ///
    /// # Errors
    /// When a holder has not confirmed, or a set does not open.
    pub fn finish(self, node_signature: NodeSignature) -> Result<InitialisedDta> {
        let mut signatures = self.authorised;
        let mut confirmations = Vec::new();
        let mut read_back = Vec::new();
        for slot in self.slots {
            let index = slot.share.index();
            let confirmed = slot
                .confirmed
                .ok_or_else(|| failed(format!("share {index} was not confirmed by its holder")))?;
            match confirmed.signed {
                ConfirmingSignature::Manifest(signature) => signatures.push(signature),
                ConfirmingSignature::Share(confirmation) => {
                    confirmations.push((slot.kind, confirmation))
                }
            }
            read_back.push(ReadBackShare {
                kind: slot.kind,
                index,
                encoded: confirmed.read_back.into_encoded(),
            });
        }

        let signed = SignedManifest {
            manifest: self.manifest,
            signatures,
            node_signature: Some(node_signature),
            endorsement: None,
        };
        let chain = match self.before {
            None => ManifestChain::verify(vec![signed]),
            Some(mut chain) => chain.append(signed).map(|()| chain),
        };
        let chain =
            chain.map_err(|error| failed("the genesis manifest does not verify").because(error))?;

        let open = |kind| open_set(&chain, kind, &read_back).transpose();

        // The master secrets will be escrowed to the manifest's public key. If the shares give another key, nobody
        // would notice until a recovery fails.
        if let (Some(domain), Some(secret)) = (&chain.current().domain, open(SetKind::Domain)?) {
            derive_domain_key(&secret, domain)?;
        }

        Ok(InitialisedDta {
            secret: reconstruct_secret(ShareCollector::new(&chain), &read_back)?,
            admin: open(SetKind::Admin)?,
            confirmations,
            chain,
        })
    }
}

impl ShareSlot {
    fn matches(&self, kind: SetKind, index: ShareIndex) -> bool {
        self.kind == kind && self.share.index() == index
    }
}

impl ConfirmingSignature {
    fn index(&self) -> ShareIndex {
        match self {
            Self::Manifest(signature) => signature.index,
            Self::Share(confirmation) => confirmation.index,
        }
    }
}

/// A share as its holder read it back.
struct ReadBackShare {
    kind: SetKind,
    index: ShareIndex,
    encoded: Zeroizing<Vec<u8>>,
}

/// The secret of the admin set or recovery quorum. `None` if that set was not dealt.
fn open_set(
    chain: &ManifestChain,
    kind: SetKind,
    shares: &[ReadBackShare],
) -> Option<Result<QuorumSecret>> {
    shares.iter().find(|share| share.kind == kind)?;
    let collector = ShareCollector::for_kind(chain, kind)?;
    Some(reconstruct_secret(collector, shares))
}

/// Opens the collector's set with all its shares. Each must be accepted.
fn reconstruct_secret(
    mut collector: ShareCollector,
    shares: &[ReadBackShare],
) -> Result<QuorumSecret> {
    let kind = collector.kind();

    // M shares would open the set, but a bad one among the rest would go unnoticed until its holder is needed.
    for share in shares.iter().filter(|share| share.kind == kind) {
        add_share(&mut collector, share.index, &share.encoded)?;
    }
    combine(&collector)
}

/// Adds a share that was read back.
pub(crate) fn add_share(
    collector: &mut ShareCollector,
    index: ShareIndex,
    encoded: &[u8],
) -> Result {
    let verdict = collector.offer(index, encoded);
    if !verdict.is_accepted() {
        let message = format!("share {index} is not valid for the holder set: {verdict}");
        return Err(failed(message).remedy_is(CHECK_MEDIUM));
    }
    Ok(())
}

pub(crate) fn combine(collector: &ShareCollector) -> Result<QuorumSecret> {
    let message = "the shares that were read back do not reconstruct the original secret";
    collector
        .combine()
        .map_err(|error| failed(message).because(error))
}

/// The key that the recovery quorum's secret yields. It must be the manifest's.
pub(crate) fn derive_domain_key(
    secret: &QuorumSecret,
    domain: &DomainSet,
) -> Result<DomainSecretKey> {
    let key = secret.domain_key(&domain.set.set_id());
    if key.public() != domain.public_key {
        return Err(failed(
            "the recovery shares that were read back do not reconstruct the recovery quorum's key",
        ));
    }
    Ok(key)
}

fn cannot_sign(error: NotAHolder) -> Error {
    failed("cannot sign the manifest").because(error)
}

#[cfg(test)]
mod tests {
    use getrandom::SysRng;
    use getrandom::rand_core::UnwrapErr;
    use test_ceremony::refusal::{assert_refused, other_hash, unknown_holder};

    use super::*;
    use crate::testing::{self, DtaWithHolders};

    fn first() -> (SetKind, ShareIndex) {
        (SetKind::Unlock, ShareIndex::new(1).unwrap())
    }

    #[test]
    fn a_genesis_is_finished_when_every_holder_has_confirmed_and_the_set_opens() {
        let dealt = DtaWithHolders::new(3, 5);
        assert_eq!(
            dealt.chain.current().unlock.threshold().to_string(),
            "3 of 5"
        );
        assert_eq!(dealt.chain.manifests()[0].signatures.len(), 5);
    }

    #[test]
    fn no_holder_is_offered_a_later_manifest_that_its_set_id_does_not_pin() {
        let (mut draft, ..) = testing::genesis(1, 1);
        let mut later = serde_json::to_value(&draft.manifest).unwrap();
        later["unlock"]["epoch"] = 2.into();
        draft.manifest = serde_json::from_value::<Manifest>(later)
            .unwrap()
            .with_pinning_set_id();
        draft.offer().unwrap();

        draft.manifest.node_keys[0].node = "node-2".parse().unwrap();
        let set_id = draft.manifest.unlock.set_id();
        assert_eq!(
            draft.offer().unwrap_err().to_string(),
            format!(
                "holder set {set_id} was created for a different manifest from the first manifest of epoch 2"
            )
        );
    }

    #[test]
    fn nothing_is_initialised_while_a_holder_is_missing() {
        let (mut genesis, holders, node) = testing::genesis(2, 3);
        let dir = tempfile::tempdir().unwrap();
        for number in [1, 3] {
            testing::confirm(&mut genesis, &holders, number, dir.path());
        }
        let error = genesis.finish(node).unwrap_err();
        assert_eq!(error.to_string(), "share 2 was not confirmed by its holder");
    }

    #[test]
    fn a_share_read_back_from_another_slot_or_set_is_refused() {
        let (mut genesis, holders, _) = testing::genesis(2, 2);
        let mine = first();
        let yours = (SetKind::Unlock, ShareIndex::new(2).unwrap());
        let dir = tempfile::tempdir().unwrap();
        let path = testing::write(&genesis, 2, dir.path());
        let opened = crate::keys::sharefile::open(&path, &holders[1]).unwrap();
        let error = testing::confirm_with(&mut genesis, mine, opened, &holders[0]).unwrap_err();
        assert_eq!(
            error.to_string(),
            "share 1 was read back and differs from the share that was written"
        );

        let other = DtaWithHolders::new(2, 2);
        let path = other.write_share(dir.path(), 2);
        let opened = crate::keys::sharefile::open(&path, &other.holders[1]).unwrap();
        let error = testing::confirm_with(&mut genesis, yours, opened, &holders[1]).unwrap_err();
        assert_eq!(
            error.to_string(),
            "share 2 was read back and differs from the share that was written"
        );
        assert_eq!(error.exit(), base::ExitKind::Failed);
    }

    #[test]
    fn a_colleagues_key_does_not_confirm() {
        let (mut genesis, holders, _) = testing::genesis(2, 2);
        let dir = tempfile::tempdir().unwrap();
        let path = testing::write(&genesis, 1, dir.path());
        let opened = crate::keys::sharefile::open(&path, &holders[0]).unwrap();
        let error = testing::confirm_with(&mut genesis, first(), opened, &holders[1]).unwrap_err();
        assert_eq!(
            error.to_string(),
            "the signing key of holder-2 is not the one that the plan lists for holder 1"
        );
    }

    #[test]
    fn a_share_is_confirmed_only_as_it_was_dealt_and_on_the_manifests_polynomial() {
        let (mut draft, holders, _) = testing::genesis(2, 2);
        let refusal = "share 1 was read back and differs";

        let mut relabelled = HolderShare::decode(&draft.slots[0].share.encode()).unwrap();
        relabelled.genesis = other_hash();
        assert_refused(
            testing::confirm_with(&mut draft, first(), read_back(&relabelled), &holders[0]),
            refusal,
        );

        draft.slots[0].share = DtaWithHolders::new(2, 2).shares.remove(0);
        let misdealt = read_back(&draft.slots[0].share);
        assert_refused(
            testing::confirm_with(&mut draft, first(), misdealt, &holders[0]),
            refusal,
        );
    }

    #[test]
    fn an_unknown_signer_confirms_no_share() {
        let (mut draft, ..) = testing::genesis(2, 2);
        let share = read_back(&draft.slots[0].share);
        assert_refused(
            testing::confirm_with(&mut draft, first(), share, &unknown_holder()),
            "cannot sign the manifest",
        );
    }

    #[test]
    fn a_draft_is_finished_only_if_it_verifies_and_every_set_opens() {
        finish(|_| {}, |_| {}).unwrap();

        let other_domain_key = |dealing: &mut GenesisDealing| {
            let secret = QuorumSecret::random(&mut UnwrapErr(SysRng));
            dealing.further[0].domain_key = Some(secret.domain_key(&dealing.set_id()).public());
        };
        assert_refused(
            finish(other_domain_key, |_| {}),
            "*do not reconstruct the recovery quorum's key",
        );

        let unsigned = finish(|_| {}, |draft| draft.manifest.suites = None);
        assert_refused(unsigned, "the genesis manifest does not verify");

        // The third share of a set is not needed to open it, but must fit all the same.
        for at in [2, 5, 8] {
            let swap = |draft: &mut ManifestDraft| {
                let foreign = read_back(&DtaWithHolders::new(2, 3).shares[2]);
                draft.slots[at].confirmed.as_mut().unwrap().read_back = foreign;
            };
            assert_refused(
                finish(|_| {}, swap),
                "share 3 is not valid for the holder set",
            );
        }
    }

    /// Deals three sets of 2 of 3, has every share confirmed, and finishes. A test may interfere between these steps.
    fn finish(
        after_dealing: fn(&mut GenesisDealing),
        after_confirming: impl FnOnce(&mut ManifestDraft),
    ) -> Result<InitialisedDta> {
        let (model, holders, _) = testing::genesis(2, 3);
        let model = model.manifest;
        let plan = operator_protocol::role_separation::plan_from_set(&model.unlock, 1).unwrap();
        let further = [(SetKind::Domain, &plan), (SetKind::Admin, &plan)];
        let mut dealing = GenesisDealing::deal(&plan, further, &mut UnwrapErr(SysRng));
        after_dealing(&mut dealing);

        let mut draft = dealing.into_genesis(GenesisParameters {
            authority: model.authority,
            hsm_key: model.hsm_keys[0].clone(),
            node_key: model.node_keys[0].clone(),
            check_value: model.check_value,
            suites: model.suites.unwrap(),
            created: model.created,
        })?;
        for kind in SetKind::ALL {
            for (index, holder) in plan.threshold.indexes().zip(&holders) {
                let share = read_back(draft.share(kind, index).unwrap().0);
                testing::confirm_with(&mut draft, (kind, index), share, holder)?;
            }
        }
        after_confirming(&mut draft);

        let signature = testing::committed_by(&testing::node_key(), &draft.manifest);
        draft.finish(signature.unwrap())
    }

    fn read_back(share: &HolderShare) -> DecryptedShare {
        DecryptedShare::decode(share.encode(), "a share".as_ref()).unwrap()
    }
}
