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
//! Removal commits the transaction first. The token's keys are pending destruction until the
//! token is reachable. To remove the HSM in use, restart with another one first. The removed HSM's wrap still opens
//! what it did before, so a reshare should follow if anybody has that HSM.

mod commit;
mod declare_gone;
mod prepare;

use std::path::{Path, PathBuf};

use audit::{AuditEvent, HsmEvent, LoggedHolder, OperatorIdentity, RegistryRoots};
use base::Hex;
use hsm_client::{HsmError, HsmTimeouts, PinnedHsmConnection};
use operator_protocol::change::SignedProposal;
use operator_protocol::change::hsms::{HsmTranscript, SignedHsmTranscript, node_on_hsm, steps};
use operator_protocol::operator::{
    ChangeAbortReply, HsmChangeProgress, HsmChangeReply, HsmListReply, HsmReport, OperatorOp,
    OperatorReplyBody,
};
use operator_protocol::plan::{HsmChangeKind, HsmChangePlan};
use operator_protocol::role_separation::{RoleSeparationError, ensure_no_admin_approves};
use operator_protocol::transcript::{CeremonyKind, TranscriptHsmToken};
use quorum::{
    HsmKey, Manifest, ManifestChain, ManifestSignature, Name, NodeKey, NodeSignature,
    SignedManifest,
};
use state::StateDir;
use wire::{Problem, ProblemType};

use super::approval::ApprovedChange;
use super::signatures::HolderSigningSession;
use super::{ChangeKind, OpenChange, conflict};
use crate::controller::{Controller, ControllerState};
use crate::hsm::other_hsms::ManifestHsm;
use crate::hsm::token::{HsmTokenError, with_remedy};
use crate::hsm::verified_token::{IdentifiedToken, VerifiedToken};
use crate::problems::unknown_operation;

/// A change of HSMs that is waiting for its holders.
pub(crate) struct OpenHsmChange {
    approved_change: ApprovedChange<HsmChangePlan>,
    proposal: SignedProposal,
    node_signature: NodeSignature,
    signatures: HolderSigningSession,
    /// The HSM being added or removed, and its node.
    hsm: HsmKey,
    node: NodeKey,
    /// What was found behind the socket, if the operator has named one.
    endpoint: Option<HsmEndpoint>,
    operator: OperatorIdentity,
}

/// The HSM behind the operator's socket, when the change was opened.
struct HsmEndpoint {
    socket: PathBuf,
    token: TranscriptHsmToken,
    /// The user id of the process that serves the socket.
    user: u32,
}

impl OpenHsmChange {
    /// Whether the change has expired.
    pub(super) fn expire(&mut self) -> bool {
        self.signatures.expire()
    }

    /// The event to log before any holder is asked.
    fn opened_event(&self) -> AuditEvent {
        AuditEvent::HsmChangeOpened {
            session: self.id(),
            change: self.approved_change.plan.change.to_string(),
            hsm: self.hsm.hsm.to_string(),
            plan: Hex(*self.approved_change.plan.hash.as_bytes()),
            manifest: Hex(*self.manifest().hash().as_bytes()),
            operator: self.operator,
            approvers_overridden: self.approved_change.approvers_overridden,
        }
    }

    pub(super) fn id(&self) -> String {
        self.signatures.id()
    }

    fn manifest(&self) -> &Manifest {
        &self.proposal.proposal.manifest
    }

    fn is_addition(&self) -> bool {
        self.approved_change.plan.change == HsmChangeKind::Add
    }

    fn signed_manifest(&self) -> SignedManifest {
        SignedManifest {
            manifest: self.manifest().clone(),
            signatures: self.signatures.all().cloned().collect(),
            node_signature: Some(self.node_signature.clone()),
            endorsement: None,
        }
    }

    fn progress(&self) -> HsmChangeProgress {
        self.signatures.progress()
    }

    fn describe(&self) -> HsmChangeReply {
        self.approved_change
            .reply(self.signatures.session(), &self.proposal, self.progress())
    }

    /// Accepts a signature that has been verified and logged.
    fn add_signature(&mut self, signature: ManifestSignature) -> Result<(), Problem> {
        self.approved_change
            .record_step(steps::signature(&signature.name))?;
        tracing::info!(holder = %signature.name, "hsm: a holder has signed");
        self.signatures.add(signature);
        Ok(())
    }
}

