//! Starts a reshare: deals a new set, and makes a seal key for it.

use audit::Operator;
use getrandom::SysRng;
use getrandom::rand_core::UnwrapErr;
use hsm_client::{HsmError, SealKey};
use operator_protocol::change;
use operator_protocol::change::reshare::{Dealing, Facts, steps};
use operator_protocol::operator::ReshareReply;
use operator_protocol::plan::Plan;
use quorum::{AuthorityId, HsmKey, ManifestChain, Name};
use state::{KHsm, SealContext, seal_key_label};
use wire::{Problem, ProblemType};

use super::{Backlog, Resharing, opened_event, refusal};
use crate::change::order::{Order, describe};
use crate::change::{OpenChange, internal};
use crate::controller::{Controller, ControllerState, now};
use crate::hsm::other_hsms::Member;
use crate::hsm::proven::Proven;
use crate::hsm::token::TokenError;

impl Controller {
    pub(super) fn open_reshare(
        &self,
        controller: &mut ControllerState,
        order: Order<Plan>,
        operator: Operator,
    ) -> Result<ReshareReply, Problem> {
        // Clean up any earlier reshare first, because the token's note can name only one pending key.
        if let Some(problem) = self.retire_keys(controller).left.pop() {
            return Err(problem);
        }

        let opened = self.prepare(controller, order);
        let opened = opened.and_then(|resharing| {
            self.log(opened_event(&resharing, operator))?;
            Ok(resharing)
        });

        match opened {
            Ok(resharing) => {
                let reply = resharing.describe();
                controller.change = Some(OpenChange::Reshare(Box::new(resharing)));
                tracing::info!("reshare: opened");
                Ok(reply)
            }
            Err(problem) => {
                self.retire_keys(controller);
                Err(problem)
            }
        }
    }

    /// Deals the set, generates a seal key on each HSM, and writes the manifest.
    fn prepare(
        &self,
        controller: &mut ControllerState,
        mut order: Order<Plan>,
    ) -> Result<Resharing, Problem> {
        let chain = controller.state.chain();
        let plan = order.plan.clone();
        let hsm = |error| TokenError::Hsm(error).problem();
        let hsms = self.every_hsm(chain)?;
        if hsms
            .iter()
            .all(|(key, _)| plan.token.serial != key.hsm.as_str())
        {
            let detail = "the plan names a token that does not belong to this D-TA";
            return Err(Problem::new(ProblemType::Conflict, detail));
        }

        let mut tokens = Vec::new();
        for (key, token) in &hsms {
            // A transcript names each HSM as the manifest does, but a replacement device may have another label.
            let mut described = describe(token.client())?;
            described.label = key.token_label.to_string();
            order.note(change::steps::token(&described))?;
            tokens.push(described);
        }

        let dealing = Dealing::deal(&plan, &order.approved, chain, &mut UnwrapErr(SysRng))
            .map_err(|error| refusal(&error))?;
        let set_id = dealing.set_id();
        let epoch = dealing.epoch();
        order.note(steps::deal(&plan, set_id, epoch))?;
        let context = SealContext {
            authority: chain.authority_id(),
            set_id,
            epoch,
        };
        let session = self.session_for(controller, &order)?;

        let label = controller.newest_key.insert(seal_key_label(set_id, epoch));
        self.shared.owner.overlook(label.as_str());
        let mut keys = Vec::new();
        for (old, token) in &hsms {
            let key = make_seal_key(token, chain.authority_id(), old, label).map_err(hsm)?;
            order.note(steps::seal_key(key.seal.way(), &key.key_label, &key.hsm))?;
            keys.push(key);
        }

        let k_hsm = KHsm::random().map_err(internal)?;
        let wrap = |(key, (_, token)): (&HsmKey, &(HsmKey, Proven<'_>))| {
            token.wrap(key, &context, &k_hsm).map_err(hsm)
        };
        let wraps = keys.iter().zip(&hsms).map(wrap).collect::<Result<_, _>>()?;
        order.note(steps::k_hsm())?;

        let facts = Facts {
            hsm_keys: keys,
            check_value: k_hsm.check_value(&set_id, epoch),
            created: now()?,
        };
        let reshare = dealing.propose(facts, session, |bytes| self.sign_as_node(bytes))?;
        let next = reshare.manifest().hash();
        let current = chain.current().hash();
        order.note(change::steps::manifest(next, current))?;

        let shares = reshare.sealed_shares().map_err(|error| refusal(&error))?;
        Ok(Resharing {
            order,
            reshare,
            shares,
            tokens,
            unlogged: Backlog::default(),
            wraps,
        })
    }

    /// Every HSM of the manifest, in order. Each must prove its identity and belong to this machine. Its seal key may be
    /// lost, because a reshare takes the secrets from memory.
    pub(super) fn every_hsm(
        &self,
        chain: &ManifestChain,
    ) -> Result<Vec<(HsmKey, Proven<'_>)>, Problem> {
        let mut in_use = Some(self.shared.owner.in_use(chain)?);
        let reach = |member: &Member| -> Result<_, Problem> {
            let token = match in_use.take_if(|token| *token.serial() == member.key.hsm) {
                Some(token) => token,
                None => self.find_member(&self.shared.other_hsms, member, chain)?,
            };
            Ok((member.key.clone(), token))
        };
        Member::all(chain).iter().map(reach).collect()
    }
}

/// Makes the seal key that succeeds `old`. The new key is noted on the token first, so that the authority destroys it
/// if the reshare fails.
fn make_seal_key(
    token: &Proven<'_>,
    authority: AuthorityId,
    old: &HsmKey,
    label: &Name,
) -> Result<HsmKey, HsmError> {
    token.note_pending(authority, Some(label.clone()))?;
    tracing::info!(hsm = %old.hsm, "reshare: the new seal key is noted");

    let seal = SealKey::make(token.client(), label.as_str(), old.seal.way())?;
    tracing::info!(hsm = %old.hsm, "reshare: the new seal key is made");
    Ok(HsmKey {
        key_label: label.clone(),
        seal,
        ..old.clone()
    })
}
