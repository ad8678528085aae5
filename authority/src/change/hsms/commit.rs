//! Finishes a change of HSMs. A new HSM proves its identity and wraps the HSM half of the lock. Then the transcript is
//! closed and the manifest takes effect. The keys of a removed HSM are destroyed last.

use std::path::Path;

use operator_protocol::change::hsms::{HsmRecord, HsmTranscript, change_between, steps};
use operator_protocol::logbook::verifier_of_all;
use operator_protocol::operator::{HsmDone, HsmFinished, HsmPapersReply};
use operator_protocol::steps::Steps;
use operator_protocol::transcript::TOOL;
use state::{SealContext, Wrap, open_k_hsm};
use wire::{Problem, ProblemType};

use super::{Changing, hsm, open};
use crate::change::commit::{Committed, Ready};
use crate::change::retire::Retired;
use crate::change::{OpenChange, conflict, internal};
use crate::controller::{Controller, ControllerState, now};
use crate::hsm::token::k_hsm_problem;

impl Controller {
    /// Switches to the manifest that M holders signed. A failure before the transaction changes nothing, and the change
    /// stays open.
    pub(super) fn commit_hsms(&self, controller: &mut ControllerState) -> Result<HsmDone, Problem> {
        self.settle(controller)?;
        if let Some(missing) = open(controller)?.progress().missing_in_words() {
            return Err(Problem::new(ProblemType::Conflict, missing));
        }
        let Some(OpenChange::Hsms(changing)) = &controller.change else {
            unreachable!("it was open a line before");
        };

        let comes = changing.comes();
        let is_rescue = controller.dead_spares.contains(&changing.hsm);
        let socket = changing
            .reached
            .as_ref()
            .map(|reached| reached.socket.clone());

        let mut taken = changing.order.steps.clone();
        let ready = Ready::<Changing> {
            manifest: changing.signed(),
            wraps: self.wraps_after(controller, changing, &mut taken)?,
            next_key: None,
            transcript: self.hsm_transcript(controller, changing, &taken)?,
            claimed_login_uid: changing.operator.claimed_login_uid,
        };
        let Committed { papers, logged } = self.commit_change(controller, ready)?;

        let chain = controller.state.chain();
        let anchored = logged.and_then(|()| {
            self.shared
                .owner
                .in_use(chain)?
                .advance_anchor(&controller.state)?;
            self.shared.checkpointer.cover()
        });

        let mut retired = Retired::default();
        let unfinished = match anchored {
            Err(problem) if is_rescue => Some(format!(
                "{}. Reshare now, and keep even the earlier backups until then",
                problem.detail()
            )),
            Err(problem) => Some(problem.detail().to_owned()),
            Ok(()) if comes => None,
            Ok(()) => {
                let hsms = self.shared.other_hsms.with(socket.as_deref());
                self.retire_removed(&hsms, &controller.state, &mut retired);
                let left = still_owed(&retired)
                    .into_iter()
                    .chain(retired.node_keys_left);
                left.reduce(|one, other| format!("{one}; {other}"))
            }
        };

        tracing::info!("hsm: done");
        Ok(HsmDone {
            papers: self.with_verifier_key(controller, papers),
            destroyed: retired.destroyed,
            unfinished,
        })
    }

    /// Adds the log's keys to the ceremony documents, because the nodes have changed.
    pub(super) fn with_verifier_key(
        &self,
        controller: &ControllerState,
        papers: HsmPapersReply,
    ) -> HsmPapersReply {
        let keys = verifier_of_all(controller.state.chain(), &self.shared.node);
        HsmPapersReply {
            verifier_key: Some(keys.to_file()),
            ..papers
        }
    }

    /// The wraps for the manifest that M holders signed.
    fn wraps_after(
        &self,
        controller: &ControllerState,
        changing: &Changing,
        taken: &mut Steps,
    ) -> Result<Vec<Wrap>, Problem> {
        let chain = controller.state.chain();
        let socket = changing.reached.as_ref().map(|reached| &*reached.socket);
        let in_use = self.own_all(chain, socket)?;

        let wraps = controller.state.wraps().iter();
        let reached = changing.reached.as_ref().filter(|_| changing.comes());
        let Some(reached) = reached else {
            self.check_removable(controller, &in_use, changing.hsm.hsm.as_str(), socket)?;
            return Ok(wraps
                .filter(|wrap| wrap.key != changing.hsm)
                .cloned()
                .collect());
        };

        let k_hsm = in_use.open_wrap(&controller.state)?;
        let token = self.prove_newcomer(changing, reached, chain)?;
        taken.note(steps::proof(&changing.node.node), now()?);

        let context = SealContext::of(chain);
        let another = token.wrap(&changing.hsm, &context, &k_hsm).map_err(hsm)?;
        tracing::info!("hsm: the half of the lock is wrapped");

        // Test the wrap by opening it, as every unlock through the new HSM will.
        open_k_hsm(
            token.client(),
            &another,
            &context,
            &chain.current().check_value,
        )
        .map_err(|error| k_hsm_problem(&error))?;
        taken.note(steps::k_hsm(), now()?);

        Ok(wraps.cloned().chain([another]).collect())
    }

    fn hsm_transcript(
        &self,
        controller: &ControllerState,
        changing: &Changing,
        steps: &Steps,
    ) -> Result<HsmTranscript, Problem> {
        let before = controller.state.chain();
        let change = change_between(changing.manifest(), before.current());
        let change = change.map_err(|error| conflict(&error, error.remedy()))?;
        let mut chain = before.clone();
        chain.append(changing.signed()).map_err(internal)?;

        Ok(HsmTranscript::write(HsmRecord {
            plan: &changing.order.plan,
            approved: &changing.order.approved,
            chain: &chain,
            change,
            token: changing.reached.as_ref().map(|reached| &reached.token),
            session: changing.signatures.document().session.session,
            steps,
            operator: changing.operator.uid,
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
    ) -> Result<HsmFinished, Problem> {
        // An HSM that is being added back has new keys with the same labels as those pending destruction.
        controller.refuse_open_change()?;
        controller.settle_manifest()?;
        let chain = controller.state.chain();
        self.shared.owner.in_use(chain)?;

        let mut retired = Retired::default();
        let hsms = self.shared.other_hsms.with(socket);
        self.retire_removed(&hsms, &controller.state, &mut retired);

        let left = retired.left_on_removed.iter();
        let left = left.map(|problem| problem.detail().to_owned());
        Ok(HsmFinished {
            left: left.chain(retired.node_keys_left).collect(),
            destroyed: retired.destroyed,
        })
    }
}

/// Explains why a removed HSM's key is still pending destruction, and what it can open.
fn still_owed(retired: &Retired) -> Option<String> {
    let left = retired.left_on_removed.iter().map(Problem::detail);
    let left = left.collect::<Vec<_>>();
    let why = "that HSM, M shares and the disk can still open this epoch";
    (!left.is_empty()).then(|| format!("{}; {why}", left.join("; ")))
}
