//! Starts a reshare: deals a fresh unlock set, and a domain set if the plan has one, and writes the manifest that
//! describes them.

use quorum::{
    AuthorityId, CheckValue, Commitments, DomainPublicKey, DomainSet, Epoch, HsmKey, Manifest,
    ManifestChain, QuorumSecret, SetDescription, SetError, SetId, SetKind, Share, ShareValue,
    Timestamp, Version1, split,
};
use rand_core::CryptoRng;

use super::error::ReshareError;
use super::machine::{Beginning, Reshare, Slot};
use crate::approval::Approved;
use crate::change::SignedProposal;
use crate::plan::{Plan, PlannedHolder, SetPlan};
use crate::session::QuorumSession;

/// Fresh shares for a plan's holders, before their manifest is written.
#[derive(Debug)]
pub struct Dealing<'a> {
    plan: &'a Plan,
    chain: &'a ManifestChain,
    epoch: Epoch,
    unlock: Split<'a>,
    /// The domain set, with the key that every master secret will be escrowed to.
    domain: Option<(Split<'a>, DomainPublicKey)>,
}

/// One dealt set.
#[derive(Debug)]
struct Split<'a> {
    plan: &'a SetPlan,
    set_id: SetId,
    values: Vec<ShareValue>,
    commitments: Commitments,
}

/// The contents of the successor manifest other than its sets.
#[derive(Clone, Debug)]
pub struct Facts {
    /// The new seal key on each HSM.
    pub hsm_keys: Vec<HsmKey>,
    /// The check value of the new `k_hsm`.
    pub check_value: CheckValue,
    /// The current time.
    pub created: Timestamp,
}

impl<'a> Dealing<'a> {
    /// Splits fresh secrets as `plan` says, under fresh set ids and the next epoch.
    ///
    /// # Errors
    /// [`ReshareError::NotApproved`] when this exact plan has too few approvals; [`ReshareError::LastEpoch`].
    pub fn deal(
        plan: &'a Plan,
        approved: &Approved,
        chain: &'a ManifestChain,
        rng: &mut impl CryptoRng,
    ) -> Result<Self, ReshareError> {
        approved.names_for(plan)?;
        let epoch = chain.current().unlock.epoch().next();
        let (unlock, _) = Split::deal(&plan.unlock, rng);
        let domain = plan.domain.as_ref().map(|planned| {
            let (split, secret) = Split::deal(planned, rng);
            let key = secret.domain_key(&split.set_id).public();
            (split, key)
        });
        Ok(Self {
            plan,
            chain,
            epoch: epoch.ok_or(ReshareError::LastEpoch)?,
            unlock,
            domain,
        })
    }

    /// The id of the unlock set's split.
    #[must_use]
    pub fn set_id(&self) -> SetId {
        self.unlock.set_id
    }

    #[must_use]
    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Writes the successor manifest and proposes it in `session`. `sign` returns the node key's signature (64 bytes)
    /// over its input. It is called twice: for the manifest and for the proposal.
    ///
    /// # Errors
    /// The outer error is [`ReshareError::Set`]. The inner one comes from `sign`.
    pub fn propose<E>(
        self,
        facts: Facts,
        session: QuorumSession,
        sign: impl FnMut(&[u8]) -> Result<[u8; 64], E>,
    ) -> Result<Result<Reshare, E>, ReshareError> {
        let current = self.chain.current();
        let (plan, authority) = (self.plan, self.chain.authority_id());
        let unlock = self.unlock.describe(self.epoch)?;
        let domain = match &self.domain {
            None => current.domain.clone(),
            Some((split, public_key)) => Some(DomainSet {
                set: split.describe(self.epoch)?,
                public_key: *public_key,
            }),
        };
        let manifest = Manifest {
            version: Version1,
            authority: current.authority.clone(),
            predecessor: Some(current.hash()),
            authorised_by: None,
            unlock,
            admin: current.admin.clone(),
            domain,
            hsm_keys: facts.hsm_keys,
            node_keys: current.node_keys.clone(),
            check_value: facts.check_value,
            suites: Some(plan.suite_names()),
            created: facts.created,
        };
        let mut shares = self.unlock.address(SetKind::Unlock, authority, self.epoch);
        if let Some((split, _)) = self.domain {
            shares.extend(split.address(SetKind::Domain, authority, self.epoch));
        }
        let (proposal, node_signature) =
            match SignedProposal::sign(manifest, plan.hash, &session, sign) {
                Ok(signed) => signed,
                Err(error) => return Ok(Err(error)),
            };
        Ok(Ok(Reshare::begin(Beginning {
            session,
            chain: self.chain.clone(),
            proposal,
            node_signature,
            shares,
        })))
    }
}

impl<'a> Split<'a> {
    fn deal(plan: &'a SetPlan, rng: &mut impl CryptoRng) -> (Self, QuorumSecret) {
        let secret = QuorumSecret::random(rng);
        let (values, commitments) = split(&secret, plan.threshold, rng);
        let split = Self {
            plan,
            set_id: SetId::random(rng),
            values,
            commitments,
        };
        (split, secret)
    }

    fn describe(&self, epoch: Epoch) -> Result<SetDescription, SetError> {
        let commitments = self.commitments.clone();
        self.plan.describe(self.set_id, epoch, commitments)
    }

    /// Pairs each share with its holder.
    fn address(self, kind: SetKind, genesis: AuthorityId, epoch: Epoch) -> Vec<Slot> {
        let (set_id, threshold) = (self.set_id, self.plan.threshold);
        let slot = |(value, planned): (ShareValue, &PlannedHolder)| {
            let share = Share {
                genesis,
                set_id,
                epoch,
                threshold,
                holder: planned.name.to_name(),
                value,
            };
            Slot {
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
