//! Reshare: the unlocked authority deals a new set, waits for its holders, and switches to it in one transaction.
//!
//! The steps, and what a crash after each leaves:
//!
//! | step | a crash after it |
//! |---|---|
//! | the label of the new seal key is noted on the token | old epoch; the note is cleared at the next start |
//! | the new seal key is made | old epoch; the next start destroys it |
//! | the new holders save the key history with their shares | the same |
//! | the transaction in `state.db` | **new epoch** |
//! | the entry `reshared` | new epoch |
//! | the anchor object on the token | new epoch, and an older disk is refused |
//! | the old seal key is destroyed and its entry logged | the same; the old shares open nothing |
//! | the note is cleared | done |

mod commit;
mod open;

use std::time::Instant;

use audit::{AuditEvent, LoggedHolder, LoggedPowers, OperatorIdentity, RegistryRoots};
use base::Hex;
use operator_protocol::change::reshare::{
    AcceptedHolderMessage, ConfirmationWaiver, MissingReshareAnswers, NewShareConfirmation,
    ReshareError, ReshareStateMachine, ReshareTranscript, SignedOneTimeKey,
    SignedReshareTranscript, awaits_key, steps,
};
use operator_protocol::log_names::{audit_set, logged_approvers, manifest_powers, participant};
use operator_protocol::operator::{
    AcceptedShare, OperatorOp, OperatorReplyBody, ReshareProgress, ReshareReply, WaiverReport,
};
use operator_protocol::plan::CeremonyPlan;
use operator_protocol::role_separation::{RoleSeparationError, check_reshare_plan};
use operator_protocol::session::{SessionId, ShareEnvelope};
use operator_protocol::share_confirmation::SetConfirmation;
use operator_protocol::steps::CeremonyStep;
use operator_protocol::transcript::{CeremonyKind, TranscriptHsmToken};
use quorum::{Holder, Manifest, ManifestSignature, SetKind};
use state::{LockMemoryError, StateDir, WrappedHsmSecret};
use wire::{Problem, ProblemType};

use super::approval::ApprovedChange;
use super::{ChangeKind, OpenChange, session_report};
use crate::controller::{Controller, ControllerState};
use crate::hsm::token::with_remedy;
use crate::problems::unknown_operation;
use crate::registry::unlogged_events::UnloggedEvents;

/// An open reshare: the holders' answers so far, and the new `k_hsm` under the new seal key.
pub(crate) struct OpenReshare {
    approved_change: ApprovedChange<CeremonyPlan>,
    protocol: ReshareStateMachine,
    /// The new shares, encrypted to their holders.
    shares: Vec<String>,
    tokens: Vec<TranscriptHsmToken>,
    /// Accepted answers that are not logged yet.
    unlogged: UnloggedEvents,
    wraps: Vec<WrappedHsmSecret>,
}

impl OpenReshare {
    fn session(&self) -> SessionId {
        self.protocol.session().document().session.session
    }

    pub(super) fn id(&self) -> String {
        self.session().to_string()
    }

    /// The request to the holders, and its progress.
    fn describe(&self) -> ReshareReply {
        let session = self.protocol.session();
        let proposal = self.protocol.proposal();
        ReshareReply {
            shares: self.shares.clone(),
            ..self
                .approved_change
                .reply(session, proposal, self.progress())
        }
    }

    fn progress(&self) -> ReshareProgress {
        let reported = |holder: &Holder| AcceptedShare::new(holder.index, &holder.name);
        let waiver = |waiver: &ConfirmationWaiver| WaiverReport {
            index: waiver.index.get(),
            holder: waiver.holder.to_string(),
            signer: waiver.signer.get(),
        };
        let with_key = self.approved_change.plan.holders();
        let with_key =
            with_key.filter(|holder| self.protocol.one_time_key(&holder.sign_key).is_some());

        ReshareProgress {
            missing: self
                .protocol
                .missing()
                .as_ref()
                .map(MissingReshareAnswers::to_string),
            consented: self.protocol.consented().map(reported).collect(),
            one_time_keys: with_key.map(|holder| holder.name.to_string()).collect(),
            confirmed: self.protocol.confirmed().map(reported).collect(),
            domain_confirmed: self.protocol.domain_confirmed().map(reported).collect(),
            waivers: self.protocol.waivers().map(waiver).collect(),
            session: session_report(self.protocol.session()),
        }
    }

