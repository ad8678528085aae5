//! Adds or removes an HSM while the authority runs: `dta hsm list | add | remove | gone`.
//!
//! The steps for adding one, and what a crash after each leaves:
//!
//! | step | a crash after it |
//! |---|---|
//! | seal key, node key and anchor object are made on the new token | the same HSMs; the next attempt destroys any leftovers on the new token |
//! | M holders sign the manifest, which has the public half of the new node key | the same |
//! | the new HSM signs with that key; `k_hsm` is opened through the HSM in use and wrapped by the new seal key | the same |
//! | the transcript is closed | the same |
//! | the transaction in `state.db` | **both HSMs**; the D-TA starts with either |
//! | the entry `hsm-added` | done; a stale anchor is updated when its HSM is next used |
//!
//! The process on the new HSM's socket gets to see `k_hsm`, and its node key can ask for shares. So only root introduces
//! such a process, and nothing is wrapped until M holders have signed. Our node's signature on the manifest stays here
//! until the commit, because the holders' tools take that signature as proof of the commit.
//!
//! Removal commits the transaction first, then destroys the token's keys if it is reachable. Any remaining keys are
//! pending destruction. To remove the HSM in use, restart with another one first. The removed HSM's wrap still opens
//! what it did before, so a reshare should follow if anybody has that HSM.

mod commit;
mod gone;
mod prepare;

use std::path::{Path, PathBuf};

use audit::{Event, HsmEvent, Operator, Participant, Roots};
use base::Hex;
use hsm_client::{HsmError, Pinned, Timeouts};
use operator_protocol::apart::{ApartError, keep_from_approvers};
use operator_protocol::change::SignedProposal;
use operator_protocol::change::hsms::{HsmTranscript, SignedHsmTranscript, node_on, steps};
use operator_protocol::operator::{
    Aborted, Answer, HsmChangeReply, HsmListReply, HsmProgress, HsmReport, Op,
};
use operator_protocol::plan::{HsmPlan, PlannedChange};
use operator_protocol::transcript::{CeremonyKind, TranscriptToken};
use quorum::{
    HsmKey, Manifest, ManifestChain, ManifestSignature, Name, NodeKey, NodeSignature,
    SignedManifest,
};
use state::StateDir;
use wire::{Problem, ProblemType};

use super::order::Order;
use super::signatures::Signatures;
use super::{Kind, OpenChange, conflict};
use crate::controller::{Controller, ControllerState};
use crate::hsm::other_hsms::Member;
use crate::hsm::proven::{Identified, Proven};
use crate::hsm::token::{TokenError, with_remedy};

/// A change of HSMs that is waiting for its holders.
pub(crate) struct Changing {
    order: Order<HsmPlan>,
    proposal: SignedProposal,
    node_signature: NodeSignature,
    signatures: Signatures,
    /// The HSM being added or removed, and its node.
    hsm: HsmKey,
    node: NodeKey,
    /// What was found behind the socket, if the operator has named one.
    reached: Option<Reached>,
    operator: Operator,
}

/// The HSM behind the operator's socket, when the change was opened.
struct Reached {
    socket: PathBuf,
    token: TranscriptToken,
    /// The user id of the process that serves the socket.
    user: u32,
}

impl Changing {
    /// Whether the change has expired.
    pub(super) fn expire(&mut self) -> bool {
        self.signatures.expire()
    }

    /// The event to log before any holder is asked.
    fn opened(&self) -> Event {
        Event::HsmChangeOpened {
            session: self.id(),
            change: self.order.plan.change.to_string(),
            hsm: self.hsm.hsm.to_string(),
            plan: Hex(*self.order.plan.hash.as_bytes()),
            manifest: Hex(*self.manifest().hash().as_bytes()),
            operator: self.operator,
        }
    }

    pub(super) fn id(&self) -> String {
        self.signatures.id()
    }

    fn manifest(&self) -> &Manifest {
        &self.proposal.proposal.manifest
    }

    fn comes(&self) -> bool {
        self.order.plan.change == PlannedChange::Add
    }

    fn signed(&self) -> SignedManifest {
        SignedManifest {
            manifest: self.manifest().clone(),
            signatures: self.signatures.all().cloned().collect(),
            node_signature: Some(self.node_signature.clone()),
        }
    }

