//! Starts a reshare: deals a fresh unlock set, and a recovery quorum if the plan has one, and writes the manifest that
//! describes them.

use quorum::{
    AuthorityId, CheckValue, DomainSet, Epoch, HolderSet, HolderSetError, HolderShare, HsmKey,
    KeyHistory, Manifest, ManifestChain, QuorumSecret, SetId, SetKind, ShareValue, Timestamp,
    split,
};
use rand_core::CryptoRng;
use zeroize::Zeroizing;

use super::error::ReshareError;
use super::state_machine::{NewShareSlot, ReshareInputs, ReshareStateMachine};
use crate::approval::VerifiedApprovals;
use crate::change::SignedProposal;
use crate::plan::{CeremonyPlan, HolderSetPlan, PlannedHolder};
use crate::session::QuorumSession;

/// Fresh shares for a plan's holders, before their manifest is complete.
#[derive(Debug)]
pub struct ReshareDealing<'a> {
    plan: &'a CeremonyPlan,
    chain: &'a ManifestChain,
    /// The successor manifest, which still has the current manifest's [`UnpinnedManifestFields`].
    manifest: Manifest,
    unlock: DealtShares<'a>,
    unlock_secret: QuorumSecret,
    domain: Option<DealtShares<'a>>,
}

/// The shares of one dealt set.
#[derive(Debug)]
struct DealtShares<'a> {
    plan: &'a HolderSetPlan,
    values: Vec<ShareValue>,
}

/// The members of a successor manifest that its set id does not pin.
#[derive(Clone, Debug)]
pub struct UnpinnedManifestFields {
    /// The new seal key on each HSM.
    pub hsm_keys: Vec<HsmKey>,
    /// The check value of the new `k_hsm`.
    pub check_value: CheckValue,
    /// The current time.
    pub created: Timestamp,
}

impl<'a> ReshareDealing<'a> {
    /// Splits fresh secrets as `plan` says, for the next epoch. The unlock set's id pins the successor manifest.
    ///
    /// # Errors
    /// [`ReshareError::NotApproved`] when this exact plan has too few approvals; [`ReshareError::LastEpoch`];
    /// [`ReshareError::Set`].
    pub fn deal(
        plan: &'a CeremonyPlan,
        approved: &VerifiedApprovals,
        chain: &'a ManifestChain,
        rng: &mut impl CryptoRng,
    ) -> Result<Self, ReshareError> {
        // This call fails unless the approvals are for this very plan.
        approved.names_for(plan)?;

        let current = chain.current();
        let epoch = current
            .unlock
            .epoch()
            .next()
            .ok_or(ReshareError::LastEpoch)?;

        let (unlock, unlock_set, unlock_secret) = DealtShares::deal(&plan.unlock, epoch, rng)?;
        let mut manifest = Manifest {
            predecessor: Some(current.hash()),
            authorised_by: None,
            unlock: unlock_set,
            suites: Some(plan.suite_names()),
            ..current.clone()
        };

        let mut domain = None;
        if let Some(planned) = &plan.domain {
            let (split, set, secret) = DealtShares::deal(planned, epoch, rng)?;
            let public_key = secret.domain_key(&set.set_id()).public();
            manifest.domain = Some(DomainSet { set, public_key });
            domain = Some(split);
        }

        Ok(Self {
            plan,
            chain,
            manifest: manifest.with_pinning_set_id(),
            unlock,
            unlock_secret,
            domain,
        })
    }

    /// The id of the unlock set's split.
    #[must_use]
    pub fn set_id(&self) -> SetId {
        self.manifest.unlock.set_id()
    }

    #[must_use]
    pub fn epoch(&self) -> Epoch {
        self.manifest.unlock.epoch()
    }

    /// The new holders' half of the next K.
    #[must_use]
    pub fn k_quorum(&self) -> Zeroizing<[u8; 32]> {
        self.unlock_secret.k_quorum(&self.set_id())
    }

    #[must_use]
    pub fn complete_manifest(&self, unpinned: UnpinnedManifestFields) -> Manifest {
        Manifest {
            hsm_keys: unpinned.hsm_keys,
            check_value: unpinned.check_value,
            created: unpinned.created,
            ..self.manifest.clone()
        }
    }

    /// Proposes the [completed manifest](Self::complete_manifest) in `session`. `sign` returns the node key's signature
    /// (64 bytes) over its input. It is called twice: for the manifest and for the proposal.
    ///
    /// # Errors
    /// When `sign` fails.
    pub fn propose<E>(
        self,
        manifest: Manifest,
        history: Option<KeyHistory>,
        session: QuorumSession,
        sign: impl FnMut(&[u8]) -> Result<[u8; 64], E>,
    ) -> Result<ReshareStateMachine, E> {
        let authority = self.chain.authority_id();
        let mut shares =
            self.unlock
                .assign_to_holders(SetKind::Unlock, authority, &manifest.unlock);
        if let (Some(split), Some(domain)) = (self.domain, &manifest.domain) {
            shares.extend(split.assign_to_holders(SetKind::Domain, authority, &domain.set));
        }

        let (proposal, node_signature) =
            SignedProposal::sign(manifest, history, self.plan.hash, &session, sign)?;
        Ok(ReshareStateMachine::begin(ReshareInputs {
            session,
            chain: self.chain.clone(),
            proposal,
            node_signature,
            shares,
        }))
    }
}

impl<'a> DealtShares<'a> {
    /// Splits a fresh secret, and describes its set under a random id.
    fn deal(
        plan: &'a HolderSetPlan,
        epoch: Epoch,
        rng: &mut impl CryptoRng,
    ) -> Result<(Self, HolderSet, QuorumSecret), HolderSetError> {
        let secret = QuorumSecret::random(rng);
        let (values, commitments) = split(&secret, plan.threshold, rng);
        let set = plan.to_holder_set(SetId::random(rng), epoch, commitments)?;
        Ok((Self { plan, values }, set, secret))
    }

    /// Pairs each share with its holder.
    fn assign_to_holders(
        self,
        kind: SetKind,
        genesis: AuthorityId,
        set: &HolderSet,
    ) -> Vec<NewShareSlot> {
        let slot = |(value, planned): (ShareValue, &PlannedHolder)| {
            let share = HolderShare {
                genesis,
                set_id: set.set_id(),
                epoch: set.epoch(),
                threshold: set.threshold(),
                holder: planned.name.to_name(),
                value,
            };
            NewShareSlot {
                kind,
                index: share.index(),
                encoded: share.encode(),
                holder: planned.clone(),
            }
        };
        let shares = self.values.into_iter().zip(&self.plan.holders);
        shares.map(slot).collect()
    }
}