impl Controller {
    /// Performs an HSM operation for an operator.
    pub(crate) fn manage_hsms(
        &self,
        controller: &mut ControllerState,
        op: OperatorOp,
        operator: OperatorIdentity,
    ) -> Result<OperatorReplyBody, Problem> {
        match op {
            OperatorOp::HsmList {} => self.list_hsms(controller).map(OperatorReplyBody::from),
            OperatorOp::HsmPapers {} => {
                let documents = controller.last_documents::<OpenHsmChange>()?;
                Ok(self.with_verifier_key(controller, documents).into())
            }
            OperatorOp::HsmFinish { socket } => {
                let finished = self.finish_removal(controller, socket.as_deref().map(Path::new));
                finished.map(OperatorReplyBody::from)
            }
            OperatorOp::HsmGone { serial, socket } => {
                let sought = (serial.as_str(), socket.as_deref().map(Path::new));
                let reply = self.declare_hsm_gone(controller, sought, operator);
                reply.map(OperatorReplyBody::from)
            }

            OperatorOp::HsmOpen {
                plan,
                approvals,
                socket,
                minutes,
            } => {
                let approved_change = self
                    .check_change_request::<OpenHsmChange>(controller, plan, &approvals, minutes)?;
                let hsm_change = self.prepare_change(
                    controller,
                    approved_change,
                    socket.map(PathBuf::from),
                    operator,
                )?;
                let reply = hsm_change.describe();
                if let Err(problem) = self.log(hsm_change.opened_event()) {
                    self.destroy_unadded_keys(controller, &hsm_change);
                    return Err(problem);
                }

                controller.change = Some(OpenChange::Hsms(Box::new(hsm_change)));
                tracing::info!("hsm: opened");
                Ok(reply.into())
            }
            OperatorOp::HsmGet {} => {
                current_hsm_change(controller).map(|hsm_change| hsm_change.describe().into())
            }
            OperatorOp::HsmSign { session, signature } => {
                let hsm_change = current_hsm_change(controller)?;
                // Submitting a signature twice changes nothing.
                if hsm_change.signatures.verify(&session, &signature)? {
                    self.log(AuditEvent::HsmChangeSigned {
                        session: hsm_change.id(),
                        slot: signature.index.get(),
                        holder: signature.name.to_string(),
                    })?;
                    hsm_change.add_signature(signature)?;
                }
                Ok(hsm_change.progress().into())
            }
            OperatorOp::HsmCommit {} => self.commit_hsms(controller).map(OperatorReplyBody::from),
            OperatorOp::HsmAbort {} => {
                current_hsm_change(controller)?;
                let keys_left = self.abort_change(controller, "operator");
                let status = self.shared.status.report();
                Ok(ChangeAbortReply { status, keys_left }.into())
            }
            _ => Err(unknown_operation()),
        }
    }

    /// The HSM in use, if this machine owns it and every other one that answers. Another machine may serve from one of those,
    /// and a change here would lock it out. `socket` is one more place to look.
    fn ensure_owns_all_hsms(
        &self,
        chain: &ManifestChain,
        socket: Option<&Path>,
    ) -> Result<VerifiedToken<'_>, Problem> {
        let owner = &self.shared.owner;
        let in_use = owner.verify_in_use(chain)?;
        let others = self.shared.other_hsms.with_socket(socket);