    /// Whether the reshare has expired.
    pub(super) fn expire(&mut self) -> bool {
        self.protocol.expire(Instant::now())
    }
}

impl Controller {
    /// Performs a reshare operation for an operator.
    pub(crate) fn reshare(
        &self,
        controller: &mut ControllerState,
        op: OperatorOp,
        operator: OperatorIdentity,
    ) -> Result<OperatorReplyBody, Problem> {
        match op {
            OperatorOp::ReshareCheck { plan } => {
                controller.check_plan::<OpenReshare>(&plan)?;
                Ok(self.shared.status.report().into())
            }
            OperatorOp::ResharePapers {} => controller
                .last_documents::<OpenReshare>()
                .map(OperatorReplyBody::from),

            OperatorOp::ReshareOpen {
                plan,
                approvals,
                minutes,
            } => {
                let approved_change = self
                    .check_change_request::<OpenReshare>(controller, plan, &approvals, minutes)?;
                self.open_reshare(controller, approved_change, operator)
                    .map(OperatorReplyBody::from)
            }
            OperatorOp::ReshareGet {} => {
                current_reshare(controller).map(|open_reshare| open_reshare.describe().into())
            }
            OperatorOp::ReshareConsent {
                envelope,
                signature,
            } => self
                .consent(controller, &envelope, &signature)
                .map(OperatorReplyBody::from),
            OperatorOp::ReshareKey { key } => self
                .accept_one_time_key(controller, &key)
                .map(OperatorReplyBody::from),
            OperatorOp::ReshareConfirm { confirmation } => self
                .confirm(controller, &confirmation)
                .map(OperatorReplyBody::from),
            OperatorOp::ReshareConfirmDomain { confirmation } => self
                .confirm_domain(controller, &confirmation)
                .map(OperatorReplyBody::from),
            OperatorOp::ReshareWaive { waiver } => {
                self.waive(controller, &waiver).map(OperatorReplyBody::from)
            }
            OperatorOp::ReshareCommit {} => {
                self.commit_reshare(controller).map(OperatorReplyBody::from)
            }
            OperatorOp::ReshareAbort {} => {
                current_reshare(controller)?;
                self.abort_change(controller, "operator");
                Ok(self.shared.status.report().into())
            }
            _ => Err(unknown_operation()),
        }
    }

    fn consent(
        &self,
        controller: &mut ControllerState,
        envelope: &ShareEnvelope,
        signature: &ManifestSignature,
    ) -> Result<ReshareProgress, Problem> {
        let open_reshare = current_reshare(controller)?;
        let consented = open_reshare
            .protocol
            .consent(envelope, signature, Instant::now());
        let accepted = consented.map_err(|error| refusal(&error))?;

        let event = AuditEvent::ReshareConsent {
            session: open_reshare.id(),
            slot: accepted.holder.index.get(),
            holder: accepted.holder.name.to_string(),
        };
        self.record_answer(
            open_reshare,
            &accepted,
            event,
            steps::consent(&accepted.holder.name),
        )
    }

