//! Starts a reshare: checks the plan and its approvals, deals a new set, and makes a seal key for it.

use std::time::Duration;

use control::apart::keep_people_apart;
use control::approval::{Approved, SignedApproval};
use control::operator::ReshareReply;
use control::plan::{self, Plan};
use control::reshare::{Dealing, Facts, ReshareStep, Steps, check_plan};
use control::session::{QuorumSession, SessionPurpose};
use control::transcript::TranscriptToken;
use getrandom::SysRng;
use getrandom::rand_core::UnwrapErr;
use hsm::{HsmError, SealKey, TokenInfo};
use quorum::{AuthorityId, HsmKey, ManifestChain, Name};
use state::{KHsm, SealContext, seal_key_label, wrap_k_hsm};
use wire::{Problem, ProblemType};

use super::{Backlog, Resharing, opened_event, refusal};
use crate::controller::{Controller, ControllerState, now, numbered};
use crate::hsm::other_hsms::Member;
use crate::hsm::token::{Token, TokenError, with_remedy};
use crate::unlock::shares::opening_problem;

/// The operator's request.
pub(super) struct Order<'a> {
    /// The text of the plan.
    pub(super) text: &'a str,
    pub(super) approvals: &'a [SignedApproval],
    /// How long the holders have to answer.
    pub(super) lifetime: Duration,
    pub(super) operator: u32,
}

impl Controller {
    pub(super) fn open_reshare(
        &self,
        controller: &mut ControllerState,
        order: Order<'_>,
    ) -> Result<ReshareReply, Problem> {
        if controller.resharing.is_some() {
            let problem = Problem::new(ProblemType::Conflict, "a reshare is already open");
            let remedy = "see `dta ceremony reshare --show`, or end it with `--abort`";
            return Err(with_remedy(problem, Some(remedy)));
        }
        if controller.changing.is_some() {
            let problem = Problem::new(ProblemType::Conflict, "a change of HSMs is open");
            return Err(with_remedy(
                problem,
                Some("finish it, or end it with `dta hsm abort`"),
            ));
        }
        let (plan, approved) = self.check_order(controller, &order)?;
        // Clean up any earlier reshare first, because the token's note can name only one pending key.
        if let Some(problem) = self.retire_keys(controller).left.pop() {
            return Err(problem);
        }
        let opened = self.prepare(controller, plan, approved, &order);
        let opened = opened.and_then(|resharing| {
            self.log(opened_event(&resharing, order.operator))?;
            Ok(resharing)
        });
        match opened {
            Ok(resharing) => {
                let reply = resharing.describe();
                controller.resharing = Some(Box::new(resharing));
                tracing::info!("reshare: opened");
                Ok(reply)
            }
            Err(problem) => {
                self.retire_keys(controller);
                Err(problem)
            }
        }
    }

    /// The plan must be valid and match this D-TA's current state. Nobody may end up with M shares of both the unlock
    /// and the admin set.
    pub(crate) fn check_reshare_plan(
        &self,
        controller: &ControllerState,
        text: &str,
    ) -> Result<Plan, Problem> {
        let plan = plan::check(text)
            .map_err(|mistakes| Problem::new(ProblemType::Malformed, mistakes.to_string()))?;
        check_plan(&plan, controller.state.chain().current()).map_err(|error| {
            let problem = Problem::new(ProblemType::Conflict, error.to_string());
            with_remedy(problem, error.remedy())
        })?;
        keep_people_apart(&plan, &controller.state).map_err(|error| {
            let problem = Problem::new(ProblemType::Conflict, error.to_string());
            with_remedy(problem, error.remedy())
        })?;
        Ok(plan)
    }

    /// Like [`Controller::check_reshare_plan`], but also requires as many approvals as the plan demands.
    fn check_order(
        &self,
        controller: &ControllerState,
        order: &Order<'_>,
    ) -> Result<(Plan, Approved), Problem> {
        let plan = self.check_reshare_plan(controller, order.text)?;
        let approvals = numbered(order.approvals);
        let approved = Approved::check(&plan, approvals).map_err(|error| refusal(&error.into()))?;
        Ok((plan, approved))
    }

