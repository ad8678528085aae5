//! Finishes a reshare: closes the transcript, seals everything under the new set, and retires the old seal key.

use std::time::Instant;

use operator_protocol::change::reshare::{
    CompletedReshare, ReshareTranscript, ReshareTranscriptInput, steps,
};
use operator_protocol::log_names::logged_approvers;
use operator_protocol::operator::ReshareCommitReply;
use operator_protocol::transcript::TOOL;
use quorum::HsmKey;
use state::{SealContext, SealingKey, WrappedHsmSecret, unwrap_k_hsm};
use wire::{Problem, ProblemType};

use super::{OpenReshare, current_reshare, lock_memory_problem, refusal};
use crate::change::commit::{CommittedChange, SignedChange};
use crate::change::retire_seal_keys::KeyRetirementOutcome;
use crate::controller::{Controller, ControllerState, RETIRE_RETRY_INTERVAL, now};
use crate::hsm::token::k_hsm_problem;
use crate::hsm::verified_token::VerifiedToken;
use crate::unlock::phase::UnlockedPhase;

impl Controller {
    /// Switches to the new set. A failure before the transaction changes nothing, and the reshare stays open.
    pub(super) fn commit_reshare(
        &self,
        controller: &mut ControllerState,
    ) -> Result<ReshareCommitReply, Problem> {
        self.finish_unlogged_change(controller)?;

        // Every HSM must be reachable, so that none misses the destruction of its old key.
        let hsms = self.verify_all_hsms(controller.state.chain())?;
        let open_reshare = current_reshare(controller)?;
        self.log_all(&mut open_reshare.unlogged)?;

        let finished = open_reshare.protocol.finish(Instant::now());
        let successor = finished.map_err(|error| refusal(&error))?;
        let next_key = self.derive_next_key(&successor, &open_reshare.wraps, &hsms)?;
        let manifest = successor.chain.manifests().last();
        let signed_change = SignedChange::<OpenReshare> {
            manifest: manifest.expect("a chain has manifests").clone(),
            wraps: open_reshare.wraps.clone(),
            plan: open_reshare.approved_change.text.clone(),
            approved: open_reshare.approved_change.approved.clone(),
            next_phase: Some(UnlockedPhase::new(next_key, &successor.secret)),
            history: open_reshare.protocol.proposal().proposal.history.clone(),
            transcript: self.reshare_transcript(open_reshare, &successor)?,
            claimed_login_uid: None,
            approvers: Some(logged_approvers(&open_reshare.approved_change.plan)),
        };

        let CommittedChange { documents, logged } =
            self.commit_change(controller, signed_change)?;
        let retired = match logged {
            Ok(()) => self.retire_old_epoch(controller),
            Err(problem) => {
                controller.next_retirement = Some(Instant::now() + RETIRE_RETRY_INTERVAL);
                KeyRetirementOutcome {
                    failures: vec![problem],
                    ..KeyRetirementOutcome::default()
                }
            }
        };

        let why = retired.failures.iter().chain(&retired.failures_on_removed);
        let why: Vec<_> = why.map(Problem::detail).collect();
        let unfinished = (!why.is_empty()).then(|| why.join("; "));
        if let Some(why) = &unfinished {
            tracing::warn!(why, "reshared, but an old seal key is not destroyed yet");
        }

        Ok(ReshareCommitReply {
            papers: documents,
            destroyed: retired.destroyed,
            unfinished,
        })
    }

    fn reshare_transcript(
        &self,
        open_reshare: &OpenReshare,
        successor: &CompletedReshare,
    ) -> Result<ReshareTranscript, Problem> {
        let approved_change = &open_reshare.approved_change;
        let mut steps_taken = approved_change.steps.clone();
        steps_taken.record_step(steps::open_set(&approved_change.plan), now()?);

        Ok(ReshareTranscript::new(ReshareTranscriptInput {
            plan: &approved_change.plan,
            approved: &approved_change.approved,
            successor,
            session: open_reshare.session(),
            tokens: &open_reshare.tokens,
            steps: &steps_taken,
            tool: TOOL,
            node: &self.shared.node.node,
        }))
    }

    /// Derives the new epoch's K as every unlock will: opens the wrap inside each HSM, and combines the shares.
    fn derive_next_key(
        &self,
        successor: &CompletedReshare,
        wraps: &[WrappedHsmSecret],
        hsms: &[(HsmKey, VerifiedToken<'_>)],
    ) -> Result<SealingKey, Problem> {
        let context = SealContext::from_chain(&successor.chain);
        let check = &successor.chain.current().check_value;

        let open = |wrap: &WrappedHsmSecret| {
            let mut hsms = hsms.iter();
            let behind = hsms.find(|(key, _)| key.hsm == wrap.key.hsm);
            let (_, token) = behind.ok_or_else(|| {
                let detail = format!("HSM {} was not found", wrap.key.hsm);
                Problem::new(ProblemType::HsmUnavailable, detail)
            })?;
            unwrap_k_hsm(token.client(), wrap, &context, check)
                .map_err(|error| k_hsm_problem(&error))
        };

        // Test the new wrap on every HSM, and not only on one, while the old seal keys still exist.
        let opened: Vec<_> = wraps.iter().map(open).collect::<Result<_, _>>()?;

        // Every HSM's `k_hsm` matches the same check value, so they are all equal.
        let k_hsm = opened.first().expect("a manifest names an HSM");
        let k_quorum = successor.secret.k_quorum(&context.set_id);
        SealingKey::derive(k_hsm, &k_quorum, context).map_err(lock_memory_problem)
    }

    fn retire_old_epoch(&self, controller: &mut ControllerState) -> KeyRetirementOutcome {
        let in_use = self.shared.owner.verify_in_use(controller.state.chain());
        if in_use
            .and_then(|token| token.advance_anchor(&controller.state))
            .is_ok()
        {
            tracing::info!("reshare: the token's anchor is at the new epoch");
        }

        // Each other HSM is compared and brought up to date before anything on it is destroyed. An unreachable HSM does
        // not hold up the rest.
        let mut retired = self.retire_keys(controller);
        let covered = self.shared.checkpointer.ensure_log_signed();
        if retired.failures.is_empty() {
            retired.failures.extend(covered.err());
        }

        if retired.failures.is_empty() {
            tracing::info!("reshare: done");
        }
        retired
    }
}
