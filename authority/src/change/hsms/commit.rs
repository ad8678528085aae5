//! Finishes a change of HSMs. A new HSM proves its identity and wraps the HSM half of the lock. Then the transcript is
//! closed and the manifest takes effect. The keys of a removed HSM are destroyed last.

use std::path::Path;

use operator_protocol::change::hsms::{HsmTranscript, HsmTranscriptInput, change_between, steps};
use operator_protocol::log_names::verifier_for_all_nodes;
use operator_protocol::operator::{HsmCommitReply, HsmDocumentsReply, HsmFinishReply};
use operator_protocol::steps::CompletedSteps;
use operator_protocol::transcript::TOOL;
use state::{SealContext, WrappedHsmSecret, unwrap_k_hsm};
use wire::{Problem, ProblemType};

use super::{OpenHsmChange, current_hsm_change, hsm_problem};
use crate::change::commit::{CommittedChange, SignedChange};
use crate::change::retire_seal_keys::KeyRetirementOutcome;
use crate::change::{OpenChange, conflict, internal};
use crate::controller::{Controller, ControllerState, now};
use crate::hsm::token::k_hsm_problem;

impl Controller {
    /// Switches to the manifest that M holders signed. A failure before the transaction changes nothing, and the change
    /// stays open.
    pub(super) fn commit_hsms(
        &self,
        controller: &mut ControllerState,
    ) -> Result<HsmCommitReply, Problem> {
        self.finish_unlogged_change(controller)?;
        if let Some(missing) = current_hsm_change(controller)?
            .progress()
            .describe_missing()
        {
            return Err(Problem::new(ProblemType::Conflict, missing));
        }
        let Some(OpenChange::Hsms(hsm_change)) = &controller.change else {
            unreachable!("it was open a line before");
        };

        let is_addition = hsm_change.is_addition();
        let is_rescue = controller.dead_spares.contains(&hsm_change.hsm);
        let socket = hsm_change
            .endpoint
            .as_ref()
            .map(|endpoint| endpoint.socket.clone());

        let mut steps_taken = hsm_change.approved_change.steps.clone();
        let signed_change = SignedChange::<OpenHsmChange> {
            approvers: None,
            manifest: hsm_change.signed_manifest(),
            wraps: self.build_next_wraps(controller, hsm_change, &mut steps_taken)?,
            plan: hsm_change.approved_change.text.clone(),
            approved: hsm_change.approved_change.approved.clone(),
            next_phase: None,
            history: hsm_change.proposal.proposal.history.clone(),
            transcript: self.hsm_transcript(controller, hsm_change, &steps_taken)?,
            claimed_login_uid: hsm_change.operator.claimed_login_uid,
        };
        if !is_addition {
            controller.removed_hsm_socket.clone_from(&socket);
        }

        let CommittedChange { documents, logged } =
            self.commit_change(controller, signed_change)?;

        // The manifest is in effect, so a failure from here on is reported as unfinished work and not as an error.
        let chain = controller.state.chain();
        let anchored = logged.and_then(|()| {
            self.shared
                .owner
                .verify_in_use(chain)?
                .advance_anchor(&controller.state)?;
            self.shared.checkpointer.ensure_log_signed()
        });

        // Destroy a removed HSM's keys only if the anchor and a signed entry protect the change from a rollback.
        let mut retired = KeyRetirementOutcome::default();
        let unfinished = match anchored {
            Err(problem) if is_rescue => Some(format!(
                "{}. Reshare now with `dta reshare`, and keep even the earlier backups until then",
                problem.detail()
            )),
            Err(problem) => Some(problem.detail().to_owned()),
            Ok(()) if is_addition => None,
            Ok(()) => {
                let hsms = self.shared.other_hsms.with_socket(socket.as_deref());
                self.retire_removed(&hsms, &controller.state, &mut retired);
                let left = pending_destruction_warning(&retired)
                    .into_iter()
                    .chain(retired.node_key_failures);
                left.reduce(|one, other| format!("{one}; {other}"))
            }
        };

        tracing::info!("hsm: done");
        Ok(HsmCommitReply {
            papers: self.with_verifier_key(controller, documents),
            destroyed: retired.destroyed,
            unfinished,
        })
    }

    /// Adds the log's keys to the ceremony documents, because the nodes have changed.
    pub(super) fn with_verifier_key(
        &self,
        controller: &ControllerState,
        documents: HsmDocumentsReply,
    ) -> HsmDocumentsReply {
        let keys = verifier_for_all_nodes(controller.state.chain(), &self.shared.node);
        HsmDocumentsReply {
            verifier_key: Some(keys.to_file()),
            ..documents
        }
    }