    /// Encrypts a holder's shares to their one-time key. No share leaves before the log names the key.
    fn accept_one_time_key(
        &self,
        controller: &mut ControllerState,
        signed: &SignedOneTimeKey,
    ) -> Result<ReshareProgress, Problem> {
        let open_reshare = current_reshare(controller)?;
        let refused = |error| refusal(&error);
        let accepted = open_reshare
            .protocol
            .check_one_time_key(signed)
            .map_err(refused)?;

        self.log_all(&mut open_reshare.unlogged)?;
        if accepted.is_new {
            let event = AuditEvent::ReshareKey {
                session: open_reshare.id(),
                holder: accepted.holder.name.to_string(),
                recipient: signed.key.recipient.to_string(),
            };
            tracing::info!(event = event.name(), "reshare: a step");
            self.log(event)?;
        }

        open_reshare
            .protocol
            .accept_one_time_key(signed)
            .map_err(refused)?;
        let encrypted = open_reshare.protocol.encrypted_shares().map_err(refused)?;
        // The other entries stay as they are: a waived holder's file is compared with its entry.
        for (entry, encrypted) in open_reshare.shares.iter_mut().zip(encrypted) {
            if awaits_key(entry) {
                *entry = encrypted;
            }
        }

        Ok(open_reshare.progress())
    }

    fn confirm(
        &self,
        controller: &mut ControllerState,
        confirmation: &NewShareConfirmation,
    ) -> Result<ReshareProgress, Problem> {
        let open_reshare = current_reshare(controller)?;
        let confirmed = open_reshare.protocol.confirm(confirmation);
        let accepted = confirmed.map_err(|error| refusal(&error))?;

        let event = AuditEvent::ReshareConfirmed {
            session: open_reshare.id(),
            slot: accepted.holder.index.get(),
            holder: accepted.holder.name.to_string(),
            kind: None,
        };
        let key = open_reshare
            .protocol
            .one_time_key(&accepted.holder.sign_key);
        let step = steps::share(
            &open_reshare.approved_change.plan,
            confirmation.index,
            &confirmation.holder,
            key,
        );
        self.record_answer(open_reshare, &accepted, event, step)
    }

    fn confirm_domain(
        &self,
        controller: &mut ControllerState,
        confirmation: &SetConfirmation,
    ) -> Result<ReshareProgress, Problem> {
        let open_reshare = current_reshare(controller)?;
        let confirmed = open_reshare.protocol.confirm_domain(confirmation);
        let accepted = confirmed.map_err(|error| refusal(&error))?;

        let event = AuditEvent::ReshareConfirmed {
            session: open_reshare.id(),
            slot: accepted.holder.index.get(),
            holder: accepted.holder.name.to_string(),
            kind: Some(SetKind::Domain.as_str().to_owned()),
        };
        let key = open_reshare
            .protocol
            .one_time_key(&accepted.holder.sign_key);
        let step = steps::domain_share(confirmation.index, &confirmation.name, key);
        self.record_answer(open_reshare, &accepted, event, step)
    }

    fn waive(
        &self,
        controller: &mut ControllerState,
        waiver: &ConfirmationWaiver,
    ) -> Result<ReshareProgress, Problem> {
        let open_reshare = current_reshare(controller)?;
        let waived = open_reshare.protocol.waive(waiver);
        let accepted = waived.map_err(|error| refusal(&error))?;

        let event = AuditEvent::ReshareWaiver {
            session: open_reshare.id(),
            slot: waiver.index.get(),
            holder: waiver.holder.to_string(),
            signer: participant(&accepted.holder),
        };
        let step = steps::waiver(&accepted.holder.name, &waiver.holder);
        self.record_answer(open_reshare, &accepted, event, step)
    }

    /// Logs newly accepted answers. Failed entries are retried before the next step.
    fn record_answer(
        &self,
        open_reshare: &mut OpenReshare,
        accepted: &AcceptedHolderMessage,
        event: AuditEvent,
        step: CeremonyStep,
    ) -> Result<ReshareProgress, Problem> {
        if accepted.is_new {
            tracing::info!(event = event.name(), "reshare: a step");
            open_reshare.approved_change.record_step(step)?;
            open_reshare.unlogged.push(event);
        }

        self.log_all(&mut open_reshare.unlogged)?;
        Ok(open_reshare.progress())
    }
}