    fn progress(&self) -> HsmProgress {
        self.signatures.progress()
    }

    fn describe(&self) -> HsmChangeReply {
        self.order
            .reply(self.signatures.session(), &self.proposal, self.progress())
    }

    /// Accepts a signature that has been verified and logged.
    fn take(&mut self, signature: ManifestSignature) -> Result<(), Problem> {
        self.order.note(steps::signature(&signature.name))?;
        tracing::info!(holder = %signature.name, "hsm: a holder has signed");
        self.signatures.take(signature);
        Ok(())
    }
}

impl Controller {
    /// Performs an HSM operation for an operator.
    pub(crate) fn manage_hsms(
        &self,
        controller: &mut ControllerState,
        op: Op,
        operator: Operator,
    ) -> Result<Answer, Problem> {
        match op {
            Op::HsmList {} => return self.list_hsms(controller).map(Answer::from),
            Op::HsmPapers {} => {
                let papers = controller.last_papers::<Changing>()?;
                return Ok(self.with_verifier_key(controller, papers).into());
            }
            Op::HsmFinish { socket } => {
                let finished = self.finish_removal(controller, socket.as_deref().map(Path::new));
                return finished.map(Answer::from);
            }
            Op::HsmGone { serial, socket } => {
                let sought = (serial.as_str(), socket.as_deref().map(Path::new));
                let reply = self.give_up_hsm(controller, sought, operator);
                return reply.map(Answer::from);
            }
            _ => {}
        }

        // The remaining operations need an unlocked authority.
        controller.phase.unlocked()?;
        match op {
            Op::HsmOpen {
                plan,
                approvals,
                socket,
                minutes,
            } => {
                let order = self.check_order::<Changing>(controller, plan, &approvals, minutes)?;
                let changing =
                    self.prepare_change(controller, order, socket.map(PathBuf::from), operator)?;
                let reply = changing.describe();
                if let Err(problem) = self.log(changing.opened()) {
                    self.take_back(controller, &changing);
                    return Err(problem);
                }

                controller.change = Some(OpenChange::Hsms(Box::new(changing)));
                tracing::info!("hsm: opened");
                Ok(reply.into())
            }
            Op::HsmGet {} => open(controller).map(|changing| changing.describe().into()),
            Op::HsmSign { session, signature } => {
                let changing = open(controller)?;
                // Submitting a signature twice changes nothing.
                if changing.signatures.examine(&session, &signature)? {
                    self.log(Event::HsmChangeSigned {
                        session: changing.id(),
                        slot: signature.index.get(),
                        holder: signature.name.to_string(),
                    })?;
                    changing.take(signature)?;
                }
                Ok(changing.progress().into())
            }
            Op::HsmCommit {} => self.commit_hsms(controller).map(Answer::from),
            _ => {
                open(controller)?;
                let keys_left = self.abort_change(controller, "operator");
                let status = self.shared.status.report();
                Ok(Aborted { status, keys_left }.into())
            }
        }
    }

    /// The HSM in use, if this machine owns it and every other one that answers. Another machine may serve from one of those,
    /// and a change here would lock it out. `socket` is one more place to look.
    fn own_all(&self, chain: &ManifestChain, socket: Option<&Path>) -> Result<Proven<'_>, Problem> {
        let owner = &self.shared.owner;
        let in_use = owner.in_use(chain)?;
        let others = self.shared.other_hsms.with(socket);