    /// The wraps for the manifest that M holders signed.
    fn build_next_wraps(
        &self,
        controller: &ControllerState,
        hsm_change: &OpenHsmChange,
        steps_taken: &mut CompletedSteps,
    ) -> Result<Vec<WrappedHsmSecret>, Problem> {
        let chain = controller.state.chain();
        let socket = hsm_change
            .endpoint
            .as_ref()
            .map(|endpoint| &*endpoint.socket);

        // Check again: another machine may have taken a token while the holders were signing.
        let in_use = self.ensure_owns_all_hsms(chain, socket)?;

        let wraps = controller.state.wraps().iter();
        let endpoint = hsm_change
            .endpoint
            .as_ref()
            .filter(|_| hsm_change.is_addition());
        let Some(endpoint) = endpoint else {
            self.check_removable(controller, &in_use, hsm_change.hsm.hsm.as_str(), socket)?;
            return Ok(wraps
                .filter(|wrap| wrap.key != hsm_change.hsm)
                .cloned()
                .collect());
        };

        let k_hsm = in_use.decrypt_stored_wrap(&controller.state)?;

        // The socket may lead elsewhere by now, so the token proves its identity before it receives `k_hsm`.
        let token = self.verify_new_hsm(hsm_change, endpoint, chain)?;
        steps_taken.record_step(steps::proof(&hsm_change.node.node), now()?);

        let context = SealContext::from_chain(chain);
        let new_wrap = token
            .wrap(&hsm_change.hsm, &context, &k_hsm)
            .map_err(hsm_problem)?;
        tracing::info!("hsm: the half of the lock is wrapped");

        // Test the wrap by opening it, as every unlock through the new HSM will.
        unwrap_k_hsm(
            token.client(),
            &new_wrap,
            &context,
            &chain.current().check_value,
        )
        .map_err(|error| k_hsm_problem(&error))?;
        steps_taken.record_step(steps::k_hsm(), now()?);

        Ok(wraps.cloned().chain([new_wrap]).collect())
    }

    fn hsm_transcript(
        &self,
        controller: &ControllerState,
        hsm_change: &OpenHsmChange,
        steps: &CompletedSteps,
    ) -> Result<HsmTranscript, Problem> {
        let before = controller.state.chain();
        let change = change_between(hsm_change.manifest(), before.current());
        let change = change.map_err(|error| conflict(&error, error.remedy()))?;
        let mut chain = before.clone();
        chain
            .append(hsm_change.signed_manifest())
            .map_err(internal)?;

        Ok(HsmTranscript::new(HsmTranscriptInput {
            plan: &hsm_change.approved_change.plan,
            approved: &hsm_change.approved_change.approved,
            chain: &chain,
            change,
            token: hsm_change.endpoint.as_ref().map(|endpoint| &endpoint.token),
            session: hsm_change.signatures.document().session.session,
            steps,
            operator: hsm_change.operator.uid,
            tool: TOOL,
            node: &self.shared.node.node,
        }))
    }

    /// Destroys the keys that are pending destruction on removed HSMs now, without waiting for the next tick. `socket`
    /// leads to one of those HSMs.
    pub(super) fn finish_removal(
        &self,
        controller: &mut ControllerState,
        socket: Option<&Path>,
    ) -> Result<HsmFinishReply, Problem> {
        // An HSM that is being added back has new keys with the same labels as those pending destruction.
        controller.ensure_no_open_change()?;
        controller.ensure_manifest_settled()?;
        let chain = controller.state.chain();
        self.shared.owner.verify_in_use(chain)?;

        let mut retired = KeyRetirementOutcome::default();
        let hsms = self.shared.other_hsms.with_socket(socket);
        self.retire_removed(&hsms, &controller.state, &mut retired);

        let left = retired.failures_on_removed.iter();
        let left = left.map(|problem| problem.detail().to_owned());
        Ok(HsmFinishReply {
            left: left.chain(retired.node_key_failures).collect(),
            destroyed: retired.destroyed,
        })
    }
}

/// Explains why a removed HSM's key is still pending destruction, and what it can open.
fn pending_destruction_warning(retired: &KeyRetirementOutcome) -> Option<String> {
    let left = retired.failures_on_removed.iter().map(Problem::detail);
    let left = left.collect::<Vec<_>>();
    let why = "that HSM, M shares and the disk can still decrypt this epoch's secrets";
    (!left.is_empty()).then(|| format!("{}; {why}", left.join("; ")))
}