        for member in ManifestHsm::all(chain) {
            if member.key.hsm != *in_use.serial()
                && let Ok(found) = others.find(&member)
                && let Err(taken @ HsmTokenError::Taken(_)) = found.verify_ownership(owner, chain)
            {
                return Err(taken.into());
            }
        }
        Ok(in_use)
    }

    /// Connects again to the HSM that is being added. It must sign with the node key that was made on it, and its process
    /// must run as the same user, because another user's process could relay the challenge.
    fn verify_new_hsm(
        &self,
        hsm_change: &OpenHsmChange,
        endpoint: &HsmEndpoint,
        chain: &ManifestChain,
    ) -> Result<VerifiedToken<'_>, Problem> {
        let wrong_hsm = || {
            let detail = "the HSM on that socket is not the HSM that the holders approved";
            conflict(
                detail,
                Some("run `dta hsm add --abort`, then start again with the right socket"),
            )
        };

        let connection = PinnedHsmConnection::connect(&endpoint.socket, HsmTimeouts::default())
            .map_err(hsm_problem)?;
        let serial = connection
            .client()
            .token_info()
            .map_err(hsm_problem)?
            .serial;
        if connection.peer_uid() != endpoint.user || serial != hsm_change.hsm.hsm.as_str() {
            return Err(wrong_hsm());
        }

        let member = ManifestHsm {
            key: hsm_change.hsm.clone(),
            node: hsm_change.node.clone(),
        };
        match IdentifiedToken::prove(connection, &member) {
            Err(HsmTokenError::OtherNodeKey(_)) => Err(wrong_hsm()),
            identified => Ok(identified?.verify_ownership(&self.shared.owner, chain)?),
        }
    }

    /// Destroys the keys made on an HSM that is not added after all. Returns a warning if the keys stay.
    /// The next attempt to add that HSM destroys them.
    pub(super) fn destroy_unadded_keys(
        &self,
        controller: &mut ControllerState,
        hsm_change: &OpenHsmChange,
    ) -> Option<String> {
        let endpoint = hsm_change
            .endpoint
            .as_ref()
            .filter(|_| hsm_change.is_addition())?;
        let seal_key = &hsm_change.hsm.key_label;
        let node_key = &hsm_change.node.node;

        // Never destroy a key that the next start may find in the manifest.
        let destroyed = controller.ensure_manifest_settled().and_then(|()| {
            let state = &controller.state;
            let token = self.verify_new_hsm(hsm_change, endpoint, state.chain())?;
            token.destroy(seal_key, state)?;
            Ok(token.destroy(node_key, state)?)
        });

        let problem = destroyed.err()?;
        let left = format!(
            "the keys {seal_key} and {node_key} may still be on HSM {}: {}",
            hsm_change.hsm.hsm,
            problem.detail()
        );
        tracing::warn!("{left}");
        Some(left)
    }

    fn list_hsms(&self, controller: &ControllerState) -> Result<HsmListReply, Problem> {
        let manifest = controller.state.chain().current();
        let own = &self.shared.node.node;
        let report = |key: &HsmKey| {
            let node = node_on_hsm(manifest, &key.hsm).map(|node| &node.node);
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

fn current_hsm_change(controller: &mut ControllerState) -> Result<&mut OpenHsmChange, Problem> {
    if let Some(OpenChange::Hsms(hsm_change)) = &mut controller.change {
        return Ok(hsm_change);
    }

    let problem = Problem::new(ProblemType::NotFound, "no change of HSMs is open");
    Err(with_remedy(
        problem,
        Some("open one with `dta hsm add` or `remove`"),
    ))
}

fn hsm_problem(error: HsmError) -> Problem {
    HsmTokenError::Hsm(error).problem()
}

impl ChangeKind for OpenHsmChange {
    type Plan = HsmChangePlan;
    type Transcript = HsmTranscript;

    const NAME: &str = "hsm";
    const CEREMONIES: &[CeremonyKind] = &[CeremonyKind::HsmAdd, CeremonyKind::HsmRemove];
    const UNCHANGED_MESSAGE: &str = "the HSMs are unchanged";
    const NO_RECORDS_MESSAGE: &str = "this D-TA's HSMs have never been changed";
    const ROLE_CONFLICT_PROBLEM: ProblemType = ProblemType::NotPermitted;

    fn check_role_separation(
        plan: &HsmChangePlan,
        state: &StateDir,
    ) -> Result<(), RoleSeparationError> {
        ensure_no_admin_approves(plan.approval.as_ref(), state)
    }

    fn is_transition(before: &Manifest, after: &Manifest) -> bool {
        before.unlock == after.unlock
    }

    fn event(
        signed: &SignedHsmTranscript,
        manifest: &Manifest,
        generation: u64,
        roots: RegistryRoots,
    ) -> AuditEvent {
        let transcript = &signed.transcript;
        let token = transcript.token.as_ref().map(|token| audit::LoggedToken {
            hsm: token.serial.clone(),
            manufacturer: token.manufacturer.clone(),
            model: token.model.clone(),
        });
        let event = HsmEvent {
            hsm: transcript.hsm.hsm.to_string(),
            key: transcript.hsm.key_label.to_string(),
            node: transcript.hsm_node.node.to_string(),
            manifest: Hex(*manifest.hash().as_bytes()),
            signed: transcript.signed.iter().map(LoggedHolder::from).collect(),
            transcript: Some(signed.hash()),
            token: token.map(Box::new),
            generation,
            roots,
            operator: transcript.operator.into(),
        };

        match transcript.ceremony {
            CeremonyKind::HsmRemove => AuditEvent::HsmRemoved(event),
            _ => AuditEvent::HsmAdded(event),
        }
    }
}

#[cfg(test)]
mod tests;