    /// Deals the set, makes the key, writes the manifest.
    fn prepare(
        &self,
        controller: &mut ControllerState,
        plan: Plan,
        approved: Approved,
        order: &Order<'_>,
    ) -> Result<Resharing, Problem> {
        let (chain, own) = (controller.state.chain(), &self.shared.token);
        let hsm = |error| TokenError::Hsm(error).problem();
        let hsms = self.every_hsm(chain)?;
        if hsms
            .iter()
            .all(|(key, _)| plan.token.serial != key.hsm.as_str())
        {
            let detail = "the plan names a token that does not belong to this D-TA";
            return Err(Problem::new(ProblemType::Conflict, detail));
        }
        let mut minutes = Steps::default();
        let mut note = |step: ReshareStep<'_>| -> Result<(), Problem> {
            minutes.note(&step, &plan, now()?);
            Ok(())
        };
        note(ReshareStep::Plan)?;
        if plan.approval.is_some() {
            let names = approved.names_for(&plan);
            let names = names.map_err(|error| refusal(&error.into()))?;
            note(ReshareStep::Approvals { names: &names })?;
        }
        let mut tokens = Vec::new();
        for (_, token) in &hsms {
            let described = describe(token.client().token_info().map_err(hsm)?);
            note(ReshareStep::Token { token: &described })?;
            tokens.push(described);
        }

        let dealing = Dealing::deal(&plan, &approved, chain, &mut UnwrapErr(SysRng))
            .map_err(|error| refusal(&error))?;
        let (set_id, epoch) = (dealing.set_id(), dealing.epoch());
        note(ReshareStep::Deal {
            set_id: &set_id,
            epoch: &epoch,
        })?;
        let context = SealContext {
            authority: chain.authority_id(),
            set_id,
            epoch,
        };
        let opening = self.opening(controller, SessionPurpose::Reshare, order.lifetime)?;
        let session =
            QuorumSession::open(opening, |bytes| own.sign(bytes)).map_err(opening_problem)?;
        let label = controller.newest_key.insert(seal_key_label(set_id, epoch));
        let mut keys = Vec::new();
        for (old, token) in &hsms {
            let key = make_seal_key(token, chain.authority_id(), old, label).map_err(hsm)?;
            note(ReshareStep::SealKey {
                way: key.seal.way(),
                label: &key.key_label,
                serial: &key.hsm,
            })?;
            keys.push(key);
        }
        let k_hsm =
            KHsm::random().map_err(|e| Problem::new(ProblemType::Internal, e.to_string()))?;
        let wrap = |(key, (_, token)): (&HsmKey, &(HsmKey, Token))| {
            wrap_k_hsm(token.client(), key, &context, &k_hsm).map_err(hsm)
        };
        let wraps = keys.iter().zip(&hsms).map(wrap).collect::<Result<_, _>>()?;
        note(ReshareStep::KHsm)?;
        let facts = Facts {
            hsm_keys: keys,
            check_value: k_hsm.check_value(&set_id, epoch),
            created: now()?,
        };
        let reshare = dealing
            .propose(facts, session, |bytes| self.sign_as_node(bytes))
            .map_err(|error| refusal(&error))??;
        let manifest = reshare.manifest();
        note(ReshareStep::Manifest {
            hash: &manifest.hash(),
            predecessor: &chain.current().hash(),
        })?;
        let shares = reshare.sealed_shares().map_err(|error| refusal(&error))?;
        Ok(Resharing {
            reshare,
            plan,
            text: order.text.to_owned(),
            approved,
            shares,
            tokens,
            minutes,
            unlogged: Backlog::default(),
            wraps,
        })
    }

    /// Every HSM of the manifest, in order. Each must prove its identity and must not be ahead of the disk.
    pub(super) fn every_hsm(&self, chain: &ManifestChain) -> Result<Vec<(HsmKey, Token)>, Problem> {
        let own = &self.shared.token;
        let in_use = own.compare(chain).map_err(|error| error.problem())?;
        let reach = |member: &Member| -> Result<_, Problem> {
            let token = match member.key == *in_use {
                true => own.clone(),
                false => {
                    let token = self.find_member(member)?;
                    token.compare(chain).map_err(|error| error.problem())?;
                    token
                }
            };
            Ok((member.key.clone(), token))
        };
        Member::all(chain).iter().map(reach).collect()
    }

    /// The node key's signature, verified before anybody else sees it.
    pub(crate) fn sign_as_node(&self, bytes: &[u8]) -> Result<[u8; 64], Problem> {
        let signature = self.shared.token.sign(bytes);
        let signature = signature.map_err(|error| TokenError::Hsm(error).problem())?;
        let node = &self.shared.node;
        node.verify(bytes, &signature)
            .ok()
            .and_then(|()| signature.try_into().ok())
            .ok_or_else(|| {
                let detail = "the node key produced a signature that does not verify";
                Problem::new(ProblemType::HsmUnavailable, detail)
            })
    }
}

/// Makes the successor of `old`. It is noted on the token first, so that it is destroyed if the reshare fails.
fn make_seal_key(
    token: &Token,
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

pub(crate) fn describe(info: TokenInfo) -> TranscriptToken {
    TranscriptToken {
        label: info.label,
        serial: info.serial,
        manufacturer: info.manufacturer,
        model: info.model,
        firmware: info.firmware,
    }
}