fn current_reshare(controller: &mut ControllerState) -> Result<&mut OpenReshare, Problem> {
    if let Some(OpenChange::Reshare(open_reshare)) = &mut controller.change {
        return Ok(open_reshare);
    }

    let problem = Problem::new(ProblemType::NotFound, "no reshare is open");
    let remedy = "open one with `dta ceremony reshare plan.toml --open`";
    Err(with_remedy(problem, Some(remedy)))
}

fn refusal(error: &ReshareError) -> Problem {
    let kind = match error {
        ReshareError::Incomplete(_) | ReshareError::OtherProposal | ReshareError::SecondKey(_) => {
            ProblemType::Conflict
        }
        ReshareError::NotApproved(_) => ProblemType::NotPermitted,
        ReshareError::Chain(_) | ReshareError::NewShare(_) | ReshareError::Combine(_) => {
            ProblemType::Internal
        }
        _ => ProblemType::ShareRefused,
    };

    let problem = with_remedy(Problem::new(kind, error.to_string()), error.remedy());
    match error.verdict() {
        Some(verdict) => problem.with_verdict(verdict),
        None => problem,
    }
}

fn lock_memory_problem(error: LockMemoryError) -> Problem {
    let problem = Problem::new(ProblemType::Internal, error.to_string());
    with_remedy(problem, Some(error.remedy()))
}

fn opened_event(open_reshare: &OpenReshare, operator: OperatorIdentity) -> AuditEvent {
    let proposal = &open_reshare.protocol.proposal().proposal;
    AuditEvent::ReshareOpened {
        session: open_reshare.id(),
        plan: Hex(proposal.plan.0),
        manifest: Hex(*proposal.manifest.hash().as_bytes()),
        set: audit_set(&proposal.manifest.unlock),
        operator,
        approvers_overridden: open_reshare.approved_change.approvers_overridden,
        backups_since: (proposal.history.as_ref()).map(|it| it.earlier_keys.since.number()),
        powers: Some(Box::new(LoggedPowers {
            approvers: Some(logged_approvers(&open_reshare.approved_change.plan)),
            ..LoggedPowers::default()
        })),
    }
}

impl ChangeKind for OpenReshare {
    type Plan = CeremonyPlan;
    type Transcript = ReshareTranscript;

    const NAME: &str = "reshare";
    const CEREMONIES: &[CeremonyKind] = &[CeremonyKind::Reshare];
    const UNCHANGED_MESSAGE: &str = "the old shares are still valid";
    const NO_RECORDS_MESSAGE: &str = "this D-TA has never been reshared";
    const ROLE_CONFLICT_PROBLEM: ProblemType = ProblemType::Conflict;

    fn check_role_separation(
        plan: &CeremonyPlan,
        state: &StateDir,
    ) -> Result<(), RoleSeparationError> {
        check_reshare_plan(plan, state)
    }

    fn is_transition(before: &Manifest, after: &Manifest) -> bool {
        // A recovery also starts a new epoch.
        before.unlock != after.unlock && after.authorised_by.is_none()
    }

    fn event(
        signed: &SignedReshareTranscript,
        manifest: &Manifest,
        generation: u64,
        roots: RegistryRoots,
    ) -> AuditEvent {
        let transcript = &signed.transcript;
        let is_waived = |holder: &&Holder| {
            let mut confirmations = transcript.confirmations.iter();
            confirmations.all(|confirmation| confirmation.index != holder.index)
        };
        let holders = manifest.unlock.roster().iter();

        AuditEvent::Reshared {
            session: transcript.session.to_string(),
            manifest: Hex(*manifest.hash().as_bytes()),
            set: audit_set(&manifest.unlock),
            consented: transcript
                .consented
                .iter()
                .map(LoggedHolder::from)
                .collect(),
            waived: holders.filter(is_waived).map(participant).collect(),
            transcript: Some(signed.hash()),
            generation,
            roots,
            powers: Some(Box::new(manifest_powers(manifest))),
        }
    }
}

#[cfg(test)]
mod tests;