        for member in Member::all(chain) {
            if member.key.hsm != *in_use.serial()
                && let Ok(found) = others.find(&member)
                && let Err(taken @ TokenError::Taken(_)) = found.owned_by(owner, chain)
            {
                return Err(taken.into());
            }
        }
        Ok(in_use)
    }

    /// Connects again to the HSM that is being added. It must sign with the node key that was made on it, and its process
    /// must run as the same user, because another user's process could relay the challenge.
    fn prove_newcomer(
        &self,
        changing: &Changing,
        reached: &Reached,
        chain: &ManifestChain,
    ) -> Result<Proven<'_>, Problem> {
        let another = || {
            let detail = "the HSM on that socket is not the one that the holders signed for";
            conflict(
                detail,
                Some("run `dta hsm add --abort`, then start again with the right socket"),
            )
        };

        let connection = Pinned::connect(&reached.socket, Timeouts::default()).map_err(hsm)?;
        let serial = connection.client().token_info().map_err(hsm)?.serial;
        if connection.peer() != reached.user || serial != changing.hsm.hsm.as_str() {
            return Err(another());
        }

        let member = Member {
            key: changing.hsm.clone(),
            node: changing.node.clone(),
        };
        match Identified::prove(connection, &member) {
            Err(TokenError::OtherNodeKey(_)) => Err(another()),
            identified => Ok(identified?.owned_by(&self.shared.owner, chain)?),
        }
    }

    /// Destroys the keys made on an HSM that is not added after all. Returns a warning if the keys stay.
    /// The next attempt to add that HSM destroys them.
    pub(super) fn take_back(
        &self,
        controller: &mut ControllerState,
        changing: &Changing,
    ) -> Option<String> {
        let reached = changing.reached.as_ref().filter(|_| changing.comes())?;
        let seal_key = &changing.hsm.key_label;
        let node_key = &changing.node.node;

        // Never destroy a key that the next start may find in the manifest.
        let destroyed = controller.settle_manifest().and_then(|()| {
            let state = &controller.state;
            let token = self.prove_newcomer(changing, reached, state.chain())?;
            token.destroy(seal_key, state)?;
            Ok(token.destroy(node_key, state)?)
        });

        let problem = destroyed.err()?;
        let left = format!(
            "the keys {seal_key} and {node_key} may still be on HSM {}: {}",
            changing.hsm.hsm,
            problem.detail()
        );
        tracing::warn!("{left}");
        Some(left)
    }

    fn list_hsms(&self, controller: &ControllerState) -> Result<HsmListReply, Problem> {
        let manifest = controller.state.chain().current();
        let own = &self.shared.node.node;
        let report = |key: &HsmKey| {
            let node = node_on(manifest, &key.hsm).map(|node| &node.node);
            HsmReport {
                serial: key.hsm.to_string(),
                label: key.token_label.to_string(),
                key: key.key_label.to_string(),
                node: node.map(Name::to_string),
                in_use: node == Some(own),
            }
        };

        Ok(HsmListReply {
            hsms: manifest.hsm_keys.iter().map(report).collect(),
        })
    }
}

fn open(controller: &mut ControllerState) -> Result<&mut Changing, Problem> {
    if let Some(OpenChange::Hsms(changing)) = &mut controller.change {
        return Ok(changing);
    }

    let problem = Problem::new(ProblemType::NotFound, "no change of HSMs is open");
    Err(with_remedy(
        problem,
        Some("open one with `dta hsm add` or `remove`"),
    ))
}

fn hsm(error: HsmError) -> Problem {
    TokenError::Hsm(error).problem()
}

impl Kind for Changing {
    type Plan = HsmPlan;
    type Transcript = HsmTranscript;

    const NAME: &str = "hsm";
    const CEREMONIES: &[CeremonyKind] = &[CeremonyKind::HsmAdd, CeremonyKind::HsmRemove];
    const UNCHANGED: &str = "the HSMs are unchanged";
    const NEVER: &str = "this D-TA's HSMs have never been changed";
    const TWO_ROLES: ProblemType = ProblemType::NotPermitted;

    fn keep_apart(plan: &HsmPlan, state: &StateDir) -> Result<(), ApartError> {
        keep_from_approvers(plan.approval.as_ref(), state)
    }

    fn leads(before: &Manifest, after: &Manifest) -> bool {
        before.unlock == after.unlock
    }

    fn event(
        signed: &SignedHsmTranscript,
        manifest: &Manifest,
        generation: u64,
        roots: Roots,
    ) -> Event {
        let told = &signed.transcript;
        let event = HsmEvent {
            hsm: told.hsm.hsm.to_string(),
            key: told.hsm.key_label.to_string(),
            node: told.hsm_node.node.to_string(),
            manifest: Hex(*manifest.hash().as_bytes()),
            signed: told.signed.iter().map(Participant::from).collect(),
            transcript: Some(signed.hash()),
            generation,
            roots,
            operator: told.operator.into(),
        };

        match told.ceremony {
            CeremonyKind::HsmRemove => Event::HsmRemoved(event),
            _ => Event::HsmAdded(event),
        }
    }
}

#[cfg(test)]
mod tests;
