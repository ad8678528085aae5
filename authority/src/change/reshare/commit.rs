//! Finishes a reshare: closes the transcript, seals everything under the new set, and destroys the old seal key.

use std::time::Instant;

use operator_protocol::change::reshare::{ReshareRecord, ReshareTranscript, Successor, steps};
use operator_protocol::operator::ReshareDone;
use operator_protocol::transcript::TOOL;
use quorum::HsmKey;
use state::{SealContext, SealingKey, Wrap, open_k_hsm};
use wire::{Problem, ProblemType};

use super::{Resharing, open, refusal};
use crate::change::commit::{Committed, Ready};
use crate::change::retire::Retired;
use crate::controller::{Controller, ControllerState, RETIRE_PAUSE, now};
use crate::hsm::proven::Proven;
use crate::hsm::token::{k_hsm_problem, with_remedy};

impl Controller {
    /// Switches to the new set. A failure before the transaction changes nothing, and the reshare stays open.
    pub(super) fn commit_reshare(
        &self,
        controller: &mut ControllerState,
    ) -> Result<ReshareDone, Problem> {
        self.settle(controller)?;

        // Every HSM must be reachable, so that none misses the destruction of its old key.
        let hsms = self.every_hsm(controller.state.chain())?;
        let resharing = open(controller)?;
        self.log_all(&mut resharing.unlogged)?;

        let finished = resharing.reshare.finish(Instant::now());
        let successor = finished.map_err(|error| refusal(&error))?;
        let manifest = successor.chain.manifests().last();
        let ready = Ready::<Resharing> {
            manifest: manifest.expect("a chain has manifests").clone(),
            wraps: resharing.wraps.clone(),
            next_key: Some(self.new_key(&successor, &resharing.wraps, &hsms)?),
            transcript: self.reshare_transcript(resharing, &successor)?,
            claimed_login_uid: None,
        };

        let Committed { papers, logged } = self.commit_change(controller, ready)?;
        let retired = match logged {
            Ok(()) => self.leave_the_old_epoch(controller),
            Err(problem) => {
                controller.retire_again = Some(Instant::now() + RETIRE_PAUSE);
                Retired {
                    left: vec![problem],
                    ..Retired::default()
                }
            }
        };

        let why = retired.left.iter().chain(&retired.left_on_removed);
        let why: Vec<_> = why.map(Problem::detail).collect();
        let unfinished = (!why.is_empty()).then(|| why.join("; "));
        if let Some(why) = &unfinished {
            tracing::warn!(why, "reshared, but an old seal key is not destroyed yet");
        }

        Ok(ReshareDone {
            papers,
            destroyed: retired.destroyed,
            unfinished,
        })
    }

    fn reshare_transcript(
        &self,
        resharing: &Resharing,
        successor: &Successor,
    ) -> Result<ReshareTranscript, Problem> {
        let order = &resharing.order;
        let mut taken = order.steps.clone();
        taken.note(steps::open_set(&order.plan), now()?);

        Ok(ReshareTranscript::write(ReshareRecord {
            plan: &order.plan,
            approved: &order.approved,
            successor,
            session: resharing.session(),
            tokens: &resharing.tokens,
            steps: &taken,
            tool: TOOL,
            node: &self.shared.node.node,
        }))
    }

    /// Derives the new epoch's K as every unlock will: opens the wrap inside each HSM, and combines the shares.
    fn new_key(
        &self,
        successor: &Successor,
        wraps: &[Wrap],
        hsms: &[(HsmKey, Proven<'_>)],
    ) -> Result<SealingKey, Problem> {
        let context = SealContext::of(&successor.chain);
        let check = &successor.chain.current().check_value;

        let open = |wrap: &Wrap| {
            let mut hsms = hsms.iter();
            let behind = hsms.find(|(key, _)| key.hsm == wrap.key.hsm);
            let (_, token) = behind.ok_or_else(|| {
                let detail = format!("HSM {} was not found", wrap.key.hsm);
                Problem::new(ProblemType::HsmUnavailable, detail)
            })?;
            open_k_hsm(token.client(), wrap, &context, check).map_err(|error| k_hsm_problem(&error))
        };
        let opened: Vec<_> = wraps.iter().map(open).collect::<Result<_, _>>()?;

        // Every HSM's `k_hsm` matches the same check value, so they are all equal.
        let k_hsm = opened.first().expect("a manifest names an HSM");
        let k_quorum = successor.secret.k_quorum(&context.set_id);
        SealingKey::derive(k_hsm, &k_quorum, context).map_err(|error| {
            let problem = Problem::new(ProblemType::Internal, error.to_string());
            with_remedy(problem, Some(error.remedy()))
        })
    }

    fn leave_the_old_epoch(&self, controller: &mut ControllerState) -> Retired {
        let in_use = self.shared.owner.in_use(controller.state.chain());
        if in_use
            .and_then(|token| token.advance_anchor(&controller.state))
            .is_ok()
        {
            tracing::info!("reshare: the token's anchor is at the new epoch");
        }

        // Each other HSM is compared and brought up to date before anything on it is destroyed. An unreachable HSM does
        // not hold up the rest.
        let mut retired = self.retire_keys(controller);
        let covered = self.shared.checkpointer.cover();
        if retired.left.is_empty() {
            retired.left.extend(covered.err());
        }

        if retired.left.is_empty() {
            tracing::info!("reshare: done");
        }
        retired
    }
}
